//! An outbox whose rows name their exchange and routing key, and a virtual host to send them to.

use std::ops::RangeInclusive;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::rabbitmq::{Message, VirtualHost};
use crate::support::services::Services;
use crate::support::{deduplicate, eventually};

/// The exchange of a row that names no other, and the queue that tests bind to it.
pub(super) const EVENTS: &str = "events";
/// The dead-letter exchange and its queue.
pub(super) const DEAD: &str = "dead";

/// Each message has its row's `id` in the header `number`, and its `aggregate_id` in `key`.
const CREATE_TABLE: &str = "CREATE TABLE outbox (
    id bigint PRIMARY KEY, event_id text DEFAULT gen_random_uuid(), aggregate_id text DEFAULT 'k',
    exchange text DEFAULT 'events', routing_key text DEFAULT 'bound', type text DEFAULT 'Placed',
    payload text DEFAULT '{}', headers jsonb, processed_at timestamptz, attempts int NOT NULL DEFAULT 0, last_error text)";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Wal,
    Polling,
}

pub(super) struct Outbox {
    pub(super) host: VirtualHost,
    pub(super) database: TestDatabase,
    pub(super) setup: Setup,
    source: Source,
}

impl Outbox {
    /// Creates the table, and an empty virtual host on the shared node.
    pub(super) async fn new(source: Source) -> Self {
        Self::on(VirtualHost::new(), source).await
    }

    pub(super) async fn on(host: VirtualHost, source: Source) -> Self {
        let database = TestDatabase::empty(Services::shared()).await;
        database.execute(CREATE_TABLE).await;
        let mut setup = Setup::minimal(&database);
        host.configure_sink(&mut setup);
        for (option, value) in [
            ("table.include.list", "public.outbox"),
            ("snapshot.mode", "no_data"),
            ("extended.headers.enabled", "false"),
            ("outboxd.rabbitmq.exchange", "{exchange}"),
            ("outboxd.rabbitmq.routing.key", "{routing_key}"),
            ("outboxd.message.key", "aggregate_id"),
            ("outboxd.message.id", "'{event_id}'"),
            ("outboxd.message.headers", "headers"),
            ("outboxd.message.header.number", "'{id}'"),
            ("outboxd.message.header.key", "aggregate_id"),
            ("outboxd.poison.topic", DEAD),
        ] {
            setup.set(option, value);
        }
        match source {
            Source::Wal => setup.set("outboxd.source.mode", "log"),
            Source::Polling => setup.use_polling(),
        }
        Self {
            host,
            database,
            setup,
            source,
        }
    }

    /// Starts outboxd, and waits until it will see new rows.
    pub(super) async fn start(&self) -> Outboxd {
        match self.source {
            Source::Wal => self.setup.start().await,
            Source::Polling => self.setup.spawn(),
        }
    }

    /// Commits one row for each number. Each column's value is SQL, in which `n` is the number.
    pub(super) async fn write(&self, numbers: RangeInclusive<usize>, columns: &[(&str, &str)]) {
        let (names, values): (Vec<_>, Vec<_>) =
            columns.iter().copied().chain([("id", "n")]).unzip();
        let (names, values) = (names.join(", "), values.join(", "));
        let (first, last) = numbers.into_inner();
        let sql = format!(
            "INSERT INTO outbox ({names}) SELECT {values} FROM generate_series({first}, {last}) n"
        );
        self.database.execute(&sql).await;
    }

    /// Returns whether every row is confirmed or marked, so that the database may forget it.
    pub(super) async fn is_settled(&self) -> bool {
        let database = &self.database;
        match self.source {
            Source::Wal => database.is_confirmed(&database.wal_end().await).await,
            Source::Polling => self.pending_numbers().await.is_empty(),
        }
    }

    pub(super) async fn wait_until_settled(&self) {
        if self.source == Source::Wal {
            return self.database.wait_for_confirmed_lsn().await;
        }
        let is_settled = async || self.is_settled().await.then_some(());
        eventually("every row is marked", is_settled).await;
    }

    /// Returns the rows that polling has not marked.
    pub(super) async fn pending_numbers(&self) -> Vec<i64> {
        let sql = "SELECT id FROM outbox WHERE processed_at IS NULL ORDER BY id";
        let rows = self.database.client.query(sql, &[]).await.unwrap();
        rows.iter().map(|row| row.get(0)).collect()
    }

    /// Waits until every row is settled and outboxd is ready, then stops it.
    pub(super) async fn finish(&self, mut outboxd: Outboxd) {
        self.wait_until_settled().await;
        outboxd.wait_for_ready_status(200).await;
        assert_eq!(outboxd.stop().await, 0);
    }

    /// Returns the numbers that a queue has received, including duplicates, sorted. Asserts that each
    /// key's first copies arrived in order.
    #[track_caller]
    pub(super) fn received(&self, queue: &str) -> Vec<usize> {
        let messages = self.host.read(queue);
        let keyed = (messages.iter()).filter_map(|it| Some((it.header("key")?, number(it))));
        let mut first_copies = deduplicate(keyed);
        first_copies.sort_by_key(|(key, _)| *key);
        assert!(first_copies.is_sorted(), "out of order: {first_copies:?}");
        let mut numbers = Vec::from_iter(messages.iter().map(number));
        numbers.sort_unstable();
        numbers
    }

    /// Like [`Self::received`], without duplicates.
    #[track_caller]
    pub(super) fn received_distinct(&self, queue: &str) -> Vec<usize> {
        deduplicate(self.received(queue))
    }
}

/// Returns the number of a message's row.
pub(super) fn number(message: &Message) -> usize {
    let header = message.header("number");
    let header = header.unwrap_or_else(|| panic!("no number in {}", message.properties));
    header.parse().expect("a number")
}

/// Waits until outboxd is not ready, for a reason that contains all of `fragments`.
pub(super) async fn wait_for_reason(outboxd: &Outboxd, fragments: &[&str]) {
    eventually(&format!("readiness fails with {fragments:?}"), async || {
        let (code, body) = outboxd.get("/health/ready").await;
        (code == 503 && fragments.iter().all(|it| body.contains(it))).then_some(())
    })
    .await;
}
