//! The state machine that turns events into changes, without I/O.
//!
//! Outbox rows are held until their transaction ends, so that rolled-back ones are never returned.
//! If they outgrow the budget, the assembler asks for the transaction's outcome, and then streams
//! the rest (rule R5). The position moves only when a transaction ends.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::maps::{Handling, MappedTable, TableMaps};
use super::output::{CHANGE_BYTES, ChangeQueue, HeldRow, Prepared};
use super::reports::{Blockage, Warning, Warnings, describe_damage};
use crate::model::finding::Finding;
use crate::model::{RelationId, TableName, Timestamp};
use crate::source::changes::{Change, ChangeBatch, LogOrder, SourcePosition, Suspicion, TableFact};
use crate::source::mysql::binlog::columns::{ColumnNames, KnownColumn, Outboxes};
use crate::source::mysql::binlog::event::{
    BinlogEvent, Body, Rows, RowsKind, parse_accessed_databases,
};
use crate::source::mysql::binlog::position::{BinlogPosition, TransactionMark, to_timestamp};
use crate::source::mysql::binlog::statement::{Statement, TableChange};
use crate::source::mysql::binlog::stream::Interest;
use crate::source::mysql::binlog::transaction::{
    BinlogTransaction, Ending, Outcome, is_boundary, to_statement,
};
use crate::source::mysql::catalog::TableDefinition;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::gtid::GtidSet;

/// What the assembler must be told before it can take another event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// How to handle a table's rows; see [`Assembler::question`].
    Columns,
    /// The outcomes of the prepared transactions, of which the last starts with this event. If there
    /// are none, the outcome of the open transaction, which does.
    Outcome(TransactionMark),
}

/// The table whose columns are needed, and what the events so far say about them.
pub(super) struct Question<'a> {
    pub(super) table: &'a MappedTable,
    pub(super) transaction: TransactionMark,
    pub(super) earlier: Option<&'a [KnownColumn]>,
    pub(super) setting: Option<&'a [KnownColumn]>,
    /// The name by which the operator's setting refers to the transaction.
    pub(super) transaction_name: String,
}

/// How to handle the rows of a [`Question`]'s table.
pub(super) enum Answer {
    /// The handling, and the definition to store if it is certain.
    Handle(Handling, Option<TableDefinition>),
    /// The account cannot see the table, like most of the application's.
    Invisible,
    /// The table was later dropped or renamed, and nothing shows whether it was an outbox.
    Vanished,
}

pub(super) struct Assembler {
    /// The end of the last complete transaction.
    position: BinlogPosition,
    /// Whether the position has moved since it was returned, other than by its own storage.
    has_moved: bool,
    open: Option<Open>,
    /// The rows of the open transaction.
    held: Vec<HeldRow>,
    held_bytes: usize,
    /// The rows event that waits for [`Need::Columns`]. The rows of a large one are still in the stream.
    waiting: Option<(u64, RowsKind, Option<Vec<u8>>)>,
    pub(super) output: ChangeQueue,
    findings: Vec<Finding>,
    /// The ID under which each table's rows were last decoded.
    relations: HashMap<TableName, RelationId>,
    has_stream_ended: bool,
    max_bytes: usize,
    maps: TableMaps,
    outboxes: Outboxes,
    position_table: Option<TableName>,
    column_names: ColumnNames,
    warnings: Warnings,
    /// Whether the current file's last event has been read.
    is_file_closed: bool,
    /// Whether the previous file lacked that event, until the current one's header has been read.
    follows_open_file: bool,
    /// The cause of the batch's last suspicion about a write in statement format.
    suspected_statements: Option<&'static str>,
    /// The tables with known columns that were created in this stream, and not written to since.
    empty_tables: Vec<TableName>,
    /// The number of changes to any table's name or definition that have been read.
    pub(super) table_changes: u64,
    /// See [`Self::suspect_repeats`].
    suspects_repeats: bool,
}

