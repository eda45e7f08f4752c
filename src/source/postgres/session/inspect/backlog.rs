//! Searches a slot for its oldest undelivered event, whoever reads the slot.
//!
//! A reader that keeps up is recognised from the catalog alone. Otherwise a temporary copy of the slot
//! is decoded, for a limited time and up to a limited amount of WAL.

use std::time::Duration;

use tokio::time::sleep;

use super::pending::{MAX_LAG_BYTES, SEARCH_TIME, SlotBacklog, pending_from_catalog};
use super::{Pending, SlotFacts, StreamFacts};
use crate::clock;
use crate::model::{Lsn, OldestEvent, RelationId, SlotName, scale_interval};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::session::temporary_copy::TemporaryCopy;
use crate::source::postgres::{Database, SourceError, SourceOptions};

/// The time that a reader is given to confirm what was committed before the search.
const CONFIRMATION_TIME: Duration = Duration::from_secs(1);
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(25);
/// The most WAL to search. It counts from `restart_lsn`, because the server starts decoding there.
const MAX_WAL_BYTES: u64 = 1024 * 1024 * 1024;
/// The timeout of a statement that starts shortly before the deadline.
const MIN_STATEMENT_TIME: Duration = Duration::from_secs(1);

const NO_SPARE_SLOT: &str = "the server has no free replication slot to spare for a temporary copy, because a \
                             relay or a standby may need the last one (max_replication_slots)";

impl Database {
    /// Returns the events that the slot had not delivered when `stream` was read, and still has not.
    pub(crate) async fn slot_backlog(
        &self,
        stream: &StreamFacts,
        options: &SourceOptions,
    ) -> Result<SlotBacklog, SourceError> {
        let obstacle = |slot: &SlotFacts| {
            let mut holders = slot.holder.iter();
            let is_debezium = holders.any(|holder| holder.is_relay() && !holder.is_outboxd());
            is_debezium
                .then_some("Debezium is reading the slot, and confirms delivered events late")
        };
        if let Some(count) = pending_from_catalog(stream, obstacle) {
            return Ok(SlotBacklog::without_age(count));
        }

        let wal_end = stream.slot.as_ref().and_then(|slot| slot.server_lsn);
        let Some(slot) = self.wait_for_reader(wal_end, options).await? else {
            return Ok(SlotBacklog::unknown("the slot does not exist"));
        };
        if has_confirmed(&slot, wal_end) {
            return Ok(SlotBacklog::without_age(Pending::Rows(0)));
        }

        let steps = match plan_search(&slot, self.count_free_slots().await?) {
            Ok(steps) => steps,
            Err(reason) => return Ok(SlotBacklog::unknown(reason)),
        };
        self.limit_statements(SEARCH_TIME).await?;
        let copy = match TemporaryCopy::create(self, &options.slot, "pgoutput").await {
            Err(error) if error.is_out_of_slots() => {
                return Ok(SlotBacklog::unknown(NO_SPARE_SLOT));
            }
            result => result?,
        };

        let search = async {
            // Another command may have taken a copy at the same time.
            if self.count_free_slots().await? < Some(1) {
                return Ok(SlotBacklog::unknown(NO_SPARE_SLOT));
            }
            self.search_copy(&copy, &steps, slot.active, stream, options)
                .await
        };
        let backlog = search.await;
        let reset = self.limit_statements(SEARCH_TIME).await;
        copy.finish(reset.and(backlog)).await
    }

    /// Returns the number of events in the slot, if all of them can be counted.
    pub(crate) async fn count_waiting_events(
        &self,
        options: &SourceOptions,
    ) -> Result<Option<u64>, SourceError> {
        let stream = self.stream_facts(options).await?;
        Ok(match self.slot_backlog(&stream, options).await?.count {
            Pending::Rows(count) => Some(count),
            Pending::AtLeast(_) | Pending::Unknown(_) => None,
        })
    }

    /// Returns the slot once it has confirmed `position`, has no reader, or has had the time.
    async fn wait_for_reader(
        &self,
        position: Option<Lsn>,
        options: &SourceOptions,
    ) -> Result<Option<SlotFacts>, SourceError> {
        let deadline = clock::now() + scale_interval(CONFIRMATION_TIME);
        loop {
            let slot = self.slot_facts(&options.slot).await?;
            let is_behind = |slot: &SlotFacts| slot.active && !has_confirmed(slot, position);
            if !slot.as_ref().is_some_and(is_behind) || clock::now() >= deadline {
                return Ok(slot);
            }
            sleep(CONFIRMATION_INTERVAL).await;
        }
    }

    /// Returns those of the tables in which a column has been added or changed since the slot's oldest
    /// transaction. A system column's row dates from the table's creation.
    pub(crate) async fn migrated_tables(
        &self,
        tables: &[RelationId],
        slot: &SlotName,
    ) -> Result<Vec<RelationId>, SourceError> {
        let sql = format!(
            "SELECT DISTINCT a.attrelid
             FROM pg_catalog.pg_attribute a
             JOIN pg_catalog.pg_attribute created ON created.attrelid = a.attrelid AND created.attnum = -1
             JOIN pg_catalog.pg_replication_slots s ON s.slot_name = $2
             WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped
               AND NOT a.xmin = created.xmin AND s.catalog_xmin IS NOT NULL AND {} <= {}",
            age_sql("a.xmin"),
            age_sql("s.catalog_xmin")
        );
        let ids = Vec::from_iter(tables.iter().map(|id| id.0));

        let operation = "searching for migrations of the outbox tables";
        let rows = self.query(operation, &sql, &[&ids, &slot.as_str()]).await?;
        Ok(rows.iter().map(|row| RelationId(row.get(0))).collect())
    }

