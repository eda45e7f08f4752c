//! Inspection of a replication slot and its consumer.

use std::time::Duration;

use serde::{Deserialize, Deserializer};

use crate::model::{Lsn, SlotName, SlotView, WalStatus};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::pgoutput::Xid;
use crate::source::postgres::session::takeover::standby_lock_key;
use crate::source::postgres::{APPLICATION_NAME, Database, SourceError};

/// A row of `pg_replication_slots`, plus the slot's consumer and the current WAL position. Columns
/// that the server version lacks are absent (PostgreSQL documentation, "pg_replication_slots").
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct SlotFacts {
    /// `logical` or `physical`.
    pub slot_type: String,
    /// The output plugin of a logical slot.
    pub plugin: Option<String>,
    /// The database of a logical slot.
    pub database: Option<String>,
    /// Whether the slot is dropped when its session ends.
    pub temporary: bool,
    /// Whether a process is currently using the slot.
    pub active: bool,
    /// The oldest WAL position retained for the slot. Absent during creation or once invalidated.
    #[serde(deserialize_with = "deserialize_lsn")]
    pub restart_lsn: Option<Lsn>,
    /// The last confirmed position. Absent during creation.
    #[serde(deserialize_with = "deserialize_lsn")]
    pub confirmed_flush_lsn: Option<Lsn>,
    /// The oldest transaction that the slot needs. All earlier transactions ended before the
    /// confirmed position.
    #[serde(deserialize_with = "deserialize_xid")]
    pub catalog_xmin: Option<Xid>,
    /// The age of `catalog_xmin`, in transactions.
    pub catalog_xmin_age: Option<i64>,
    /// `reserved`, `extended`, `unreserved` or `lost`. Absent during creation.
    pub wal_status: Option<String>,
    /// Bytes of WAL that can be written before the slot risks invalidation. Absent if unlimited.
    pub safe_wal_size: Option<i64>,
    /// Maximum bytes of WAL that a slot can retain. Absent if unlimited.
    pub wal_limit: Option<u64>,
    /// Whether transactions are decoded at PREPARE.
    pub two_phase: bool,
    /// Whether a recovery conflict invalidated the slot (PostgreSQL 16 and later).
    pub conflicting: Option<bool>,
    /// Whether the slot is synchronised to standbys (PostgreSQL 17 and later).
    pub failover: Option<bool>,
    /// Whether the slot is a synchronised copy (PostgreSQL 17 and later).
    pub synced: Option<bool>,
    /// The time at which the slot became inactive (PostgreSQL 17 and later).
    pub inactive_since: Option<String>,
    /// Seconds since the slot became inactive.
    pub inactive_seconds: Option<f64>,
    /// The reason for the slot's invalidation (PostgreSQL 17 and later).
    pub invalidation_reason: Option<String>,
    /// The process that is using the slot.
    pub holder: Option<SlotHolder>,
    /// The addresses of standby outboxd instances; `None` for an instance on the database host.
    pub standbys: Vec<Option<String>>,
    /// The current database.
    pub here: String,
    /// The server's WAL flush position.
    #[serde(deserialize_with = "deserialize_lsn")]
    pub server_lsn: Option<Lsn>,
}

/// The backend that is using a slot. Only the process id is visible for another role's session.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct SlotHolder {
    /// The backend process id.
    pub pid: i32,
    /// The client's `application_name`.
    pub application: Option<String>,
    /// The session's role.
    pub role: Option<String>,
    /// The client's address; absent over a Unix socket.
    pub client: Option<String>,
    /// The last WAL position sent, if the process is streaming.
    #[serde(deserialize_with = "deserialize_lsn")]
    pub sent_lsn: Option<Lsn>,
}

impl SlotHolder {
    /// Returns whether the client is outboxd.
    pub fn is_outboxd(&self) -> bool {
        self.application.as_deref() == Some(APPLICATION_NAME)
    }

    /// Returns whether the client delivers what it reads.
    pub(crate) fn is_relay(&self) -> bool {
        self.application.as_deref().is_some_and(is_relay)
    }

    fn describe(&self) -> String {
        let application = self.application.as_deref().unwrap_or("an unknown client");
        format!(
            "{application} {}",
            describe_location(self.client.as_deref())
        )
    }
}