/// The open transaction.
struct Open {
    transaction: BinlogTransaction,
    /// Whether it was read on another server before a failover.
    is_repeated: bool,
    /// The outcome, once it has been found ahead.
    outcome: Option<Outcome>,
    has_returned_begin: bool,
    is_blocked: bool,
    changes_position_table: bool,
    changes_others: bool,
}

impl Open {
    fn ignores_rows(&self, kind: RowsKind, event_number: u64) -> bool {
        let outcome = self.outcome.as_ref();
        kind == RowsKind::Delete || outcome.is_some_and(|outcome| !outcome.keeps(event_number))
    }
}

impl Assembler {
    pub(super) fn new(
        position: BinlogPosition,
        mut outboxes: Outboxes,
        position_table: Option<&TableName>,
        column_names: ColumnNames,
        max_bytes: usize,
    ) -> Self {
        outboxes.recognise(position.tables.outbox_names(&outboxes));
        Self {
            position,
            has_moved: false,
            open: None,
            held: Vec::new(),
            held_bytes: 0,
            waiting: None,
            output: ChangeQueue::default(),
            findings: Vec::new(),
            relations: HashMap::new(),
            has_stream_ended: false,
            max_bytes,
            maps: TableMaps::default(),
            position_table: position_table.map(|name| outboxes.fold(name)),
            outboxes,
            column_names,
            warnings: Warnings::default(),
            is_file_closed: false,
            follows_open_file: false,
            suspected_statements: None,
            empty_tables: Vec::new(),
            table_changes: 0,
            suspects_repeats: false,
        }
    }

    /// Reports the outboxes that the catalog had before the position. Returns `false` instead if a
    /// transaction is open, whose rows must all be treated alike.
    pub(super) fn report_visible(&mut self, outboxes: &[TableName]) -> bool {
        if self.open.is_some() {
            return false;
        }

        let keys = HashSet::from_iter(outboxes.iter().map(|name| self.outboxes.fold(name)));
        self.maps.forget_ignored(&keys);
        self.outboxes.recognise(keys);
        for name in outboxes {
            self.report(
                name,
                TableFact::Visible {
                    has_earlier_events: false,
                },
            );
        }
        true
    }

    /// Reports a suspicion at the first transaction that is passed over because of its GTID. Since
    /// the position was stored, a restored server can have given that GTID to a new transaction.
    pub(super) const fn suspect_repeats(&mut self) {
        self.suspects_repeats = true;
    }

    pub(super) const fn limit_batches(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
    }

    pub(super) const fn position(&self) -> &BinlogPosition {
        &self.position
    }

    pub(super) const fn outboxes(&self) -> &Outboxes {
        &self.outboxes
    }

    pub(super) fn need(&self) -> Option<Need> {
        let is_over_budget = self.held_bytes + self.output.withheld_bytes() >= self.max_bytes;
        if let Some(last) = self.output.last_prepared()
            && (is_over_budget || self.has_stream_ended || self.would_redefine_withheld_rows())
        {
            return Some(Need::Outcome(last.transaction.mark));
        }

        let open = self.open.as_ref()?;
        if self.waiting.is_some() {
            return Some(Need::Columns);
        }
        is_over_budget.then_some(Need::Outcome(open.transaction.mark))
    }

    /// Returns whether withheld rows depend on the definition that an answer would replace (rule R6).
    fn would_redefine_withheld_rows(&self) -> bool {
        let question = self.question();
        let relation = question.and_then(|question| self.relations.get(&question.table.key));
        relation.is_some_and(|relation| self.output.withholds_rows_of(*relation))
    }

    /// Returns whether there is neither a need nor a full batch.
    pub(super) fn wants_events(&self) -> bool {
        let ready_bytes = self.output.ready_bytes();
        let bytes = ready_bytes + self.output.withheld_bytes() + self.held_bytes;
        let is_full = ready_bytes > 0 && bytes >= self.max_bytes;
        !is_full && self.need().is_none()
    }

