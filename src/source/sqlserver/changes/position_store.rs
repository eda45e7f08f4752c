//! The position table as a [`PositionStore`].
//!
//! It has a row for each table whose changes are read, which shows later which tables may have
//! missing events. The session that writes it also holds the connector's lock.

use async_trait::async_trait;

use super::{ChangeTableSession, LogPosition, StoredPosition, access_findings, findings};
use crate::model::finding::Finding;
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
        if self.is_from_offset {
            for row in self.positions.clone() {
                self.insert(row).await?;
            }
            self.is_from_offset = false;
        }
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

    /// Returns a row for each table that has none, although its changes are now being read.
    pub(super) fn unregistered_tables(&self, position: LogPosition) -> Vec<StoredPosition> {
        let instances = self.tables.oldest();
        let read = instances.filter(|it| !it.start.is_none() && it.start <= position.next());
        let tables = read.map(|instance| instance.source);
        let new = tables.filter(|table| !self.positions.iter().any(|it| it.table == *table));
        new.map(|table| StoredPosition { table, position })
            .collect()
    }

    async fn register_tables(&mut self, position: LogPosition) -> Result<()> {
        for row in self.unregistered_tables(position) {
            self.insert(row).await?;
            self.positions.push(row);
        }
        Ok(())
    }

    async fn insert(&self, row: StoredPosition) -> Result<()> {
        let (table, connector) = (&self.source.position_table, &self.source.connector);
        Ok(self.log.insert_position(table, connector, row).await?)
    }
}
