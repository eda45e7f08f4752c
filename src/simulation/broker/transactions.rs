//! Kafka's transactions for one transactional ID, as they are without KIP-890.
//!
//! A request names the producer's epoch, but not its transaction. A commit request that arrives
//! late therefore commits whatever is open then.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use foldhash::HashSet;
use futures_util::FutureExt;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::client::Client;
use super::{Broker, BrokerAccess, Refusal};
use crate::simulation::fault::Fault;
use crate::simulation::options::SESSION_TIMEOUT;
use crate::simulation::oracle::Record;
use crate::simulation::world::World;
use crate::sink::kafka::simulated::SampleError;
use crate::sink::kafka::{OrderedProducer, SpreadOptions};
use crate::sink::{
    PositionTopic, Reports, SinkError, StoredValue, TransactionControl, TransactionEvidence,
    TransactionOptions, TransactionSetupError, TransactionalProducer, TransactionalSink,
};

/// The topics that exist when a producer starts. It must try any other on its own.
const KNOWN_TOPICS: [&str; 1] = ["claims"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    epoch: u64,
    /// The client's count of its transactions, which a real broker does not see.
    transaction: u64,
}

#[derive(Default)]
pub(in crate::simulation) struct Coordinator {
    epoch: u64,
    open: Option<OpenTransaction>,
    /// The partitions that each client believes to have added to its transaction.
    added: BTreeSet<(Ticket, u64)>,
    /// Every committed position. The last is the current one.
    pub(in crate::simulation) positions: Vec<Vec<u8>>,
    /// The position that was committed last, even if a fault has removed it.
    last_committed: Vec<u8>,
}

struct OpenTransaction {
    ticket: Ticket,
    since: Instant,
    lanes: BTreeSet<u64>,
    records: Vec<Record>,
}

impl Coordinator {
    /// Aborts the open transaction, and returns the only epoch that is valid from now on.
    fn fence(&mut self) -> u64 {
        (self.open, self.epoch) = (None, self.epoch + 1);
        self.epoch
    }

    pub(super) fn check_epoch(&mut self, world: &World, ticket: Ticket) -> Result<(), Refusal> {
        if (self.open.as_ref()).is_some_and(|it| it.since.elapsed() > SESSION_TIMEOUT) {
            self.fence();
        }
        if ticket.epoch != self.epoch {
            world.on_effect("broker", Fault::FencedProducer);
            return Err(Refusal::Fenced);
        }
        Ok(())
    }

    /// Adds a partition to the open transaction, or opens one. A client does that once in each of
    /// its transactions, before it sends any record. No fault hits this request.
    pub(super) fn add_partition(&mut self, ticket: Ticket, lane: u64) {
        if ticket.epoch == self.epoch && self.added.insert((ticket, lane)) {
            let open = self.open.get_or_insert_with(|| OpenTransaction {
                ticket,
                since: Instant::now(),
                lanes: BTreeSet::new(),
                records: Vec::new(),
            });
            open.lanes.insert(lane);
        }
    }

    pub(super) fn add_records(&mut self, lane: u64, records: &[Record]) -> Result<(), Refusal> {
        let open = self.open.as_mut().filter(|it| it.lanes.contains(&lane));
        let open = open.ok_or(Refusal::NotInTransaction)?;
        open.records.extend_from_slice(records);
        Ok(())
    }
}

impl Broker {
    fn commit(&mut self, world: &World, ticket: Ticket) -> Result<(), Refusal> {
        self.coordinator.check_epoch(world, ticket)?;
        let Some(open) = self.coordinator.open.take() else {
            world.on_effect("broker", Fault::RepeatedRequest);
            return Ok(());
        };
        let (positions, events): (Vec<_>, Vec<_>) =
            open.records.into_iter().partition(|it| it.id.is_empty());
        if open.ticket != ticket {
            world.on_effect("broker", Fault::PrematureCommit);
        }

        let has_new_position = positions
            .iter()
            .any(|position| position.value != self.coordinator.last_committed);
        for record in &events {
            if open.ticket != ticket && !has_new_position {
                world.oracle().on_committed_early(record);
            }
            self.store(world, record);
        }
        for position in positions {
            world.record("broker", "stores a position");
            self.coordinator.last_committed.clone_from(&position.value);
            self.coordinator.positions.push(position.value);
        }
        Ok(())
    }

