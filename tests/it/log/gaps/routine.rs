//! A kill raises an alert only with evidence. A loss that leaves none looks like a harmless kill.

use serde_json::{Value, json};

use super::fixture::{Fixture, Role, insert, keys};
use super::limits::{Report, assert_unverified, kill_after};
use crate::log::gap_matrix::comment;
use crate::support::database::OUTBOX_DDL;
use crate::support::missing_events::{run_as_printed, wait_for_open_gap};
use crate::support::restricted_kafka::login_options;
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services};
use crate::support::{eventually, topic};

/// Lets the slot pass `sql`, either by delivering it before a kill, or by being advanced afterwards.
async fn pass(fixture: &Fixture, sql: &str, is_lost: bool) {
    kill_after(fixture, if is_lost { "" } else { sql }).await;
    if is_lost {
        fixture.run_in_new_session(sql).await;
        fixture.advance_slot().await;
    }
}

/// Starts outboxd, which must only list the period, and returns what the database and the audit show.
async fn evidence(fixture: &Fixture, reason: &str) -> Value {
    let outboxd = fixture.setup.start().await;
    assert_unverified(fixture, &outboxd, Report::Listed, reason).await;

    let period = comment::wait_until_none_is_open(&fixture.database).await;
    let rows = "SELECT string_agg(aggregate_id, ' ' ORDER BY aggregate_id) FROM outbox";
    json!({
        "rows": fixture.database.query_text(rows).await,
        "is_slot_ahead": period["moved_to"].as_u64() > period["moved_from"].as_u64(),
        "result": period["result"],
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_event_without_a_row_equals_a_rollback() {
    let run = async |is_lost| {
        let fixture = Fixture::new().await;
        let end = if is_lost { "COMMIT" } else { "ROLLBACK" };
        let event = insert("event", 1);
        let sql =
            format!("BEGIN; {event}; DELETE FROM outbox WHERE aggregate_id = 'event-1'; {end}");
        pass(&fixture, &sql, is_lost).await;
        fixture.run_in_new_session("DELETE FROM outbox").await;

        // The statistics count a transaction that is rolled back, too.
        fixture.wait_for_counter("n_tup_del", 2).await;
        let evidence = evidence(&fixture, "keeps no rows").await;
        (evidence, topic::count(fixture.kafka(), &fixture.topic()))
    };

    assert_eq!(Box::pin(run(true)).await, Box::pin(run(false)).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_row_that_is_not_compared_equals_a_delivered_one() {
    let run = async |is_lost| {
        let mut fixture = Fixture::new().await;
        fixture.setup.set("outboxd.gaps.audit.max.bytes", "0");
        pass(&fixture, &insert("event", 1), is_lost).await;
        evidence(&fixture, "disabled").await
    };

    assert_eq!(Box::pin(run(true)).await, Box::pin(run(false)).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_topic_hides_no_loss_in_another() {
    let kafka = DedicatedKafka::shared_restricted();
    let services = Services::shared().with_kafka(&kafka);
    let mut fixture = Fixture::create(services, OUTBOX_DDL, Role::Owner).await;
    let topics = format!("--topic {}", fixture.topic());
    kafka.allow("auditor", "Read Write DescribeConfigs", &topics);
    fixture.setup.set_kafka_address(&kafka.restricted_address());
    for (key, value) in login_options("producer.override.", "auditor") {
        fixture.setup.set(&key, &value);
    }
    eventually("the ACLs take effect", async || {
        (fixture.setup.run_command("check", &[]).code == 0).then_some(())
    })
    .await;

    let denied = "INSERT INTO outbox VALUES (gen_random_uuid(), 'secret', 'k', 'T', '{}')";
    pass(&fixture, &format!("{denied}; {}", insert("lost", 2)), true).await;
    let outboxd = fixture.setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert_eq!(gap.missing, 2, "{gap:?}");

    // A row without a record may be a dead letter, so it is not sent while those are denied.
    let (_, command) = gap.description.rsplit_once("run: outboxd ").unwrap();
    let policy = "--set outboxd.poison.policy=dead-letter --set outboxd.poison.topic=denied";
    run_as_printed(&format!("{command} {policy}"))
        .assert_exit(1, &["unknown delivery were not sent"]);

    assert_eq!(fixture.send(&gap, 1), keys("lost", 2));
}

/// A restored copy of the server would look the same, and have events with older transaction IDs.
#[tokio::test(flavor = "multi_thread")]
async fn kill_and_a_restart_of_the_server_leave_the_period_listed() {
    let postgres = DedicatedPostgres::start();
    let services = Services::shared().with_postgres(&postgres);
    let mut fixture = Fixture::create(services, OUTBOX_DDL, Role::Owner).await;
    kill_after(&fixture, &insert("kept", 2)).await;
    // This makes the server save the slot.
    fixture.advance_slot().await;
    postgres.stop("fast");
    postgres.restart(&[]);
    fixture.database.reconnect().await;

    let outboxd = fixture.setup.start().await;
    assert_unverified(&fixture, &outboxd, Report::Listed, "restored from a copy").await;
}
