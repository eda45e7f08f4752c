//! Reads the server's transaction horizon.

use crate::model::{Lsn, SlotName};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::stream::pgoutput::Xid;
use crate::source::postgres::{Database, SourceError, SourceOptions};

/// The server's transaction horizon, WAL position and publication state at one point in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Horizon {
    /// The oldest running transaction. All earlier ones completed before `log_end`.
    pub oldest_running: Xid,
    pub log_end: Lsn,
    /// A fingerprint of the publication. It changes whenever the published content is altered, even
    /// if the change is reverted.
    pub publication: Option<String>,
    /// Whether the publication changed after the slot marker was written.
    pub changed_since_mark: bool,
    /// Whether the publication changed after the slot's position, as far as can be determined.
    pub changed_since_slot: bool,
}

/// Reads the publication's row and one `pg_depend` row for each of its tables and schemas. These
/// dependency rows exist in every PostgreSQL version (`publication_add_relation`).
///
/// A new slot inherits the oldest existing slot's `catalog_xmin`
/// (`GetOldestSafeDecodingTransactionId`), so if other slots exist, the comparison with
/// `catalog_xmin` is unreliable without the slot marker. The slot of `peek --follow` must not suppress it.
fn horizon_query() -> String {
    let follower_prefix = SlotName::FOLLOWER_PREFIX;
    let part_age = age_sql("parts.made_by");
    let mark_age = age_sql("mark.made_by");
    let slot_age = age_sql("catalog_xmin");
    format!(
        "
WITH publication AS (SELECT oid, xmin FROM pg_catalog.pg_publication WHERE pubname = $1),
     parts AS (
        SELECT 0::oid AS part, xmin AS made_by FROM publication
      UNION ALL
        SELECT d.objid, d.xmin FROM publication p JOIN pg_catalog.pg_depend d
            ON d.refclassid = 'pg_catalog.pg_publication'::regclass AND d.refobjid = p.oid),
     mark AS (
        SELECT m.xmin AS made_by FROM publication p JOIN pg_catalog.pg_description m
            ON m.classoid = 'pg_catalog.pg_publication'::regclass AND m.objoid = p.oid
        WHERE position($3 in m.description) > 0),
     slots AS (SELECT slot_name = $2 AS is_ours, catalog_xmin FROM pg_catalog.pg_replication_slots
               WHERE catalog_xmin IS NOT NULL AND slot_name !~ '^{follower_prefix}'),
     since AS (
        SELECT (SELECT bool_or({part_age} < {mark_age})
                FROM parts, mark) AS mark,
               (SELECT bool_or({part_age} <= {slot_age})
                FROM parts, slots WHERE is_ours) AS slot)
SELECT pg_catalog.pg_snapshot_xmin(pg_catalog.pg_current_snapshot())::text,
       pg_catalog.pg_current_wal_insert_lsn()::text,
       (SELECT string_agg(part || ':' || made_by::text, ' ' ORDER BY part) FROM parts),
       coalesce(since.mark, false),
       coalesce(since.slot AND coalesce(since.mark, (SELECT bool_and(is_ours) FROM slots)), false)
FROM since"
    )
}

impl Database {
    /// Returns the server's current horizon.
    ///
    /// # Errors
    /// Fails if the query fails or the server is a standby.
    pub async fn horizon(&self, options: &SourceOptions) -> Result<Horizon, SourceError> {
        const OPERATION: &str = "querying the current WAL position";
        let protocol_error = |detail: String| SourceError::Protocol {
            doing: OPERATION,
            what: detail,
        };
        let publication = options.publication.as_str();
        let marker = crate::source::postgres::slot_mark(&options.slot);
        let row = self
            .query_one(
                OPERATION,
                &horizon_query(),
                &[&publication, &options.slot.as_str(), &marker],
            )
            .await?;
        let oldest_xid: u64 = row
            .get::<_, &str>(0)
            .parse()
            .map_err(|error| protocol_error(format!("{error}")))?;
        Ok(Horizon {
            oldest_running: Xid::from_xid8(oldest_xid),
            log_end: row
                .get::<_, &str>(1)
                .parse()
                .map_err(|error| protocol_error(format!("{error}")))?,
            publication: row.get(2),
            changed_since_mark: row.get(3),
            changed_since_slot: row.get(4),
        })
    }
}

impl Xid {
    /// Truncates a 64-bit transaction id (`xid8`).
    fn from_xid8(xid8: u64) -> Self {
        Self(u32::try_from(xid8 & u64::from(u32::MAX)).unwrap_or_default())
    }

    /// Returns the condition for rows written by this transaction or a later one. Transaction ids
    /// wrap around, so only their ages can be compared.
    pub(crate) fn written_since_condition(self) -> String {
        format!("{} <= {}", age_sql("xmin"), self.age_sql())
    }
}
