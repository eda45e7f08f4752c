//! Shows which loops have gathered records, by watching the production Kafka producer.

use std::sync::Arc;

use async_trait::async_trait;

use super::BrokerAccess;
use super::client::Client;
use crate::model::{Record, Sequence};
use crate::simulation::fault::Fault;
use crate::simulation::milestone::Milestone;
use crate::simulation::options::Source;
use crate::sink::kafka::{OrderedProducer, SpreadOptions};
use crate::sink::{DeliveryFailure, Reports, SinkError, SinkProbe, SinkProducer};

/// A producer that passes every call on.
pub(super) struct WatchedProducer(OrderedProducer<Arc<Client>>);

impl WatchedProducer {
    pub(super) fn new(access: &BrokerAccess, reports: Arc<Reports>) -> Self {
        let spread = SpreadOptions {
            max_clients: access.world().options.max_clients,
            is_eager: true,
            ..SpreadOptions::ONE_CLIENT
        };
        Self(OrderedProducer::new(
            Client::new(access, reports),
            None,
            spread,
        ))
    }
}

#[async_trait]
impl SinkProducer for WatchedProducer {
    fn enqueue(&mut self, sequence: Sequence, record: &Record<'_>) -> Result<(), SinkError> {
        self.0.enqueue(sequence, record)
    }

    /// A simulated share is smaller than one client, and would keep each topic on a single extra one.
    fn share_memory(&mut self, _: usize) -> usize {
        self.0.share_memory(1 << 30);
        0
    }

    fn holds_records(&self) -> bool {
        self.0.holds_records()
    }

    fn release_records(&mut self) {
        self.0.release_records();
    }

    fn gather(&mut self) {
        self.0.gather();
    }

    fn send_gathered(&mut self) {
        let earlier_events = self.0.client().meter.events();
        self.0.send_gathered();

        let Client { access, meter, .. } = &**self.0.client();
        if meter.events() > earlier_events + 1 {
            let milestone = match access.world().options.source {
                Source::Wal => Milestone::GatheredFromWal,
                Source::Changes => Milestone::GatheredFromChanges,
                Source::Table(_) => Milestone::GatheredFromTable,
            };
            access.world().on_reached(&access.process, milestone);
        }
    }

    fn poll(&mut self) {
        self.0.poll();
    }

    fn terminal_failure(&self) -> Option<DeliveryFailure> {
        self.0.terminal_failure()
    }

    fn is_topic_unavailable(&self, topic: &str) -> bool {
        // The producer cannot tell a missing topic from one whose lookup takes many seconds.
        let is_unavailable = self.0.is_topic_unavailable(topic);
        if is_unavailable {
            self.0.client().access.world().on_cause(Fault::MissingTopic);
        }
        is_unavailable
    }

    async fn size_limit(&self, topic: &str) -> Option<usize> {
        self.0.size_limit(topic).await
    }

    fn probe(&self) -> Option<Arc<dyn SinkProbe>> {
        self.0.probe()
    }

    async fn close(self: Box<Self>) {
        Box::new(self.0).close().await;
    }
}
