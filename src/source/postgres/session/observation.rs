//! A single query for everything that determines whether the outbox's rows reach the stream.

use serde::{Deserialize, Serialize};
use tokio_postgres::types::PgLsn;

use super::catalog_writes::CatalogWrites;
use super::inspect::is_relay;
use super::slot_record::slot_reads_sql;
use crate::model::{Lsn, RelationId, Xid};
use crate::source::advisory::Advisory;
use crate::source::postgres::age::age_sql;
use crate::source::postgres::database::{array_text, only_row};
use crate::source::postgres::{Database, SlotReads, SourceError, SourceOptions, TimelineSwitch};

/// The state of the slot, the publication and the outbox tables at one point in time.
#[derive(Debug, Clone)]
pub(crate) struct Observation {
    /// The oldest running transaction. All earlier ones ended before `log_end`.
    pub(crate) oldest_running: Xid,
    /// The first transaction id that has not been assigned yet.
    pub(crate) next_xid: Xid,
    /// Whether transaction IDs have wrapped around, so that an old row can look new.
    pub(crate) has_wrapped: bool,
    pub(crate) log_end: Lsn,
    /// The server's clock, in Unix milliseconds.
    pub(crate) time: i64,
    /// The position at which the server finished recovery, if it was promoted or had crashed.
    pub(crate) recovery_end: Option<Lsn>,
    /// Whether the server refuses to tell that, as Aurora may. It can then have crashed at any time.
    pub(crate) is_recovery_unknown: bool,
    /// The ancestors of the server's timeline, if the caller has looked them up.
    pub(crate) timelines: Vec<TimelineSwitch>,
    /// The time at which the server was last started, if the server tells it.
    pub(crate) started_at: Option<i64>,
    pub(crate) slot: Option<ObservedSlot>,
    pub(crate) reads: SlotReads,
    pub(crate) publication: Option<ObservedPublication>,
    pub(crate) activity: TableActivity,
}

impl Observation {
    /// Returns whether the slot exists and has had no reader, given that no state records one.
    pub(crate) fn is_slot_unread(&self) -> bool {
        let Some(slot) = &self.slot else {
            return false;
        };

        // A crash or a failover resets the statistics. Only an owner is then sure to have left a trace.
        let may_have_lost_reads =
            slot.is_synced || self.is_recovery_unknown || self.recovery_end >= Some(slot.confirmed);
        let mut publication = self.publication.iter();
        let would_be_recorded = publication.all(|publication| publication.may_alter);
        self.reads.transactions == 0 && (would_be_recorded || !may_have_lost_reads)
    }
}

/// The recovery with which the server's current run began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::source::postgres) enum LastRecovery {
    None,
    EndedAt(Lsn),
    Unknown,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ObservedSlot {
    pub(crate) confirmed: Lsn,
    pub(crate) catalog_xmin: Option<Xid>,
    /// Whether the slot was synchronised from a former primary.
    pub(crate) is_synced: bool,
    /// The server process that is using the slot.
    pub(crate) holder: Option<i32>,
    /// Whether its client is outboxd or Debezium, which deliver what they read.
    pub(crate) is_held_by_relay: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct ObservedPublication {
    pub(crate) may_alter: bool,
    pub(crate) fingerprint: PublicationFingerprint,
    /// The transaction that last changed the publication's own row.
    pub(crate) changed_by: u32,
    /// The number of commands with which that transaction had written anything before.
    pub(crate) changed_after: u32,
    /// For each transaction in `entries`: its id, and the same number for its first and last entry.
    pub(crate) commands: Vec<(u32, u32, u32)>,
    /// The number of tables and schemas in the publication, including those that are no outboxes.
    pub(crate) members: u32,
    /// The result of [`Database::catalog_writes`], for the transactions that were looked up.
    #[serde(skip)]
    pub(crate) writes: Vec<CatalogWrites>,
    /// For each catalog row that publishes an outbox: the outbox and the transaction that wrote it.
    pub(crate) entries: Vec<(u32, u32)>,
    /// The outboxes that were published by the transaction that created them.
    pub(crate) published_at_creation: Vec<u32>,
    /// The outboxes whose name, owner or schema has been altered since they were created.
    pub(crate) altered_since_creation: Vec<u32>,
}

/// The catalog rows that publish the outboxes. A change shows even after it has been reverted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PublicationFingerprint {
    /// The OID and version of the publication's row.
    pub(crate) publication: (u32, u32),
    pub(crate) owner: u32,
    /// A hash of the entries for the outboxes. Entries for other tables are not included.
    pub(crate) entries: i64,
    /// Whether a later check has found the outboxes unpublished. The server never reports this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_interrupted: bool,
}

