//! The deployment's past: old rows and records for cleanup, and days of offsets.

use super::brokers::{Brokers, WORKER};
use super::database::{Database, NAME, OUTBOXES};
use super::replica::Product;
use super::site::Site;
use super::workers::topic_of;
use crate::support::ageing::{DAY, OldEvents, age_offsets, is_cleaned_up};
use crate::support::eventually;

const DAYS: u32 = 10;
const OLD_EVENTS: usize = 5000;
/// The aggregate type of the old events. The oracle does not read its topic.
const ARCHIVE: &str = "archive";

pub async fn write_old_events(database: &Database, brokers: &Brokers) {
    let [(table, _), _] = OUTBOXES;
    let events = OldEvents {
        table,
        aggregate_type: ARCHIVE,
        topic: &topic_of(ARCHIVE),
        topic_prefix: NAME,
        count: OLD_EVENTS,
    };
    let session = database.wait_for_session().await;
    events.write(&session, &brokers.open_addresses()).await;
}

/// Ages the offsets topic, and replaces the replicas. The active one writes its true offset behind
/// the copies as it stops.
pub async fn restart_days_later(site: &Site) {
    let brokers = site.brokers.open_addresses();
    let topic = format!("{WORKER}-offsets");
    eventually("the connector has an offset to copy", async || {
        (age_offsets(&brokers, &topic, DAYS * DAY).await > 0).then_some(())
    })
    .await;
    site.workers.roll().await;

    if site.product == Product::Outboxd {
        let [(table, _), _] = OUTBOXES;
        let session = site.database.wait_for_session().await;
        let has_caught_up = async || is_cleaned_up(&session, table).await.then_some(());
        eventually("cleanup has deleted the oldest rows", has_caught_up).await;
    }
}
