//! Lookup of the time zone in which the application's sessions start.

use crate::model::RelationId;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::survey::ServerClock;

const OPERATION: &str = "reading the database's time zone";

/// Selects the zone, the time, the offset now, whether it is zero in half a year, and the roles
/// with another zone that can insert into the table.
///
/// A session's own default is out of date after `ALTER DATABASE`, and hides the server's if
/// outboxd's role has a zone; `log_timezone`, to which initdb gives the same value, then stands in.
/// `set_config` converts an offset such as `9` to a name, and is undone at once. `AT TIME ZONE`
/// would take four names for abbreviations, which have no daylight saving time.
const ZONE_QUERY: &str = "
WITH settings AS (
    SELECT setdatabase, setrole, substr(entry, 10) AS zone
    FROM pg_catalog.pg_db_role_setting, pg_catalog.unnest(setconfig) entry
    WHERE entry ILIKE 'timezone=%' AND setdatabase IN (0, (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database()))),
configured AS MATERIALIZED (
    SELECT pg_catalog.current_setting('TimeZone') AS own, coalesce(
        (SELECT zone FROM settings WHERE setrole = 0 ORDER BY setdatabase DESC LIMIT 1),
        (SELECT pg_catalog.current_setting('log_timezone') FROM settings WHERE pg_catalog.pg_get_userbyid(setrole) = session_user LIMIT 1),
        (SELECT reset_val FROM pg_catalog.pg_settings WHERE name = 'TimeZone')) AS raw),
parsed AS MATERIALIZED (
    SELECT raw, pg_catalog.set_config('TimeZone', raw, true) AS name, pg_catalog.set_config('TimeZone', own, true) FROM configured)
SELECT zone, extract(epoch FROM now())::bigint,
       extract(epoch FROM (now() AT TIME ZONE zone) - (now() AT TIME ZONE 'UTC'))::bigint,
       (now() + interval '6 months') AT TIME ZONE zone = (now() + interval '6 months') AT TIME ZONE 'UTC',
       (SELECT string_agg(pg_catalog.pg_get_userbyid(setrole) || ' (' || s.zone || ')', ', ' ORDER BY setrole) FROM settings s
        WHERE CASE WHEN setrole <> 0 THEN lower(s.zone) <> lower(raw) AND pg_catalog.has_table_privilege(setrole, $1::oid, 'INSERT') END)
FROM parsed, coalesce(CASE name WHEN 'CET' THEN 'Europe/Brussels' WHEN 'MET' THEN 'Europe/Brussels'
                                WHEN 'EET' THEN 'Europe/Athens' WHEN 'WET' THEN 'Europe/Lisbon' END, name) AS zone";

/// The database's default time zone.
pub(in crate::source::postgres) struct DefaultZone {
    pub(in crate::source::postgres) clock: ServerClock,
    /// The roles that can insert into the table and have another zone, with that zone.
    pub(in crate::source::postgres) other_writers: Option<String>,
}

impl DefaultZone {
    pub(in crate::source::postgres) async fn read(
        database: &Database,
        table: RelationId,
    ) -> Result<Self, SourceError> {
        let row = database
            .query_one(OPERATION, ZONE_QUERY, &[&table.0])
            .await?;
        let utc_offset = row.get(2);
        Ok(Self {
            clock: ServerClock {
                now: row.get(1),
                zone: row.get(0),
                utc_offset,
                is_utc: utc_offset == 0 && row.get(3),
            },
            other_writers: row.get(4),
        })
    }
}