/// The server's cumulative statistics for the outbox tables. They lag by up to about 10 s.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableActivity {
    pub(crate) inserted: u64,
    pub(crate) updated: u64,
    pub(crate) deleted: u64,
    /// A hash of the tables' files, which changes if one is truncated, rewritten or replaced.
    pub(crate) files: i64,
    /// Whether any of the tables has been truncated or rewritten since it was created.
    #[serde(skip_serializing, default)]
    pub(crate) is_rewritten: bool,
    /// The time at which the statistics were reset, as in [`SlotReads::since`].
    pub(crate) since: i64,
}

/// `pg_depend` links a publication to its tables and schemas in every version. The last branch of
/// `entries` finds a table that was moved into a published schema after it was created.
const QUERY: &str = "
WITH RECURSIVE
  publication AS (SELECT oid, xmin, cmin, pubowner FROM pg_catalog.pg_publication WHERE pubname = $1),
  partitions (outbox, rel) AS (
      SELECT t, t FROM unnest($3::oid[]) t
    UNION ALL
      SELECT outbox, c.oid FROM partitions JOIN pg_catalog.pg_inherits ON inhparent = rel
      JOIN pg_catalog.pg_class c ON c.oid = inhrelid AND c.relispartition),
  ancestors (outbox, rel) AS (
      SELECT t, t FROM unnest($3::oid[]) t
    UNION ALL
      SELECT outbox, inhparent FROM ancestors JOIN pg_catalog.pg_inherits ON inhrelid = rel),
  family AS (
    SELECT outbox, rel, relnamespace, reltype
    FROM (TABLE partitions UNION TABLE ancestors) f JOIN pg_catalog.pg_class c ON c.oid = rel),
  members AS MATERIALIZED (
    SELECT m.objid, m.xmin::text AS xid, m.cmin::text::bigint AS command, t.refobjid AS target,
           t.refclassid = 'pg_catalog.pg_class'::regclass AS is_table
    FROM publication p
    JOIN pg_catalog.pg_depend m ON m.refclassid = 'pg_catalog.pg_publication'::regclass AND m.refobjid = p.oid
    JOIN pg_catalog.pg_depend t ON t.classid = m.classid AND t.objid = m.objid AND t.refclassid <> m.refclassid),
  entries AS (
      SELECT outbox, objid, xid, command FROM family JOIN members ON is_table AND target = rel
    UNION
      SELECT outbox, objid, xid, command FROM family JOIN members ON NOT is_table AND target = relnamespace
    UNION
      SELECT outbox, rel, moved.xmin::text, moved.cmin::text::bigint
      FROM family JOIN members ON NOT is_table AND target = relnamespace
      JOIN pg_catalog.pg_depend moved ON moved.classid = 'pg_catalog.pg_class'::regclass AND moved.objid = rel
           AND moved.refclassid = 'pg_catalog.pg_namespace'::regclass
      JOIN pg_catalog.pg_depend created ON created.classid = 'pg_catalog.pg_type'::regclass AND created.objid = reltype
           AND NOT created.xmin = moved.xmin)
