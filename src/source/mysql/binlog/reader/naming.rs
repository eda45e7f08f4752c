//! Establishes the columns of a table's rows, and registers them with the connector.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::time::Instant;

use super::assembler::{Answer, Assembler, Question};
use super::maps::Handling;
use super::migrations::Migrations;
use super::reports::Blockage;
use crate::model::{ColumnMigrations, ColumnZones, LaterColumns, Relation, RelationId, TableName};
use crate::source::changes::{ChangeContext, Result};
use crate::source::mysql::binlog::columns::{
    ColumnDoubt, ColumnEvidence, ColumnNames, KnownColumn, describe_settled,
};
use crate::source::mysql::binlog::event::BinlogEvent;
use crate::source::mysql::binlog::lookahead::{Lookahead, LookaheadProgress};
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::rows::RowDecoder;
use crate::source::mysql::binlog::server::LogEnd;
use crate::source::mysql::binlog::table_map::TableMap;
use crate::source::mysql::catalog::TableDefinition;
use crate::source::mysql::connection::Connection;
use crate::source::mysql::options::MySqlOptions;
use crate::source::mysql::sent_times::read_zones;

/// The first ID of the reader's tables, above those under which others register the current ones.
const FIRST_RELATION: u32 = 1 << 31;

type Resolution = std::result::Result<TableDefinition, ColumnDoubt>;

/// Answers the assembler's questions about columns.
pub(super) struct ColumnNamer {
    options: MySqlOptions,
    connection: Arc<Connection>,
    registrar: DefinitionRegistry,
    scan: Option<Box<Scan>>,
    /// The last finished scan, from whose end the next one goes on.
    previous_scan: Option<Box<Scan>>,
    /// For each table, the catalog's definition at the last scan, and what that scan established.
    /// The server reloads tables for many reasons, and a backlog is not scanned again for each.
    scanned: HashMap<TableName, (Option<TableDefinition>, TableDefinition)>,
    /// For each table, a map with names for which the operator has given others, and its result.
    renamed: HashMap<TableName, (TableMap, TableMap)>,
}

/// The search for the migrations between a row and the catalog.
///
/// The catalog and the log cannot be read atomically. If a migration turns up, the catalog may
/// have been read before it, so it is read again and the search goes on. If none turns up after a
/// reading, that reading reflects exactly the migrations that were found.
struct Scan {
    lookahead: Lookahead,
    migrations: Migrations,
    /// The first reading of the row's own table.
    current: Option<TableDefinition>,
    /// The latest reading of the lineage's tables.
    definitions: Vec<Option<TableDefinition>>,
}

impl Scan {
    fn new(
        previous: Option<Box<Self>>,
        position: &BinlogPosition,
        question: &Question<'_>,
        current: Option<TableDefinition>,
    ) -> Self {
        let table = &question.table.key;
        let file = position.file().name();
        let start = question.transaction.start;

        let continued = previous.and_then(|previous| {
            Some((
                previous.lookahead,
                previous.migrations.move_to(table, file, start)?,
            ))
        });
        let (lookahead, migrations) = continued.unwrap_or_else(|| {
            (
                Lookahead::new(position, question.transaction),
                Migrations::new(table, file, start),
            )
        });

        Self {
            lookahead,
            migrations,
            definitions: vec![current.clone()],
            current,
        }
    }

    async fn read_definitions(&mut self, connection: &Connection) -> Result<()> {
        self.definitions.clear();
        for name in self.migrations.lineage.names() {
            self.definitions
                .push(describe_settled(connection, &name).await?);
        }
        Ok(())
    }
}

impl ColumnNamer {
    pub(super) fn new(options: MySqlOptions, connection: Arc<Connection>) -> Self {
        Self {
            options,
            connection,
            registrar: DefinitionRegistry::default(),
            scan: None,
            previous_scan: None,
            scanned: HashMap::new(),
            renamed: HashMap::new(),
        }
    }

    pub(super) const fn options(&self) -> &MySqlOptions {
        &self.options
    }

    /// Works on the question until it is answered or the deadline has passed.
    pub(super) async fn advance(
        &mut self,
        assembler: &mut Assembler,
        context: &mut dyn ChangeContext,
        deadline: Instant,
    ) -> Result<()> {
        if let Some(answer) = self.answer(assembler, context, deadline).await? {
            self.previous_scan = self.scan.take().or(self.previous_scan.take());
            assembler.on_answer(answer);
        }
        Ok(())
    }

