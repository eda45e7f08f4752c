//! A record beside the position in a change log's position table.

use async_trait::async_trait;

use super::StateRecord;
use crate::relay::error::Failure;
use crate::source::changes::{PositionStore, SideRecord};

pub(in crate::relay) struct TableRecord<'r>(
    pub(in crate::relay) &'r dyn PositionStore,
    pub(in crate::relay) SideRecord,
);

#[async_trait]
impl StateRecord for TableRecord<'_> {
    type Error = Failure;

    async fn read(&self) -> Result<Option<String>, Failure> {
        Ok(self.0.read_record(self.1).await?)
    }

    async fn write(&self, text: &str) -> Result<bool, Failure> {
        self.0.write_record(self.1, text).await?;
        Ok(true)
    }
}