    pub(super) fn take_batch(&mut self) -> ChangeBatch {
        // Otherwise the writes to other tables would fill the budget with positions.
        if self.output.first_prepared().is_none() {
            self.return_position();
        }

        self.suspected_statements = None;
        ChangeBatch {
            changes: self.output.take_ready(),
            findings: std::mem::take(&mut self.findings),
            has_more: false,
        }
    }

    /// Records that no event will follow to decide the prepared transactions.
    pub(super) const fn on_end_of_stream(&mut self) {
        self.has_stream_ended = true;
    }

    /// Passes the next event. There must be no need.
    pub(super) fn on_event(&mut self, event: &BinlogEvent<'_>) -> Result<(), MySqlError> {
        if self.open.is_some() && is_boundary(&event.body) {
            self.finish(&Outcome::Unfinished);
        }
        match &event.body {
            Body::Heartbeat => {}
            Body::Harmless if self.open.is_none() => {}
            Body::Shutdown => self.is_file_closed = true,
            Body::Rotate { file, .. } => self.on_rotate(file, event.start != event.end)?,
            Body::FormatDescription => self.position.on_format_description(event.timestamp),
            Body::PreviousGtids(gtids) => self.on_previous_gtids(gtids, event.end),
            _ => self.on_transaction_event(event),
        }
        Ok(())
    }

    /// Moves to a file. A rotation that is not logged only announces the file that follows.
    fn on_rotate(&mut self, file: &str, is_logged: bool) -> Result<(), MySqlError> {
        // Until the next file's header is read, nothing would show a reset of that file.
        self.return_position();

        let current = self.position.file().clone();
        let is_closed = std::mem::take(&mut self.is_file_closed) || is_logged;
        if !is_closed && file != current.name() {
            // The server passes over a lost end without an error, if it ends between two events.
            let cause = format!("{current} ends abruptly, as after a crash");
            self.suspect(Suspicion::routine(cause, self.position.time()));
            self.follows_open_file = true;
        }

        if !self.position.rotate(file) {
            let message = format!("binlog file {file} cannot follow {current}");
            return Err(MySqlError::Protocol(message));
        }
        Ok(())
    }

    fn on_previous_gtids(&mut self, gtids: &GtidSet, end: u64) {
        if std::mem::take(&mut self.follows_open_file) && !gtids.is_subset(&self.position.gtids) {
            let cause = format!("unread transactions precede {}", self.position.file());
            self.suspect(Suspicion::new(cause, self.position.time()));
        }

        self.position.on_previous_gtids(gtids, end);
        self.has_moved = true;
    }

    /// Returns an obstacle for the log from the last complete transaction up to `next`, unless the
    /// open transaction has one, whose gap then covers that too.
    pub(super) fn on_damage(&mut self, next: &BinlogPosition) {
        self.output.abandon_undecided();
        if self.open.take().is_none_or(|open| !open.is_blocked) {
            let obstacle = describe_damage(&self.position, next);
            self.output.push(Change::Obstacle(Box::new(obstacle)));
        }
    }

    fn on_transaction_event(&mut self, event: &BinlogEvent<'_>) {
        let open = self.open.get_or_insert_with(|| {
            let transaction = BinlogTransaction::new(event);
            Open {
                is_repeated: (transaction.gtid).is_some_and(|it| self.position.has_read(&it)),
                transaction,
                outcome: None,
                has_returned_begin: false,
                is_blocked: false,
                changes_position_table: false,
                changes_others: false,
            }
        });
        let statement = to_statement(&event.body);
        let ending = open.transaction.advance(event, statement.as_ref());
        if let Some(statement) = &statement {
            self.output.decide(statement);
        }

        match (&event.body, statement) {
            _ if open.is_repeated => self.on_repeated_event(),
            (_, Some(statement)) => self.on_statement(statement, event),
            (
                &Body::TableMap {
                    table_id,
                    database,
                    table,
                    rest,
                },
                _,
            ) => self.on_table_map(table_id, database, table, rest),
            (Body::Rows(rows), _) => self.on_rows(*rows),
            (Body::Incident, _) => self.block(&Blockage::Incident),
            (Body::Unknown(kind), _) => self.block(&Blockage::UnknownEvent(*kind)),
            _ => {}
        }

        match ending {
            Some(Ending::Decided(outcome)) => self.finish(&outcome),
            Some(Ending::Prepared) if !self.held.is_empty() => self.finish_prepared(),
            // There are no outbox rows, or they have been returned already.
            Some(Ending::Prepared) => self.finish(&Outcome::RolledBack),
            None => {}
        }
    }

