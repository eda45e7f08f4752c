//! The slot position record in the publication's comment, used to detect a moved or recreated slot.

use std::time::Duration;

use crate::model::{Lsn, SlotName};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::session::inspect::slot_mark;
use crate::source::postgres::stream::pgoutput::Xid;
use crate::source::postgres::{Database, PublicationFacts, SourceError, SourceOptions};

/// A slot's position, stored next to the slot marker in the publication's comment. If the slot is
/// ahead of the record but has not been read in the meantime, it was advanced or recreated.
///
/// The record is a separate part of the comment, so that the marker's format stays unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlotRecord {
    /// The confirmed position. Everything before it has been delivered.
    pub confirmed: Lsn,
    /// The oldest running transaction. All earlier ones ended before `confirmed`.
    pub oldest_running: Xid,
    pub reads: SlotReads,
    /// Whether the record was written at shutdown, and therefore has the slot's final position.
    pub is_last: bool,
}

/// The server's statistics on how much has been read from a slot since its creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlotReads {
    /// Number of decoded transactions with changes.
    pub transactions: u64,
    /// The cluster that the statistics belong to (`system_identifier`).
    pub system: String,
    /// The statistics reset time in Unix seconds. A crash resets them, and a standby has its own.
    pub since: i64,
}

/// The recorded position of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordedPosition {
    pub position: Lsn,
    pub oldest_running: Xid,
}

impl SlotRecord {
    /// The `system` with which an operator announces an upgrade, once nothing is pending.
    pub(crate) const UPGRADE: &'static str = "upgrade";

    /// Returns the recorded position if the current statistics show no reads since the record.
    pub fn left_at(&self, current_reads: &SlotReads) -> Option<RecordedPosition> {
        let is_same_system = self.reads.system == current_reads.system;
        // Recreating a slot resets its counter to 0.
        let is_unread = match self.reads.since == current_reads.since {
            true if self.is_last => current_reads.transactions <= self.reads.transactions,
            true => current_reads.transactions < self.reads.transactions,
            false => self.is_last && current_reads.transactions == 0,
        };
        (is_same_system && is_unread).then_some(RecordedPosition {
            position: self.confirmed,
            oldest_running: self.oldest_running,
        })
    }

    /// Returns the text that follows the slot marker.
    pub(crate) fn to_text(&self) -> String {
        let key = if self.is_last { "left" } else { "at" };
        let (position, xid) = (self.confirmed, self.oldest_running.0);
        let SlotReads {
            transactions,
            system,
            since,
        } = &self.reads;
        format!("{key}={position} xid={xid} read={transactions} system={system} since={since}")
    }

    /// Parses the text after the slot marker.
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(' ').map(|part| part.split_once('='));
        let (key, confirmed) = parts.next()??;
        let is_last = match key {
            "left" => true,
            "at" => false,
            _ => return None,
        };
        let mut value = |name: &str| {
            let (key, value) = parts.next()??;
            (key == name).then_some(value)
        };
        Some(Self {
            confirmed: confirmed.parse().ok()?,
            oldest_running: Xid(value("xid")?.parse().ok()?),
            reads: SlotReads {
                transactions: value("read")?.parse().ok()?,
                system: value("system")?.to_owned(),
                since: value("since")?.parse().ok()?,
            },
            is_last,
        })
    }
}

impl PublicationFacts {
    /// Returns the position record for this slot from the comment.
    pub fn slot_record(&self, slot: &SlotName) -> Option<SlotRecord> {
        let marker = slot_mark(slot);
        let parts = self.comment.as_deref()?.split([';', '\n']);
        let mut records =
            parts.filter_map(|part| SlotRecord::parse(part.trim().strip_prefix(&marker)?.trim()));
        records.next_back()
    }
}

/// Before PostgreSQL 15, statistics can be up to half a second stale.
pub(crate) const STATS_DELAY: Duration = Duration::from_millis(600);

/// Returns the select list for [`SlotReads`]. `slot` is an SQL expression for the slot's name.
pub(super) fn slot_reads_sql(slot: &str) -> String {
    format!(
        "coalesce((SELECT total_txns FROM pg_catalog.pg_stat_replication_slots WHERE slot_name = {slot}), 0) AS read,
         (SELECT system_identifier FROM pg_catalog.pg_control_system()) AS system,
         coalesce((SELECT extract(epoch FROM stats_reset)::bigint FROM pg_catalog.pg_stat_archiver), 0) AS since"
    )
}