    pub(crate) async fn count_free_slots(&self) -> Result<Option<i64>, SourceError> {
        let server = self.server_facts().await?;
        let limit = server.number("max_replication_slots");
        Ok(limit.map(|limit| limit - server.slots))
    }

    /// Decodes the copy step by step, so that an early event is known even if the time runs out later.
    /// If the slot has a reader, the first event ends the search, since the count would not last.
    async fn search_copy(
        &self,
        copy: &TemporaryCopy<'_>,
        mut steps: &[Option<Lsn>],
        has_reader: bool,
        stream: &StreamFacts,
        options: &SourceOptions,
    ) -> Result<SlotBacklog, SourceError> {
        let deadline = clock::now() + SEARCH_TIME;
        let mut events = 0;
        let mut oldest = OldestEvent::None;

        while let [end, later @ ..] = steps
            && clock::now() < deadline
        {
            let time_left = deadline.saturating_duration_since(clock::now());
            self.limit_statements(time_left.max(MIN_STATEMENT_TIME))
                .await?;
            let part = self
                .consume_copy(copy.name.as_str(), *end, stream, options)
                .await?;

            let (count, has_reached_end) = match part.count {
                Pending::Rows(count) => (count, true),
                Pending::AtLeast(count) => (count, false),
                Pending::Unknown(_) if events == 0 => return Ok(part),
                Pending::Unknown(_) => break,
            };
            if count > 0 {
                events += count;
                oldest = oldest.max(part.oldest);
            }

            if has_reached_end && end.is_none() {
                let count = Pending::Rows(events);
                return Ok(SlotBacklog { count, oldest });
            }
            if events > 0 && (has_reader || !has_reached_end) {
                break;
            }
            if has_reached_end {
                steps = later;
            }
        }

        let count = Pending::AtLeast(events);
        Ok(match events {
            0 => SlotBacklog::without_age(count),
            _ => SlotBacklog { count, oldest },
        })
    }
}

fn has_confirmed(slot: &SlotFacts, position: Option<Lsn>) -> bool {
    position.is_some() && slot.confirmed_flush_lsn >= position
}

/// Decides whether a copy of the slot may be taken, and returns the positions up to which it is decoded
/// in turn. `None` stands for the end of the WAL.
fn plan_search(
    slot: &SlotFacts,
    free_slots: Option<i64>,
) -> Result<Vec<Option<Lsn>>, &'static str> {
    match free_slots {
        None => return Err("it is unknown how many replication slots are free"),
        Some(..2) => return Err(NO_SPARE_SLOT),
        Some(_) => {}
    }

    let (Some(restart), Some(confirmed), Some(wal_end)) =
        (slot.restart_lsn, slot.confirmed_flush_lsn, slot.server_lsn)
    else {
        return Err("the slot is not ready");
    };
    let after = |lsn: Lsn, bytes| Lsn::new(lsn.offset().saturating_add(bytes));
    let limit = after(restart, MAX_WAL_BYTES);
    if confirmed >= limit {
        return Err(
            "the server would have to decode over 1 GiB of WAL to reach the slot's position",
        );
    }

    let mut steps = Vec::new();
    for bytes in [MAX_LAG_BYTES, 4 * MAX_LAG_BYTES, MAX_WAL_BYTES] {
        let end = after(confirmed, bytes).min(limit);
        steps.push((end < wal_end).then_some(end));
    }
    steps.dedup();
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mebibytes(count: u64) -> Option<Lsn> {
        Some(Lsn::new(count << 20))
    }

    fn slot(restart: u64, confirmed: u64, wal_end: u64) -> SlotFacts {
        SlotFacts {
            restart_lsn: mebibytes(restart),
            confirmed_flush_lsn: mebibytes(confirmed),
            server_lsn: mebibytes(wal_end),
            ..SlotFacts::default()
        }
    }

    #[test]
    fn copy_is_taken_only_if_another_slot_is_known_to_stay_free() {
        for (free_slots, may_copy) in [
            (Some(2), true),
            (Some(1), false),
            (Some(0), false),
            (None, false),
        ] {
            let plan = plan_search(&slot(1, 2, 3), free_slots);
            assert_eq!(plan.is_ok(), may_copy, "{free_slots:?}");
        }
        assert!(plan_search(&SlotFacts::default(), Some(2)).is_err());
    }

    #[test]
    fn search_ends_one_gibibyte_after_the_restart_position() {
        let plan = |slot| plan_search(&slot, Some(2)).ok();

        assert_eq!(plan(slot(0, 10, 20)), Some(vec![None]));
        assert_eq!(plan(slot(0, 10, 100)), Some(vec![mebibytes(74), None]));
        let all_steps = [74, 266, 1024].map(mebibytes).to_vec();
        assert_eq!(plan(slot(0, 10, 5000)), Some(all_steps));
        assert_eq!(plan(slot(0, 1000, 5000)), Some(vec![mebibytes(1024)]));
        assert_eq!(plan(slot(0, 1024, 1025)), None);
    }
}
