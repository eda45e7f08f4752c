//! Inspection of the server's settings and limits.

use std::collections::HashMap;
use std::time::Duration;

use crate::source::postgres::{Database, SourceError};

/// A server's settings, limits and current usage.
#[derive(Debug, Clone)]
pub struct ServerFacts {
    /// `server_version_num`, such as 170011.
    pub version: i32,
    /// The current database.
    pub database: String,
    /// Whether the server is a standby.
    pub in_recovery: bool,
    /// Whether the `rds_replication` role exists, which indicates Amazon RDS.
    pub on_rds: bool,
    /// Number of replication slots across all databases.
    pub slots: i64,
    /// Number of physical replication slots. A non-zero count suggests a standby.
    pub physical_slots: i64,
    /// Number of running walsenders across all databases.
    pub walsenders: i64,
    /// This session's settings by name. Each value is in its base unit and as `SHOW` prints it.
    pub settings: HashMap<String, (String, String)>,
}

/// The settings to read. Settings that the server version lacks are absent from the result.
const SETTINGS: [&str; 11] = [
    "output_plugin_libraries",
    "wal_level",
    "effective_wal_level",
    "max_replication_slots",
    "max_wal_senders",
    "wal_sender_timeout",
    "max_slot_wal_keep_size",
    "idle_replication_slot_timeout",
    "synchronous_standby_names",
    "synchronized_standby_slots",
    "azure.extensions",
];

impl ServerFacts {
    /// Returns the major version, such as 17.
    pub fn major_version(&self) -> u32 {
        u32::try_from(self.version / 10_000).unwrap_or_default()
    }

    /// Returns a setting as `SHOW` prints it, or `None` if this version has no such setting.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(|(_, value)| value.as_str())
    }

    /// Returns a setting as a number in its base unit (PostgreSQL documentation, "pg_settings").
    pub fn number(&self, name: &str) -> Option<i64> {
        self.settings.get(name)?.0.parse().ok()
    }

    /// Returns `wal_sender_timeout` for this role, or `None` if it is disabled.
    pub fn wal_sender_timeout(&self) -> Option<Duration> {
        let millis = u64::try_from(self.number("wal_sender_timeout")?).ok()?;
        (millis > 0).then(|| Duration::from_millis(millis))
    }
}

impl Database {
    /// Reads the server's settings and limits.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn server_facts(&self) -> Result<ServerFacts, SourceError> {
        const OPERATION: &str = "reading the server's settings";
        let row = self
            .query_one(
                OPERATION,
                "SELECT pg_catalog.current_setting('server_version_num')::int,
                        pg_catalog.current_database()::text,
                        pg_catalog.pg_is_in_recovery(),
                        EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'rds_replication'),
                        (SELECT count(*) FROM pg_catalog.pg_replication_slots),
                        (SELECT count(*) FROM pg_catalog.pg_replication_slots WHERE slot_type = 'physical'),
                        (SELECT count(*) FROM pg_catalog.pg_stat_replication)",
                &[],
            )
            .await?;
        let settings = self
            .query(
                OPERATION,
                "SELECT name, setting, pg_catalog.current_setting(name)
                 FROM pg_catalog.pg_settings WHERE name = ANY($1)",
                &[&SETTINGS.as_slice()],
            )
            .await?;
        Ok(ServerFacts {
            version: row.get(0),
            database: row.get(1),
            in_recovery: row.get(2),
            on_rds: row.get(3),
            slots: row.get(4),
            physical_slots: row.get(5),
            walsenders: row.get(6),
            settings: settings
                .iter()
                .map(|row| (row.get(0), (row.get(1), row.get(2))))
                .collect(),
        })
    }
}
