//! The rows that only the first snapshot can send: in reused space, updated, and one that is too large.

use std::ops::Range;

use super::database::OUTBOXES;
use super::replica::Product;
use super::site::Site;
use super::workers::topic_of;
use crate::guarantee::oracle::Promise;
use crate::support::database::execute;
use crate::support::topic;

/// The warning about the row that is too large. It fires only if Prometheus has seen the connector
/// before that row.
pub const EXPECTED_ALERT: &str = "DeadLetters (warn)";

/// The events of each of the four rounds, which gives each key four per round.
const ROUND: usize = 64;
/// This exceeds the default limit of Kafka and of its producers.
const OVERSIZED_BYTES: usize = 1_200_000;
/// An ID that neither the application nor the old events have.
const OVERSIZED_ID: &str = "0";
const DEAD_LETTERS: &str = "dead-letters";

pub async fn write(site: &mut Site) {
    let [(table, _), _] = OUTBOXES;
    let session = site.database.wait_for_session().await;
    let condition = |ids: &Range<usize>| format!("id >= {} AND id < {}", ids.start, ids.end);

    let deleted = site.application.write_at_once(&session, ROUND).await;
    let updated = site.application.write_at_once(&session, ROUND).await;
    site.application.write_at_once(&session, ROUND).await;
    // Debezium has no way past such a row.
    if site.product == Product::Outboxd {
        write_oversized(site, table).await;
    }

    for sql in [
        format!("DELETE FROM {table} WHERE {}", condition(&deleted)),
        format!("VACUUM {table}"),
    ] {
        execute(&session, &sql).await;
    }
    for event in &mut site.application.journal().new_events {
        if deleted.contains(&event.id) {
            event.promise = Promise::Nothing;
        }
    }

    site.application.write_at_once(&session, ROUND).await;
    let update = format!(
        "UPDATE {table} SET payload = payload WHERE {}",
        condition(&updated)
    );
    execute(&session, &update).await;
}

/// Inserts a row with one of the application's keys, and lets the connector set it aside.
async fn write_oversized(site: &mut Site, table: &str) {
    let sql = format!(
        "INSERT INTO {table} (id, aggregatetype, aggregateid, payload)
         SELECT {OVERSIZED_ID}, aggregatetype, aggregateid, repeat('x', {OVERSIZED_BYTES})
         FROM {table} WHERE id = {ROUND}"
    );
    site.database.migrate(&sql).await;

    let topic = topic_of(DEAD_LETTERS);
    site.brokers.create_topic(&topic).await;
    site.workers.connector["outboxd.poison.policy"] = "dead-letter".into();
    site.workers.connector["outboxd.poison.topic"] = topic.into();
}

/// Checks that the finished snapshot has set aside that row, and no other.
pub fn assert_bad_row_is_a_dead_letter(site: &Site) {
    if site.product != Product::Outboxd {
        return;
    }

    let letters = topic::read_all(&site.brokers.open_addresses(), &topic_of(DEAD_LETTERS));
    let ids = letters
        .iter()
        .filter_map(|letter| letter.header("__outboxd.error.event.id"));
    assert_eq!(Vec::from_iter(ids), [OVERSIZED_ID]);
}
