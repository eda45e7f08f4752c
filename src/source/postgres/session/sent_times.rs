//! Reads the zones of the `timestamp` columns that outboxd's own mapping converts to UTC.

use std::collections::HashMap;

use super::time_zone::DefaultZone;
use crate::model::{RelationId, TableFacts, Zone};
use crate::source::postgres::{Database, SourceError};

const OPERATION: &str = "reading the offsets of a column's time zone (outboxd.poll.time.zone)";

const OFFSETS_QUERY: &str = "
SELECT extract(epoch FROM (local_time AT TIME ZONE 'UTC') - (local_time AT TIME ZONE $2::text))::bigint
FROM (SELECT timestamp '1970-01-01' + minutes * interval '1 minute' AS local_time
      FROM pg_catalog.unnest($1::bigint[]) minutes) AS times
ORDER BY local_time";

/// Fills in [`TableFacts::zones`].
pub(super) async fn add_zones(
    database: &Database,
    tables: &mut HashMap<RelationId, TableFacts>,
) -> Result<(), SourceError> {
    let times = &database.sent_times;
    // Most databases are in UTC, which one query shows for any number of tables.
    let mut is_database_in_utc = false;

    for (id, facts) in tables {
        for column in facts.local_time_columns() {
            let default = facts.defaults.get(&column).map(String::as_str);
            let zone = match times.zone_of(&column, default) {
                Some(Zone::Database) if !is_database_in_utc => {
                    let default_zone = DefaultZone::read(database, *id).await?;
                    is_database_in_utc = default_zone.clock.is_utc;

                    // `now()` is in the zone of whichever role inserts the row.
                    let is_known = default_zone.other_writers.is_none()
                        || times.setting.zone_of(&column).is_some();
                    if is_database_in_utc || !is_known {
                        continue;
                    }
                    Zone::Named(default_zone.clock.zone)
                }
                Some(zone @ Zone::Named(_)) => zone,
                _ => continue,
            };

            let query = |minutes| read_offsets(database, &zone, minutes);
            let offsets = times.offsets(&zone, query).await?;
            facts.zones.insert(column, offsets);
        }
    }
    Ok(())
}

async fn read_offsets(
    database: &Database,
    zone: &Zone,
    minutes: Vec<i64>,
) -> Result<Vec<i64>, SourceError> {
    let name = zone.to_string();
    let rows = database
        .query(OPERATION, OFFSETS_QUERY, &[&minutes, &name])
        .await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}
