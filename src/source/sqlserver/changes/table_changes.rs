//! The outboxes that come and go although the settings stay the same.
//!
//! The shared layer opens a gap when the settings select other tables. But a table that a pattern
//! matches is read only while it is captured, which can begin late, end, and begin again.

use std::sync::Arc;

use super::resume_point::ReadTable;
use super::{CaptureInstance, ChangeTableSession, ResumePoint, findings};
use crate::model::finding::Finding;
use crate::model::{TableKind, TableName};
use crate::source::changes::{Change, Suspicion, TableFact};

/// The number of tables that are remembered after they have stopped being captured.
const MAX_ABSENT: usize = 100;

impl ChangeTableSession {
    /// Returns the tables of a position that follows `point`: the current outboxes, and those that the
    /// settings would select if they were still captured.
    pub(super) fn tables_after(&self, point: &ResumePoint) -> Arc<[ReadTable]> {
        let absent = self.absent_tables(point);
        let absent = absent.take(MAX_ABSENT).map(|read| ReadTable {
            is_absent: true,
            ..read.clone()
        });

        let current = self.tables.oldest().map(ReadTable::of);
        current.chain(absent).collect()
    }

    /// Warns about the tables that were read up to `point`, but will not be read after it.
    pub(super) fn tables_no_longer_read(&self, point: &ResumePoint) -> Vec<Finding> {
        let missing = self.missing_tables(point).filter(|read| !read.is_absent);
        let names = missing.filter_map(|read| read.name.as_ref());
        let warn = |name| findings::table_no_longer_read(&self.source.connector, name);
        names.map(warn).collect()
    }

    /// Asks for an audit of each outbox that has stopped being captured after `point`. Its unread changes
    /// have gone with its change table.
    pub(super) fn suspect_lost_tables(&self, point: &ResumePoint) -> Vec<Suspicion> {
        let lost = self.absent_tables(point).filter(|read| !read.is_absent);
        let suspect = |table: TableName| Suspicion {
            cause: format!("{table} was dropped or stopped being captured"),
            since: point.since,
            table: Some(table),
            is_routine: false,
        };
        lost.filter_map(|read| read.name.clone())
            .map(suspect)
            .collect()
    }

    /// Reports each outbox, and whether it was read up to `point`.
    pub(super) fn report_outboxes(&self, point: &ResumePoint) -> Vec<Change> {
        let report = |instance: &CaptureInstance| {
            let fact = match point.table(instance.source) {
                Some(_) => TableFact::Covered,
                None => TableFact::Visible {
                    has_earlier_events: instance.start <= point.lsn,
                },
            };
            Some(Change::Table(Box::new(instance.table.clone()?), fact))
        };
        self.tables.oldest().filter_map(report).collect()
    }

    /// Returns the missing tables that the settings still select.
    fn absent_tables<'p>(&self, point: &'p ResumePoint) -> impl Iterator<Item = &'p ReadTable> {
        let selection = &self.source.options.tables;
        self.missing_tables(point).filter(|read| {
            let kind = read.name.as_ref().map(|name| selection.kind_by_name(name));
            kind.is_some_and(|kind| !matches!(kind, Ok(TableKind::Foreign)))
        })
    }

    /// Returns the tables of `point` whose ID and name no current outbox has.
    fn missing_tables<'p>(&self, point: &'p ResumePoint) -> impl Iterator<Item = &'p ReadTable> {
        point.tables.iter().filter(|read| {
            let mut outboxes = self.tables.oldest();
            !outboxes.any(|instance| read.id == instance.source || read.has_name_of(instance))
        })
    }
}