    fn position(&self) -> StoredValue {
        StoredValue {
            partition: 0,
            value: self.coordinator.positions.last().cloned(),
        }
    }
}

fn timed_out() -> TransactionSetupError {
    TransactionSetupError::Transient("the request timed out".to_owned())
}

#[async_trait]
impl TransactionalSink for BrokerAccess {
    fn open_transactional(
        &self,
        _: &TransactionOptions,
        reports: Arc<Reports>,
    ) -> Result<TransactionalProducer, SinkError> {
        let client = Client::new(self, reports);
        let producer = OrderedProducer::new(Arc::clone(&client), None, SpreadOptions::ONE_CLIENT);
        let control = Control {
            client,
            commit: None,
        };
        Ok((Box::new(producer), Box::new(control)))
    }

    async fn check_transactions(
        &self,
        _: &TransactionOptions,
        _: &PositionTopic,
        _: for<'v> fn(&'v [u8]) -> bool,
    ) -> TransactionEvidence {
        unimplemented!("the simulation does not run outboxd check")
    }
}

struct Control {
    client: Arc<Client>,
    commit: Option<JoinHandle<Option<Result<(), Refusal>>>>,
}

#[async_trait]
impl TransactionControl for Control {
    async fn fence(&mut self) -> Result<HashSet<String>, TransactionSetupError> {
        let access = &self.client.access;
        let epoch = access
            .exchange(|broker, _| broker.coordinator.fence())
            .await;
        self.client.state.lock().ticket = Some(Ticket {
            epoch: epoch.ok_or_else(timed_out)?,
            transaction: 0,
        });
        access.world().record(&access.process, "has fenced");
        Ok(KNOWN_TOPICS.map(str::to_owned).into_iter().collect())
    }

    async fn load_position(&self, _: &PositionTopic) -> Result<StoredValue, TransactionSetupError> {
        let position = self.client.access.exchange(|broker, _| broker.position());
        position.await.ok_or_else(timed_out)
    }

    async fn rewrite_position(
        &self,
        topic: &PositionTopic,
        _: &StoredValue,
    ) -> Result<(), TransactionSetupError> {
        self.load_position(topic).await.map(drop)
    }

    fn max_record_bytes(&self) -> usize {
        1 << 20
    }

    fn start_commit(&mut self) {
        let client = Arc::clone(&self.client);
        let ticket = client.state.lock().ticket.unwrap();
        self.commit = Some(tokio::spawn(async move {
            let mut response = None;
            while response.is_none() && !client.state.lock().is_closed {
                let request =
                    move |broker: &mut Broker, world: &World| broker.commit(world, ticket);
                response = client.access.exchange(request).await;
            }
            client.reports.wake();
            response
        }));
    }

    fn poll_commit(&mut self) -> bool {
        let commit = self.commit.take_if(|task| task.is_finished());
        let response = commit.and_then(|task| tokio::task::unconstrained(task).now_or_never());
        match response.and_then(Result::unwrap) {
            None => return false,
            Some(Err(refusal)) => {
                let failure = SampleError::from(refusal).to_transaction_failure();
                self.client.reports.fail_producer(failure);
            }
            Some(Ok(())) => {
                self.client
                    .state
                    .lock()
                    .ticket
                    .as_mut()
                    .unwrap()
                    .transaction += 1
            }
        }
        !self.client.reports.is_finished()
    }

    fn throttle_within(&self, _: Duration) -> Option<String> {
        let quota = self.client.access.broker().quota;
        quota.map(|_| "a quota is exhausted".to_owned())
    }

    async fn abort(self: Box<Self>) {
        let ticket = self.client.state.lock().ticket;
        if let Some(ticket) = ticket.filter(|_| self.commit.is_none()) {
            self.client.state.lock().is_closed = true;
            let abort = move |broker: &mut Broker, _: &World| {
                let coordinator = &mut broker.coordinator;
                coordinator
                    .open
                    .take_if(|_| ticket.epoch == coordinator.epoch);
            };
            self.client.access.exchange(abort).await;
        }
    }
}
