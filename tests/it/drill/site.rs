//! The whole deployment, and the measurement of a step on it.

use std::collections::{BTreeSet, HashSet};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use super::age;
use super::application::Application;
use super::brokers::Brokers;
use super::database::Database;
use super::monitoring::Monitoring;
use super::replica::{Product, Replica};
use super::report::{self, Row};
use super::workers::{DATABASE_SECRET, KAFKA_SECRET, Workers, topic_of};
use crate::guarantee::oracle::{Oracle, Promise};
use crate::support::topic::{self, Record, TopicReader};

/// How long delivery may stall on healthy servers before a person restarts the replicas.
const STALL_TIMEOUT: Duration = Duration::from_secs(75);
/// The load that follows each incident, so that its late effects count for it. In these 13 s, outboxd
/// checks its slot at least once, and Prometheus evaluates the result.
const FOLLOWING_EVENTS: usize = 130;
const READ_INTERVAL: Duration = Duration::from_secs(1);
const FIRST_PASSWORD: &str = "first-password";

pub struct Site {
    // Fields are dropped in this order, so the clients end before their servers do.
    pub application: Application,
    pub oracle: Oracle,
    monitoring: Option<Monitoring>,
    pub workers: Workers,
    pub brokers: Brokers,
    pub database: Database,
    pub product: Product,
    step_start: SystemTime,
    /// The first event that no step has judged.
    first_id: usize,
    last_record: Option<Record>,
    /// What a person has done in this step.
    interventions: Vec<&'static str>,
}

impl Site {
    /// Starts the servers, and writes the files of the replicas.
    pub async fn start(product: Product, logs: &Path) -> Self {
        let brokers = tokio::task::spawn_blocking(|| Brokers::start(FIRST_PASSWORD));
        let database = Database::start(FIRST_PASSWORD).await;
        let brokers = brokers.await.expect("start the brokers");
        age::write_old_events(&database, &brokers).await;

        let workers = Workers::new(product, &brokers.secured_addresses(), database.port, logs);
        workers.write_password(DATABASE_SECRET, FIRST_PASSWORD);
        workers.write_password(KAFKA_SECRET, FIRST_PASSWORD);
        workers.write_trust_store();

        Self {
            application: Application::default(),
            oracle: Oracle::default(),
            monitoring: None,
            workers,
            brokers,
            database,
            product,
            step_start: SystemTime::now(),
            first_id: 1,
            last_record: None,
            interventions: Vec::new(),
        }
    }

    pub async fn start_monitoring(&mut self) {
        if self.product == Product::Outboxd {
            let replicas = self.workers.replicas.each_ref();
            let targets = replicas.map(|replica| replica.api.address.as_str());
            self.monitoring = Some(Monitoring::start(&targets).await);
        }
    }

    pub fn count_intervention(&mut self, action: &'static str) {
        self.workers.write_to_logs(&format!("a person {action}"));
        self.interventions.push(action);
    }

    pub async fn begin_step(&mut self, name: &str) {
        if let Some(monitoring) = &mut self.monitoring {
            monitoring.begin_step().await;
        }
        self.workers.write_to_logs(name);
        self.step_start = SystemTime::now();
    }

    /// Waits for the consequences of a step, and judges the events that were written meanwhile.
    pub async fn end_step(&mut self, name: &'static str) -> Row {
        let has_resumed = self.ensure_delivery().await;
        self.application.wait_for_writes(FOLLOWING_EVENTS).await;
        if let Some(monitoring) = &self.monitoring {
            monitoring.wait_until_decided().await;
        }

        // Once each key has delivered a later event, any of these that has not arrived is missing.
        let ids = self.first_id..self.application.journal().next_id();
        let is_delivering = has_resumed && self.ensure_delivery().await;
        self.read_topics();
        self.first_id = ids.end;

        let committed = self.database.committed_ids().await;
        for id in ids.clone().filter(|id| !committed.contains(id)) {
            self.oracle.events[id - 1].promise = Promise::Nothing;
        }

        let mut alerts_and_crashes = match &mut self.monitoring {
            Some(monitoring) => monitoring.end_step().await,
            None => BTreeSet::new(),
        };
        alerts_and_crashes.extend(self.workers.replicas.iter().flat_map(Replica::take_crashes));

        let journal = self.application.journal();
        let arrivals = self.oracle.first_arrivals(ids.clone());
        let waits = arrivals.map(|arrival| journal.wait_of(arrival.id, arrival.time()));
        Row {
            step: name,
            events: ids.clone().filter(|id| committed.contains(id)).count(),
            outage: journal.outage_within(self.step_start..SystemTime::now()),
            pause: waits.max().unwrap_or_default(),
            tally: self.oracle.tally(ids),
            interventions: std::mem::take(&mut self.interventions),
            alerts_and_crashes,
            is_delivering,
        }
    }

