//! Builds a table's mapping from the configuration, and from conventional column names.

use super::keys::{OrderCandidates, RowKeys};
use super::{
    ColumnProperties, EventColumns, ProcessedColumn, ProcessedKind, RowStates, TableMapping,
    TimeColumn, is_integer, is_timestamp,
};
use crate::model::{Column, MappingOptions, TypeOid, find_common_name};
use crate::source::poll::{Keep, MappingProblem, QueueOptions, QueueProblem};
use crate::source::table::{CREATED_NAMES, Table};

const ORDER_NAMES: &[&str] = &[
    "id",
    "sequence",
    "sequencenumber",
    "seq",
    "position",
    "ordinal",
    "number",
];
const PROCESSED_NAMES: &[&str] = &[
    "processedonutc",
    "processedatutc",
    "processedat",
    "processedon",
    "processeddate",
    "processed",
    "publishedonutc",
    "publishedatutc",
    "publishedat",
    "publishedon",
    "published",
    "sentat",
    "senton",
    "sent",
    "dispatchedat",
    "dispatched",
];
const ATTEMPTS_NAMES: &[&str] = &["attempts", "attemptcount", "retrycount", "retries"];
const LEASE_NAMES: &[&str] = &[
    "lockeduntilutc",
    "lockeduntil",
    "lockexpiresat",
    "leaseduntilutc",
    "leaseduntil",
    "leaseuntilutc",
    "leaseuntil",
    "leaseexpiresat",
];
const ERROR_NAMES: &[&str] = &["lasterror", "error", "errormessage"];

/// Returns whether the column has a value that means "not delivered": false, or NULL.
fn can_be_pending(table: &Table, column: &Column) -> bool {
    column.type_oid == TypeOid::BOOL || is_timestamp(column) && table.is_nullable(column)
}

/// A search for the columns that the `outboxd.poll.column.*` options stand for.
struct ColumnFinder<'t> {
    table: &'t Table,
    problems: Vec<MappingProblem>,
}

impl<'t> ColumnFinder<'t> {
    /// Returns the configured column, or else the first with a conventional name if it is suitable.
    fn find(
        &mut self,
        (key, configured): (&'static str, &Option<String>),
        conventional_names: &[&str],
        expected: &'static str,
        is_suitable: impl Fn(&Column) -> bool,
    ) -> Option<&'t Column> {
        let columns = &self.table.relation.columns;
        let Some(name) = configured else {
            return find_common_name(columns, conventional_names).filter(|it| is_suitable(it));
        };
        let mut columns = columns.iter();
        let column = columns.find(|column| column.name == *name && is_suitable(column));
        if column.is_none() {
            self.problems.push(
                QueueProblem::Column {
                    table: self.table.name().clone(),
                    column: name.clone(),
                    key,
                    takes: expected,
                }
                .into(),
            );
        }
        column
    }

    /// Returns the processed column. Reports its absence if nothing else can mark a row.
    fn find_processed(&mut self, options: &QueueOptions) -> Option<&'t Column> {
        let table = self.table;
        let configured = &options.columns.processed;
        let processed = self.find(
            (PROCESSED_OPTION, configured),
            PROCESSED_NAMES,
            "a boolean, or a timestamp that can be NULL",
            |column| can_be_pending(table, column),
        );

        if processed.is_none() && configured.is_none() && options.keep != Keep::NotAtAll {
            let table = table.name().clone();
            self.problems
                .push(QueueProblem::NoProcessed { table }.into());
        }
        processed
    }
}

const PROCESSED_OPTION: &str = "outboxd.poll.column.processed";

impl TableMapping {
    /// Explains why a table without a mark does not use the column that is named like one.
    pub(in crate::source) fn rejected_mark(table: &Table) -> Option<String> {
        let column = find_common_name(&table.relation.columns, PROCESSED_NAMES)?;
        let reason = if is_timestamp(column) {
            "it is NOT NULL, so no row would ever be pending"
        } else {
            "it is neither a timestamp nor a boolean"
        };
        Some(format!(
            "Column {} is not used for that: {reason}.",
            column.name
        ))
    }

