//! The time zones of `datetime` and `datetime2` columns.

use super::Database;
use super::dialect::{READ_HINTS, literal};
use super::survey::read_clock;
use crate::model::Zone;
use crate::model::finding::Finding;
use crate::source::advisory::Advisory;
use crate::source::poll::findings::{ZoneEvidence, check_zones, invalid_zone};
use crate::source::poll::{TableMapping, ZoneBasis};
use crate::source::sql::SqlDatabase;
use crate::source::sqlserver::SqlServerError;

const OPERATION: &str = "checking the time zones of the outbox table's columns";
/// The number of pending rows that are searched for times in the future.
const SAMPLE_ROWS: u32 = 1000;

/// Returns the expression for the current local time in a zone.
pub(super) fn now_in(zone: &Zone) -> String {
    match zone {
        Zone::Utc => "SYSUTCDATETIME()".to_owned(),
        Zone::Database => "SYSDATETIME()".to_owned(),
        Zone::Named(name) => in_named_zone("SYSDATETIMEOFFSET()", name),
    }
}

pub(super) fn in_named_zone(instant: &str, name: &str) -> String {
    format!(
        "CONVERT(datetime2, {instant} AT TIME ZONE {})",
        literal(name)
    )
}

/// Returns the expression for a zone's current offset, in seconds east of UTC.
pub(super) fn offset_of(zone: &Zone) -> String {
    format!("DATEDIFF(second, SYSUTCDATETIME(), {})", now_in(zone))
}

impl Database {
    /// Validates and reports the zones of a table's columns.
    pub(in crate::source::sqlserver) async fn check_zones(
        &self,
        mapping: &mut TableMapping,
    ) -> Result<Vec<Finding>, SqlServerError> {
        if mapping.used_zones().is_empty() {
            return Ok(Vec::new());
        }
        for column in &mapping.zones.columns {
            if let Zone::Named(_) = column.zone
                && let Err(reason) = self
                    .try_fetch(OPERATION, &format!("SELECT {}", now_in(&column.zone)))
                    .await?
            {
                return Ok(vec![invalid_zone(mapping, &reason)]);
            }
        }

        let mut findings = Vec::new();
        let clock = read_clock(&self.session, &mut findings).await;
        let Some(clock) = clock.or_unknown("the server's time zone", &mut findings)? else {
            return Ok(findings);
        };
        // Before version 2019, the offset in summer is unknown. It matters only if UTC is a guess.
        if mapping
            .used_zones()
            .iter()
            .all(|zone| zone.basis != ZoneBasis::Unknown)
        {
            findings.clear();
        }

        let lowest_age = self.lowest_age(mapping).await;
        let subject = format!("table {} for times in the future", mapping.name());
        let lowest_age = lowest_age.or_unknown(subject, &mut findings)?.flatten();

        let (sign, minutes) = (
            if clock.utc_offset < 0 { '-' } else { '+' },
            clock.utc_offset.abs() / 60,
        );
        let name = format!(
            "the server's (now UTC{sign}{:02}:{:02})",
            minutes / 60,
            minutes % 60
        );
        let evidence = ZoneEvidence {
            local_zone: (!clock.is_utc).then_some(name),
            other_writers: None,
            lowest_age,
        };
        findings.extend(check_zones(mapping, &evidence));
        Ok(findings)
    }

    /// Returns the lowest age among the first pending rows, in seconds.
    async fn lowest_age(&self, mapping: &TableMapping) -> Result<Option<f64>, SqlServerError> {
        let builder = Database::sql(mapping);
        let Some(age) = mapping.created_zone().and(builder.age_expression()) else {
            return Ok(None);
        };
        let sql = format!(
            "SELECT MIN(age) FROM (SELECT TOP ({SAMPLE_ROWS}) {age} AS age FROM {} {READ_HINTS} WHERE {} ORDER BY {}) AS sampled",
            builder.table(),
            builder.ready_condition(),
            builder.order_list()
        );
        let rows = self.fetch(OPERATION, &sql).await?;
        let millis = rows
            .first()
            .and_then(|row| row.first()?.as_ref()?.parse::<f64>().ok());
        Ok(millis.map(|millis| millis / 1000.0))
    }
}
