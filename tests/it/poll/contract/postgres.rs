//! Contract tests for PostgreSQL, using the table and role that `outboxd setup` creates.

mod backlog;
mod leases;

use outboxd::internals::poll::{DeadSelection, PollSource, Polling, ReadRequest, Sharing};

use super::{Fixture, Instance, SqlFixture, contract_tests, load};
use crate::support::WAIT_TIMEOUT;
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

/// The tables under test, by index. `setup` creates the first. Row versions and scans work
/// differently in a partitioned table, and in one without a sequence.
const TABLES: [&str; 5] = [
    "",
    "CREATE TABLE outbox_messages (
        id bigserial PRIMARY KEY, message_id uuid NOT NULL, type text NOT NULL, payload text NOT NULL, partition_key text,
        created_on_utc timestamptz NOT NULL DEFAULT now()
    ) PARTITION BY HASH (id);
    CREATE TABLE even PARTITION OF outbox_messages FOR VALUES WITH (MODULUS 2, REMAINDER 0);
    CREATE TABLE odd PARTITION OF outbox_messages FOR VALUES WITH (MODULUS 2, REMAINDER 1)",
    "CREATE TABLE outbox_messages (
        message_id uuid PRIMARY KEY, type text NOT NULL, payload text NOT NULL, partition_key text,
        created_on_utc timestamptz NOT NULL DEFAULT clock_timestamp()
    )",
    "CREATE TABLE outbox_messages (
        id bigserial, message_id uuid NOT NULL, type text NOT NULL, payload text NOT NULL, partition_key text,
        created_on_utc timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (id, created_on_utc)
    ) PARTITION BY RANGE (created_on_utc);
    CREATE TABLE past PARTITION OF outbox_messages FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
    CREATE TABLE present PARTITION OF outbox_messages DEFAULT",
    "",
];
const CONVENTIONAL: usize = 0;
const PARTITIONED: usize = 1;
const UUID_KEY: usize = 2;
const COMPOSITE_KEY: usize = 3;
/// The conventional table, with a lease table.
const LEASED: usize = 4;

struct PostgresFixture<const TABLE: usize>(TestDatabase);

impl<const TABLE: usize> SqlFixture for PostgresFixture<TABLE> {
    const STATE_COLUMNS: [&str; 3] = ["processed_on_utc", "attempts", "last_error"];

    fn load_settings(setup: Setup) -> (Box<dyn PollSource>, Polling) {
        load(setup).into_polled()
    }

    fn connector(&self) -> Setup {
        let mut setup = Setup::minimal(&self.0);
        setup.set("table.include.list", "public.outbox_messages");
        setup.set("outboxd.source.mode", "poll");
        setup.set("outboxd.poll.keep.days", "7");
        setup.set("database.user", &format!("r_{}", self.0.name));
        if TABLE == LEASED {
            setup.set("outboxd.poll.lease.table", "public.outboxd_leases");
        }
        setup
    }
}

impl<const TABLE: usize> Fixture for PostgresFixture<TABLE> {
    const COLUMNS: [&str; 3] = ["message_id", "partition_key", "payload"];

    async fn create() -> Self {
        let fixture = Self(TestDatabase::empty(Services::shared()).await);
        fixture.0.execute(TABLES[TABLE]).await;
        let port = fixture.0.services.pg_port;
        let admin = format!("postgres://postgres:postgres@localhost:{port}");
        let setup = fixture
            .connector()
            .run_command("setup", &["--apply", "--as", &admin]);
        setup.assert_exit(0, &["done: role"]);
        fixture
    }

    fn settings(&self) -> (Box<dyn PollSource>, Polling) {
        Self::load_settings(self.connector())
    }

    async fn insert(&self, key: &str) -> String {
        let id = uuid::Uuid::new_v4().to_string();
        let insert = format!(
            "INSERT INTO outbox_messages (message_id, type, payload, partition_key) VALUES ('{id}', 'Claim', '{{}}', '{key}')"
        );
        self.0.execute(&insert).await;
        id
    }

