//! Functions from release 7c445c1, which used PostgreSQL types for all tables and row errors.

use crate::model::{Relation, Row};
use crate::source::cosmos;
use crate::source::postgres::{
    self, CapturedTable, NumberSource, OutboxColumn, OutboxFacts, Queue, QueueFacts, RowSecurity,
    RowSelection, SourceError, StoredRow,
};
use crate::source::sqlserver::{self, SqlServerError};

impl StoredRow {
    /// Returns the row's values. Fails if a value is not valid UTF-8.
    #[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
    pub fn values(&self) -> Result<Row<'_>, SourceError> {
        Ok(self.to_row()?)
    }

    /// Returns one value, or `None` for NULL. Fails if it is missing or not valid UTF-8.
    #[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
    pub fn text(&self, index: usize) -> Result<Option<&str>, SourceError> {
        Ok(self.get(index)?)
    }
}

impl postgres::RowReader {
    /// Counts the selected rows.
    #[deprecated(note = "use `relay::Replay`")]
    pub async fn count(
        &self,
        outbox: &OutboxFacts,
        selection: &RowSelection,
    ) -> Result<u64, SourceError> {
        self.count_rows(&outbox.to_table(), selection).await
    }

    /// Starts a scan of the selected rows, and returns the table's columns.
    #[deprecated(note = "use `relay::Replay`")]
    pub async fn open(
        &self,
        outbox: &OutboxFacts,
        selection: &RowSelection,
    ) -> Result<Relation, SourceError> {
        let table = outbox.to_table();
        self.open_scan(&table, selection).await?;
        Ok(table.relation)
    }

    /// Passes the given columns of each selected row to the callback, in unspecified order.
    #[deprecated(note = "use `relay::Replay`")]
    pub async fn each(
        &self,
        outbox: &OutboxFacts,
        columns: &[&str],
        selection: &RowSelection,
        on_row: &mut (dyn FnMut(&StoredRow) -> Result<(), SourceError> + Send),
    ) -> Result<(), SourceError> {
        self.for_each_row(&outbox.to_table(), columns, selection, on_row)
            .await
    }
}

impl sqlserver::RowReader {
    /// Counts the selected rows.
    #[deprecated(note = "use `relay::Replay`")]
    pub async fn count(
        &self,
        outbox: &OutboxFacts,
        selection: &RowSelection,
    ) -> Result<u64, SqlServerError> {
        self.count_rows(&outbox.to_table(), selection).await
    }

    /// Starts a scan of the selected rows, and returns the table's columns.
    #[deprecated(note = "use `relay::Replay`")]
    pub async fn open(
        &self,
        outbox: &OutboxFacts,
        selection: &RowSelection,
    ) -> Result<Relation, SqlServerError> {
        let table = outbox.to_table();
        self.open_scan(&table, selection).await?;
        Ok(table.relation)
    }

    /// Passes the given columns of each selected row to the callback, in unspecified order.
    #[deprecated(note = "use `relay::Replay`")]
    pub async fn each(
        &self,
        outbox: &OutboxFacts,
        columns: &[&str],
        selection: &RowSelection,
        on_row: &mut (dyn FnMut(Vec<Option<String>>) + Send),
    ) -> Result<(), SqlServerError> {
        self.for_each_row(&outbox.to_table(), columns, selection, on_row)
            .await
    }
}

impl postgres::Database {
    /// Returns the name of an active logical replication slot in this database, if any.
    #[deprecated(note = "use `slot_facts`, which takes a slot name")]
    pub async fn slot_read_now(&self) -> Result<Option<String>, SourceError> {
        let sql = "SELECT slot_name::text FROM pg_catalog.pg_replication_slots
             WHERE database = current_database() AND active AND NOT temporary ORDER BY 1 LIMIT 1";
        let rows = self.query("looking for an active slot", sql, &[]).await?;
        Ok(rows.first().map(|row| row.get(0)))
    }
}

impl cosmos::Database {
    /// Describes the container as a PostgreSQL table on which the role has all privileges.
    #[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
    pub fn table(&self) -> OutboxFacts {
        let table = self.to_table();
        let columns = table.relation.columns.into_iter();
        let columns = columns.map(|column| OutboxColumn {
            column,
            generated: None,
            published: true,
        });
        OutboxFacts {
            table: CapturedTable {
                id: table.relation.id,
                name: table.relation.table,
                usable_identity: true,
                partitioned: false,
                logged: true,
            },
            columns: columns.collect(),
            facts: table.facts,
            primary_key: true,
            partitions: Vec::new(),
            roots: Vec::new(),
            children: Vec::new(),
            identity: None,
            may_use_schema: true,
            may_select: true,
            row_security: RowSecurity::Off,
            owned: false,
        }
    }

    /// Returns the column mapping that is used to poll the container.
    #[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
    pub fn queue(&self, table: &OutboxFacts, key: &str) -> Queue {
        self.mapping(table.to_table(), key)
    }

    /// Returns placeholder facts that pass every check, because Cosmos DB has no privilege catalog.
    #[deprecated(note = "no longer used by the relay; use `relay::run` or the `outboxd` command")]
    pub fn queue_facts() -> QueueFacts {
        QueueFacts {
            role: String::new(),
            not_updatable: Vec::new(),
            may_delete: true,
            has_pending_index: true,
            numbers: NumberSource::Database,
            notifies: false,
        }
    }
}
