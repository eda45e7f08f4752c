//! Reading topics within a limit on the total size.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{
    ConsumedRecord, LatestRecords, ReadLimits, RecordRange, RecordSource, TopicState, Visitor,
};
use crate::sink::BrokerError;

/// A reader of any number of topics. Clones share its connection, and their reads take turns.
#[derive(Clone)]
pub(crate) struct TopicReader {
    source: Arc<dyn RecordSource>,
    limits: Option<ReadLimits>,
    bytes_read: Arc<AtomicU64>,
}

impl TopicReader {
    pub(crate) fn new(source: impl RecordSource + 'static, limits: Option<ReadLimits>) -> Self {
        Self {
            source: Arc::new(source),
            limits,
            bytes_read: Arc::default(),
        }
    }

    /// Passes `state` and each committed record in the spans to `visit` until it returns `Break`.
    /// The records of a partition are visited in order. Each topic may be listed only once.
    ///
    /// Returns the state of each topic that exists. A topic that the client may not describe or
    /// read is an error. Dropping the future stops the read.
    pub(crate) async fn read<S: Send + 'static>(
        &self,
        spans: Vec<(String, RecordRange)>,
        state: S,
        visit: fn(&mut S, &ConsumedRecord<'_>) -> ControlFlow<()>,
    ) -> Result<(S, BTreeMap<String, TopicState>), BrokerError> {
        if spans.is_empty() {
            return Ok((state, BTreeMap::new()));
        }
        // The source may visit the records on another thread.
        let shared = Arc::new(Mutex::new(Some(state)));
        let (reader, state) = (self.clone(), Arc::clone(&shared));
        let visitor: Visitor = Box::new(move |record| {
            if reader.limits.is_some() {
                let size = record.size() as u64;
                reader.bytes_read.fetch_add(size, Ordering::Relaxed);
            }
            match state.lock().as_mut() {
                Some(state) if !reader.is_exhausted() => visit(state, record),
                _ => ControlFlow::Break(()),
            }
        });
        let topics = self.source.read(spans, visitor).await?;
        let state = shared.lock().take();
        let state = state.ok_or_else(|| BrokerError::refusal("the read was cancelled"))?;
        Ok((state, topics))
    }

    /// Returns the latest records with Debezium's and outboxd's keys in each offsets topic that exists.
    /// The limit on the total size does not apply.
    pub(crate) async fn latest_records(
        &self,
        topics: &[String],
    ) -> Result<BTreeMap<String, LatestRecords>, BrokerError> {
        self.source.latest_records(topics).await
    }

    /// Returns the size of the records that have counted towards the limit.
    pub(crate) fn bytes_read(&self) -> u64 {
        self.bytes_read.load(Ordering::Relaxed)
    }

    /// Returns whether a read has ended early because of the limit.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.limits
            .is_some_and(|limits| self.bytes_read() > limits.max_bytes)
    }
}
