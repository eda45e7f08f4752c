//! The position table as a [`PositionStore`].
//!
//! It has a row with the LSN for each table whose changes have been read. The rest of the position
//! is a record beside them (see `record_rows`). The session that writes the position also holds the
//! connector's lock.

use async_trait::async_trait;

use super::record_rows::{DETAILS, deletion_sql};
use super::{
    ChangeTableSession, LogPosition, ResumePoint, StoredPosition, access_findings, findings,
};
use crate::model::TableName;
use crate::model::finding::Finding;
use crate::source::changes::{ConnectorRows, PositionStore, Result, SideRecord, SourcePosition};
use crate::source::sqlserver::SqlServerError;

impl ChangeTableSession {
    /// Returns whether the last load has found the connector in the position table.
    pub(crate) fn has_position_rows(&self) -> bool {
        !self.rows.is_empty()
    }
}

#[async_trait]
impl PositionStore for ChangeTableSession {
    async fn load(&mut self, results: &mut Vec<Finding>) -> Result<Option<SourcePosition>> {
        let table = &self.source.position_table;
        let Some(stored) = self
            .log
            .stored_rows(table, &self.source.connector, DETAILS)
            .await?
        else {
            results.push(findings::position_table_missing(table));
            return Ok(None);
        };
        let point = stored.resume_point();
        self.rows = stored.positions;
        Ok(point.map(SourcePosition::new))
    }

    /// A start at the next change would leave out what Debezium has not delivered.
    fn continues_debezium(&self) -> bool {
        !self.source.starts_at_oldest
    }

    async fn check_writable(&self) -> Result<Option<Finding>> {
        Ok(access_findings::check_position_table(&self.log, &self.source).await?)
    }

    async fn initialise(&mut self, start: &SourcePosition) -> Result<()> {
        if !self.rows.is_empty() {
            return Ok(());
        }

        // The details have no effect until a row has their LSN.
        let start: &ResumePoint = start.get()?;
        self.write_text(&self.source.connector, DETAILS, &start.to_details())
            .await?;
        self.add_missing_rows(start).await
    }

    async fn store(&mut self, previous: &SourcePosition, position: &SourcePosition) -> Result<()> {
        let previous: &ResumePoint = previous.get()?;
        let point: &ResumePoint = position.get()?;
        let table = &self.source.position_table;
        self.log
            .store_point(table, &self.source.connector, previous.lsn, point)
            .await?;
        self.add_missing_rows(point).await
    }

    async fn read_record(&self, record: SideRecord) -> Result<Option<String>> {
        self.read_record_in(&self.source.position_table, record)
            .await
    }

    async fn write_record(&self, record: SideRecord, text: &str) -> Result<()> {
        self.write_text(&self.owner_of(record), record.name(), text)
            .await
    }
}

impl ChangeTableSession {
    /// Returns the LSN that was loaded from the position table, if it had one.
    pub(super) fn newest_row(&self) -> Option<LogPosition> {
        self.rows.iter().map(|row| row.position).max()
    }

    /// Returns the other position table in which the connector has come furthest, and its position there.
    pub(super) async fn find_former_table(&self) -> Result<Option<(TableName, ResumePoint)>> {
        let mut found = Vec::new();
        for table in self.log.position_tables().await? {
            let stored = self
                .log
                .stored_rows(&table, &self.source.connector, DETAILS)
                .await?;
            found.extend(stored.and_then(|stored| Some((table, stored.resume_point()?))));
        }
        Ok(found.into_iter().max_by_key(|(_, point)| point.lsn))
    }

    /// Returns the connector's position and these records, in each readable table that has any of them.
    pub(super) async fn find_rows(&self, records: &[SideRecord]) -> Result<Vec<ConnectorRows>> {
        let connector = &self.source.connector;
        let mut keys = vec![(connector.clone(), DETAILS)];
        keys.extend(
            records
                .iter()
                .map(|record| (self.owner_of(*record), record.name())),
        );

        let mut found = Vec::new();
        for table in self.log.position_tables().await? {
            let mut has_row = false;
            for (owner, record) in &keys {
                has_row |= match self.log.stored_rows(&table, owner, record).await {
                    // The record is damaged.
                    Err(SqlServerError::Unusable(_)) => true,
                    stored => stored?.is_some_and(|stored| {
                        stored.record.is_some() || !stored.positions.is_empty()
                    }),
                };
            }
            if has_row {
                let deletion = deletion_sql(&table, connector, &keys);
                found.push(ConnectorRows { table, deletion });
            }
        }
        Ok(found)
    }

    pub(super) async fn read_record_in(
        &self,
        table: &TableName,
        record: SideRecord,
    ) -> Result<Option<String>> {
        let stored = self
            .log
            .stored_rows(table, &self.owner_of(record), record.name())
            .await?;
        Ok(stored.and_then(|stored| stored.record))
    }

    fn owner_of(&self, record: SideRecord) -> String {
        record
            .shared_owner()
            .unwrap_or_else(|| self.source.connector.clone())
    }

    async fn write_text(&self, connector: &str, record: &str, text: &str) -> Result<()> {
        let table = &self.source.position_table;
        Ok(self
            .log
            .write_record(table, connector, record, text)
            .await?)
    }

    async fn add_missing_rows(&mut self, point: &ResumePoint) -> Result<()> {
        let table = &self.source.position_table;
        let connector = &self.source.connector;
        for read in point.tables.iter() {
            if self.rows.iter().all(|row| row.table != read.id) {
                let row = StoredPosition {
                    table: read.id,
                    position: point.lsn,
                };
                self.log.insert_position(table, connector, row).await?;
                self.rows.push(row);
            }
        }
        Ok(())
    }
}