SELECT pg_catalog.pg_snapshot_xmin(snapshot)::text::bigint,
       pg_catalog.pg_snapshot_xmax(snapshot)::text::bigint + {snapshot_age},
       pg_catalog.pg_current_wal_insert_lsn(),
       (extract(epoch FROM now()) * 1000)::bigint,
       s.confirmed_flush_lsn, s.catalog_xmin::text::bigint, coalesce(to_jsonb(s) ->> 'synced' = 'true', false),
       s.active_pid, (SELECT application_name FROM pg_catalog.pg_stat_activity WHERE pid = s.active_pid),
       reads.read, reads.system::text,
       (SELECT jsonb_build_object(
            'may_alter', pg_catalog.pg_has_role(pubowner, 'USAGE'),
            'changed_by', xmin::text::bigint, 'changed_after', cmin::text::bigint,
            'commands', ARRAY(SELECT jsonb_build_array(xid::bigint, min(command), max(command)) FROM entries GROUP BY xid),
            'members', (SELECT count(DISTINCT objid) FROM members),
            'entries', (SELECT coalesce(jsonb_agg(ARRAY[outbox::bigint, xid::bigint]), '[]') FROM entries),
            'published_at_creation', ARRAY(
                SELECT outbox::bigint FROM entries JOIN pg_catalog.pg_class c ON c.oid = outbox
                JOIN pg_catalog.pg_depend d ON d.classid = 'pg_catalog.pg_type'::regclass AND d.objid = c.reltype
                GROUP BY outbox HAVING bool_and(d.xmin::text = xid)),
            'altered_since_creation', ARRAY(
                SELECT rel::bigint FROM family JOIN pg_catalog.pg_type t ON t.oid = reltype
                JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
                JOIN pg_catalog.pg_depend d ON d.classid = 'pg_catalog.pg_type'::regclass AND d.objid = reltype
                WHERE rel = outbox AND (NOT t.xmin = d.xmin OR {schema_age} < {table_age})),
            'fingerprint', jsonb_build_object(
                'publication', ARRAY[oid::bigint, xmin::text::bigint], 'owner', pubowner::bigint,
                'entries', (SELECT pg_catalog.hashtextextended(
                    coalesce(string_agg(objid || ':' || xid, ' ' ORDER BY objid, xid), ''), 0) FROM entries)))::text
        FROM publication),
       (SELECT jsonb_build_object(
            'inserted', coalesce(sum(pg_catalog.pg_stat_get_tuples_inserted(rel)), 0),
            'updated', coalesce(sum(pg_catalog.pg_stat_get_tuples_updated(rel)), 0),
            'deleted', coalesce(sum(pg_catalog.pg_stat_get_tuples_deleted(rel)), 0),
            'files', pg_catalog.hashtextextended(coalesce(string_agg(relfilenode::text, ' ' ORDER BY rel), ''), 0),
            'is_rewritten', coalesce(bool_or(relfilenode NOT IN (0, rel)), false),
            'since', reads.since)::text
        FROM partitions JOIN pg_catalog.pg_class c ON c.oid = rel),
       pg_catalog.has_function_privilege('pg_catalog.pg_postmaster_start_time()', 'EXECUTE')
FROM pg_catalog.pg_current_snapshot() AS snapshot CROSS JOIN (SELECT {reads}) AS reads
LEFT JOIN pg_catalog.pg_replication_slots s ON s.slot_name = $2::text AND NOT s.temporary";

impl Database {
    /// Returns the time at which the server started, in Unix milliseconds. It also tells the server
    /// apart from its copies.
    pub(crate) async fn start_time(&self) -> Result<i64, SourceError> {
        let sql =
            "SELECT (extract(epoch FROM pg_catalog.pg_postmaster_start_time()) * 1000)::bigint";
        let operation = "reading the server's start time";
        Ok(self.query_one(operation, sql, &[]).await?.get(0))
    }

