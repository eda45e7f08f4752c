//! A change log's position in the broker's offsets topic.

use std::sync::Arc;

use async_trait::async_trait;

use super::BrokerAccess;
use crate::model::finding::Finding;
use crate::sink::{OffsetTopic, StoredValue, TransactionSetupError};

/// The record. The database supplies it, because it knows the events that a position confirms.
pub(in crate::simulation) trait OffsetRecord: Send + Sync {
    fn get(&self) -> Option<Vec<u8>>;

    fn set(&self, value: &[u8]);
}

pub(super) struct Offsets(pub(super) BrokerAccess, pub(super) Arc<dyn OffsetRecord>);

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
            let (record, request) = (Arc::clone(&self.1), request.clone());
            if let Some(response) = self.0.exchange(move |_, _| request(&*record)).await {
                return Ok(response);
            }
        }
        Err(timeout())
    }
}

#[async_trait]
impl OffsetTopic for Offsets {
    async fn read(&self) -> Result<Option<StoredValue>, TransactionSetupError> {
        let (partition, value) = (0, self.request(|record| record.get()).await?);
        Ok(Some(StoredValue { partition, value }))
    }

    async fn prepare(&self) -> Result<Option<Finding>, TransactionSetupError> {
        Ok(None)
    }

    async fn write(&self, value: Vec<u8>) -> Result<(), TransactionSetupError> {
        self.request(move |record| record.set(&value)).await
    }
}