    /// Returns the missing events of the steps that have ended.
    pub fn missing_events(&self) -> Vec<usize> {
        let mut missing = self.oracle.missing();
        missing.retain(|id| *id < self.first_id);
        missing
    }

    pub async fn summarise(&self) -> String {
        let alerts = match &self.monitoring {
            Some(monitoring) => report::list(monitoring.describe_active().await),
            None => "unknown, because only outboxd has rules".to_owned(),
        };
        let replicas = self.workers.replicas.iter();
        let peaks = replicas.map(|replica| format!("{} MiB", replica.peak_memory_mib()));
        format!(
            "Events still missing: {}\nAlerts still active: {alerts}\nPeak memory of each replica: {}",
            self.missing_events().len(),
            report::list(peaks)
        )
    }

    /// Waits until the records have this header.
    pub async fn ensure_header(&mut self, name: &str) {
        let has_header = |site: &Self| {
            let record = site.last_record.as_ref();
            record.is_some_and(|record| record.header(name).is_some())
        };
        assert!(
            self.ensure(has_header).await,
            "no record has the new header"
        );
    }

    /// Waits for the events that this step has written so far. Its row shows any that stay missing.
    pub async fn drain(&mut self) {
        let ids = self.first_id..self.application.journal().next_id();
        let is_drained = |site: &Self| !site.oracle.missing().iter().any(|id| ids.contains(id));
        self.ensure(is_drained).await;
    }

    /// Returns whether each key delivers a new event. A stall can affect a single partition.
    async fn ensure_delivery(&mut self) -> bool {
        let first_new_id = self.application.journal().next_id();
        let keys = self.application.journal().keys();

        let has_each_key = |site: &Self| {
            let arrivals = site.oracle.first_arrivals(first_new_id..usize::MAX);
            let delivered: HashSet<_> = arrivals
                .map(|arrival| &site.oracle.events[arrival.id - 1].key)
                .collect();
            keys.iter().all(|key| delivered.contains(key))
        };
        self.ensure(has_each_key).await
    }

    /// Returns whether the topics reach a state, if necessary after a person has stepped in.
    async fn ensure(&mut self, is_reached: impl Fn(&Self) -> bool) -> bool {
        if self.read_until(&is_reached).await {
            return true;
        }

        // This fails if the database is at fault, instead of the relay.
        self.application.wait_for_writes(1).await;

        self.count_intervention("restarted the replicas");
        self.workers.roll().await;
        self.read_until(&is_reached).await
    }

    async fn read_until(&mut self, is_reached: &impl Fn(&Self) -> bool) -> bool {
        let deadline = Instant::now() + STALL_TIMEOUT;
        let mut ticks = tokio::time::interval(READ_INTERVAL);
        while Instant::now() < deadline {
            ticks.tick().await;
            self.read_topics();
            if is_reached(self) {
                return true;
            }
        }
        false
    }

    fn read_topics(&mut self) {
        let brokers = self.brokers.open_addresses();
        let types = self.application.journal().types.clone();
        for name in types.into_iter().map(topic_of) {
            if !self.oracle.is_watching(&name) && topic::exists(&brokers, &name) {
                self.oracle.watch_topic(TopicReader::open(&brokers, &name));
            }
        }

        // In this order, the oracle knows the event of each record, although the writes continue.
        let records = self.oracle.fetch_records();
        self.oracle
            .events
            .append(&mut self.application.journal().new_events);
        for record in records {
            self.oracle.accept(&record);
            self.last_record = Some(record);
        }
    }
}