/// Returns the query that detects a recreated slot when there is no position record.
///
/// It relies on the marker, which is
/// written only after a slot exists. A slot whose read statistics were lost in a crash also looks
/// recreated until the next clean start, and a slot synchronised to a standby always does.
fn recreated_slot_query() -> String {
    let marker_age = age_sql("m.xmin");
    let slot_age = age_sql("s.catalog_xmin");
    format!(
        "
SELECT coalesce(bool_and(
    {marker_age} > {slot_age}
    AND coalesce((SELECT total_txns FROM pg_catalog.pg_stat_replication_slots r WHERE r.slot_name = s.slot_name), 0) = 0
    AND coalesce(to_jsonb(s) ->> 'synced', 'false') = 'false'
    AND (a.stats_reset < pg_catalog.pg_postmaster_start_time()
         OR (to_jsonb(s) ->> 'inactive_since')::timestamptz > a.stats_reset + interval '1 minute')), false)
FROM pg_catalog.pg_replication_slots s, pg_catalog.pg_stat_archiver a, pg_catalog.pg_publication p
JOIN pg_catalog.pg_description m ON m.classoid = 'pg_catalog.pg_publication'::regclass AND m.objoid = p.oid
WHERE s.slot_name = $1 AND NOT s.active AND p.pubname = $2"
    )
}

impl Database {
    /// Returns whether the slot appears to be newer than its marker, which must exist, and has never
    /// been read.
    pub(crate) async fn is_slot_younger(
        &self,
        options: &SourceOptions,
    ) -> Result<bool, SourceError> {
        const OPERATION: &str = "checking whether the replication slot was recreated";
        let slot = options.slot.as_str();
        let publication = options.publication.as_str();
        let row = self
            .query_one(OPERATION, &recreated_slot_query(), &[&slot, &publication])
            .await?;
        Ok(row.get(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &str =
        "left=16/B374D848 xid=731 read=12 system=7123456789012345678 since=1766042345";

    fn parse_comment(comment: &str) -> Option<SlotRecord> {
        let publication = PublicationFacts {
            comment: Some(comment.to_owned()),
            ..PublicationFacts::default()
        };
        publication.slot_record(&SlotName::new("claims").unwrap())
    }

    fn record() -> SlotRecord {
        parse_comment(&format!(
            "outboxd slot=claims; outboxd slot=claims {RECORD}"
        ))
        .unwrap()
    }

    #[test]
    fn record_is_parsed_only_for_the_matching_slot() {
        let record = record();
        assert!(record.is_last);
        assert_eq!(record.confirmed.to_string(), "16/B374D848");
        assert_eq!(record.oldest_running, Xid(731));
        assert_eq!(record.reads.transactions, 12);
        let running_record = parse_comment(&format!(
            "of the claims team; outboxd slot=claims; outboxd slot=claims {}",
            RECORD.replace("left=", "at=")
        ));
        assert_eq!(
            running_record,
            Some(SlotRecord {
                is_last: false,
                ..record
            })
        );
        assert_eq!(parse_comment("outboxd slot=claims"), None);
        assert_eq!(
            parse_comment(&format!("outboxd slot=claims_2 {RECORD}")),
            None
        );
        assert_eq!(parse_comment("outboxd slot=claims left=1 xid"), None);
    }

    #[test]
    fn recorded_position_applies_only_to_an_unread_slot() {
        let final_record = record();
        let running_record = SlotRecord {
            is_last: false,
            ..record()
        };
        let reads = |transactions, since| SlotReads {
            transactions,
            since,
            system: final_record.reads.system.clone(),
        };
        let since = final_record.reads.since;
        for (transactions, since, expected_for_final, expected_for_running) in [
            (12, since, true, false),
            // The slot was recreated.
            (0, since, true, true),
            // Another relay, which writes no record, read the slot.
            (13, since, false, false),
            // The server crashed or was replaced.
            (0, since + 1, true, false),
            (3, since + 1, false, false),
        ] {
            let current_reads = reads(transactions, since);
            assert_eq!(
                final_record.left_at(&current_reads).is_some(),
                expected_for_final,
                "{current_reads:?}"
            );
            assert_eq!(
                running_record.left_at(&current_reads).is_some(),
                expected_for_running,
                "{current_reads:?}"
            );
        }
        let other_cluster = SlotReads {
            system: "1".to_owned(),
            ..reads(0, since)
        };
        assert_eq!(
            final_record.left_at(&other_cluster),
            None,
            "positions from another cluster are not comparable"
        );
    }
}