    /// Returns whether one of these columns has a conventional name for the processed column.
    pub fn marks_rows(columns: &[Column]) -> bool {
        find_common_name(columns, PROCESSED_NAMES).is_some()
    }

    /// Builds a table's mapping. `key` is the name of the column with the record key.
    pub(in crate::source) fn resolve(
        table: &Table,
        properties: &ColumnProperties,
        key: &str,
        options: &QueueOptions,
        mapping: &MappingOptions,
    ) -> Result<Self, Vec<MappingProblem>> {
        let configured = &options.columns;
        let mut finder = ColumnFinder {
            table,
            problems: Vec::new(),
        };
        // SQL states are complete: no conventional name adds to them.
        let state_names = |names| mapping.states.as_ref().map_or(names, |_| &[][..]);
        let number = finder.find(
            ("outboxd.poll.column.order", &configured.order),
            ORDER_NAMES,
            "an integer",
            is_integer,
        );
        let created = finder.find(
            ("outboxd.poll.column.created", &configured.created),
            CREATED_NAMES,
            "a timestamp",
            is_timestamp,
        );
        let attempts = finder.find(
            ("outboxd.poll.column.attempts", &configured.attempts),
            state_names(ATTEMPTS_NAMES),
            "an integer",
            is_integer,
        );
        let error = finder.find(
            ("outboxd.poll.column.error", &configured.error),
            state_names(ERROR_NAMES),
            "text",
            |column| matches!(column.type_oid, TypeOid::TEXT | TypeOid::VARCHAR),
        );
        let candidates = OrderCandidates {
            number,
            is_number_configured: configured.order.is_some(),
            created,
        };
        let keys = match finder.problems.is_empty() {
            true => RowKeys::resolve(table, properties, mapping, &candidates)
                .map_err(|problem| finder.problems.push(problem))
                .ok(),
            false => None,
        };
        let (processed, states) = match &mapping.states {
            None => (finder.find_processed(options), None),
            Some(states) => {
                let option = (PROCESSED_OPTION, &configured.processed);
                let delivered_at = finder.find(option, &[], "a timestamp", is_timestamp);
                let states = RowStates::from_options(table, states, delivered_at);
                (None, states.map_err(|it| finder.problems.push(it)).ok())
            }
        };
        let Some(keys) = keys.filter(|_| finder.problems.is_empty()) else {
            return Err(finder.problems);
        };
        let columns = &table.relation.columns;
        let lease = find_common_name(columns, state_names(LEASE_NAMES));
        let is_detected = states.is_none() && configured.processed.is_none();
        let processed = processed.map(|column| {
            let is_nullable = table.is_nullable(column);
            match column.type_oid {
                TypeOid::BOOL => (column, ProcessedKind::Flag { is_nullable }),
                _ => (column, ProcessedKind::Time),
            }
        });
        let states = states.unwrap_or_else(|| {
            RowStates::from_columns(processed, attempts, error, options.max_attempts)
        });
        let name = |column: &Column| column.name.clone();
        let quote = |column: &Column| format!("\"{}\"", column.name.replace('"', "\"\""));
        let mut resolved = Self {
            order_index: keys.order.first().copied().unwrap_or_default(),
            processed: processed.map(|(column, kind)| ProcessedColumn {
                name: name(column),
                kind,
            }),
            created: created.map(|column| TimeColumn {
                name: name(column),
                index: table.column_index(&column.name).unwrap_or_default(),
            }),
            lease_column: lease
                .filter(|column| is_timestamp(column) && mapping.due.is_none())
                .map(name),
            attempts: attempts.or(states.attempts_column()).map(name),
            error: error.or(states.error_column()).cloned(),
            quoted_names: columns.iter().map(quote).collect(),
            keep: options.keep,
            due: mapping.due.clone(),
            ignored: mapping.ignored.clone(),
            events: EventColumns::default(),
            keys,
            states,
            ..Self::without_sql(table.clone(), key, options.max_attempts)
        };
        resolved.guards.is_needed = is_detected;
        resolved.guards.with_default = properties.with_default.clone();
        let default_of = |name: &str| table.facts.defaults.get(name).map(String::as_str);
        resolved.assign_zones(&mapping.time_zone, default_of);
        Ok(resolved)
    }
}