/// Returns whether this `application_name` is that of outboxd or Debezium.
pub(in crate::source::postgres) fn is_relay(application: &str) -> bool {
    application == APPLICATION_NAME || application.starts_with("Debezium")
}

/// Describes a client's location. A client without an address is on the database host.
fn describe_location(client: Option<&str>) -> String {
    client.map_or_else(
        || "on the database host".to_owned(),
        |client| format!("at {client}"),
    )
}

impl SlotFacts {
    /// Returns the bytes of WAL that the server retains for the slot.
    pub fn retained_bytes(&self) -> Option<u64> {
        Some(self.server_lsn?.bytes_since(self.restart_lsn?))
    }

    /// Returns the bytes of WAL written after the last confirmed position.
    pub fn confirmed_lag_bytes(&self) -> Option<u64> {
        Some(self.server_lsn?.bytes_since(self.confirmed_flush_lsn?))
    }

    /// Returns a summary of the slot for status output, with lag in bytes.
    pub fn view(&self) -> SlotView {
        let seconds = self.inactive_seconds;
        let age = self.catalog_xmin_age;
        SlotView {
            retained_wal: self.retained_bytes(),
            confirmed_lag: self.confirmed_lag_bytes(),
            safe_wal_size: self.safe_wal_size,
            wal_limit: self.wal_limit,
            wal_status: self.wal_status.as_deref().and_then(WalStatus::parse),
            active: self.active,
            active_pid: self.holder.as_ref().map(|holder| holder.pid.into()),
            reader: self.holder.as_ref().map(SlotHolder::describe),
            standbys: self
                .standbys
                .iter()
                .map(|client| describe_location(client.as_deref()))
                .collect(),
            confirmed_flush: self.confirmed_flush_lsn,
            restart: self.restart_lsn,
            catalog_xmin_age: age.and_then(|age| u64::try_from(age).ok()),
            inactive_since: self.inactive_since.clone(),
            inactive: seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
            invalidation_reason: self.invalidation_reason.clone(),
        }
    }

    /// Returns whether another slot has every transaction that this one has.
    pub(crate) fn is_covered_by(&self, other: &Self) -> bool {
        let positions = self.confirmed_flush_lsn.zip(other.confirmed_flush_lsn);
        self.database == other.database && positions.is_some_and(|(own, other)| other <= own)
    }

    /// Returns whether the slot keeps this database's events from some position onwards.
    pub(crate) fn has_position(&self) -> bool {
        self.is_in_this_database() && !self.is_lost() && self.confirmed_flush_lsn.is_some()
    }

    /// Returns whether the server has invalidated the slot.
    pub fn is_lost(&self) -> bool {
        self.wal_status.as_deref() == Some("lost")
            || self.invalidation_reason.is_some()
            || self.conflicting == Some(true)
    }
}

