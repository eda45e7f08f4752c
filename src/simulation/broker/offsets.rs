//! A change log's position and gaps, or the WAL's state, in the broker's offsets topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;

use super::{BrokerAccess, REQUEST_TIMEOUT};
use crate::model::finding::Finding;
use crate::sink::{OffsetTopic, StoredValue, TransactionSetupError};

/// The records: the position, or one beside it. The database supplies them, because it knows the events
/// that they stand for.
pub(in crate::simulation) trait OffsetRecord: Send + Sync {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>>;

    fn set(&self, key: &[u8], value: &[u8]);

    /// Returns the records that a connector finds only by reading the whole topic.
    fn searchable(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        BTreeMap::new()
    }
}

pub(super) struct Offsets {
    pub(super) broker: BrokerAccess,
    pub(super) records: Arc<dyn OffsetRecord>,
    pub(super) key: Vec<u8>,
}

fn timeout() -> TransactionSetupError {
    TransactionSetupError::Transient("the request has timed out".to_owned())
}

impl Offsets {
    /// Sends a request a few times, as a client does.
    async fn request<T: Send>(
        &self,
        request: impl Fn(&dyn OffsetRecord) -> T + Clone + Send + 'static,
    ) -> Result<T, TransactionSetupError> {
        for _ in 0..5 {
            let (record, request) = (Arc::clone(&self.records), request.clone());
            let exchange = self.broker.exchange(move |broker, world| {
                broker.serves_offsets(world).then(|| request(&*record))
            });
            match exchange.await {
                Some(Some(response)) => return Ok(response),
                Some(None) => tokio::time::sleep(REQUEST_TIMEOUT).await,
                None => {}
            }
        }
        Err(timeout())
    }
}

#[async_trait]
impl OffsetTopic for Offsets {
    async fn read(&self) -> Result<Option<StoredValue>, TransactionSetupError> {
        if self.broker.broker().hides_offsets {
            return Ok(None);
        }

        let key = self.key.clone();
        let value = self.request(move |records| records.get(&key)).await?;
        Ok(Some(StoredValue {
            partition: 0,
            value,
        }))
    }

    async fn prepare(&self) -> Result<Option<Finding>, TransactionSetupError> {
        self.broker.broker().hides_offsets = false;
        Ok(None)
    }

    async fn write(&self, value: Vec<u8>) -> Result<(), TransactionSetupError> {
        if self.broker.broker().rejects_offsets {
            return Err(timeout());
        }

        let key = self.key.clone();
        self.request(move |records| records.set(&key, &value)).await
    }
}
