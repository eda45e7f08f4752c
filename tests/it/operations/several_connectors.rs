//! Several connectors in one process: what happens to one of them, the others do not notice.

use std::collections::HashSet;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::second_slot::SecondSlot;
use crate::support::services::{OwnKafka, Services};
use crate::support::{eventually, topic};

/// The first is called `test`, the second `other`.
fn together(mut first: Setup, second: Setup) -> Setup {
    first.others = vec![("other".to_owned(), second.connector)];
    first
}

/// The parts of the answer about readiness that name a connector and its state.
async fn standing(outboxd: &Outboxd) -> (u16, Vec<(String, String)>) {
    let (code, body) = outboxd.get("/health/ready").await;
    let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    let connectors = body["connectors"].as_array().expect("a list");
    let text = |value: &serde_json::Value| value.as_str().expect("text").to_owned();
    let pairs = connectors
        .iter()
        .map(|one| (text(&one["connector"]), text(&one["state"])));
    (code, pairs.collect())
}

/// Two databases' slots in one process, one of which cannot deliver (BR-016).
#[tokio::test(flavor = "multi_thread")]
async fn a_slot_whose_broker_takes_nothing_does_not_move_while_the_other_does() {
    const EVENTS: usize = 1000;
    let kafka = OwnKafka::start_to_halt();
    let held = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let free = TestDatabase::with_outbox(Services::shared()).await;
    let [held_topic, free_topic] =
        [&held, &free].map(|database| format!("{}.claim.events", database.name));
    let [first, second] = [&held, &free].map(|database| Setup::of(database).with_own_kafka());
    let setup = together(first, second);
    let mut outboxd = setup.spawn();
    for name in ["test", "other"] {
        outboxd
            .says(&format!("relay{{connector={name}}}: Streaming "))
            .await;
    }
    let mut written = vec![held.event("CLM-0", "{}").await.to_string()];
    held.all_confirmed().await;
    kafka.halt();
    let second = SecondSlot::create(&held).await;
    written.push(held.event("CLM-1", "{}").await.to_string());
    let pending = second.commit_of(&held, &written[1]).await;
    for number in 2..10 {
        let key = format!("CLM-{number}");
        written.push(held.event(&key, "{}").await.to_string());
    }
    free.execute(&format!(
        "DO $$ BEGIN FOR number IN 1..{EVENTS} LOOP
           INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), 'claim', number % 7, 'ClaimSubmitted', '{{}}');
           COMMIT;
         END LOOP; END $$"
    ))
    .await;
    free.all_confirmed().await;
    let delivered = format!("outboxd_events_delivered_total,topic=\"{free_topic}\"");
    let delivered = outboxd.metric_of("other", &delivered).await;
    assert_eq!(delivered, Some(EVENTS as f64));
    let stuck = format!("outboxd_events_delivered_total,topic=\"{held_topic}\"");
    assert_eq!(outboxd.metric(&stuck).await, Some(1.0));
    assert!(!held.confirmed(&pending).await, "confirmed, not delivered");

    outboxd.kill();
    let mut outboxd = setup.start().await;
    free.all_confirmed().await;
    assert!(!held.confirmed(&pending).await, "confirmed, not delivered");
    kafka.go_on();
    held.all_confirmed().await;
    let records = topic::read_all(&kafka.address(), &held_topic);
    let mut seen = HashSet::new();
    let ids = records.iter().map(|record| record.id());
    let first_copies: Vec<String> = ids.filter(|id| seen.insert(id.clone())).collect();
    assert_eq!(first_copies, written, "all, and in order");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    for database in [&held, &free] {
        assert_eq!(database.slot("active").await.as_deref(), Some("false"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_cannot_start_holds_up_no_other_and_starts_once_it_can() {
    let unfit = TestDatabase::with_outbox(Services::shared()).await;
    let fit = TestDatabase::with_outbox(Services::shared()).await;
    unfit
        .execute(&format!(
            "SELECT pg_create_logical_replication_slot('{}', 'test_decoding')",
            unfit.name
        ))
        .await;
    let mut outboxd = together(Setup::of(&unfit), Setup::of(&fit)).spawn();
    outboxd.says("relay{connector=other}: Streaming ").await;
    outboxd.says("relay{connector=test}: Failed. ").await;
    fit.event("CLM-1", "{}").await;
    fit.all_confirmed().await;
    let (code, standing_now) = standing(&outboxd).await;
    let pair = |name: &str, state: &str| (name.to_owned(), state.to_owned());
    let expected = [pair("test", "failed"), pair("other", "streaming")];
    assert_eq!((code, standing_now.as_slice()), (503, expected.as_slice()));

    unfit
        .execute(&format!(
            "SELECT pg_drop_replication_slot('{}')",
            unfit.name
        ))
        .await;
    outboxd.says("relay{connector=test}: Streaming ").await;
    outboxd.ready_becomes(200).await;
    unfit.event("CLM-2", "{}").await;
    unfit.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_cannot_be_used_keeps_no_other_from_starting() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut broken = Setup::of(&database);
    broken.set("slot.nmae", "x");
    let mut setup = together(Setup::of(&database), broken);
    setup.arguments = ["--log-format", "json"].map(str::to_owned).to_vec();
    let mut outboxd = setup.spawn();
    outboxd.says("Streaming ").await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    let (code, standing_now) = standing(&outboxd).await;
    let pair = |name: &str, state: &str| (name.to_owned(), state.to_owned());
    let expected = [pair("other", "failed"), pair("test", "streaming")];
    assert_eq!((code, standing_now.as_slice()), (503, expected.as_slice()));
    assert_eq!(outboxd.get("/health/live").await.0, 200);
    assert_eq!(outboxd.stop().await, 0);
    // Each line says under one key whose it is.
    let log = outboxd.log();
    for (words, connector) in [("did you mean slot.name?", "other"), ("Streaming ", "test")] {
        let line = log.lines().find(|line| line.contains(words)).expect(&log);
        let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
        assert_eq!(line["connector"], connector, "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_is_to_end_the_process_ends_the_others_in_good_order() {
    let unfit = TestDatabase::with_outbox(Services::shared()).await;
    let fit = TestDatabase::with_outbox(Services::shared()).await;
    let mut failing = Setup::of(&unfit);
    failing.set("outboxd.on.fatal", "exit");
    let mut outboxd = together(failing, Setup::of(&fit)).spawn();
    for name in ["test", "other"] {
        outboxd
            .says(&format!("relay{{connector={name}}}: Streaming "))
            .await;
    }
    unfit
        .execute(&format!(
            "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{0}'",
            unfit.name
        ))
        .await;
    eventually("the slot is gone", async || {
        let drop = format!("SELECT pg_drop_replication_slot('{}')", unfit.name);
        unfit.sql.batch_execute(&drop).await.ok()
    })
    .await;
    assert_eq!(outboxd.exit_code().await, 1, "{}", outboxd.log());
    let log = outboxd.log();
    assert!(
        log.contains("relay{connector=other}: Stopped. Everything sent is acknowledged"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn two_on_one_slot_are_refused_before_anything_is_touched() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = together(Setup::of(&database), Setup::of(&database));
    let (code, said) = setup.fails();
    assert_eq!(code, 2, "{said}");
    assert!(said.contains("other.json: slot.name: "), "{said}");
    assert_eq!(database.slot("slot_name").await, None);
}
