//! The rows that precede a first start: previews, Debezium's options for them, and an abandoned snapshot.

use serde_json::Value;

use super::holding_slot::{STRING_CONVERTER, holding_slot_of, keys_until, slots};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::missing_events::{open_gaps, wait_until_gaps_close};
use crate::support::outboxd::Setup;
use crate::support::proxy::Fault;
use crate::support::services::{DedicatedKafka, Services};

const FILTER: &str = "aggregate_id <> 'done'";

fn with_snapshot(database: &TestDatabase) -> Setup {
    let mut setup = Setup::new(database);
    setup.set("snapshot.mode", "initial");
    setup.set("key.converter", STRING_CONVERTER);
    setup
}

fn peeked_keys(setup: &Setup) -> Vec<String> {
    let output = setup.run_command("peek", &["--json"]);
    output.assert_exit(0, &[]);

    let key = |line| {
        let event: Value = serde_json::from_str(line).unwrap();
        event["key"].as_str().unwrap().to_owned()
    };
    output.stdout.lines().map(key).collect()
}

async fn assert_nothing_is_created(database: &TestDatabase) {
    let publications = "SELECT max(pubname::text) FROM pg_publication";
    assert_eq!(database.query_text(publications).await, None);
    assert_eq!(slots(database).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_shown_and_their_keys_are_checked_before_the_first_start() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    for key in ["b", "a", "c"] {
        let payload = format!(r#"{{"claimId": "{key}"}}"#);
        database.insert_event(key, &payload).await;
    }
    let mut setup = with_snapshot(&database);
    assert_eq!(peeked_keys(&setup), ["b", "a", "c"]);
    setup.set("outboxd.snapshot.order.by", "aggregate_id");
    assert_eq!(peeked_keys(&setup), ["a", "b", "c"]);

    let mut polling = Setup::minimal(&database);
    polling.use_polling();
    polling.set("table.include.list", "public.outbox");
    polling.set("outboxd.poll.keep.days", "0");
    for setup in [&mut setup, &mut polling] {
        for (key, is_misspelt) in [("payload->claimID", true), ("payload->claimId", false)] {
            setup.set("outboxd.message.key", key);
            let output = setup.run_command("check", &[]);
            output.assert_exit(0, &[]);
            let warns = output.stdout.contains("correct outboxd.message.key");
            assert_eq!(warns, is_misspelt, "{output}");
        }
    }
    assert_nothing_is_created(&database).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn debeziums_query_refuses_only_a_snapshot_that_it_would_change() {
    const OVERRIDES: &str = "snapshot.select.statement.overrides";
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = with_snapshot(&database);
    setup.set(OVERRIDES, "public.outbox");
    let query = format!("SELECT * FROM public.outbox WHERE {FILTER}");
    setup.set(&format!("{OVERRIDES}.public.outbox"), &query);
    setup.run_command("check", &[]).assert_exit(0, &[]);

    database.insert_event("done", "{}").await;
    database.insert_event("due", "{}").await;
    let equivalent = format!(r#""outboxd.snapshot.filter": "{FILTER}""#);
    setup
        .run_command("check", &[])
        .assert_exit(3, &[&equivalent]);
    let (code, output) = setup.run_until_exit();
    assert!(code == 3 && output.contains(&equivalent), "{output}");
    assert_nothing_is_created(&database).await;

    setup.set("outboxd.snapshot.filter", FILTER);
    let mut outboxd = setup.start().await;
    assert_eq!(keys_until(&database, "due").await, ["due"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    setup.connector.remove("outboxd.snapshot.filter");
    setup.set("snapshot.mode", "when_needed");
    assert_eq!(setup.start().await.stop().await, 0);

    // The loss does not grow while the refusal lasts.
    database.wait_until_slot_is_free().await;
    let drop_slot = format!("SELECT pg_drop_replication_slot('{}')", database.name);
    database.execute(&drop_slot).await;
    setup
        .run_command("check", &[])
        .assert_exit(3, &[&equivalent]);
    let (code, output) = setup.run_until_exit();
    assert!(code == 3 && output.contains(&equivalent), "{output}");
    assert!(slots(&database).await.unwrap().contains("_recovery_"));
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Sequel {
    Restart,
    SlotByHand,
    NoData,
    NoDataWithoutHoldingSlot,
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_snapshot_is_pending_and_an_abandoned_one_is_a_gap() {
    use Sequel::{NoData, NoDataWithoutHoldingSlot, Restart, SlotByHand};

    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    for sequel in [Restart, SlotByHand, NoData, NoDataWithoutHoldingSlot] {
        let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
        let old = database.insert_event("old", "{}").await.to_string();
        database.insert_event("done", "{}").await;
        let mut setup = with_snapshot(&database);
        setup.set("outboxd.snapshot.filter", FILTER);
        setup.use_kafka_proxy(&proxy);

        proxy.set_fault(Fault::Cut);
        let mut outboxd = setup.spawn();
        eventually("the snapshot has begun", async || {
            (outboxd.metric("outboxd_snapshot_running").await? > 0.0).then_some(())
        })
        .await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        proxy.set_fault(Fault::None);

        // The filter does not apply to a row that follows the held position.
        let held = database.insert_event("done", "{}").await.to_string();
        let holding_slot = holding_slot_of(&database, &database.name).await;
        let drop_holding_slot = format!("SELECT pg_drop_replication_slot('{holding_slot}')");
        match sequel {
            Restart => {
                assert_eq!(peeked_keys(&setup), ["old", "done"]);
                for id in [&old, &held] {
                    let output = setup.run_command("find", &[id, "--json"]);
                    assert!(output.stdout.contains(r#""state":"pending""#), "{output}");
                }
            }
            SlotByHand => {
                let name = &database.name;
                let create =
                    format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
                database.execute(&create).await;
                database.execute(&drop_holding_slot).await;
            }
            NoData => setup.set("snapshot.mode", "no_data"),
            NoDataWithoutHoldingSlot => {
                setup.set("snapshot.mode", "no_data");
                database.execute(&drop_holding_slot).await;
            }
        }
        let forecast = setup.run_subcommand(&["gaps", "list"], &[]);
        assert_eq!(
            forecast.code != 0,
            sequel != Restart,
            "{sequel:?}: {forecast}"
        );

        // The gap outlasts the process that opens it.
        assert_eq!(setup.start().await.stop().await, 0);
        let outboxd = setup.start().await;
        if sequel == Restart {
            let gaps = open_gaps(&outboxd).await;
            assert!(gaps.is_empty(), "{gaps:?}");
        } else {
            let gap = eventually("the snapshot's rows are missing", async || {
                let mut gaps = open_gaps(&outboxd).await.into_iter();
                gaps.find(|gap| gap.missing == if sequel == NoData { 1 } else { 2 })
            });
            gap.await.repair();
            if sequel != NoDataWithoutHoldingSlot {
                wait_until_gaps_close(&outboxd).await;
            }
        }

        keys_until(&database, "old").await;
        let mut keys = keys_until(&database, "done").await;
        keys.retain(|key| key != "old");
        assert_eq!(keys, ["done"], "{sequel:?}");
    }
}
