//! A row that is too large to expand becomes a blocker, and takes no more memory than any other.

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Setup, State};
use crate::support::services::Services;
use crate::support::topic;

const ID: &str = "00000000-0000-0000-0000-000000000002";
/// Enough order lines for a payload of 11 MB.
const LINES: u32 = 200_000;
/// Five times the payload.
const MAX_GROWTH_KIB: u64 = 55 * 1024;

#[tokio::test(flavor = "multi_thread")]
async fn oversized_expandable_row_blocks_within_bounded_memory() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("transforms.outbox.table.expand.json.payload", "true");
    setup.set(
        "value.converter",
        "org.apache.kafka.connect.json.JsonConverter",
    );
    setup.set("value.converter.schemas.enable", "false");
    let outboxd = setup.start().await;

    database
        .execute(r#"INSERT INTO outbox VALUES (gen_random_uuid(), 'order', 'k', 't', '{"n": 1}')"#)
        .await;
    database.wait_until_confirmed().await;
    let idle = outboxd.peak_memory_kib();

    database
        .execute(&format!(
            "INSERT INTO outbox
             SELECT '{ID}', 'order', 'k', 't', jsonb_build_object('lines',
                    jsonb_agg(jsonb_build_object('sku', 'A-' || n, 'qty', 2, 'price', 9.5, 'ok', true)))
             FROM generate_series(1, {LINES}) AS n"
        ))
        .await;
    outboxd.wait_for_state(State::Failed).await;
    outboxd
        .wait_for_log("too large to expand: it has more than 8388608 bytes")
        .await;
    outboxd.wait_for_log(&format!(" --id {ID} --reason ")).await;

    let peak = outboxd.peak_memory_kib();
    println!("peak {peak} KiB, idle {idle} KiB");
    assert!(
        peak < idle + MAX_GROWTH_KIB,
        "peak {peak} KiB, idle {idle} KiB"
    );

    let topic = format!("{}.order.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    assert_eq!(records.len(), 1);
    assert_eq!(records[0].value_text(), r#"{"n":1}"#);
}
