//! Retention deletes only expired delivered rows, and only if the file asks for it.

use crate::support::database::execute;
use crate::support::eventually;
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;

const KEEP_DAYS: &str = "outboxd.poll.keep.days";

#[tokio::test(flavor = "multi_thread")]
async fn cleanup_deletes_expired_rows_and_keeps_recent_and_dead_rows() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    for (rows, processed, attempts) in [
        (1500, "NULL", 10),
        (50_000, "now() - interval '9 days'", 0),
        (5, "now() - interval '5 days'", 0),
    ] {
        let sql = format!(
            "INSERT INTO outbox_messages (message_id, type, payload, processed_on_utc, attempts)
             SELECT gen_random_uuid(), 'T', '{{}}', {processed}, {attempts} FROM generate_series(1, {rows})"
        );
        polled.database.execute(&sql).await;
    }
    let mut setup = polled.instance_setup("single");
    setup.set(KEEP_DAYS, "7");
    let mut outboxd = setup.spawn();
    eventually("the expired rows are deleted", async || {
        let old = "processed_on_utc < now() - interval '7 days'";
        (polled.count(old).await == 0).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(polled.count("true").await, 1505);
}

async fn create_table_with_expired_rows(rows: usize) -> PolledOutbox {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let sql = format!(
        "INSERT INTO outbox_messages (message_id, type, payload, processed_on_utc)
         SELECT gen_random_uuid(), 'T', '{{}}', now() - interval '8 days' FROM generate_series(1, {rows})"
    );
    polled.database.execute(&sql).await;
    polled
}

#[tokio::test(flavor = "multi_thread")]
async fn history_is_kept_by_default_and_counted_before_it_is_deleted() {
    let polled = create_table_with_expired_rows(2500).await;
    let mut setup = polled.instance_setup("single");
    let check = setup.run_command("check", &[]);
    check.assert_exit(0, &["warning: Delivered events are never deleted"]);
    assert!(!check.stdout.contains("will delete"), "{check}");

    setup.set(KEEP_DAYS, "7");
    let count = "will delete 2500 delivered rows";
    for (command, arguments) in [("check", &[][..]), ("setup", &[]), ("setup", &["--apply"])] {
        let output = setup.run_command(command, arguments);
        output.assert_exit(0, &[count]);
        assert!(!output.stdout.contains("never deleted"), "{output}");
    }

    // No row can be deleted while this transaction is open.
    let application = polled.database.open_session().await;
    execute(
        &application,
        "BEGIN; LOCK TABLE outbox_messages IN SHARE MODE",
    )
    .await;
    let mut outboxd = setup.spawn();
    outboxd.wait_for_log(count).await;
    outboxd.kill();
}

#[tokio::test(flavor = "multi_thread")]
async fn row_reset_during_cleanup_is_sent_not_deleted() {
    let polled = create_table_with_expired_rows(100).await;
    let application = polled.database.open_session().await;
    execute(
        &application,
        "BEGIN; UPDATE outbox_messages SET processed_on_utc = NULL",
    )
    .await;
    let mut setup = polled.instance_setup("single");
    setup.set("topic.prefix", &polled.database.name);
    setup.set(KEEP_DAYS, "7");
    let mut outboxd = setup.spawn();
    let last_cleanup = r#"outboxd_last_cleanup_timestamp_seconds,table="public.outbox_messages""#;
    eventually("cleanup has passed the locked rows", async || {
        outboxd
            .metric(last_cleanup)
            .await
            .filter(|time| time.is_finite())
    })
    .await;
    execute(&application, "COMMIT").await;
    polled.wait_until_processed().await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(
        polled
            .count("processed_on_utc > now() - interval '1 day'")
            .await,
        100
    );
}
