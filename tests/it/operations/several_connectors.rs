//! Connectors in one process are isolated from each other's failures.

use std::collections::HashSet;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::polled::PolledOutbox;
use crate::support::second_slot::SecondSlot;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};

/// Combines two setups into one process, with connectors named `test` and `other`.
fn combine(mut first: Setup, second: Setup) -> Setup {
    first.other_connectors = vec![("other".to_owned(), second.connector)];
    first
}

/// Returns the readiness status code and the name and state of each connector.
async fn connector_states(outboxd: &Outboxd) -> (u16, Vec<(String, String)>) {
    let (code, body) = outboxd.get("/health/ready").await;
    let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    let connectors = body["connectors"].as_array().expect("a list");
    let text = |value: &serde_json::Value| value.as_str().expect("a string").to_owned();
    let pairs = connectors
        .iter()
        .map(|connector| (text(&connector["connector"]), text(&connector["state"])));
    (code, pairs.collect())
}

/// Two connectors read separate databases, and one of them cannot deliver.
#[tokio::test(flavor = "multi_thread")]
async fn stalled_broker_holds_back_only_its_own_slot() {
    const EVENTS: usize = 1000;
    let kafka = DedicatedKafka::borrow();
    let stalled = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let healthy = TestDatabase::with_outbox(Services::shared()).await;
    let [stalled_topic, healthy_topic] =
        [&stalled, &healthy].map(|database| format!("{}.claim.events", database.name));
    let [first, second] =
        [&stalled, &healthy].map(|database| Setup::new(database).with_bootstrap_override());
    let setup = combine(first, second);
    let mut outboxd = setup.spawn();
    for name in ["test", "other"] {
        outboxd
            .wait_for_connector_state(name, State::Streaming)
            .await;
    }
    let mut written = vec![stalled.insert_event("CLM-0", "{}").await.to_string()];
    stalled.wait_until_confirmed().await;
    kafka.suspend();
    let second = SecondSlot::create(&stalled).await;
    written.push(stalled.insert_event("CLM-1", "{}").await.to_string());
    let pending = second.commit_lsn(&stalled, &written[1]).await;
    for number in 2..10 {
        let key = format!("CLM-{number}");
        written.push(stalled.insert_event(&key, "{}").await.to_string());
    }
    healthy
        .execute(&format!(
            "DO $$ BEGIN FOR number IN 1..{EVENTS} LOOP
           INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), 'claim', number % 7, 'ClaimSubmitted', '{{}}');
           COMMIT;
         END LOOP; END $$"
        ))
        .await;
    healthy.wait_until_confirmed().await;
    let delivered = format!("outboxd_events_delivered_total,topic=\"{healthy_topic}\"");
    let delivered = outboxd.connector_metric("other", &delivered).await;
    assert_eq!(delivered, Some(EVENTS as f64));
    let stuck = format!("outboxd_events_delivered_total,topic=\"{stalled_topic}\"");
    assert_eq!(outboxd.metric(&stuck).await, Some(1.0));
    assert!(
        !stalled.is_confirmed(&pending).await,
        "an undelivered event was confirmed"
    );

    outboxd.kill();
    let mut outboxd = setup.start().await;
    healthy.wait_until_confirmed().await;
    assert!(
        !stalled.is_confirmed(&pending).await,
        "an undelivered event was confirmed"
    );
    kafka.resume();
    stalled.wait_until_confirmed().await;
    let records = topic::read_all(&kafka.address(), &stalled_topic);
    let mut seen = HashSet::new();
    let ids = records.iter().map(|record| record.id());
    let first_copies: Vec<String> = ids.filter(|id| seen.insert(id.clone())).collect();
    assert_eq!(first_copies, written, "all events are delivered in order");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    for database in [&stalled, &healthy] {
        assert_eq!(
            database.slot_column("active").await.as_deref(),
            Some("false")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_connector_does_not_block_others_and_recovers() {
    let faulty = TestDatabase::with_outbox(Services::shared()).await;
    let healthy = TestDatabase::with_outbox(Services::shared()).await;
    faulty
        .execute(&format!(
            "SELECT pg_create_logical_replication_slot('{}', 'test_decoding')",
            faulty.name
        ))
        .await;
    let mut outboxd = combine(Setup::new(&faulty), Setup::new(&healthy)).spawn();
    outboxd
        .wait_for_connector_state("other", State::Streaming)
        .await;
    outboxd
        .wait_for_connector_state("test", State::Failed)
        .await;
    healthy.insert_event("CLM-1", "{}").await;
    healthy.wait_until_confirmed().await;
    let (code, states) = connector_states(&outboxd).await;
    let pair = |name: &str, state: &str| (name.to_owned(), state.to_owned());
    let expected = [pair("test", "failed"), pair("other", "streaming")];
    assert_eq!((code, states.as_slice()), (503, expected.as_slice()));

    faulty
        .execute(&format!(
            "SELECT pg_drop_replication_slot('{}')",
            faulty.name
        ))
        .await;
    outboxd
        .wait_for_connector_state("test", State::Streaming)
        .await;
    outboxd.wait_for_ready_status(200).await;
    faulty.insert_event("CLM-2", "{}").await;
    faulty.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_connector_file_does_not_block_other_connectors() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut broken = Setup::new(&database);
    broken.connector.remove("slot.name");
    broken.set("slot.nmae", "x");
    let mut setup = combine(Setup::new(&database), broken);
    setup.arguments = ["--log-format", "json"].map(str::to_owned).to_vec();
    let mut outboxd = setup.spawn();
    outboxd
        .wait_for_connector_state("test", State::Streaming)
        .await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let (code, states) = connector_states(&outboxd).await;
    let pair = |name: &str, state: &str| (name.to_owned(), state.to_owned());
    let expected = [pair("other", "failed"), pair("test", "streaming")];
    assert_eq!((code, states.as_slice()), (503, expected.as_slice()));
    assert_eq!(outboxd.get("/health/live").await.0, 200);
    assert_eq!(outboxd.stop().await, 0);
    // Each log line identifies its connector in the same field.
    let log = outboxd.log();
    for (fragment, connector) in [("did you mean slot.name?", "other"), ("Streaming ", "test")] {
        let line = log
            .lines()
            .find(|line| line.contains(fragment))
            .expect(&log);
        let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
        assert_eq!(line["connector"], connector, "{line}");
    }
}

/// Waits until the readiness check for pods returns `expected`, and returns the body.
async fn wait_for_pod_status(outboxd: &Outboxd, expected: u16) -> String {
    eventually(&format!("the pod's probe returns {expected}"), async || {
        let (code, body) = outboxd.get("/health/ready?connectors=any").await;
        (code == expected).then_some(body)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn misconfigured_connectors_do_not_block_a_rollout() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let replica = || {
        let mut setup = Setup::new(&database);
        for (name, key, value) in [
            ("typo", "outboxd.poison.polcy", "x"),
            ("password", "database.password", "wrong"),
            ("original", "slot.name", "copied_slot"),
            ("copy", "slot.name", "copied_slot"),
        ] {
            let mut other = Setup::new(&database);
            other.set("slot.name", name);
            other.set(key, value);
            let other = (name.to_owned(), other.connector);
            setup.other_connectors.push(other);
        }
        setup
    };
    let mut old = replica().start().await;
    let body = wait_for_pod_status(&old, 200).await;
    assert_eq!(
        body.matches("copied_slot is also used by").count(),
        2,
        "{body}"
    );
    assert_eq!(old.get("/health/ready?standbyok=true").await.0, 503);

    // A replica that cannot reach its brokers must not replace a working one.
    let mut cut_off = Setup::new(&database);
    cut_off.set_kafka_address(&format!("localhost:{}", database.services.pg_port));
    let mut cut_off = cut_off.spawn();
    eventually("the standby's broker probe fails", async || {
        let (code, body) = cut_off.get("/health/ready?connectors=any").await;
        assert_eq!(code, 503, "{body}");
        body.contains("unable to deliver: no broker responded")
            .then_some(())
    })
    .await;
    assert_eq!(cut_off.stop().await, 0, "{}", cut_off.log());

    let new = replica().spawn();
    let body = wait_for_pod_status(&new, 200).await;
    assert!(body.contains(r#""state":"standby""#), "{body}");
    assert_eq!(old.stop().await, 0, "{}", old.log());
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    wait_for_pod_status(&new, 200).await;

    // A rollout finishes during a pause.
    new.send_control("pause").await;
    let body = wait_for_pod_status(&replica().spawn(), 200).await;
    assert!(!body.contains(r#""state":"streaming""#), "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_that_reaches_service_bus_is_ready() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let bus = MockServiceBus::start(&["--queue", &format!("{}.claim.events", database.name)]);
    let [mut active, mut standby] = [Setup::new(&database), Setup::new(&database)];
    bus.configure_sink(&mut active);
    bus.configure_sink(&mut standby);
    let _active = active.start().await;
    let body = wait_for_pod_status(&standby.spawn(), 200).await;
    assert!(body.contains(r#""state":"standby""#), "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn exit_on_fatal_error_stops_other_connectors_gracefully() {
    let faulty = TestDatabase::with_outbox(Services::shared()).await;
    let healthy = TestDatabase::with_outbox(Services::shared()).await;
    let mut failing = Setup::new(&faulty);
    failing.set("outboxd.on.fatal", "exit");
    let mut outboxd = combine(failing, Setup::new(&healthy)).spawn();
    for name in ["test", "other"] {
        outboxd
            .wait_for_connector_state(name, State::Streaming)
            .await;
    }
    faulty
        .execute(&format!(
            "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{0}'",
            faulty.name
        ))
        .await;
    outboxd.expect_exit();
    eventually("the slot is dropped", async || {
        let drop = format!("SELECT pg_drop_replication_slot('{}')", faulty.name);
        faulty.client.batch_execute(&drop).await.ok()
    })
    .await;
    assert_eq!(outboxd.wait_for_exit().await, 1, "{}", outboxd.log());
    let log = outboxd.log();
    assert!(
        log.contains("relay{connector=other}: Stopped. All sent events were acknowledged"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn connectors_sharing_a_slot_are_rejected_at_startup() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = combine(Setup::new(&database), Setup::new(&database));
    let (code, log) = setup.run_until_exit();
    assert_eq!(code, 2, "{log}");
    assert!(log.contains("other.json: slot.name: "), "{log}");
    assert_eq!(database.slot_column("slot_name").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_polling_connectors_on_one_server_both_deliver() {
    let first = PolledOutbox::with_outbox(Services::shared()).await;
    let second = PolledOutbox::with_outbox(Services::shared()).await;
    let setup = combine(
        first.instance_setup("single"),
        second.instance_setup("single"),
    );
    let mut outboxd = setup.spawn();
    outboxd.wait_for_http_address().await;
    for polled in [&first, &second] {
        let database = &polled.database;
        let id = database.insert_event("CLM-1", "{}").await.to_string();
        polled.wait_until_processed().await;
        let events = format!("{}.claim.events", database.name);
        let records = topic::read_all(&database.services.kafka, &events);
        assert_eq!(
            records.iter().map(|record| record.id()).collect::<Vec<_>>(),
            [id]
        );
    }
    assert_eq!(outboxd.stop().await, 0);
}
