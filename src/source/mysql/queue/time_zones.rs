//! The session's time zone, and the conditions for `--since` and `--until`.
//!
//! A DATETIME stores no zone. A TIMESTAMP stores an instant, which statements see as a local time of
//! the session.

use time::{Duration, OffsetDateTime, Time, UtcOffset};

use super::Result;
use crate::model::{TypeOid, Zone};
use crate::source::mysql::connection::{Connection, literal, quote};
use crate::source::mysql::error::MySqlError;
use crate::source::sql::time_text::{format_utc, parse_time};
use crate::source::table::{RowCondition, Table};

/// The zone of a session.
pub(in crate::source::mysql) struct SessionZone {
    pub(in crate::source::mysql) name: String,
    pub(in crate::source::mysql) is_utc: bool,
    /// Whether its offset is the same all year, so that no local time occurs twice.
    pub(in crate::source::mysql) is_steady: bool,
}

impl SessionZone {
    pub(in crate::source::mysql) async fn read(connection: &Connection) -> Result<Self> {
        let offsets = (1..=12).map(|month| {
            format!("UNIX_TIMESTAMP(MAKEDATE(YEAR(NOW()), {month} * 30 - 15)) % 86400")
        });
        let sql = format!(
            "SELECT IF(@@time_zone = 'SYSTEM', @@system_time_zone, @@time_zone), {}",
            Vec::from_iter(offsets).join(", ")
        );
        let row = connection.query(&sql).await?.pop().unwrap_or_default();
        let first = row.parse::<f64>(1);
        let is_steady = first.is_some() && (2..=12).all(|month| row.parse(month) == first);
        Ok(Self {
            name: row.text(0).unwrap_or_default().to_owned(),
            is_utc: is_steady && first == Some(0.0),
            is_steady,
        })
    }
}

/// A lower or upper bound on a column.
pub(in crate::source::mysql) struct Bound<'c> {
    pub(in crate::source::mysql) column: &'c str,
    is_lower: bool,
    text: &'c str,
}

impl<'c> Bound<'c> {
    pub(in crate::source::mysql) fn of(condition: &'c RowCondition) -> Option<Self> {
        let (column, is_lower, text) = match condition {
            RowCondition::Since { column, text } => (column, true, text),
            RowCondition::Until { column, text } => (column, false, text),
            _ => return None,
        };
        Some(Self {
            column,
            is_lower,
            text,
        })
    }

    /// Returns the condition for a DATETIME column in this zone. Returns `None` for an invalid time,
    /// which [`Self::to_sql`] reports.
    pub(in crate::source::mysql) fn in_zone(
        &self,
        table: &Table,
        zone: &Zone,
    ) -> Option<RowCondition> {
        let condition = self.to_sql(table, zone).ok()?;
        Some(RowCondition::any_of(std::iter::once(condition)))
    }

    /// Returns the condition. `zone` applies to a DATETIME column.
    pub(in crate::source::mysql) fn to_sql(&self, table: &Table, zone: &Zone) -> Result<String> {
        let mut columns = table.relation.columns.iter();
        let found = columns.find(|it| it.name.eq_ignore_ascii_case(self.column));
        let (column, operator) = (quote(self.column), if self.is_lower { ">=" } else { "<" });
        let value = match found.map(|column| column.type_oid) {
            Some(TypeOid::DATETIMEOFFSET) => {
                let (time, margin) = (self.time()?, if self.is_lower { -1 } else { 1 });
                let seconds = time.unix_timestamp().max(0);
                // The first term holds in any zone, and can use an index.
                return Ok(format!(
                    "({column} {operator} {} AND UNIX_TIMESTAMP({column}) {operator} {seconds}.{:06})",
                    utc_literal(time.saturating_add(Duration::days(margin))),
                    time.microsecond()
                ));
            }
            Some(TypeOid::TIMESTAMP) => {
                let time = utc_literal(self.time()?);
                match zone {
                    Zone::Utc => time,
                    Zone::Database => format!("CONVERT_TZ({time}, '+00:00', @@GLOBAL.time_zone)"),
                    Zone::Named(name) => format!("CONVERT_TZ({time}, '+00:00', {})", literal(name)),
                }
            }
            // Any row of that day can have been written after the bound.
            Some(TypeOid::DATE) if self.is_lower => {
                let time = self.time()?;
                let time = time.checked_to_offset(UtcOffset::UTC).unwrap_or(time);
                utc_literal(time.replace_time(Time::MIDNIGHT))
            }
            Some(TypeOid::DATE) => utc_literal(self.time()?),
            // The server would read a time as the number of its year.
            Some(TypeOid::INT2 | TypeOid::INT4 | TypeOid::INT8 | TypeOid::NUMERIC) => {
                let number = self.text.parse::<i128>().map_err(|_| {
                    MySqlError::Unusable(format!(
                        "column {} holds numbers, and '{}' is not one",
                        self.column, self.text
                    ))
                })?;
                number.to_string()
            }
            _ => literal(self.text),
        };
        Ok(format!("{column} {operator} {value}"))
    }

    fn time(&self) -> Result<OffsetDateTime> {
        parse_time(self.text).ok_or_else(|| {
            MySqlError::Unusable(format!(
                "'{}' is not a valid time; use the form '2026-03-04 05:06:07', which is in UTC, or \
                 '2026-03-04 07:06:07+02:00'",
                self.text
            ))
        })
    }
}

fn utc_literal(time: OffsetDateTime) -> String {
    let mut text = format_utc(time).replace('T', " ");
    // The server has six fractional digits.
    text.pop();
    format!("'{text}'")
}
