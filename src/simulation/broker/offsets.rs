//! A change log's position and gaps in the broker's offsets topic.

use std::sync::Arc;

use async_trait::async_trait;

use super::BrokerAccess;
use crate::model::finding::Finding;
use crate::sink::{OffsetTopic, StoredValue, TransactionSetupError};
use crate::source::changes::SideRecord;

/// The records: the position, or one beside it. The database supplies them, because it knows the events
/// that they stand for.
pub(in crate::simulation) trait OffsetRecord: Send + Sync {
    fn get(&self, side: Option<SideRecord>) -> Option<Vec<u8>>;

    fn set(&self, side: Option<SideRecord>, value: &[u8]);
}

pub(super) struct Offsets {
    pub(super) broker: BrokerAccess,
    pub(super) records: Arc<dyn OffsetRecord>,
    pub(super) side: Option<SideRecord>,
}

fn timeout() -> TransactionSetupError {
    TransactionSetupError::Transient("the request has timed out".to_owned())
}

impl Offsets {
    /// Sends a request a few times, as a client does.
    async fn request<T>(
        &self,
        request: impl Fn(&dyn OffsetRecord) -> T + Clone + Send + 'static,
    ) -> Result<T, TransactionSetupError> {
        for _ in 0..5 {
            let (record, request) = (Arc::clone(&self.records), request.clone());
            if let Some(response) = self.broker.exchange(move |_, _| request(&*record)).await {
                return Ok(response);
            }
        }
        Err(timeout())
    }
}

#[async_trait]
impl OffsetTopic for Offsets {
    async fn read(&self) -> Result<Option<StoredValue>, TransactionSetupError> {
        let side = self.side;
        let value = self.request(move |records| records.get(side)).await?;
        Ok(Some(StoredValue {
            partition: 0,
            value,
        }))
    }

    async fn prepare(&self) -> Result<Option<Finding>, TransactionSetupError> {
        Ok(None)
    }

    async fn write(&self, value: Vec<u8>) -> Result<(), TransactionSetupError> {
        let side = self.side;
        self.request(move |records| records.set(side, &value)).await
    }
}
