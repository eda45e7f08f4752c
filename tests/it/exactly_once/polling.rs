//! Exactly-once delivery from several polled tables, and through leases.

use super::fixture::{Outbox, Source, crash_after_commit, has_transactions};
use crate::support::database::execute;
use crate::support::eventually;
use crate::support::exactly_once;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::isolation::{self, Isolation};

#[tokio::test(flavor = "multi_thread")]
async fn one_instance_takes_over_all_tables_and_marks_committed_rows() {
    for lease_table in [None, Some("public.outboxd_leases")] {
        let outbox = Outbox::create(Source::Polling, Services::shared()).await;
        let database = &outbox.database;
        outbox.create_topic("claim").await;
        outbox.create_topic("copy").await;
        let copy = "CREATE TABLE outbox_2 (LIKE outbox INCLUDING ALL)";
        database.execute(copy).await;
        let instance_setup = || {
            let mut setup = Setup::new(database);
            setup.use_polling();
            setup.set("table.include.list", "public.outbox,public.outbox_2");
            if let Some(table) = lease_table {
                setup.set("outboxd.poll.lease.table", table);
            }
            setup.use_role_from_setup(database, &format!("{}_relay", database.name), "pw");
            exactly_once::enable(&mut setup, database);
            setup
        };
        let mut setups = [instance_setup(), instance_setup()];
        let insert_copies = "INSERT INTO outbox_2 SELECT gen_random_uuid(), 'copy', n, 't', '{}'
            FROM generate_series(1, 10) AS n";
        outbox.insert("claim", 10).await;
        database.execute(insert_copies).await;
        crash_after_commit(&mut setups[0]).await;
        if let Some(table) = lease_table {
            // This saves the wait for the lease's expiry.
            database.execute(&format!("DELETE FROM {table}")).await;
        }

        let mut instances = setups.each_ref().map(Setup::spawn);
        outbox.wait_until_delivered().await;
        if has_transactions(&instances[1]).await {
            instances.reverse();
        }
        let [active, standby] = &mut instances;
        standby.wait_for_cause("standby").await;
        standby.wait_for_log("publishing public.outbox_2").await;
        assert!(!standby.log().contains("Publishing "), "{}", standby.log());
        assert_eq!(active.stop().await, 0);
        outbox.insert("claim", 10).await;
        database.execute(insert_copies).await;
        outbox.assert_delivered_once("claim").await;
        eventually("the second table is marked", async || {
            let sql = "SELECT count(*)::text FROM outbox_2 WHERE processed_on_utc IS NULL";
            (database.query_text(sql).await? == "0").then_some(())
        })
        .await;
        let copies = isolation::read_committed(outbox.kafka(), &outbox.topic("copy"));
        assert_eq!(copies.len(), 20);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn marks_are_committed_synchronously() {
    let outbox = Outbox::create(Source::Polling, Services::shared()).await;
    let setup = outbox.setup();
    let record_setting = "
        CREATE FUNCTION record_setting() RETURNS trigger LANGUAGE plpgsql
            AS $$ BEGIN NEW.last_error = current_setting('synchronous_commit'); RETURN NEW; END $$;
        CREATE TRIGGER record_setting BEFORE UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION record_setting()";
    outbox.database.execute(record_setting).await;
    outbox.insert("claim", 1).await;
    let _outboxd = setup.spawn();
    outbox.wait_until_delivered().await;
    let setting = outbox
        .database
        .query_text("SELECT last_error FROM outbox")
        .await;
    assert!(
        matches!(setting.as_deref(), Some("on" | "local")),
        "{setting:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_rows_are_recognised_after_a_rewrite() {
    let outbox = Outbox::create(Source::Polling, Services::shared()).await;
    outbox.create_topic("claim").await;
    let mut setup = outbox.setup();
    outbox.insert("claim", 10).await;
    crash_after_commit(&mut setup).await;
    let rewrite =
        "ALTER TABLE outbox ADD noise float DEFAULT random(); UPDATE outbox SET type = type";
    outbox.database.execute(rewrite).await;
    let outboxd = setup.spawn();
    outbox.assert_delivered_once("claim").await;
    assert!(outboxd.unsent_events("row_digest").await > 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn row_that_is_reset_after_a_crash_is_sent_again() {
    let outbox = Outbox::create(Source::Polling, Services::shared()).await;
    outbox.create_topic("claim").await;
    let mut setup = outbox.setup();
    outbox.insert("claim", 1).await;
    crash_after_commit(&mut setup).await;
    // The first update is a mark that the position does not reflect yet.
    for value in ["now()", "NULL"] {
        let sql = format!("UPDATE outbox SET processed_on_utc = {value}");
        outbox.database.execute(&sql).await;
    }
    let _outboxd = setup.spawn();
    assert_eq!(outbox.verify("claim").await.1.duplicates, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_rows_are_sent_again_if_their_topic_has_changed() {
    let outbox = Outbox::create(Source::Polling, Services::shared()).await;
    outbox.create_topic("claim").await;
    outbox.create_topic("corrected").await;
    let mut setup = outbox.setup();
    outbox.insert("claim", 10).await;
    crash_after_commit(&mut setup).await;
    let topic = outbox.topic("corrected");
    setup.set("transforms.outbox.route.topic.replacement", &topic);
    let _outboxd = setup.spawn();
    outbox.wait_until_delivered().await;
    assert_eq!(isolation::read_committed(outbox.kafka(), &topic).len(), 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_mark_leaves_no_transaction_open() {
    let outbox = Outbox::create(Source::Polling, Services::shared()).await;
    outbox.create_topic("claim").await;
    let mut setup = outbox.setup();
    // The mark of one batch runs while the next is being sent.
    setup.set("max.queue.size", "20");
    outbox.insert("claim", 200).await;
    let session = outbox.database.open_session().await;
    let lock = "BEGIN; SELECT FROM outbox WHERE position = 100 FOR UPDATE";
    execute(&session, lock).await;
    let outboxd = setup.spawn();
    eventually("the batch after the locked row is committed", async || {
        let topic = outbox.topic("claim");
        let records = isolation::read_visible(outbox.kafka(), &topic, Isolation::ReadCommitted);
        (records.len() > 100).then_some(())
    })
    .await;
    execute(&session, "COMMIT").await;
    outbox.assert_delivered_once("claim").await;
    assert!(!outboxd.log().contains("Interrupted"), "{}", outboxd.log());
}