impl Database {
    /// Looks up a slot regardless of its type and state. The reported server position is the flush
    /// LSN (the furthest that a slot can be read). A standby has none.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn slot_facts(&self, slot: &SlotName) -> Result<Option<SlotFacts>, SourceError> {
        const OPERATION: &str = "looking up the replication slot";
        let xmin_age = age_sql("s.catalog_xmin");
        let sql = format!(
            "SELECT (to_jsonb(s) || jsonb_build_object(
                        'here', pg_catalog.current_database(),
                        'catalog_xmin_age', {xmin_age},
                        'inactive_seconds', extract(epoch FROM
                            now() - (to_jsonb(s) ->> 'inactive_since')::timestamptz),
                        'server_lsn', CASE WHEN NOT pg_catalog.pg_is_in_recovery()
                            THEN pg_catalog.pg_current_wal_flush_lsn() END,
                        'holder', CASE WHEN s.active_pid IS NOT NULL THEN jsonb_build_object(
                            'pid', s.active_pid, 'application', a.application_name,
                            'role', a.usename, 'client', a.client_addr,
                            'sent_lsn', r.sent_lsn) END,
                        'wal_limit', CASE WHEN pg_catalog.current_setting('max_slot_wal_keep_size') <> '-1'
                            THEN greatest(
                                pg_catalog.pg_size_bytes(pg_catalog.current_setting('max_slot_wal_keep_size')),
                                pg_catalog.pg_size_bytes(pg_catalog.current_setting('wal_keep_size'))) END,
                        'standbys', coalesce((
                            SELECT jsonb_agg(host(w.client_addr) ORDER BY w.backend_start)
                            FROM pg_catalog.pg_locks l JOIN pg_catalog.pg_stat_activity w USING (pid)
                            WHERE l.locktype = 'advisory' AND l.objsubid = 1 AND w.datid = l.database
                              AND w.datname = pg_catalog.current_database()
                              AND (l.classid::bigint << 32) | l.objid::bigint
                                = pg_catalog.hashtextextended($2, 0)), '[]')))::text
             FROM pg_catalog.pg_replication_slots s
             LEFT JOIN pg_catalog.pg_stat_activity a ON a.pid = s.active_pid
             LEFT JOIN pg_catalog.pg_stat_replication r ON r.pid = s.active_pid
             WHERE s.slot_name = $1"
        );

        let rows = self
            .query_repeated(
                OPERATION,
                &sql,
                &[Some(slot.as_str()), Some(standby_lock_key(slot).as_str())],
            )
            .await?;
        let Some(row) = rows.first() else {
            return Ok(None);
        };
        let facts = serde_json::from_str(row.get(0)).map_err(|error| SourceError::Protocol {
            doing: OPERATION,
            what: error.to_string(),
        })?;
        Ok(Some(facts))
    }
}

fn deserialize_lsn<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Lsn>, D::Error> {
    Option::<&str>::deserialize(deserializer)?
        .map(|text| text.parse().map_err(serde::de::Error::custom))
        .transpose()
}

fn deserialize_xid<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Xid>, D::Error> {
    Option::<&str>::deserialize(deserializer)?
        .map(|text| text.parse().map(Xid).map_err(serde::de::Error::custom))
        .transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_rows_from_old_and_new_servers() {
        let pg14: SlotFacts = serde_json::from_str(
            r#"{"slot_name": "s", "plugin": "pgoutput", "slot_type": "logical", "datoid": 5,
                "database": "d", "temporary": false, "active": true, "active_pid": 7, "xmin": null,
                "catalog_xmin": "731", "catalog_xmin_age": 12, "restart_lsn": "0/10", "confirmed_flush_lsn": "0/18",
                "wal_status": "reserved", "safe_wal_size": null, "two_phase": false, "here": "d",
                "server_lsn": "0/20", "holder": {"pid": 7, "application": "outboxd",
                "role": "postgres", "client": "::1", "sent_lsn": "0/20"}}"#,
        )
        .unwrap();
        assert_eq!(pg14.retained_bytes(), Some(16));
        assert_eq!(pg14.confirmed_lag_bytes(), Some(8));
        assert_eq!(pg14.catalog_xmin, Some(Xid(731)));
        assert!(!pg14.is_lost() && pg14.failover.is_none());
        let expected = SlotView {
            retained_wal: Some(16),
            confirmed_lag: Some(8),
            wal_status: Some(WalStatus::Reserved),
            active: true,
            active_pid: Some(7),
            reader: Some("outboxd at ::1".to_owned()),
            confirmed_flush: Some(Lsn::new(0x18)),
            restart: Some(Lsn::new(0x10)),
            catalog_xmin_age: Some(12),
            ..SlotView::default()
        };
        assert_eq!(pg14.view(), expected);

        let pg18: SlotFacts = serde_json::from_str(
            r#"{"slot_type": "logical", "restart_lsn": null, "confirmed_flush_lsn": "0/18",
                "wal_status": "lost", "two_phase": true, "two_phase_at": "0/1", "conflicting": false,
                "failover": true, "synced": false, "invalidation_reason": "idle_timeout",
                "inactive_since": "2026-01-01T00:00:00+00:00", "inactive_seconds": 61.5, "server_lsn": "0/20", "holder": null}"#,
        )
        .unwrap();
        assert!(pg18.is_lost() && pg18.two_phase);
        let view = pg18.view();
        assert_eq!((view.retained_wal, view.safe_wal_size), (None, None));
        assert_eq!(view.inactive, Some(Duration::from_millis(61_500)));
    }
}
