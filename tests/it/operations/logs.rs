//! Secrets and payloads are never exposed, at any log level or after any failure.

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::Services;
use crate::support::topic;

/// A marker contained in every secret and payload in these tests.
const MARKER: &str = "S3cr3t-xyz";

/// Returns a setup with trace logging, and a role whose password contains the marker.
async fn verbose_setup(database: &TestDatabase) -> (Setup, String) {
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    database
        .execute(&format!(
            "CREATE ROLE {role} LOGIN REPLICATION PASSWORD '{MARKER}-pg'; ALTER TABLE outbox OWNER TO {role};
             GRANT CREATE ON DATABASE {} TO {role}",
            database.name
        ))
        .await;
    let mut setup = Setup::new(database);
    setup
        .environment
        .push(("OUTBOXD_LOG".to_owned(), "trace".to_owned()));
    setup.set("database.user", &role);
    setup.set("database.password", &format!("{MARKER}-pg"));
    (setup, role)
}

async fn drop_role(database: &TestDatabase, role: &str) {
    database
        .execute(&format!(
            "REASSIGN OWNED BY {role} TO postgres; DROP OWNED BY {role}; DROP ROLE {role}"
        ))
        .await;
}

fn assert_no_marker(source: &str, text: &str) {
    let found = text.lines().find(|line| line.contains(MARKER));
    assert_eq!(found, None, "marker found in {source}");
}

/// Asserts that the marker is absent from the endpoints, log and stdout of a running instance.
async fn assert_no_leaks(outboxd: &Outboxd) {
    for path in ["/metrics", "/health/live", "/health/ready"] {
        assert_no_marker(path, &outboxd.get(path).await.1);
    }
    assert_no_marker("the log", &outboxd.log());
    assert_no_marker("the output", &outboxd.stdout());
}

/// Inserts an event whose payload, key and header contain the marker.
async fn insert_event_with_marker(database: &TestDatabase, aggregate_type: &str) {
    database
        .execute(&format!(
            r#"INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
               VALUES (gen_random_uuid(), '{aggregate_type}', '{MARKER}-key', '{MARKER}-header', '{{"card": "{MARKER}-payload"}}')"#
        ))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_and_payloads_never_leak_during_delivery_or_failure() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (mut setup, role) = verbose_setup(&database).await;
    let mut outboxd = setup.start().await;
    insert_event_with_marker(&database, "claim").await;
    database.wait_until_confirmed().await;
    database
        .execute(&format!(
            "UPDATE outbox SET type = '{MARKER}-changed';
             SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{}'",
            database.name
        ))
        .await;
    outboxd.wait_for_log("Interrupted").await;
    insert_event_with_marker(&database, "claim").await;
    database.wait_until_confirmed().await;
    let delivered = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    assert_eq!(delivered.len(), 2);
    assert!(outboxd.log().contains("TRACE"), "trace logging is enabled");
    assert_no_leaks(&outboxd).await;
    assert_eq!(outboxd.stop().await, 0);

    // Test a wrong password, then an unresolvable host name.
    setup.set("database.password", &format!("{MARKER}-wrong"));
    let (_, log) = setup.run_until_exit();
    assert!(log.contains("password"), "{log}");
    assert_no_marker("the authentication error", &log);
    setup.set("database.hostname", "host.invalid");
    let outboxd = setup.spawn();
    outboxd.wait_for_log("host.invalid").await;
    assert_no_leaks(&outboxd).await;
    drop(outboxd);
    drop_role(&database, &role).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_password_does_not_leak_when_authentication_fails() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (mut setup, role) = verbose_setup(&database).await;
    setup.worker = Some(format!(
        "producer.security.protocol=SASL_PLAINTEXT\n\
         producer.sasl.mechanism=PLAIN\n\
         producer.sasl.username=relay\n\
         producer.sasl.password={MARKER}-broker\n"
    ));
    let outboxd = setup.spawn();
    outboxd.wait_for_log("Kafka client error: ").await;
    insert_event_with_marker(&database, "claim").await;
    assert_no_leaks(&outboxd).await;
    drop(outboxd);
    drop_role(&database, &role).await;
}

/// The error includes the event ID and the reason, but not the event's content.
#[tokio::test(flavor = "multi_thread")]
async fn poison_event_is_reported_without_its_content() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (setup, role) = verbose_setup(&database).await;
    let outboxd = setup.start().await;
    // The topic name is invalid. The error may quote it, because routing values are not secret.
    insert_event_with_marker(&database, "no topic").await;
    outboxd.wait_for_log("cannot be sent").await;
    assert_no_marker("the log", &outboxd.log());
    drop(outboxd);
    drop_role(&database, &role).await;
}