    /// Returns the position at which the server finished recovery, if it was promoted or had crashed.
    pub(crate) async fn recovery_end(&self) -> Result<Option<Lsn>, SourceError> {
        let sql = "SELECT pg_catalog.pg_last_wal_replay_lsn()";
        let operation = "reading the end of the server's recovery";
        let lsn: Option<PgLsn> = self.query_one(operation, sql, &[]).await?.get(0);
        Ok(lsn.map(|lsn| Lsn::new(lsn.into())))
    }

    /// Asks only once, because no session outlives a recovery, and the server logs each refusal.
    async fn last_recovery(&self) -> Result<LastRecovery, SourceError> {
        if let Some(recovery) = self.last_recovery.get() {
            return Ok(*recovery);
        }

        let recovery = match self.recovery_end().await.unless_refused()? {
            Some(Some(end)) => LastRecovery::EndedAt(end),
            Some(None) => LastRecovery::None,
            None => LastRecovery::Unknown,
        };
        Ok(*self.last_recovery.get_or_init(|| recovery))
    }

    /// Observes the slot, the publication and these outbox tables. This locks none of the tables.
    pub(crate) async fn observe(
        &self,
        options: &SourceOptions,
        tables: &[RelationId],
    ) -> Result<Observation, SourceError> {
        const OPERATION: &str = "checking the slot and the publication for gaps";
        let sql = QUERY
            .replace("{reads}", &slot_reads_sql("$2::text"))
            .replace(
                "{snapshot_age}",
                &age_sql("pg_catalog.pg_snapshot_xmax(snapshot)::xid"),
            )
            .replace("{schema_age}", &age_sql("n.xmin"))
            .replace("{table_age}", &age_sql("d.xmin"));
        let tables = array_text(tables.iter().map(|table| table.0));
        let values = [
            options.publication.as_str(),
            options.slot.as_str(),
            tables.as_str(),
        ]
        .map(Some);
        let rows = self.query_repeated(OPERATION, &sql, &values).await?;
        let row = only_row(OPERATION, rows)?;

        let invalid = |error: serde_json::Error| SourceError::Protocol {
            doing: OPERATION,
            what: error.to_string(),
        };
        let lsn = |index| {
            let lsn: Option<PgLsn> = row.get(index);
            lsn.map(|lsn| Lsn::new(lsn.into()))
        };
        // Delivery must not depend on this statement. Without its result, any start may be a restore.
        let started_at = match row.get(13) {
            true => self.start_time().await.unless_refused()?,
            false => None,
        };
        let recovery = self.last_recovery().await?;

        // Truncation yields the 32-bit id.
        let xid = |number: i64| Xid(number as u32);
        let application: Option<&str> = row.get(8);
        let publication: Option<&str> = row.get(11);
        let mut activity: TableActivity = serde_json::from_str(row.get(12)).map_err(invalid)?;
        // A server that does not say when its statistics were reset may have done so at its start.
        if activity.since == 0 {
            activity.since = started_at.map_or(0, |millis| millis / 1000);
        }

        Ok(Observation {
            oldest_running: xid(row.get(0)),
            next_xid: xid(row.get(1)),
            has_wrapped: row.get::<_, i64>(1) > i64::from(u32::MAX),
            log_end: lsn(2).unwrap_or_default(),
            time: row.get(3),
            recovery_end: match recovery {
                LastRecovery::EndedAt(end) => Some(end),
                LastRecovery::None | LastRecovery::Unknown => None,
            },
            is_recovery_unknown: recovery == LastRecovery::Unknown,
            timelines: Vec::new(),
            started_at,
            slot: lsn(4).map(|confirmed| ObservedSlot {
                confirmed,
                catalog_xmin: row.get::<_, Option<i64>>(5).map(xid),
                is_synced: row.get(6),
                holder: row.get(7),
                is_held_by_relay: application.is_some_and(is_relay),
            }),
            reads: SlotReads {
                transactions: row.get::<_, i64>(9).unsigned_abs(),
                system: row.get(10),
                since: activity.since,
            },
            publication: publication
                .map(serde_json::from_str)
                .transpose()
                .map_err(invalid)?,
            activity,
        })
    }
}
