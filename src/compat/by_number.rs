//! Write methods from release 7c445c1 that identify a row without checking its version (rule R13).
//!
//! These methods use only the row number or id. Each one fails if the database is unavailable or
//! rejects the statement.

use crate::model::Column;
use crate::source::cosmos::{self, CosmosError};
use crate::source::poll::numbered::NumberedRow;
use crate::source::postgres::{self, OutboxFacts, Queue, SourceError};
use crate::source::sqlserver::{self, SqlServerError};

impl Queue {
    /// Marks the rows that currently have these numbers as delivered. Returns the row count.
    #[deprecated(note = "may modify a row that has changed since it was read; use `relay::run`")]
    pub async fn settle(
        &self,
        database: &postgres::Database,
        numbers: &mut [i64],
    ) -> Result<u64, SourceError> {
        self.mark(database, &mut NumberedRow::any_versions(numbers))
            .await
    }

    /// Records a rejection of the row with this number. Returns its attempt count, if tracked.
    #[deprecated(note = "may modify a row that has changed since it was read; use `relay::run`")]
    pub async fn refuse(
        &self,
        database: &postgres::Database,
        number: i64,
        reason: &str,
    ) -> Result<Option<i32>, SourceError> {
        self.record_rejection(database, NumberedRow::any_version(number), reason)
            .await
    }
}

impl sqlserver::Database {
    /// Marks the rows that currently have these numbers as delivered. Returns the row count.
    #[deprecated(note = "may modify a row that has changed since it was read; use `relay::run`")]
    pub async fn settle(&self, queue: &Queue, numbers: &mut [i64]) -> Result<u64, SqlServerError> {
        self.mark(queue, &mut NumberedRow::any_versions(numbers))
            .await
    }

    /// Records a rejection of the row with this number. Returns its attempt count, if tracked.
    #[deprecated(note = "may modify a row that has changed since it was read; use `relay::run`")]
    pub async fn refuse(
        &self,
        queue: &Queue,
        number: i64,
        reason: &str,
    ) -> Result<Option<i32>, SqlServerError> {
        self.record_rejection(queue, NumberedRow::any_version(number), reason)
            .await
    }
}

impl cosmos::Outbox {
    /// Marks the rows that currently have these numbers as delivered. Returns the row count.
    #[deprecated(note = "may modify a row that has changed since it was read; use `relay::run`")]
    pub async fn settle(&self, numbers: &[i64]) -> Result<u64, CosmosError> {
        self.mark(&NumberedRow::any_versions(numbers)).await
    }

    /// Records a rejection of the row with this number. Returns its attempt count, if tracked.
    #[deprecated(note = "may modify a row that has changed since it was read; use `relay::run`")]
    pub async fn refuse(&self, number: i64, reason: &str) -> Result<Option<i32>, CosmosError> {
        self.record_rejection(NumberedRow::any_version(number), reason)
            .await
    }
}

impl cosmos::Database {
    /// Marks the rows that currently have these numbers as delivered. Returns the row count.
    #[deprecated(note = "may modify a row that has changed since it was read; use `relay::run`")]
    pub async fn settle(&self, numbers: &[i64]) -> Result<u64, CosmosError> {
        self.outbox()
            .mark(&NumberedRow::any_versions(numbers))
            .await
    }

    /// Records a rejection of the row with this number. Returns its attempt count, if tracked.
    #[deprecated(note = "may modify a row that has changed since it was read; use `relay::run`")]
    pub async fn refuse(&self, number: i64, reason: &str) -> Result<Option<i32>, CosmosError> {
        self.outbox()
            .record_rejection(NumberedRow::any_version(number), reason)
            .await
    }
}

impl postgres::Database {
    /// Deletes the rows that match one of `ids` and one of `routes`. Returns the row count.
    #[deprecated(
        note = "does not verify that the rows were delivered; set outboxd.cleanup.after instead"
    )]
    pub async fn delete_events(
        &self,
        outbox: &OutboxFacts,
        ids: (&Column, &[String]),
        routes: (&str, &[String]),
    ) -> Result<u64, SourceError> {
        let columns = outbox.relation().columns;
        let Some(route) = columns.iter().find(|column| column.name == routes.0) else {
            let problem = format!("table {} has no column {}", outbox.table.name, routes.0);
            return Err(SourceError::Unusable(problem));
        };
        // An id that is not a UUID could also belong to another producer's event.
        let mut uuids = ids.1.to_vec();
        uuids.retain(|id| postgres::can_store_uuid(ids.0) && uuid::Uuid::try_parse(id).is_ok());
        let mut versions = Vec::new();
        let on_row = &mut |version, _: &_| versions.push(version);
        self.for_each_event(outbox, (ids.0, &uuids), Some((route, routes.1)), on_row)
            .await?;
        self.delete_versions(outbox, ids.0, &Vec::from_iter(&versions))
            .await
    }
}