    /// Lets the operator's names replace logged ones, also in the table's later maps that are equal.
    fn apply_setting(&mut self, map: TableMap, question: &Question<'_>) -> TableMap {
        let key = &question.table.key;
        if let Some(setting) =
            (question.setting).filter(|it| map.has_names() && it.len() == map.len())
        {
            let mut renamed = map.clone();
            renamed.rename(setting.iter().map(KnownColumn::name));
            self.renamed.insert(key.clone(), (map.clone(), renamed));
        }
        let renamed = self.renamed.get(key).filter(|it| it.0 == map);
        renamed.map_or(map, |it| it.1.clone())
    }

    async fn answer(
        &mut self,
        assembler: &Assembler,
        context: &mut dyn ChangeContext,
        deadline: Instant,
    ) -> Result<Option<Answer>> {
        let (outboxes, Some(question)) = (assembler.outboxes(), assembler.question()) else {
            return Ok(Some(Answer::Invisible));
        };
        let (name, key) = (&question.table.name, &question.table.key);
        let mut current = None;
        if self.scan.is_none() {
            current = describe_settled(&self.connection, name).await?;
            let is_outbox = match (question.earlier, &current) {
                _ if outboxes.contains(key) => true,
                (_, Some(current)) => outboxes.is_defined_as_outbox(current),
                (Some(earlier), None) => outboxes.is_outbox(key, earlier),
                (None, None) => true,
            };
            if !is_outbox {
                return Ok(Some(Answer::Handle(Handling::Ignore, None)));
            }
            self.registrar.current = CurrentColumns::new(current.as_ref(), &question);
        }
        let map = match TableMap::parse(question.table.columns.as_deref().unwrap_or_default()) {
            Ok(map) => self.apply_setting(map, &question),
            Err(error) => return Ok(Some(block(Blockage::from_row_error(name, error)))),
        };
        let mut evidence = question.to_evidence(&map);
        let scan = match &mut self.scan {
            Some(scan) => scan,
            None => {
                let scanned = self.scanned.get(key).filter(|it| it.0 == current);
                let established = scanned.map(|it| &it.1).or(current.as_ref());
                if let Some(definition) = evidence.resolve_at_once(established) {
                    let zones = read_zones(&self.connection, &self.options, &definition).await?;
                    let registrar = &mut self.registrar;
                    let answer =
                        registrar.register(&map, definition, zones, &self.options, context);
                    return answer.map(Some);
                }

                let previous = self.previous_scan.take();
                let mut scan = Box::new(Scan::new(
                    previous,
                    assembler.position(),
                    &question,
                    current,
                ));
                // `current` reflects the migrations that earlier scans found, but for one name only.
                if scan.migrations.lineage.names() != std::slice::from_ref(key) {
                    scan.read_definitions(&self.connection).await?;
                }
                scan.lookahead
                    .require(LogEnd::read(&self.connection).await?);
                self.scan.insert(scan)
            }
        };

        let visit =
            |file: &str, event: &BinlogEvent<'_>| scan.migrations.visit(file, event, outboxes);
        let later = match scan.lookahead.read(&self.options, deadline, visit).await? {
            LookaheadProgress::Unfinished => return Ok(None),
            _ if scan.migrations.lineage.is_lost() => None,
            LookaheadProgress::EndOfLog
                if std::mem::take(&mut scan.migrations.has_found_change) =>
            {
                scan.read_definitions(&self.connection).await?;
                scan.lookahead
                    .require(LogEnd::read(&self.connection).await?);
                return Ok(None);
            }
            LookaheadProgress::EndOfLog | LookaheadProgress::Found => {
                scan.migrations.lineage.trace_back(&scan.definitions)
            }
            // An unreadable part can have any migration, also one that was skipped before this row.
            // The stored list therefore counts only if the table still has those columns.
            LookaheadProgress::Damaged => {
                let current = scan.current.as_ref();
                evidence.earlier = (evidence.earlier)
                    .filter(|earlier| current.is_some_and(|table| has_names(table, earlier)));
                None
            }
        };
        let later = later.as_deref();
        let resolution = ColumnEvidence { later, ..evidence }.resolve();
        let mut zones = ColumnZones::new();
        match &resolution {
            Ok(definition) => {
                zones = read_zones(&self.connection, &self.options, definition).await?;
                let scanned = (scan.current.take(), definition.clone());
                self.scanned.insert(key.clone(), scanned);
            }
            Err(_) if !outboxes.contains(key) && scan.current.is_none() => {
                if scan.migrations.lineage.names().contains(key) {
                    return Ok(Some(Answer::Invisible));
                }
                return Ok(Some(Answer::Vanished));
            }
            Err(_) => {}
        }
        let answer = (self.registrar).answer(name, &map, resolution, zones, &self.options, context);
        answer.map(Some)
    }
}

