//! The position table as a [`PositionStore`].
//!
//! It has a row for each table whose changes are read, which shows later which tables may have
//! missing events. The session that writes it also holds the connector's lock.

use async_trait::async_trait;

use super::{ChangeTableSession, LogPosition, StoredPosition, access_findings, findings};
use crate::model::Finding;
use crate::source::changes::{PositionStore, Result, SourcePosition};

#[async_trait]
impl PositionStore for ChangeTableSession {
    async fn load(&mut self, results: &mut Vec<Finding>) -> Result<Option<SourcePosition>> {
        let table = &self.source.position_table;
        match self.log.positions(table, &self.source.connector).await? {
            Some(positions) => self.positions = positions,
            None => {
                let user = self.log.user_name().await?;
                results.push(findings::position_table_missing(table, &user));
            }
        }
        Ok(self.stored_position().map(SourcePosition::new))
    }

    async fn check_writable(&self) -> Result<Option<Finding>> {
        Ok(access_findings::check_position_table(&self.log, &self.source).await?)
    }

    async fn initialise(&mut self, start: &SourcePosition) -> Result<()> {
        self.register_tables(*start.get()?).await
    }

    async fn store(&mut self, previous: &SourcePosition, position: &SourcePosition) -> Result<()> {
        let (table, connector) = (&self.source.position_table, &self.source.connector);
        let (previous, position) = (*previous.get()?, *position.get()?);
        self.log.store(table, connector, previous, position).await?;
        self.register_tables(position).await
    }
}

impl ChangeTableSession {
    /// Returns the position that was loaded, or `None` before the first start.
    pub(crate) fn stored_position(&self) -> Option<LogPosition> {
        self.positions.iter().map(|stored| stored.position).max()
    }

    /// Adds a row for each table whose changes are now being read.
    async fn register_tables(&mut self, position: LogPosition) -> Result<()> {
        let (position_table, connector) = (&self.source.position_table, &self.source.connector);
        for instance in self.tables.oldest() {
            let table = instance.source;
            let is_read = !instance.start.is_none() && instance.start <= position.next();
            if is_read && !self.positions.iter().any(|entry| entry.table == table) {
                let row = StoredPosition { table, position };
                self.log
                    .insert_position(position_table, connector, row)
                    .await?;
                self.positions.push(row);
            }
        }
        Ok(())
    }
}
