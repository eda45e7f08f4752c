//! Kafka Connect's ACLs are enough, and `check` notices a login that may not write.

use crate::support::database::TestDatabase;
use crate::support::mysql::{OUTBOX_DDL, Outbox, Server};
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::restricted_kafka::login_options;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::worker::{Worker, WorkerSetup, registrable};
use crate::support::{eventually, topic};

const NOT_AUDITED: &str = "no action is needed, but the events around";

/// Runs `check` until it prints this text, because ACLs take effect asynchronously.
async fn wait_for_finding(setup: &Setup, text: &str) -> CommandOutput {
    eventually(&format!("check prints {text}"), async || {
        Some(setup.run_command("check", &[])).filter(|output| output.stdout.contains(text))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn check_notices_a_missing_write_permission_and_stores_no_record() {
    let kafka = DedicatedKafka::shared_restricted();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let claims = format!("{}.claim.events", database.name);
    topic::create(&kafka.address(), &claims, 1).await;
    let topics = format!("--resource-pattern-type prefixed --topic {}", database.name);
    kafka.allow("checked", "Read DescribeConfigs", &topics);

    let mut setup = Setup::new(&database);
    setup.set_kafka_address(&kafka.restricted_address());
    for (key, value) in login_options("producer.override.", "checked") {
        setup.set(&key, &value);
    }

    // An empty outbox names no topic.
    let check = wait_for_finding(&setup, "may not write to any topic").await;
    check.assert_exit(1, &[]);

    // The heartbeats' topic does not exist, and the login may not know that.
    database.insert_unchecked_event("CLM-1", "{}").await;
    setup.set("heartbeat.interval.ms", "1000");
    let heartbeats = "__debezium-heartbeat.golden";
    let check = wait_for_finding(&setup, &format!("may not write to {heartbeats}")).await;
    check.assert_exit(
        1,
        &[&format!(
            "--operation Write --topic {heartbeats} --topic {claims}"
        )],
    );

    let mut lines = check
        .stdout
        .lines()
        .filter(|line| line.contains("--operation Write"));
    let (_, command) = lines
        .next()
        .unwrap()
        .split_once("--bootstrap-server ")
        .unwrap();
    let command = command.replace("YOUR_PRINCIPAL", "checked");
    kafka.run_tool("acls", &Vec::from_iter(command.split(' ').skip(1)));

    let check = wait_for_finding(
        &setup,
        &format!("ok: The Kafka client may write to {claims}."),
    )
    .await;
    let untested =
        format!("unknown: Could not test whether the Kafka client may write to {heartbeats}");
    check.assert_exit(0, &[&untested]);
    assert_eq!(topic::count(&kafka.address(), &claims), 0);

    let configs = format!("{}-configs", database.name);
    topic::create(&kafka.address(), &configs, 1).await;
    let mut worker = WorkerSetup::in_group(&kafka.restricted_address(), &database.name);
    set_login(&mut worker, "connect.", "checked");
    worker.set("CONNECT_OUTBOXD_SHARING_TOPIC", &configs);
    let check = worker.run_command(&["check"]);
    let group_grant = format!("--operation Read --group {}-outboxd", database.name);
    assert!(check.stdout.contains(&group_grant), "{check}");
    assert!(
        check
            .stdout
            .contains(&format!("--operation Write --topic {configs}")),
        "{check}"
    );
}

/// Returns a worker with the ACLs of Apache Kafka's guide to Connect, whose connectors may write to
/// the topics with these prefixes.
fn restricted_worker(kafka: &DedicatedKafka, prefixes: [&str; 2]) -> WorkerSetup {
    kafka.allow("worker", "Read", "--group cluster");
    let topics = "--topic cluster-configs --topic cluster-offsets --topic cluster-status";
    kafka.allow("worker", "Read Write Create", topics);
    let topics = format!(
        "--resource-pattern-type prefixed --topic {}",
        prefixes.join(" --topic ")
    );
    kafka.allow("connector", "Write", &topics);

    let mut setup = WorkerSetup::in_group(&kafka.restricted_address(), "cluster");
    set_login(&mut setup, "connect.", "worker");
    set_login(&mut setup, "connect.producer.", "connector");
    setup
}

fn set_login(setup: &mut WorkerSetup, prefix: &str, login: &str) {
    for (key, value) in login_options(prefix, login) {
        setup.set(&key.replace('.', "_").to_uppercase(), &value);
    }
}

/// Asserts that no warning is about a permission, or about what a missing one hides.
fn assert_no_warning(worker: &Worker) {
    let subjects = [
        "authori",
        "grant",
        "compacted",
        "Cannot tell",
        "gap",
        "differs",
    ];
    let mut warnings = worker.process.warnings_except_timeouts();
    warnings.retain(|line| subjects.iter().any(|subject| line.contains(subject)));
    assert!(warnings.is_empty(), "{warnings:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn connects_acls_cause_no_warning_and_no_repeated_denial() {
    let kafka = DedicatedKafka::shared_restricted();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let services = Services::without_postgres().with_kafka(&kafka);
    let mysql = Outbox::with_services(&Server::shared(), OUTBOX_DDL, services).await;
    let setup = restricted_worker(&kafka, [&database.name, &mysql.topic]);
    let claims = format!("{}.claim.events", database.name);
    topic::create(&kafka.address(), &claims, 1).await;

    // This role owns nothing, so the connector's state is in the offsets topic.
    let role = &database.name;
    let grants = format!(
        "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'postgres'; GRANT SELECT ON outbox TO {role};
         CREATE PUBLICATION {role} FOR TABLE outbox"
    );
    database.execute(&grants).await;
    let mut files = Setup::new(&database);
    files.set("database.user", role);

    let mut worker = setup.start().await;
    for (name, connector) in [("test", &files), ("orders", &mysql.setup)] {
        let mut config = registrable(connector);
        config.remove("name");
        let (code, body) = worker.api.register(name, &config).await;
        assert_eq!(code, 201, "{body}");
        worker.api.wait_for_state(name, "RUNNING").await;
    }

    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    mysql.wait_for_id(mysql.insert("ORD-1", "{}").await).await;
    eventually("the slot has a checkpoint", async || {
        let records = topic::read_all(&kafka.address(), "cluster-offsets");
        let mut values = records.into_iter().filter_map(|record| record.value);
        values.find(|value| String::from_utf8_lossy(value).contains("fingerprint"))
    })
    .await;
    assert_no_warning(&worker);
    assert_eq!(kafka.denials("connector"), [""; 0]);

    // This looks like an event that was delivered after the last checkpoint, whenever that was stored.
    worker.process.kill();
    database.wait_until_slot_is_free().await;
    let id = database.insert_unchecked_event("CLM-2", "{}").await;
    let end = database.wal_end().await;
    let advance = format!("SELECT pg_replication_slot_advance(current_database(), '{end}')");
    database.execute(&advance).await;

    let worker = setup.start().await;
    worker.process.wait_for_log(NOT_AUDITED).await;
    database.insert_event("CLM-3", "{}").await;
    database.wait_until_confirmed().await;
    mysql.wait_for_id(mysql.insert("ORD-2", "{}").await).await;
    assert_no_warning(&worker);
    assert_eq!(worker.process.find_problem("gap_unverified").await, None);

    assert_eq!(kafka.denials("worker"), [""; 0]);

    // Only the audit's attempt to read is denied.
    let denials = kafka.denials("connector");
    let is_audit =
        |line: &String| line.contains(&claims) && line.to_lowercase().contains("= read ");
    assert!(
        !denials.is_empty() && denials.iter().all(is_audit),
        "{denials:#?}"
    );

    kafka.allow("connector", "Read", &format!("--topic {claims}"));
    let log = worker.process.log();
    let line = log.lines().find(|line| line.contains(NOT_AUDITED)).unwrap();
    let (_, command) = line.split_once("run: outboxd ").unwrap();
    let audit = setup.run_command(&Vec::from_iter(command.split(' ')));
    audit.assert_exit(1, &[&id.to_string()]);
}
