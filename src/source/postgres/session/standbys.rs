//! Inspection of synchronous replication and synchronised standby slots.

use crate::model::{Lsn, SlotName};
use crate::source::postgres::database::only_row;
use crate::source::postgres::{Database, SourceError};

/// The replication settings that make commits wait for this stream, or make this stream wait for
/// standbys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Standbys {
    /// `synchronous_standby_names`: the standbys that must confirm each commit.
    pub synchronous: String,
    /// `synchronized_standby_slots` (PostgreSQL 17 and later), if this is a failover slot. The
    /// server sends no changes until these standbys have received them.
    pub preceding: Vec<String>,
    /// The slots in `preceding` that are inactive or do not exist.
    pub away: Vec<String>,
    /// The slots in `preceding` that are lagging, with their positions. Brief lag is normal.
    pub behind: Vec<(String, Lsn)>,
}

impl Database {
    /// Returns the standby state for this slot. Cheap enough to call every second.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn standbys(&self, slot: &SlotName) -> Result<Standbys, SourceError> {
        const OPERATION: &str = "inspecting the standbys";
        let sql = "SELECT pg_catalog.current_setting('synchronous_standby_names'),
                          pg_catalog.current_setting('synchronized_standby_slots', true) <> ''";
        let settings = only_row(OPERATION, self.query_repeated(OPERATION, sql, &[]).await?)?;
        let synchronous = settings.get(0);
        if settings.get::<_, Option<bool>>(1) != Some(true) {
            return Ok(Standbys {
                synchronous,
                ..Standbys::default()
            });
        }

        let rows = self
            .query_repeated(
                OPERATION,
                "WITH preceding AS (
                     SELECT pg_catalog.btrim(name, ' \"') AS name
                     FROM pg_catalog.unnest(pg_catalog.string_to_array(
                         pg_catalog.current_setting('synchronized_standby_slots', true), ',')) AS name
                     WHERE EXISTS (SELECT FROM pg_catalog.pg_replication_slots s
                                   WHERE s.slot_name = $1 AND pg_catalog.to_jsonb(s) @> '{\"failover\": true}'))
                 SELECT ARRAY(SELECT name FROM preceding),
                        ARRAY(SELECT name FROM preceding WHERE name NOT IN (
                            SELECT s.slot_name FROM pg_catalog.pg_replication_slots s
                            WHERE s.slot_type = 'physical' AND s.active)),
                        ARRAY(SELECT s.slot_name || ' ' || s.restart_lsn FROM pg_catalog.pg_replication_slots s
                              WHERE s.slot_name IN (SELECT name FROM preceding) AND s.active
                                AND s.restart_lsn < pg_catalog.pg_current_wal_flush_lsn())",
                &[Some(slot.as_str())],
            )
            .await?;
        let row = only_row(OPERATION, rows)?;

        let lagging_slots: Vec<String> = row.get(2);
        let lagging_slots = lagging_slots.iter().filter_map(|slot| {
            let (name, position) = slot.rsplit_once(' ')?;
            Some((name.to_owned(), position.parse().ok()?))
        });
        Ok(Standbys {
            synchronous,
            preceding: row.get(0),
            away: row.get(1),
            behind: lagging_slots.collect(),
        })
    }

    /// Writes a WAL record to prompt feedback from the standbys. Idle standbys report only every
    /// 10 s (`wal_receiver_status_interval`).
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn request_standby_feedback(&self) -> Result<(), SourceError> {
        // A transaction with an id writes a commit record.
        let sql = "SET synchronous_commit = local; SELECT pg_catalog.txid_current()";
        self.execute("requesting feedback from the standbys", sql)
            .await
    }
}
