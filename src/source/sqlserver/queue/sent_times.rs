//! Reads the zones of the `datetime` and `datetime2` columns that outboxd's own mapping converts to UTC.

use super::catalog::{number, query_catalog, text};
use super::columns::CatalogColumn;
use super::survey::read_clock;
use crate::model::{ColumnZones, SentTimes, TypeOid, Zone, ZoneSetting};
use crate::source::advisory::Advisory;
use crate::source::sqlserver::{Session, SqlServerError};

/// Returns the value of [`TableFacts::zones`](crate::model::TableFacts::zones).
pub(super) async fn read_zones(
    session: &Session,
    times: &SentTimes,
    columns: &[CatalogColumn],
) -> Result<ColumnZones, SqlServerError> {
    let mut zones = ColumnZones::new();
    for column in columns {
        if column.column.type_oid != TypeOid::TIMESTAMP {
            continue;
        }

        let zone = match times.zone_of(column.name(), column.default.as_deref()) {
            Some(Zone::Database) => read_server_zone(session, times, column.name()).await?,
            zone => zone,
        };
        if let Some(zone) = zone {
            let query = |minutes| read_offsets(session, &zone, minutes);
            zones.insert(column.name().to_owned(), times.offsets(&zone, query).await?);
        }
    }
    Ok(zones)
}

/// Returns the server's zone, unless that is UTC or the server cannot name it. Its current offset would
/// be wrong for the rows from the other half of the year.
async fn read_server_zone(
    session: &Session,
    times: &SentTimes,
    column: &str,
) -> Result<Option<Zone>, SqlServerError> {
    if read_clock(session, &mut Vec::new()).await?.is_utc {
        return Ok(None);
    }

    let rows = query_catalog(session, "SELECT CURRENT_TIMEZONE_ID()", "").await;
    let rows = rows.unless_refused()?.unwrap_or_default();
    let name = rows.first().map(|row| text(row, 0)).unwrap_or_default();
    if !name.is_empty() {
        return Ok(Some(Zone::Named(name)));
    }

    times.unknown_zone_warning.call_once(|| {
        tracing::warn!(
            "Column {column} is in the server's time zone, which SQL Server names only since version 2022, so \
             its times are sent as if they were in UTC. To convert them, set {} to the zone's name in \
             sys.time_zone_info.",
            ZoneSetting::OPTION
        );
    });
    Ok(None)
}

async fn read_offsets(
    session: &Session,
    zone: &Zone,
    minutes: Vec<i64>,
) -> Result<Vec<i64>, SqlServerError> {
    let values = Vec::from_iter(minutes.iter().map(|minute| format!("({minute})")));
    let sql = format!(
        "SELECT DATEPART(TZOFFSET, DATEADD(minute, minutes, CONVERT(datetime2, '19700101')) AT TIME ZONE @P1) \
         FROM (VALUES {}) AS times (minutes) ORDER BY minutes",
        values.join(", ")
    );

    let rows = query_catalog(session, &sql, &zone.to_string()).await?;
    Ok(rows.iter().map(|row| number::<i64>(row, 0) * 60).collect())
}
