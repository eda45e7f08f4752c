//! `check`, `status` and `gaps list` report a loss before the next start does.

use serde_json::Value;

use super::fixture::{PASSWORD, insert};
use crate::support::database::TestDatabase;
use crate::support::missing_events::wait_for_open_gap;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::role::{Role, state_topic};
use crate::support::services::Services;
use crate::support::{eventually, topic};

const EXPECTED: &str = "The next start will open a gap";

// `$N` is the role, the publication and the slot.
const WRITE: &str = "$WRITE";
const ADVANCE: &str = "SELECT pg_replication_slot_advance('$N', pg_current_wal_insert_lsn())";
const DROP_SLOT: &str = "SELECT pg_drop_replication_slot('$N')";
const CREATE_SLOT: &str = "SELECT pg_create_logical_replication_slot('$N', 'pgoutput')";
const PUBLISH: &str = "ALTER PUBLICATION $N ADD TABLE outbox";

enum End {
    Stop,
    Kill,
}

struct Connector {
    database: TestDatabase,
    setup: Setup,
    role: Role,
}

impl Connector {
    async fn new(role: Role) -> Self {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let mut setup = Setup::new(&database);
        setup.set("database.password", PASSWORD);
        role.configure(&mut setup, &database);
        role.create(&setup, &database).await;

        let events = format!("{}.claim.events", database.name);
        topic::create(&database.services.kafka, &events, 1).await;
        Self {
            database,
            setup,
            role,
        }
    }

    async fn deliver(&self) -> Outboxd {
        let outboxd = self.setup.start().await;
        self.database.execute(&insert("sent", 2)).await;
        self.database.wait_until_confirmed().await;
        outboxd
    }

    async fn end(&self, mut outboxd: Outboxd, end: End) {
        match end {
            End::Stop => assert_eq!(outboxd.stop().await, 0),
            End::Kill => outboxd.kill(),
        }
        self.database.wait_until_slot_is_free().await;
    }

    async fn execute(&self, statements: &[&str]) {
        for sql in statements {
            let sql = sql.replace(WRITE, &insert("lost", 3));
            self.database
                .execute(&sql.replace("$N", &self.database.name))
                .await;
        }
    }

    /// Returns a value that changes with every write to any store.
    async fn state_version(&self) -> (Option<String>, Option<i64>) {
        let sql = "SELECT string_agg(xmin::text, ' ' ORDER BY objoid) FROM pg_description
                   WHERE classoid = 'pg_publication'::regclass";
        let records = (self.role == Role::WithTopic)
            .then(|| topic::count(&self.database.services.kafka, &state_topic(&self.database)));
        (self.database.query_text(sql).await, records)
    }

    fn status(&self, code: i32) -> Value {
        let output = self.setup.run_command("status", &["--json"]);
        output.assert_exit(code, &[]);
        serde_json::from_str(&output.stdout).expect("JSON")
    }

    fn assert_list(&self, code: i32, text: &str) {
        self.setup
            .run_subcommand(&["gaps", "list"], &[])
            .assert_exit(code, &[text]);
    }

    fn assert_quiet(&self) {
        self.assert_list(0, "No gap is open.");
        assert_eq!(self.status(0)["expected_gaps"], Value::Array(Vec::new()));

        let check = self.setup.run_command("check", &[]);
        check.assert_exit(0, &[]);
        for warning in [EXPECTED, "the events from", "will not be sent"] {
            assert!(!check.stdout.contains(warning), "{check}");
        }
    }
}

async fn assert_foreseen(end: End, statements: &[&str]) -> Connector {
    let connector = Connector::new(Role::for_this_test()).await;
    connector.end(connector.deliver().await, end).await;
    assert_reported_after(connector, statements).await
}

