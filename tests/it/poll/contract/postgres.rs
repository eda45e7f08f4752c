//! Contract tests for PostgreSQL, using the table and role that `outboxd setup` creates.

use outboxd::source::poll::{PollSource, Polling};

use super::{Fixture, contract_tests, load};
use crate::support::WAIT_TIMEOUT;
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

/// A partitioned table, for which row versions and scans work differently.
const PARTITIONED: &str = "
    CREATE TABLE outbox_messages (
        id bigserial PRIMARY KEY, message_id uuid NOT NULL, type text NOT NULL, payload text NOT NULL, partition_key text,
        created_on_utc timestamptz NOT NULL DEFAULT now()
    ) PARTITION BY HASH (id);
    CREATE TABLE even PARTITION OF outbox_messages FOR VALUES WITH (MODULUS 2, REMAINDER 0);
    CREATE TABLE odd PARTITION OF outbox_messages FOR VALUES WITH (MODULUS 2, REMAINDER 1)";

struct PostgresFixture<const IS_PARTITIONED: bool>(TestDatabase);

impl<const IS_PARTITIONED: bool> PostgresFixture<IS_PARTITIONED> {
    fn connector(&self) -> Setup {
        let mut setup = Setup::minimal(&self.0);
        setup.set("table.include.list", "public.outbox_messages");
        setup.set("outboxd.source.mode", "poll");
        setup.set("database.user", &format!("r_{}", self.0.name));
        setup
    }
}

impl<const IS_PARTITIONED: bool> Fixture for PostgresFixture<IS_PARTITIONED> {
    const COLUMNS: [&str; 3] = ["message_id", "partition_key", "payload"];

    async fn create() -> Self {
        let fixture = Self(TestDatabase::empty(Services::shared()).await);
        if IS_PARTITIONED {
            fixture.0.execute(PARTITIONED).await;
        }
        let port = fixture.0.services.pg_port;
        let admin = format!("postgres://postgres:postgres@localhost:{port}");
        let setup = fixture
            .connector()
            .run_command("setup", &["--apply", "--as", &admin]);
        setup.assert_exit(0, &["done: role"]);
        fixture
    }

    fn settings(&self) -> (Box<dyn PollSource>, Polling) {
        let config = load(self.connector()).into_postgres().unwrap();
        (Box::new(config.source), config.polling.unwrap())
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
    let fixture = PostgresFixture::<false>::create().await;
    let session = fixture.settings().0.connect().await.unwrap();
    assert!(!session.is_closed());
    let terminate = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'r_' || current_database()";
    fixture.0.execute(terminate).await;
    let woken = tokio::time::timeout(WAIT_TIMEOUT, session.notified()).await;
    assert!(woken.is_ok() && session.is_closed());
}

contract_tests!(PostgresFixture<false>);

mod partitioned {
    super::contract_tests!(super::PostgresFixture<true>);
}
