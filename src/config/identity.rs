//! Derives a connector's identity from its configuration.
//!
//! Settings in which replicas may differ, such as credentials and the database's address, are left out.

use super::{Connector, MySqlSettings, PollConfig, PostgresSettings, Settings};
use crate::model::{ConnectorIdentity, NameFilter, TableSelection};
use crate::source::mysql::binlog::source::BinlogSource;

impl Settings {
    /// Returns a text that differs between configurations which can send an event to different
    /// places.
    pub(crate) fn destination_signature(&self) -> String {
        self.destination_signature_in(&self.sink.signature())
    }

    /// Like [`Self::destination_signature`], with another name for the brokers.
    pub(crate) fn destination_signature_in(&self, brokers: &str) -> String {
        let router = if self.transforms.has_router() {
            self.router.signature()
        } else {
            self.topic_prefix.clone()
        };
        let transforms = self.transforms.signature();
        format!("{brokers}\n{router}\n{transforms}")
    }

    pub(crate) fn identity_with(&self, tables: &TableSelection, rows: &str) -> ConnectorIdentity {
        let destination = self.destination_signature();
        ConnectorIdentity::new(&self.name, &tables.signature(), rows, &destination)
    }
}

impl Connector {
    /// Lets this connector take the slot of one that its worker has deleted.
    pub(crate) fn succeed(&mut self, deleted: &Self) {
        self.common_mut().predecessor = deleted.wal().map(PostgresSettings::identity);
    }
}

impl PostgresSettings {
    /// Returns the identity of a connector that reads the WAL. Its publication can filter rows.
    pub(crate) fn identity(&self) -> ConnectorIdentity {
        let source = &self.source;

        // Replicas of releases that send no such messages must have the same identity.
        let messages = source.messages.as_ref();
        let messages = messages.filter(|_| !self.has_unrouted_messages());
        let messages = messages.map(NameFilter::signature);

        let rows = format!("{}\n{}", source.publication, messages.unwrap_or_default());
        self.identity_with(&source.tables, &rows)
    }
}

impl MySqlSettings {
    /// Returns the binlog as this connector's source, with the names that identify the connector.
    pub(crate) fn binlog_source(&self) -> BinlogSource {
        let binlog = self.capture.clone();
        BinlogSource {
            options: self.source.options.clone(),
            connector: self.name.clone(),
            topic_prefix: self.topic_prefix.clone(),
            identity: self.identity_with(&self.source.tables, ""),
            server_id: binlog.server_id,
            start: binlog.start,
            position_table: binlog.position_table,
            column_names: binlog.column_names,
            snapshot_filter: binlog.snapshot_filter,
            snapshot_order: binlog.snapshot_order,
        }
    }
}

impl PollConfig<'_> {
    pub(crate) fn identity(&self) -> ConnectorIdentity {
        let tables = self.source.origin().tables;
        let (mapping, documents) = (self.mapping, &self.mapping.documents);
        let conditions = [
            self.polling.queue.columns.processed.clone(),
            mapping.states.as_ref().map(|it| it.pending.to_string()),
            mapping.due.as_ref().map(ToString::to_string),
            documents.events.as_ref().map(|it| it.sql()),
            documents.states.as_ref().map(|it| it.pending.sql()),
        ];
        let rows = conditions.map(Option::unwrap_or_default).join("\n");
        self.common.identity_with(tables, &rows)
    }
}
