//! An outbox for either source, and the comparison of its rows with the committed records.

use std::collections::HashMap;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;
use crate::support::topic::{self, isolation};
use crate::support::workload::Anomalies;
use crate::support::{eventually, exactly_once};

const PARTITIONS: i32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Wal,
    Polling,
}

impl Source {
    /// Returns whether an instance is the one that reads this source.
    pub async fn is_read_by(self, outboxd: &Outboxd) -> bool {
        match self {
            Self::Wal => outboxd.is_reading().await,
            Self::Polling => outboxd.is_publishing().await,
        }
    }
}

/// Returns whether an instance delivers in transactions.
pub async fn has_transactions(outboxd: &Outboxd) -> bool {
    outboxd.metric("outboxd_exactly_once").await == Some(1.0)
}

pub async fn wait_for_transactions(outboxd: &Outboxd) {
    let check = async || has_transactions(outboxd).await.then_some(());
    eventually("events are delivered exactly once", check).await;
}

/// The example table `outbox`, with a column `position` that gives the expected order of each key.
pub struct Outbox {
    pub database: TestDatabase,
    pub source: Source,
}

impl Outbox {
    pub async fn create(source: Source, services: Services) -> Self {
        let database = match source {
            Source::Polling => PolledOutbox::with_outbox(services).await.database,
            Source::Wal => {
                let database = TestDatabase::with_outbox(services).await;
                let sql = "ALTER TABLE outbox ADD position bigint GENERATED ALWAYS AS IDENTITY";
                database.execute(sql).await;
                database
            }
        };
        Self { database, source }
    }

    /// Returns the setup of an instance that delivers exactly once.
    pub fn setup(&self) -> Setup {
        let mut setup = self.at_least_once_setup();
        exactly_once::enable(&mut setup, &self.database);
        setup
    }

    /// Returns the setup of an instance in the default mode. Its role and any slot then exist.
    pub fn at_least_once_setup(&self) -> Setup {
        let mut setup = Setup::new(&self.database);
        if self.source == Source::Polling {
            setup.use_polling();
            setup.set("outboxd.poll.instances", "single");
        }
        let role = format!("{}_relay", self.database.name);
        setup.use_role_from_setup(&self.database, &role, "pw");
        setup
    }

    pub fn kafka(&self) -> &str {
        &self.database.services.kafka
    }

    pub fn topic(&self, aggregate_type: &str) -> String {
        format!("{}.{aggregate_type}.events", self.database.name)
    }

    /// Creates the topic of an aggregate type with several partitions.
    pub async fn create_topic(&self, aggregate_type: &str) {
        topic::create(self.kafka(), &self.topic(aggregate_type), PARTITIONS).await;
    }

    /// Waits until everything written so far is confirmed or marked.
    pub async fn wait_until_delivered(&self) {
        if self.source == Source::Wal {
            return self.database.wait_until_confirmed().await;
        }
        let sql = "SELECT EXISTS (SELECT FROM outbox WHERE processed_on_utc IS NULL)::text";
        eventually("every row is marked as processed", async || {
            (self.database.query_text(sql).await? == "false").then_some(())
        })
        .await;
    }

    /// Waits for delivery, then compares the rows of an aggregate type with what a `read_committed`
    /// consumer receives. Returns the number of rows and the differences.
    pub async fn verify(&self, aggregate_type: &str) -> (usize, Anomalies) {
        self.wait_until_delivered().await;
        let sql = "SELECT id::text, position FROM outbox WHERE aggregate_type = $1";
        let rows = self.database.client.query(sql, &[&aggregate_type]).await;
        let positions: HashMap<String, i64> = (rows.expect("read the table").iter())
            .map(|row| (row.get(0), row.get(1)))
            .collect();
        let records = isolation::read_committed(self.kafka(), &self.topic(aggregate_type));
        let anomalies = Anomalies::detect(positions.len(), &records, |record| {
            let position = positions.get(&record.id())?;
            Some((record.key_text(), position.cast_unsigned()))
        });
        (positions.len(), anomalies)
    }

    /// Asserts that the aggregate type has rows, and that each is delivered once and in key order.
    pub async fn assert_delivered_once(&self, aggregate_type: &str) {
        let (rows, anomalies) = self.verify(aggregate_type).await;
        assert!(rows > 0, "the table has no {aggregate_type} rows");
        assert_eq!(anomalies, Anomalies::default(), "of {rows} rows");
    }
}

impl Outbox {
    /// Inserts `count` events of an aggregate type in one transaction, with five keys.
    pub async fn insert(&self, aggregate_type: &str, count: usize) {
        let sql = format!(
            "INSERT INTO outbox SELECT gen_random_uuid(), '{aggregate_type}', n % 5, 't', '{{}}'
             FROM generate_series(1, {count}) AS n"
        );
        self.database.execute(&sql).await;
    }
}

/// Runs an instance until it crashes after its first commit, so that only Kafka has its progress.
pub async fn crash_after_commit(setup: &mut Setup) {
    let failpoint = ("FAILPOINTS".to_owned(), "after-commit=return".to_owned());
    setup.environment.push(failpoint);
    setup.spawn().wait_for_crash().await;
    setup.environment.pop();
}
