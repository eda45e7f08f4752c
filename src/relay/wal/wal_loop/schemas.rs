//! Applies the table descriptions of a live stream (rules R6 and R12).

use crate::model::{Begin, Relation, TableSelection};
use crate::relay::error::Failure;
use crate::relay::wal::monitor::{MonitorCatalog, ServerMonitor};
use crate::relay::wal::relations::{CurrentColumns, UnappliedRelations, apply_relation};
use crate::source::postgres::{KnownOutboxes, Server};
use crate::translate::EventTranslator;

/// The state that decides whether a table of the stream is an outbox, and the catalog to consult.
pub(crate) struct SchemaTracker<'c> {
    pub(crate) selection: &'c TableSelection,
    pub(crate) outboxes: &'c mut KnownOutboxes,
    pub(in crate::relay::wal) unapplied: UnappliedRelations,
    pub(crate) current_columns: &'c CurrentColumns,
    /// The monitor, whose session runs the catalog queries.
    pub(crate) monitor: &'c ServerMonitor,
    /// The server that the stream is connected to.
    pub(crate) server: &'c Server,
}

impl<'c> SchemaTracker<'c> {
    pub(super) fn catalog(&self, transaction: Option<Begin>) -> MonitorCatalog<'c> {
        MonitorCatalog {
            monitor: self.monitor,
            server: self.server,
            transaction,
        }
    }

    /// Registers a table with the translator, as the stream describes it in this transaction.
    pub(super) async fn apply(
        &mut self,
        relation: &Relation,
        transaction: Option<Begin>,
        translator: &mut EventTranslator,
    ) -> Result<(), Failure> {
        let catalog = self.catalog(transaction);
        apply_relation(
            relation,
            translator,
            self.outboxes,
            self.selection,
            self.current_columns.after(transaction),
            &catalog,
        )
        .await
    }
}