    fn on_repeated_event(&mut self) {
        if std::mem::take(&mut self.suspects_repeats) {
            let cause = "only GTIDs showed that transactions had been read";
            self.suspect(Suspicion::routine(cause, self.commit_time()));
        }
    }

    fn on_statement(&mut self, statement: Statement, event: &BinlogEvent<'_>) {
        match statement {
            Statement::Insert(None) => self.block(&Blockage::StatementInsert(None)),
            Statement::Insert(Some(table)) => self.on_statement_insert(table, event),
            Statement::Write(table) => self.on_statement_write(table, event),
            Statement::Ddl { changes, filled } => {
                let changes = changes.into_iter().map(|it| self.outboxes.fold_change(it));
                let changes = Vec::from_iter(changes);
                if let Some((from, to)) = self.outboxes.find_departure(&changes) {
                    let (from, to) = (from.clone(), to.clone());
                    self.warn(&Warning::RenamedAway { from, to });
                }
                changes.iter().for_each(|it| self.on_table_change(it));
                if let Some(table) = filled {
                    self.on_statement_insert(table, event);
                }
            }
            _ => {}
        }
    }

    fn on_statement_insert(&mut self, table: TableName, event: &BinlogEvent<'_>) {
        let key = self.outboxes.fold(&table);
        match self.outboxes.contains(&key) && self.position_table.as_ref() != Some(&key) {
            true => self.block(&Blockage::StatementInsert(Some(table))),
            false => self.on_statement_write(Some(table), event),
        }
    }

    fn on_statement_write(&mut self, table: Option<TableName>, event: &BinlogEvent<'_>) {
        let table = table.map(|table| self.outboxes.fold(&table));
        if table.is_some() && table == self.position_table {
            if let Some(open) = &mut self.open {
                open.changes_position_table = true;
            }
        } else if !table.as_ref().is_some_and(Outboxes::is_system_table) {
            self.suspect_statement(table, event);
        }
    }

    /// Reports a write whose rows are not logged. It can add events through a trigger or a function,
    /// which the account cannot see.
    fn suspect_statement(&mut self, table: Option<TableName>, event: &BinlogEvent<'_>) {
        let databases = match event.body {
            Body::Query { variables, .. } => parse_accessed_databases(variables),
            _ => None,
        };
        let is_routine = table.as_ref().is_some_and(Outboxes::is_checksum_table)
            || databases.is_some_and(|names| self.outboxes.are_outside(&names));
        // Its trigger can fill a table that is renamed to an outbox later, also in another database.
        self.empty_tables.clear();

        let cause = if is_routine {
            "a write to another database was logged in statement format"
        } else {
            self.warn(&Warning::StatementWrite(table));
            "a write was logged in statement format, which hides a trigger's rows"
        };

        // All writes in a batch are committed before the audit for the first one begins.
        if self.suspected_statements.replace(cause) != Some(cause) {
            // A trigger's rows are created at the time at which the statement began.
            let since = self.commit_time().min(Some(to_timestamp(event.timestamp)));
            self.suspect(Suspicion {
                is_routine,
                ..Suspicion::new(cause, since)
            });
        }
    }

