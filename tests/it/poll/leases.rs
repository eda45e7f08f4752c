//! A table whose own workers note until when a row is theirs, and an instance beside them.

use super::Publishers;
use crate::support::eventually;
use crate::support::polled::Polled;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn a_row_is_left_to_the_worker_that_has_leased_it() {
    let polled = Polled::claims(Services::shared()).await;
    let database = &polled.database;
    database
        .execute("ALTER TABLE outbox_messages ADD locked_by text, ADD locked_until timestamptz")
        .await;
    polled.claim("CLM-1", "submitted").await;
    let free = polled.claim("CLM-2", "submitted").await;
    database
        .execute(
            "UPDATE outbox_messages SET locked_by = 'worker', locked_until = now() +
             CASE partition_key WHEN 'CLM-1' THEN interval '1 hour' ELSE interval '-1 second' END",
        )
        .await;
    let mut publishers = Publishers::start(1, || polled.instance("any")).await;
    let marked = eventually("a row is marked", async || {
        Some(polled.marked().await).filter(|marked| !marked.is_empty())
    })
    .await;
    assert_eq!(marked, [free]);
    // The worker is gone.
    database
        .execute("UPDATE outbox_messages SET locked_until = now() WHERE partition_key = 'CLM-1'")
        .await;
    polled.all_marked().await;
    publishers.stop().await;
}