impl<'a> Question<'a> {
    /// Returns the evidence that needs no look ahead.
    pub(super) fn to_evidence(&self, map: &'a TableMap) -> ColumnEvidence<'a> {
        ColumnEvidence {
            name: &self.table.name,
            map,
            earlier: self.earlier,
            later: None,
            setting: self.setting,
        }
    }
}

/// The columns that a question's table has in the catalog.
#[derive(Default)]
struct CurrentColumns {
    names: Vec<String>,
    /// The operator's setting for the question's rows, without the names.
    setting_template: String,
}

impl CurrentColumns {
    fn new(current: Option<&TableDefinition>, question: &Question<'_>) -> Self {
        let columns = current.into_iter().flat_map(|table| &table.columns);
        Self {
            names: columns.map(|column| column.name.clone()).collect(),
            setting_template: ColumnNames::template(
                &question.transaction_name,
                &question.table.name,
            ),
        }
    }

    fn find_later(&self, relation: &Relation) -> LaterColumns {
        // A start refuses options that name a column which the catalog no longer has.
        let remedy = format!(
            "to deliver the events from before that migration, set \"{}\" with those columns in that \
             order, under their current names, and restart outboxd",
            self.setting_template
        );
        LaterColumns {
            rename_remedy: Some(remedy),
            ..LaterColumns::find(relation, &self.names, ColumnMigrations::Any)
        }
    }
}

/// Registers definitions with the connector, each under one ID for its table's name.
#[derive(Default)]
pub(super) struct DefinitionRegistry {
    relations: HashMap<TableName, RelationId>,
    /// Today's columns of the table that is being asked about.
    current: CurrentColumns,
}

impl DefinitionRegistry {
    pub(super) fn answer(
        &mut self,
        name: &TableName,
        map: &TableMap,
        resolution: Resolution,
        zones: ColumnZones,
        options: &MySqlOptions,
        context: &mut dyn ChangeContext,
    ) -> Result<Answer> {
        match resolution {
            Ok(definition) => self.register(map, definition, zones, options, context),
            Err(doubt) => Ok(block_by_doubt(name, map, doubt)),
        }
    }

    fn register(
        &mut self,
        map: &TableMap,
        definition: TableDefinition,
        zones: ColumnZones,
        options: &MySqlOptions,
        context: &mut dyn ChangeContext,
    ) -> Result<Answer> {
        let name = &definition.name;
        let next = RelationId(FIRST_RELATION | self.relations.len() as u32);
        let relation = *self.relations.entry(name.clone()).or_insert(next);
        let mut table = definition.to_table(relation, options);
        table.facts.later_columns = self.current.find_later(&table.relation);
        table.facts.zones = zones;

        let used = match context.register(&table) {
            Ok(Some(used)) => used,
            Ok(None) => return Ok(Answer::Handle(Handling::Ignore, None)),
            Err(error) if error.class().is_transient() => return Err(error),
            Err(error) => {
                return Ok(block(Blockage::Unsuitable {
                    table: name.clone(),
                    why: error.to_string(),
                    columns: definition.columns.into_iter().map(|it| it.name).collect(),
                }));
            }
        };
        let mut columns = definition.columns.iter().zip(&used);
        if let Some((column, _)) =
            columns.find(|(column, is_used)| **is_used && column.lacks_labels())
        {
            return Ok(block_by_doubt(
                name,
                map,
                ColumnDoubt::Labels(column.name.clone()),
            ));
        }
        Ok(match RowDecoder::new(&definition, map, &used) {
            Ok(mut decoder) => {
                decoder.wants_updates = context.wants_updates();
                decoder.set_json_doubles(options.json_doubles);
                let handling = Handling::Decode(relation, Box::new(decoder));
                Answer::Handle(handling, Some(definition))
            }
            Err(error) => block(Blockage::from_row_error(name, error)),
        })
    }
}

fn has_names(table: &TableDefinition, columns: &[KnownColumn]) -> bool {
    let names = table.columns.iter().map(|column| column.name.as_str());
    names.eq(columns.iter().map(KnownColumn::name))
}

fn block(blockage: Blockage) -> Answer {
    Answer::Handle(Handling::Block(Box::new(blockage)), None)
}

fn block_by_doubt(table: &TableName, map: &TableMap, doubt: ColumnDoubt) -> Answer {
    let unnamed = map.named_definition(table, &vec![String::new(); map.len()], None);
    let columns = unnamed.into_iter().flat_map(|it| it.columns);
    block(Blockage::UnknownColumns {
        table: table.clone(),
        doubt,
        types: columns.map(|it| it.sql_type.replace("()", "")).collect(),
    })
}
