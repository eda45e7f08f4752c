//! Rows that were delivered long ago are deleted.

use crate::support::eventually;
use crate::support::polled::Polled;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn all_old_rows_go_and_neither_young_nor_dead_ones() {
    let polled = Polled::claims(Services::shared()).await;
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
    let mut outboxd = polled.instance("single").spawn();
    eventually("the old rows are gone", async || {
        let old = "processed_on_utc < now() - interval '7 days'";
        (polled.count(old).await == 0).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(polled.count("true").await, 1505);
}
