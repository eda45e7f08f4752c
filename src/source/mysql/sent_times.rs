//! Reads the zones of the DATETIME columns that outboxd's own mapping converts to UTC.

use super::catalog::{self, CatalogDefault, ColumnDefinition, DataType, TableDefinition};
use super::connection::{Connection, literal};
use super::error::MySqlError;
use super::options::MySqlOptions;
use super::queue::Layout;
use crate::model::{ColumnZones, TableName, Zone, ZoneSetting};

type Result<T> = std::result::Result<T, MySqlError>;

/// Returns the value of [`TableFacts::zones`](crate::model::TableFacts::zones).
pub(super) async fn read_zones(
    connection: &Connection,
    options: &MySqlOptions,
    table: &TableDefinition,
) -> Result<ColumnZones> {
    let times = &options.tables.sent_times;
    let mut zones = ColumnZones::new();
    for column in &table.columns {
        if !times.includes(&column.name) || !matches!(column.data_type(), DataType::DateTime(_)) {
            continue;
        }

        let default = read_default(connection, &table.name, column).await?;
        if let Some(zone) = times.zone_of(&column.name, default.as_deref()) {
            let query = |minutes| read_offsets(connection, &zone, minutes);
            let offsets = times.offsets(&zone, query).await?;
            // Most servers are in UTC, where a conversion would only cost time.
            if !offsets.is_utc() {
                zones.insert(column.name.clone(), offsets);
            }
        }
    }
    Ok(zones)
}

/// Returns a column's default if it is not a constant. A definition does not keep its text.
async fn read_default(
    connection: &Connection,
    table: &TableName,
    column: &ColumnDefinition,
) -> Result<Option<String>> {
    match column.default {
        Some(CatalogDefault::CurrentTime) => Ok(Some("now()".to_owned())),
        // The binlog can have the rows of a table that has since been dropped.
        Some(CatalogDefault::Expression)
            if catalog::describe(connection, table).await?.is_some() =>
        {
            let layout = Box::pin(Layout::load(connection, table)).await?;
            Ok(layout.default_expression(&column.name).map(str::to_owned))
        }
        _ => Ok(None),
    }
}

async fn read_offsets(connection: &Connection, zone: &Zone, minutes: Vec<i64>) -> Result<Vec<i64>> {
    // A snapshot's sessions are in UTC, so the session's zone would not do.
    let name = match zone {
        Zone::Database => "@@GLOBAL.time_zone".to_owned(),
        zone => literal(&zone.to_string()),
    };
    let offsets = Vec::from_iter(minutes.iter().map(|minute| {
        let time = format!("TIMESTAMP '1970-01-01 00:00:00' + INTERVAL {minute} MINUTE");
        format!("TIMESTAMPDIFF(SECOND, CONVERT_TZ({time}, {name}, '+00:00'), {time})")
    }));

    let sql = format!("SELECT {}", offsets.join(", "));
    let row = connection.query(&sql).await?.pop().unwrap_or_default();
    let offsets: Option<Vec<i64>> = (0..minutes.len()).map(|index| row.parse(index)).collect();
    offsets.ok_or_else(|| {
        MySqlError::Unusable(format!(
            "the server does not know the time zone {zone}; load its time zone tables, or set {} to an offset \
             such as +02:00",
            ZoneSetting::OPTION
        ))
    })
}
