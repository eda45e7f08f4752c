//! Connectors that poll the same table or container.

use super::{assert_command_refuses, assert_refused, rename, wait_for_probe};
use crate::sqlserver::{instance_setup, wait_until_all_marked};
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::{FaultKind, LOCK_TIMEOUT, MockSqlServer};
use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;
use crate::support::{eventually, topic};

/// Runs a connector, a copy that sends elsewhere, and a renamed replica. `deliver` writes an event and
/// waits for its mark. Each of the `commands` must refuse the copy.
async fn only_the_replica_takes_over(
    setup: impl Fn() -> Setup,
    deliver: impl AsyncFn(),
    commands: &[&str],
) {
    let [original, mut copy, mut renamed] = [(); 3].map(|()| setup());
    rename(&mut renamed);
    rename(&mut copy);
    copy.set("outboxd.topic.map", "*=elsewhere");
    let mut owner = original.spawn();
    deliver().await;
    for command in commands {
        assert_command_refuses(&copy, &[command], "name and destination");
    }
    renamed
        .run_command("check", &[])
        .assert_exit(0, &["in its name."]);
    let rival = copy.spawn();
    copy.run_command("status", &[])
        .assert_exit(1, &["name and destination"]);
    assert_refused(&rival).await;
    let mut replica = renamed.spawn();
    wait_for_probe(&replica).await;
    assert_eq!(owner.stop().await, 0);
    deliver().await;
    assert_eq!(replica.stop().await, 0);
    assert_refused(&rival).await;
}

async fn on_postgres(option: &str, value: &str) {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let database = &polled.database;
    let setup = || {
        let mut setup = Setup::new(database);
        setup.use_polling();
        setup.set(option, value);
        setup.use_role_from_setup(database, &database.name, "pw");
        setup
    };
    let deliver = async || {
        database.insert_event("CLM-1", "{}").await;
        polled.wait_until_processed().await;
    };
    only_the_replica_takes_over(setup, deliver, &["check", "setup"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn advisory_locks_identify_their_connector() {
    on_postgres("outboxd.poll.instances", "single").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_that_lock_rows_identify_their_connector() {
    on_postgres("outboxd.poll.instances", "any").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_identify_their_connector() {
    on_postgres("outboxd.poll.lease.table", "public.outboxd_leases").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_server_locks_identify_their_connector() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let bus = MockServiceBus::start(&["--queue", "claim-events"]);
    let deliver = async || {
        mock.write("CLM-1", "ClaimSubmitted");
        wait_until_all_marked(&mock).await;
    };
    let setup = || {
        let mut setup = instance_setup(&mock, "single", &bus);
        setup.connector.remove("outboxd.servicebus.entity");
        setup.set("outboxd.message.topic", "claim-events");
        setup
    };
    only_the_replica_takes_over(setup, deliver, &["check", "setup"]).await;
    mock.assert_no_unknown_statements();
}

const UNKNOWN_PEERS: &str = "unknown whether another connector polls";

fn assert_setup_cannot_tell(setup: &Setup) {
    let output = setup.run_command("setup", &[]);
    output.assert_exit(0, &["GRANT"]);
    assert!(output.stderr.contains(UNKNOWN_PEERS), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_search_for_connectors_is_reported() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let bus = MockServiceBus::start(&["--queue", "claim-events"]);
    let mut setup = instance_setup(&mock, "single", &bus);
    let output = setup.run_command("status", &[]);
    assert!(!output.stdout.contains(UNKNOWN_PEERS), "{output}");
    mock.inject_fault("APPLOCK_TEST", FaultKind::Error(LOCK_TIMEOUT));
    let output = setup.run_command("status", &[]);
    output.assert_exit(0, &[UNKNOWN_PEERS]);
    setup.set("database.password", "wrong");
    assert_setup_cannot_tell(&setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_reports_an_unreadable_lease_table() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let database = &polled.database;
    let mut setup = Setup::new(database);
    setup.use_polling();
    setup.set("outboxd.poll.lease.table", "public.outboxd_leases");
    setup.use_role_from_setup(database, &database.name, "pw");
    let revoke = format!(
        "REVOKE ALL ON public.outboxd_leases FROM \"{}\"",
        database.name
    );
    database.execute(&revoke).await;
    assert_setup_cannot_tell(&setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn cosmos_lease_identifies_its_connector() {
    let cosmos = MockCosmos::start(1, &[]);
    let setup = || {
        let mut setup = cosmos.connector_setup();
        setup.set("outboxd.sink.type", "stdout");
        setup
    };
    let deliver = async || {
        let event = event_document("ORD-1", "OrderPlaced", "{}");
        cosmos.insert_documents(&[event]).await;
        cosmos.wait_until_published().await;
    };
    only_the_replica_takes_over(setup, deliver, &["check"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connectors_that_lock_different_rows_share_a_table() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let database = &polled.database;
    let topic_of = |key: &str| format!("{}.{key}", database.name);
    let mut setups = ["a", "b"].map(|key| {
        let mut setup = Setup::new(database);
        setup.use_polling();
        setup.set("outboxd.poll.instances", "any");
        let pending = format!("processed_on_utc IS NULL AND aggregate_id = '{key}'");
        setup.set("outboxd.poll.pending", &pending);
        setup.set("outboxd.poll.on.delivered", "processed_on_utc = now()");
        setup.set("transforms.outbox.route.topic.replacement", &topic_of(key));
        setup.use_role_from_setup(database, &database.name, "pw");
        (key, setup)
    });
    rename(&mut setups[1].1);
    let mut instances = Vec::new();
    for (key, setup) in &setups {
        instances.push(setup.spawn());
        database.insert_event(key, "{}").await;
        polled.wait_until_processed().await;
        assert_eq!(topic::count(&database.services.kafka, &topic_of(key)), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_connector_leaves_a_new_table_to_the_connector_that_polls_it() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let database = &polled.database;
    database
        .execute("CREATE TABLE invoices (LIKE outbox INCLUDING ALL)")
        .await;
    let mut setups = ["public.outbox.*", "public..*invoices"].map(|tables| {
        let mut setup = Setup::new(database);
        setup.use_polling();
        setup.set("table.include.list", tables);
        setup.use_role_from_setup(database, &database.name, "pw");
        setup
    });
    rename(&mut setups[1]);
    let [claims, billing] = setups.each_ref().map(Setup::spawn);
    wait_for_probe(&claims).await;
    wait_for_probe(&billing).await;
    database
        .execute("ALTER TABLE invoices RENAME TO outbox_invoices")
        .await;
    eventually("the other connector is reported", async || {
        let (_, reason) = claims.get("/health/ready").await;
        reason.contains("Connector billing (").then_some(())
    })
    .await;
    database.insert_event("CLM-1", "{}").await;
    polled.wait_until_processed().await;
    billing.wait_for_ready_status(200).await;
}
