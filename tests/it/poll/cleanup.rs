//! Retention deletes only expired delivered rows, and logs a warning first.

use crate::support::database::execute;
use crate::support::eventually;
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;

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
    let mut outboxd = polled.instance_setup("single").spawn();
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
async fn default_retention_warns_with_row_count_before_deleting() {
    let polled = create_table_with_expired_rows(2500).await;
    let mut setup = polled.instance_setup("single");
    let expected = [
        "will delete 2500 delivered rows",
        "outboxd.poll.keep.days is not set",
    ];
    for (command, arguments) in [("check", &[][..]), ("setup", &[]), ("setup", &["--apply"])] {
        setup
            .run_command(command, arguments)
            .assert_exit(0, &expected);
    }
    // No row can be deleted while this transaction is open.
    let application = polled.database.open_session().await;
    execute(
        &application,
        "BEGIN; LOCK TABLE outbox_messages IN SHARE MODE",
    )
    .await;
    let mut outboxd = setup.spawn();
    outboxd.wait_for_log(expected[0]).await;
    assert!(
        outboxd
            .warnings_and_errors()
            .iter()
            .any(|line| line.contains(expected[1])),
        "{}",
        outboxd.log()
    );
    outboxd.kill();

    setup.set("outboxd.poll.keep.days", "7");
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &[expected[0]]);
    assert!(!output.stdout.contains(expected[1]), "{output}");
    setup.set("outboxd.poll.keep.days", "forever");
    assert!(
        !setup
            .run_command("check", &[])
            .stdout
            .contains("will delete")
    );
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