    fn on_table_change(&mut self, change: &TableChange) {
        self.table_changes += 1;
        self.maps.forget(change);
        Arc::make_mut(&mut self.position.tables).apply(change, &self.outboxes);
        let names = self.position.tables.outbox_names(&self.outboxes);
        self.outboxes.recognise(names);

        let covered = match change {
            TableChange::Create(name, _) | TableChange::Copy { to: name, .. } => Some(name),
            // With known columns, its rows were either read under the former name, or are audited below.
            TableChange::Rename { to, .. } => self.position.tables.columns(to).map(|_| to),
            _ => None,
        };
        if let Some(name) = covered
            && self.outboxes.contains(name)
            && self.position_table.as_ref() != Some(name)
        {
            self.report(name, TableFact::Covered);
        }

        match change {
            TableChange::Rename { from, to } => self.on_rename(from, to),
            _ => self.empty_tables.extend(covered.cloned()),
        }
        let known = &self.position.tables;
        self.empty_tables
            .retain(|name| known.columns(name).is_some() && !self.outboxes.contains(name));
    }

    fn on_rename(&mut self, from: &TableName, to: &TableName) {
        if self.outboxes.is_arrival(from, to) {
            self.suspect(Suspicion {
                cause: format!("{from}, whose rows were not read, was renamed to {to}"),
                since: None,
                table: Some(to.clone()),
                is_routine: self.empty_tables.contains(from),
            });
        } else if self.position.tables.columns(to).is_none()
            && self.outboxes.is_candidate(from)
            && !self.outboxes.contains(from)
        {
            self.report(to, TableFact::RenamedFrom(Box::new(from.clone())));
        }
    }

    fn on_table_map(&mut self, id: u64, database: &str, table: &str, columns: &[u8]) {
        if (self.maps.get(id)).is_some_and(|known| known.is_same(database, table, columns)) {
            return;
        }
        let (schema, name) = (database.to_owned(), table.to_owned());
        let name = TableName { schema, name };
        let key = self.outboxes.fold(&name);
        self.empty_tables.retain(|empty| *empty != key);

        let (handling, columns) = if self.position_table.as_ref() == Some(&key) {
            (Handling::Position, None)
        } else if self.outboxes.is_candidate(&name) {
            (Handling::Undecided, Some(columns.to_vec()))
        } else {
            (Handling::Ignore, None)
        };
        let table = MappedTable {
            name,
            key,
            columns,
            handling,
        };
        self.maps.insert(id, table);
    }

    /// Returns whether the next event's rows would be decoded. If that is not known, it becomes a need.
    pub(super) fn on_large_rows(&mut self, kind: RowsKind, table_id: u64) -> Interest {
        let Some(open) = &self.open else {
            return Interest::Whole;
        };
        if open.is_repeated || open.ignores_rows(kind, open.transaction.event_number + 1) {
            return Interest::HeaderOnly;
        }

        match self.maps.get(table_id).map(|table| &table.handling) {
            Some(Handling::Ignore | Handling::Position) => Interest::HeaderOnly,
            Some(Handling::Decode(..) | Handling::Block(_)) | None => Interest::Whole,
            Some(Handling::Undecided) => {
                self.waiting = Some((table_id, kind, None));
                Interest::Undecided
            }
        }
    }

    fn on_rows(&mut self, rows: Rows<'_>) {
        let Some(open) = &mut self.open else { return };
        let Some(table) = self.maps.get_mut(rows.table_id) else {
            return self.block(&Blockage::UnmappedRows);
        };
        match table.handling {
            Handling::Position => open.changes_position_table = true,
            _ => open.changes_others = true,
        }
        let number = open.transaction.event_number;
        if open.ignores_rows(rows.kind, number) {
            return;
        }
        match &mut table.handling {
            Handling::Ignore | Handling::Position => {}
            Handling::Decode(relation, decoder) => {
                // An update can complete only an event of its own transaction.
                let mut decoded = Ok(());
                if open.has_returned_begin || !self.held.is_empty() {
                    decoded = decoder.decode_updates(rows.kind, rows.rest, |row| {
                        self.held_bytes += row.size() + CHANGE_BYTES;
                        self.held.push((number, Change::Update(*relation, row)));
                    });
                }
                let decoded = decoded.and_then(|()| {
                    decoder.decode(rows.kind, rows.rest, |row| {
                        self.held_bytes += row.size() + CHANGE_BYTES;
                        self.held.push((number, Change::Insert(*relation, row)));
                    })
                });
                let blockage = decoded
                    .err()
                    .map(|it| Blockage::from_row_error(&table.name, it));
                let is_decided = open.outcome.is_some();
                if let Some(blockage) = blockage {
                    self.block(&blockage);
                }
                if is_decided {
                    self.release(|_| true);
                }
            }
            Handling::Undecided => {
                self.waiting = Some((rows.table_id, rows.kind, Some(rows.rest.to_vec())));
            }
            Handling::Block(blockage) => {
                let blockage = Blockage::clone(blockage);
                self.on_blocked_rows(rows, &blockage);
            }
        }
    }

