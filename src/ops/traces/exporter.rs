//! The thread that exports the spans of all connectors.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use opentelemetry::InstrumentationScope;
use opentelemetry_sdk::trace::Sampler;
use parking_lot::Mutex;

use super::client::{CollectorClient, MAX_RETRIES};
use super::queue::SpanQueue;
use super::span::EndedSpan;
use super::{ExportSettings, SpanSource, Tracer};
use crate::model::finding::Finding;
use crate::model::{RateLimit, advice};
use crate::ops::ConnectorStatus;

/// The longest time by which the collector can delay the exit of the process.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// The limits for testing the collector, for which a user is waiting.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_RETRIES: usize = 3;

/// A handle to the exporter's thread.
pub(crate) struct SpanExporter {
    queue: Arc<SpanQueue<EndedSpan>>,
    sampler: Option<Sampler>,
    /// A channel that is disconnected when the thread ends.
    finished: Mutex<mpsc::Receiver<()>>,
}

impl SpanExporter {
    /// Starts the thread.
    ///
    /// # Errors
    /// Returns a warning if spans cannot be exported.
    pub(crate) fn start(settings: ExportSettings) -> Result<Self, Finding> {
        let client = CollectorClient::new(&settings, MAX_RETRIES)?;
        tracing::info!("Exporting spans to {client}.");
        let queue = Arc::new(SpanQueue::new(settings.queue_size, settings.batch_size));
        let (running, finished) = mpsc::channel();
        let (spans, delay) = (Arc::clone(&queue), settings.delay);
        let thread = std::thread::Builder::new().name("span-exporter".to_owned());
        let result = thread.spawn(move || {
            export_all(&spans, &client, delay);
            drop(running);
        });
        result.map_err(|error| {
            let message = format!("Spans are not exported: cannot start a thread: {error}.");
            Finding::warning(message, advice("raise the limit on processes"))
        })?;
        Ok(Self {
            queue,
            sampler: settings.sampler,
            finished: Mutex::new(finished),
        })
    }

    /// Tests the collector with a request that contains no spans. Blocks until it responds.
    pub(crate) fn check(mut settings: ExportSettings) -> Finding {
        settings.timeout = settings.timeout.min(CHECK_TIMEOUT);
        let result = CollectorClient::new(&settings, CHECK_RETRIES).and_then(|client| {
            client.export(Vec::new())?;
            Ok(Finding::ok(format!(
                "The collector at {client} accepts spans."
            )))
        });
        result.unwrap_or_else(|warning| warning)
    }

    /// Makes a connector export its spans.
    pub(crate) fn attach(&self, status: &ConnectorStatus, source: SpanSource) {
        let (sampler, queue) = (self.sampler.clone(), Arc::clone(&self.queue));
        status.set_tracer(Tracer::new(source, status.metrics(), sampler, queue));
    }

    /// Exports the remaining spans, unless that takes too long.
    pub(crate) fn shut_down(&self) {
        self.queue.close();
        if self.finished.lock().recv_timeout(SHUTDOWN_TIMEOUT)
            == Err(mpsc::RecvTimeoutError::Timeout)
        {
            tracing::warn!(
                "The remaining spans are dropped, because the collector did not accept them within {} s.",
                SHUTDOWN_TIMEOUT.as_secs()
            );
        }
    }
}

/// Exports batches until the queue is closed and empty.
fn export_all(queue: &SpanQueue<EndedSpan>, client: &CollectorClient, delay: Duration) {
    let scope = InstrumentationScope::builder("outboxd").with_version(env!("CARGO_PKG_VERSION"));
    let scope = scope.build();
    let (mut failures, mut overflows) = (RateLimit::default(), RateLimit::default());
    while let Some(batch) = queue.next_batch(delay) {
        if batch.is_empty() {
            continue;
        }
        let result = client.export(batch.iter().map(|span| span.to_data(&scope)).collect());
        let rejected = result.as_ref().map_or(batch.len(), |reply| reply.rejected);
        let has_reason = result.as_ref().is_ok_and(|it| !it.reason.is_empty());
        // The collector reports only how many spans it rejected, not which.
        for (index, span) in batch.iter().enumerate() {
            span.record_outcome(index >= rejected);
        }
        if (rejected > 0 || has_reason) && failures.check(Instant::now()).is_some() {
            match result {
                Ok(reply) if has_reason => tracing::warn!(
                    "The collector at {client} rejected {rejected} of {} spans, and reports: {}.",
                    batch.len(),
                    reply.reason
                ),
                Ok(_) => tracing::warn!(
                    "The collector at {client} rejected {rejected} of {} spans; see its log for the reason.",
                    batch.len()
                ),
                Err(warning) => tracing::warn!("{warning}"),
            }
        }
        if queue.take_overflow() > 0 && rejected == 0 && overflows.check(Instant::now()).is_some() {
            tracing::warn!(
                "Spans were dropped because the collector at {client} did not keep up. Delivery is not \
                 affected. Sample fewer traces, or raise OTEL_BSP_MAX_QUEUE_SIZE."
            );
        }
    }
}
