//! Conditions for `--since` and `--until`.

use time::{Duration, Time};

use super::Database;
use super::columns::table_columns;
use super::dialect::{bracketed, literal};
use super::parameters::Parameters;
use super::time_zones::{in_named_zone, offset_of};
use crate::model::{Relation, TypeOid, Zone};
use crate::source::poll::TableMapping;
use crate::source::sql::time_text::{format_utc, parse_time};
use crate::source::sqlserver::SqlServerError;
use crate::source::table::RowCondition;

/// A lower or upper bound on a column.
pub(super) struct Bound<'c> {
    column: &'c str,
    is_lower: bool,
    text: &'c str,
}

impl<'c> Bound<'c> {
    pub(super) const fn new(column: &'c str, is_lower: bool, text: &'c str) -> Self {
        Self {
            column,
            is_lower,
            text,
        }
    }

    fn of(condition: &'c RowCondition) -> Option<Self> {
        match condition {
            RowCondition::Since { column, text } => Some(Self::new(column, true, text)),
            RowCondition::Until { column, text } => Some(Self::new(column, false, text)),
            _ => None,
        }
    }

    /// Returns the condition for a column in UTC, or one that stores its offset or is not a time.
    pub(super) fn to_sql(
        &self,
        relation: &Relation,
        parameters: &mut Parameters,
    ) -> Result<String, SqlServerError> {
        let value = match self.utc_time(relation)? {
            Some(time) => format!("CONVERT(datetime2, {})", parameters.add(time)),
            None => {
                let text = self.text.strip_suffix("+00").unwrap_or(self.text);
                parameters.add(text.to_owned())
            }
        };
        Ok(self.compare(&value))
    }

    /// Returns the condition for a column in this zone. Returns `None` for UTC, and for an invalid
    /// time, which [`Self::to_sql`] reports.
    fn in_zone(&self, relation: &Relation, zone: &Zone) -> Option<RowCondition> {
        let time = literal(&self.utc_time(relation).ok()??);
        let local_time = match zone {
            Zone::Utc => return None,
            // Older servers do not tell the name of their zone, so its current offset is used.
            Zone::Database => format!(
                "DATEADD(second, {}, CONVERT(datetime2, {time}))",
                offset_of(zone)
            ),
            Zone::Named(name) => in_named_zone(&format!("CONVERT(datetimeoffset, {time})"), name),
        };
        let condition = self.compare(&local_time);
        Some(RowCondition::any_of(std::iter::once(condition)))
    }

    fn compare(&self, value: &str) -> String {
        let operator = if self.is_lower { ">=" } else { "<" };
        format!("{} {operator} {value}", bracketed(self.column))
    }

    /// Returns the bound in UTC, or `None` if the column does not have a date or timestamp type.
    fn utc_time(&self, relation: &Relation) -> Result<Option<String>, SqlServerError> {
        const TIME_TYPES: [TypeOid; 3] =
            [TypeOid::DATE, TypeOid::TIMESTAMP, TypeOid::DATETIMEOFFSET];
        let mut columns = relation.columns.iter();
        let column = columns.find(|column| column.name.eq_ignore_ascii_case(self.column));
        let Some(column) = column.filter(|column| TIME_TYPES.contains(&column.type_oid)) else {
            return Ok(None);
        };
        let time = parse_time(self.text).ok_or_else(|| {
            SqlServerError::Unusable(format!(
                "'{}' is not a valid time; use the form '2026-03-04 05:06:07', which is in UTC, or \
                 '2026-03-04 07:06:07+02:00'",
                self.text
            ))
        })?;
        let time = match (column.type_oid, column.type_modifier) {
            // A `datetime` that is shown and sent as .007 compares as .00667. The bound is moved
            // between two milliseconds, which makes no difference to a `datetime2(3)`.
            (TypeOid::TIMESTAMP, 3) => {
                let to_next_milli = (1_000_000 - time.nanosecond() % 1_000_000) % 1_000_000;
                time.saturating_add(Duration::nanoseconds(i64::from(to_next_milli) - 500_000))
            }
            // Any row of that day can have been written after the bound.
            (TypeOid::DATE, _) if self.is_lower => {
                let utc = time.checked_to_offset(time::UtcOffset::UTC);
                utc.unwrap_or(time).replace_time(Time::MIDNIGHT)
            }
            _ => time,
        };
        Ok(Some(format_utc(time)))
    }
}

/// See [`PollSession::in_column_zone`](crate::source::poll::interface::PollSession::in_column_zone).
pub(in crate::source::sqlserver) fn in_column_zone(
    mapping: &TableMapping,
    condition: RowCondition,
) -> RowCondition {
    let local = mapping.local_bound(&condition).zip(Bound::of(&condition));
    let local = local.and_then(|((it, ..), bound)| bound.in_zone(mapping.relation(), &it.zone));
    local.unwrap_or(condition)
}

impl Database {
    /// Converts time bounds to the zone that their column's name or default states. This is for
    /// captured tables, which have no mapping.
    pub(crate) async fn in_defined_zones(
        &self,
        relation: &Relation,
        mut conditions: Vec<RowCondition>,
    ) -> Result<Vec<RowCondition>, SqlServerError> {
        let columns = table_columns(&self.session, &relation.table).await?;
        let in_zone = |bound: Bound<'_>| {
            let mut columns = columns.iter();
            let column = columns.find(|it| it.name().eq_ignore_ascii_case(bound.column))?;
            let zone = Zone::of_column(column.name(), column.default.as_deref());
            let zone = zone.filter(|_| column.column.type_oid == TypeOid::TIMESTAMP)?;
            bound.in_zone(relation, &zone)
        };
        for condition in &mut conditions {
            if let Some(local) = Bound::of(condition).and_then(in_zone) {
                *condition = local;
            }
        }
        Ok(conditions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Column, RelationId, TableName};
    use crate::source::sqlserver::to_postgres_type;

    fn utc_time(sql_type: &str, is_lower: bool, text: &str) -> Option<String> {
        let (type_oid, type_modifier) = to_postgres_type(sql_type, 0, 7, None);
        let relation = Relation {
            id: RelationId(1),
            table: TableName {
                schema: "dbo".to_owned(),
                name: "Outbox".to_owned(),
            },
            columns: vec![Column {
                name: "At".to_owned(),
                type_oid,
                type_modifier,
                is_key: false,
            }],
        };
        let bound = Bound::new("at", is_lower, text);
        bound.utc_time(&relation).unwrap()
    }

    #[test]
    fn bound_is_adapted_to_the_type_of_its_column() {
        const TEXT: &str = "2026-03-04 01:00:00.007+02";
        for (sql_type, is_lower, expected) in [
            ("datetime2", true, Some("2026-03-03T23:00:00.0070000")),
            ("datetimeoffset", false, Some("2026-03-03T23:00:00.0070000")),
            ("datetime", true, Some("2026-03-03T23:00:00.0065000")),
            ("date", true, Some("2026-03-03T00:00:00.0000000")),
            ("date", false, Some("2026-03-03T23:00:00.0070000")),
            ("bigint", true, None),
        ] {
            let time = utc_time(sql_type, is_lower, TEXT);
            assert_eq!(time.as_deref(), expected, "{sql_type}");
        }
    }
}
