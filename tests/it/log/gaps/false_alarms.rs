//! Changes that lose no event log no error and leave no gap open.

use super::fixture::{Fixture, Role, insert, keys, pause};
use crate::log::gap_matrix::comment;
use crate::support::database::{OUTBOX_DDL, execute};
use crate::support::eventually;
use crate::support::missing_events::{
    delivered_keys, reports_gap, reports_loss, wait_for_open_gap, wait_until_gaps_close,
};
use crate::support::outboxd::Outboxd;
use crate::support::proxy::Fault;
use crate::support::services::{DedicatedKafka, Services};

/// Returns a paused process that has yet to audit a gap whose events have been sent.
async fn pause_with_repaired_gap(fixture: &Fixture) -> Outboxd {
    let mut outboxd = fixture.start_with_checkpoint().await;
    pause(&mut outboxd).await;
    fixture.run_unpublished(&insert("lost", 4)).await;
    fixture
        .setup
        .run_command("audit", &["--all", "--send", "--send-unmatched"])
        .assert_exit(0, &["missing        4\n"]);
    outboxd
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_table_opens_no_gap_despite_backlog_and_updates() {
    // These rows precede the slot, and `snapshot.mode` excludes them.
    let schema = format!("{OUTBOX_DDL}\n{}", insert("old", 20));
    let fixture = Fixture::create(Services::shared(), &schema, Role::Owner).await;
    let database = &fixture.database;
    let mut outboxd = fixture.setup.start().await;
    fixture.deliver("delivered").await;
    assert_eq!(outboxd.stop().await, 0);
    fixture
        .run_in_new_session(&format!(
            "UPDATE outbox SET type = 'Updated' WHERE aggregate_id LIKE 'old-%'; {};
             CREATE TABLE other (n int PRIMARY KEY); ALTER PUBLICATION {} ADD TABLE other",
            insert("pending", 4),
            database.name
        ))
        .await;
    fixture.wait_for_counter("n_tup_upd", 20).await;

    let mut outboxd = fixture.setup.start().await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    assert!(!reports_gap(&log) && !log.contains("ERROR"), "{log}");
    assert_eq!(
        delivered_keys(database),
        [keys("delivered", 1), keys("pending", 4)].concat()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn gap_closes_without_error_if_events_were_already_sent() {
    let fixture = Fixture::new().await;
    let database = &fixture.database;
    let mut outboxd = fixture.setup.start().await;
    fixture.deliver("delivered").await;
    assert_eq!(outboxd.stop().await, 0);
    database.execute(&insert("lost", 4)).await;
    database.wait_until_slot_is_free().await;
    let drop_slot = format!("SELECT pg_drop_replication_slot('{}')", database.name);
    database.execute(&drop_slot).await;
    fixture.create_slot().await;
    fixture
        .setup
        .run_command("audit", &["--all", "--send"])
        .assert_exit(0, &["missing        4\n"]);

    let outboxd = fixture.setup.start().await;
    outboxd.wait_for_log(" is repaired (").await;
    wait_until_gaps_close(&outboxd).await;
    let log = outboxd.log();
    assert!(!log.contains("ERROR"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_waits_for_unavailable_brokers() {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let services = Services::shared().with_kafka(&kafka);
    let mut fixture = Fixture::create(services, OUTBOX_DDL, Role::Owner).await;
    fixture.setup.use_kafka_proxy(&proxy);
    let outboxd = pause_with_repaired_gap(&fixture).await;

    proxy.set_fault(Fault::Cut);
    outboxd.send_control("resume").await;
    let waiting = "cannot be audited yet: cannot read the topics";
    eventually("an audit has been attempted", async || {
        let log = outboxd.log();
        assert!(!reports_loss(&log), "{log}");
        log.contains(waiting).then_some(())
    })
    .await;
    eventually("the outage has used up no attempt", async || {
        (comment::read(&fixture.database).await?["open"][0]["attempts"] == 0).then_some(())
    })
    .await;
    let gap = wait_for_open_gap(&outboxd, "checking").await;
    let arguments = ["--gap", &gap.id, "--send"];
    let output = fixture.setup.run_command("audit", &arguments);
    output.assert_exit(1, &[]);
    assert!(output.stderr.contains("cannot read the topics"), "{output}");

    proxy.set_fault(Fault::None);
    outboxd.wait_for_log(" is repaired (").await;
    assert!(!reports_loss(&outboxd.log()), "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_that_a_migration_interrupts_is_repeated() {
    let fixture = Fixture::new().await;
    let database = &fixture.database;
    database.execute("ALTER TABLE outbox ADD extra text").await;
    let outboxd = pause_with_repaired_gap(&fixture).await;

    let migration = database.open_session().await;
    execute(&migration, "BEGIN; ALTER TABLE outbox DROP extra").await;
    outboxd.send_control("resume").await;
    let blocked =
        "SELECT min(pid)::text FROM pg_locks WHERE relation = 'outbox'::regclass AND NOT granted
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    eventually("the audit waits for the migration", async || {
        database.query_text(blocked).await
    })
    .await;
    execute(&migration, "COMMIT").await;
    wait_until_gaps_close(&outboxd).await;
    assert!(!reports_loss(&outboxd.log()), "{}", outboxd.log());
}