async fn assert_reported_after(connector: Connector, statements: &[&str]) -> Connector {
    connector.execute(statements).await;
    let before = connector.state_version().await;

    connector
        .setup
        .run_command("check", &[])
        .assert_exit(0, &[EXPECTED]);
    connector.assert_list(1, EXPECTED);
    let status = connector.status(1);
    assert!(
        status["problems"].to_string().contains(EXPECTED),
        "{status}"
    );
    assert!(status["expected_gaps"][0]["until"].is_string(), "{status}");
    assert_eq!(status["ready_for_upgrade"], false);

    assert_eq!(connector.state_version().await, before);
    connector
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_advanced_after_a_stop_has_its_times_everywhere() {
    let connector = Connector::new(Role::Owner).await;
    let outboxd = connector.deliver().await;
    let timed = r#"SELECT max(description) FROM pg_description WHERE description ~ '"mark":[^}]*"time":[0-9]'"#;
    eventually("a checkpoint with a time is stored", async || {
        connector.database.query_text(timed).await
    })
    .await;
    connector.end(outboxd, End::Stop).await;

    let connector = assert_reported_after(connector, &[WRITE, ADVANCE]).await;
    let Connector {
        database, setup, ..
    } = &connector;
    setup.run_command("status", &[]).assert_exit(1, &[EXPECTED]);

    let outboxd = setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    let status = connector.status(1);
    let time = |key: &str| status["gaps"][0][key].as_str().expect(key);
    let within = format!(
        "SELECT count(*)::text FROM outbox WHERE aggregate_id LIKE 'lost%' AND created_at BETWEEN '{}' AND '{}'",
        time("since"),
        time("until")
    );
    assert_eq!(database.query_text(&within).await.as_deref(), Some("3"));

    let period = format!("from {} to {}", time("since"), time("until"));
    assert!(gap.description.contains(&period), "{gap:?}");
    outboxd.wait_for_log(&period).await;
    connector.assert_list(1, &period);
    setup
        .run_command("audit", &["--gap", &gap.id])
        .assert_exit(1, &[&period]);
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_recreated_after_a_stop() {
    let connector = assert_foreseen(End::Stop, &[DROP_SLOT, WRITE, CREATE_SLOT]).await;

    connector.execute(&[DROP_SLOT]).await;
    connector.assert_list(1, EXPECTED);
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_advanced_after_a_kill() {
    let connector = assert_foreseen(End::Kill, &[WRITE, ADVANCE]).await;

    // Only the audit tells this from an ordinary kill.
    connector
        .execute(&["REVOKE SELECT ON outbox FROM $N"])
        .await;
    connector.assert_list(1, "Cannot tell whether");
    assert_eq!(connector.status(1)["expected_gaps"][0]["state"], "checking");
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_recreated_after_a_kill() {
    assert_foreseen(End::Kill, &[DROP_SLOT, WRITE, CREATE_SLOT]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_consumed_by_another_client() {
    let consume = "SELECT pg_logical_slot_get_binary_changes('$N', NULL, NULL, 'proto_version', '1', 'publication_names', '$N')";
    let connector = assert_foreseen(End::Stop, &[WRITE, consume]).await;

    connector.execute(&["DELETE FROM outbox"]).await;
    connector.assert_list(1, EXPECTED);
}

#[tokio::test(flavor = "multi_thread")]
async fn outbox_unpublished_for_a_while() {
    let connector = Connector::new(Role::for_this_test()).await;
    connector.end(connector.deliver().await, End::Stop).await;
    connector
        .execute(&["ALTER PUBLICATION $N DROP TABLE outbox", WRITE])
        .await;
    connector.assert_list(1, "public.outbox");

    assert_reported_after(connector, &[PUBLISH]).await;
}

/// Once the table is logged again, the catalog shows nothing. Only a start that saw it can tell.
#[tokio::test(flavor = "multi_thread")]
async fn unlogged_outbox_is_reported_at_once_and_gets_a_gap_afterwards() {
    // A table cannot be made UNLOGGED while a publication lists it.
    let connector = Connector::new(Role::WithTopic).await;
    let setup = &connector.setup;
    let publish_all = "DROP PUBLICATION $N; CREATE PUBLICATION $N FOR ALL TABLES";
    connector
        .execute(&[DROP_SLOT, publish_all, CREATE_SLOT])
        .await;
    connector.end(connector.deliver().await, End::Stop).await;
    connector
        .execute(&["ALTER TABLE outbox SET UNLOGGED", WRITE])
        .await;

    connector.assert_list(1, "public.outbox");
    assert_eq!(connector.status(1)["ready_for_upgrade"], false);
    let teardown = setup.run_command("teardown", &[]);
    teardown.assert_exit(0, &["--apply would be refused", "--discard-pending"]);
    assert_eq!(setup.run_until_exit().0, 3);

    connector.execute(&["ALTER TABLE outbox SET LOGGED"]).await;
    connector.assert_list(1, EXPECTED);
    let outboxd = setup.start().await;
    assert_eq!(wait_for_open_gap(&outboxd, "missing").await.missing, 3);
}

/// As at a takeover from Debezium, there is no checkpoint with which to compare.
#[tokio::test(flavor = "multi_thread")]
async fn outbox_that_was_unlogged_before_the_first_stream_gets_one_gap() {
    let connector = Connector::new(Role::WithTopic).await;
    let setup = &connector.setup;
    let publish_all = "DROP PUBLICATION $N; CREATE PUBLICATION $N FOR ALL TABLES";
    let unlog = "ALTER TABLE outbox SET UNLOGGED";
    connector
        .execute(&[DROP_SLOT, publish_all, CREATE_SLOT, unlog, WRITE])
        .await;
    assert_eq!(setup.run_until_exit().0, 3);

    connector.execute(&["ALTER TABLE outbox SET LOGGED"]).await;
    connector.assert_list(1, EXPECTED);
    let outboxd = setup.start().await;
    // Debezium may have sent the rows long ago.
    wait_for_open_gap(&outboxd, "unknown").await;

    connector.end(outboxd, End::Stop).await;
    assert_eq!(
        connector.status(1)["expected_gaps"],
        Value::Array(Vec::new())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn outbox_recreated_and_published_late() {
    let recreate = "ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL);
                    DROP TABLE old; GRANT SELECT ON outbox TO $N";
    assert_foreseen(End::Stop, &[recreate, WRITE, PUBLISH]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn running_stopped_or_killed_relay_has_no_expected_gap() {
    let connector = Connector::new(Role::for_this_test()).await;
    let outboxd = connector.deliver().await;
    connector.assert_quiet();

    connector.end(outboxd, End::Stop).await;
    connector.execute(&[WRITE]).await;
    connector.assert_quiet();

    connector.end(connector.deliver().await, End::Kill).await;
    connector.execute(&[WRITE]).await;
    connector.assert_quiet();

    connector.execute(&["DELETE FROM outbox"]).await;
    connector.assert_list(0, "No gap is open.");
}