    /// Stops at a table's rows again, unless the operator has named their columns here.
    fn on_blocked_rows(&mut self, rows: Rows<'_>, blockage: &Blockage) {
        let is_blocked = self.open.as_ref().is_some_and(|open| open.is_blocked);
        let table = self.maps.get(rows.table_id).filter(|_| !is_blocked);
        match table.and_then(|table| self.find_setting(table)) {
            Some(_) => self.waiting = Some((rows.table_id, rows.kind, Some(rows.rest.to_vec()))),
            None => self.block(blockage),
        }
    }

    fn find_setting(&self, table: &MappedTable) -> Option<&[KnownColumn]> {
        self.column_names
            .find(&self.name_transaction()?, &table.name)
    }

    fn name_transaction(&self) -> Option<String> {
        let mark = self.open.as_ref()?.transaction.mark;
        let place = self.position.transaction_at(mark.start).to_string();
        Some(ColumnNames::name_transaction(&place, mark.checksum))
    }

    /// Returns the details of [`Need::Columns`].
    pub(super) fn question(&self) -> Option<Question<'_>> {
        let table = self.maps.get(self.waiting.as_ref()?.0)?;
        Some(Question {
            table,
            transaction: self.open.as_ref()?.transaction.mark,
            earlier: self.position.tables.columns(&table.key),
            setting: self.find_setting(table),
            transaction_name: self.name_transaction()?,
        })
    }

    /// Meets [`Need::Columns`].
    pub(super) fn on_answer(&mut self, answer: Answer) {
        let Some((table_id, kind, rest)) = self.waiting.take() else {
            return;
        };
        let Some(table) = self.maps.get_mut(table_id) else {
            return;
        };
        let name = table.name.clone();
        let Answer::Handle(handling, definition) = answer else {
            table.handling = Handling::Ignore;
            if matches!(answer, Answer::Vanished) {
                let cause = format!("{name} was dropped or renamed before its rows were read");
                self.suspect(Suspicion::new(cause, self.commit_time()));
            } else {
                self.report(&name, TableFact::Hidden);
            }
            return self.warn(&Warning::UnknownTable(name));
        };

        if let Handling::Decode(relation, _) = &handling {
            self.relations.insert(table.key.clone(), *relation);
        }
        table.handling = handling;
        if let Some(definition) = definition {
            let is_new = self.position.tables.columns(&table.key).is_none();
            Arc::make_mut(&mut self.position.tables).define(&table.key, &definition);
            self.outboxes.recognise([table.key.clone()]);

            if is_new {
                self.report(&name, TableFact::Decoded);
            }
        }

        let handling = self.maps.get(table_id).map(|table| &table.handling);
        if let Some(Handling::Block(blockage)) = handling {
            let blockage = Blockage::clone(blockage);
            return self.block(&blockage);
        }
        if let Some(rest) = &rest {
            self.on_rows(Rows {
                kind,
                table_id,
                rest,
            });
        }
    }

    /// Meets [`Need::Outcome`] for the open transaction.
    pub(super) fn on_outcome(&mut self, outcome: Outcome) {
        self.apply(&outcome);
        if let Some(open) = &mut self.open {
            open.outcome = Some(outcome);
        }
    }

    /// Returns the held rows that were committed, and discards the others.
    fn apply(&mut self, outcome: &Outcome) {
        if let Some(blockage) = Blockage::from_outcome(outcome, !self.held.is_empty()) {
            self.block(&blockage);
        }
        self.release(|number| outcome.keeps(number));
    }

    fn release(&mut self, keeps: impl Fn(u64) -> bool) {
        let Some(open) = &mut self.open else { return };
        for (_, change) in self.held.drain(..).filter(|row| keeps(row.0)) {
            if !std::mem::replace(&mut open.has_returned_begin, true) {
                let position = self.position.transaction_at(open.transaction.mark.start);
                self.output.push(Change::Begin {
                    position: SourcePosition::new(position),
                    committed: open.transaction.committed,
                });
                self.has_moved = false;
            }
            self.output.push(change);
        }
        self.held_bytes = 0;
    }

    /// Ends the open transaction.
    fn finish(&mut self, outcome: &Outcome) {
        self.apply(outcome);
        let Some(open) = self.open.take() else { return };

        self.move_past(&open);
        if open.has_returned_begin || open.is_blocked {
            self.return_position();
        }
    }

    /// Ends the open transaction, and leaves its rows to wait for their XA decision.
    fn finish_prepared(&mut self) {
        let Some(open) = self.open.take() else { return };
        // Delivery may stop here, so the position must have come this far.
        self.return_position();

        let position = self.position.transaction_at(open.transaction.mark.start);
        self.move_past(&open);

        let prepared = Prepared {
            transaction: open.transaction,
            position,
            rows: std::mem::take(&mut self.held),
            is_blocked: open.is_blocked,
        };
        self.output
            .push_prepared(prepared, std::mem::take(&mut self.held_bytes));
        self.return_position();
    }

    fn move_past(&mut self, open: &Open) {
        let BinlogTransaction {
            mark,
            gtid,
            committed,
            end,
            ..
        } = open.transaction;
        let seconds = u32::try_from(committed.unix_micros() / 1_000_000).unwrap_or(u32::MAX);
        self.position.commit(mark, gtid.as_ref(), seconds, end);
        // Otherwise each stored position would be a reason to store another.
        self.has_moved |= open.changes_others || open.is_blocked || !open.changes_position_table;
        self.maps.trim();
    }

    fn return_position(&mut self) {
        if std::mem::take(&mut self.has_moved) {
            let position = SourcePosition::new(self.position.clone());
            self.output.push(Change::End(position));
        }
    }

    /// Returns an obstacle, unless the open transaction has one already. It precedes the held rows,
    /// so that delivery stops before the whole transaction.
    fn block(&mut self, blockage: &Blockage) {
        let Some(open) = self.open.as_mut().filter(|open| !open.is_blocked) else {
            return;
        };
        open.is_blocked = true;
        let place = self.position.transaction_at(open.transaction.mark.start);
        let obstacle = blockage.to_obstacle(place.to_string(), &open.transaction);
        self.return_position();
        self.output.push(Change::Obstacle(Box::new(obstacle)));
    }

    fn commit_time(&self) -> Option<Timestamp> {
        self.open.as_ref().map(|open| open.transaction.committed)
    }

    fn suspect(&mut self, suspicion: Suspicion) {
        self.output.push(Change::Suspicion(Box::new(suspicion)));
    }

    fn report(&mut self, table: &TableName, fact: TableFact) {
        self.output
            .push(Change::Table(Box::new(table.clone()), fact));
    }

    fn warn(&mut self, warning: &Warning) {
        let Some(Open { transaction, .. }) = &self.open else {
            return;
        };
        if self.warnings.is_due(warning, transaction.committed) {
            let place = self.position.transaction_at(transaction.mark.start);
            self.findings.push(warning.to_finding(&place.to_string()));
        }
    }
}
