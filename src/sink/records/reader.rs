//! Reading topics within a limit on the total size.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{
    ConsumedRecord, ReadLimits, RecordRange, RecordSource, TimeWindow, TopicState, Visitor,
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

    /// Returns the latest value of each key, as compaction would retain it, or `None` if the topic
    /// does not exist. Values that are `is_ignored` count as not written.
    pub(crate) async fn last_values(
        &self,
        topic: &str,
        is_ignored: fn(&[u8]) -> bool,
    ) -> Result<Option<HashMap<Vec<u8>, Vec<u8>>>, BrokerError> {
        let task = self.read(
            vec![(topic.to_owned(), RecordRange::Time(TimeWindow::default()))],
            (HashMap::new(), is_ignored),
            |(latest_values, is_ignored), record| {
                let key = record.key().unwrap_or_default().to_vec();
                match record.value() {
                    Some(value) if is_ignored(value) => None,
                    Some(value) => latest_values.insert(key, value.to_vec()),
                    None => latest_values.remove(&key),
                };
                ControlFlow::Continue(())
            },
        );
        let ((latest_values, _), topics) = task.await?;
        if self.is_exhausted() {
            let reason = format!("topic {topic} is larger than the limit for this read");
            return Err(BrokerError::refusal(reason));
        }
        Ok(topics.contains_key(topic).then_some(latest_values))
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