    async fn set_payload(&self, id: &str, payload: &str) {
        let update =
            format!("UPDATE outbox_messages SET payload = '{payload}' WHERE message_id = '{id}'");
        self.0.execute(&update).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_connection_wakes_idle_session() {
    let fixture = PostgresFixture::<CONVENTIONAL>::create().await;
    let session = fixture.settings().0.connect().await.unwrap();
    assert!(!session.is_closed());
    let terminate = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'r_' || current_database()";
    fixture.0.execute(terminate).await;
    let woken = tokio::time::timeout(WAIT_TIMEOUT, session.notified()).await;
    assert!(woken.is_ok() && session.is_closed());
}

#[tokio::test(flavor = "multi_thread")]
async fn row_committed_behind_the_position_is_not_overtaken() {
    let fixture = PostgresFixture::<UUID_KEY>::create().await;
    for _ in 0..7 {
        fixture.insert("backlog").await;
    }
    let (late, late_id) = (
        fixture.0.open_session().await,
        uuid::Uuid::new_v4().to_string(),
    );
    let insert = format!(
        "BEGIN; INSERT INTO outbox_messages VALUES ('{late_id}', 'Claim', '{{}}', 'a', now() - interval '1 hour')"
    );
    late.batch_execute(&insert).await.unwrap();
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let request = ReadRequest::new(3, &instance.in_flight);
    let read = instance.session.read(
        &instance.table,
        &instance.share,
        &mut instance.cursor,
        request,
    );
    read.await.unwrap();
    late.batch_execute("COMMIT").await.unwrap();
    let next_id = fixture.insert("a").await;
    let events = instance.read(2).await.into_iter();
    let ids = events
        .filter(|event| event.key == "a")
        .map(|event| event.id);
    assert_eq!(Vec::from_iter(ids), [late_id, next_id]);
}

#[tokio::test(flavor = "multi_thread")]
async fn mark_follows_rows_that_a_rewrite_has_moved() {
    let fixture = PostgresFixture::<UUID_KEY>::create().await;
    let insert = "INSERT INTO outbox_messages SELECT gen_random_uuid(), 'Claim', n, 'a' FROM generate_series(1, 4) n";
    fixture.0.execute(insert).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let read = instance.read(4).await;
    // The third row, of the same transaction, takes the place of the second.
    fixture
        .0
        .execute("DELETE FROM outbox_messages WHERE payload = '1'")
        .await;
    fixture.0.execute("VACUUM FULL outbox_messages").await;
    assert_eq!(instance.mark(&read[1..2]).await, 1);
    let marked =
        "SELECT string_agg(payload, ' ') FROM outbox_messages WHERE processed_on_utc IS NOT NULL";
    assert_eq!(fixture.0.query_text(marked).await.as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn discard_and_retry_that_a_trigger_undoes_are_refused() {
    let fixture = PostgresFixture::<CONVENTIONAL>::create().await;
    fixture.insert("a").await;
    let undo = "UPDATE outbox_messages SET attempts = 9;
        CREATE FUNCTION undo() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            UPDATE outbox_messages SET processed_on_utc = NULL, attempts = 9; RETURN NULL; END $$;
        CREATE TRIGGER undo AFTER UPDATE ON outbox_messages FOR EACH ROW WHEN (pg_trigger_depth() = 0)
            EXECUTE FUNCTION undo()";
    fixture.0.execute(undo).await;
    let Instance { session, table, .. } = Instance::start(&fixture, Sharing::One).await;
    let all = DeadSelection::All;
    let error = session
        .discard(&table, &all, "obsolete", None)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("cannot discard"), "{error}");
    let error = session.retry(&table, &all).await.unwrap_err();
    assert!(error.to_string().contains("cannot retry"), "{error}");
    fixture
        .0
        .execute("DROP TRIGGER undo ON outbox_messages")
        .await;
    assert_eq!(session.retry(&table, &all).await.unwrap().len(), 1);
}

contract_tests!(PostgresFixture<CONVENTIONAL>);
contract_tests!(PostgresFixture<CONVENTIONAL>: discard_and_retry_that_leave_row_dead_are_refused);

mod partitioned {
    // The error column that `setup` adds to an existing table has a limited length.
    super::contract_tests!(super::PostgresFixture<{ super::PARTITIONED }>: value_that_column_cannot_hold_is_reported);
    super::contract_tests!(super::PostgresFixture<{ super::PARTITIONED }>);
}

mod uuid_key {
    super::contract_tests!(super::PostgresFixture<{ super::UUID_KEY }>);
}

mod composite_key {
    super::contract_tests!(super::PostgresFixture<{ super::COMPOSITE_KEY }>);
}
