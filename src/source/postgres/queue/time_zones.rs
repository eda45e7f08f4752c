//! The time zones of `timestamp` columns. outboxd's own sessions are always in UTC.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::model::finding::Finding;
use crate::model::{Zone, advice};
use crate::source::advisory::Advisory;
use crate::source::poll::findings::{ZoneEvidence, check_zones, invalid_zone};
use crate::source::poll::{TableMapping, ZoneBasis};
use crate::source::postgres::session::time_zone::DefaultZone;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::RowCondition;

const OPERATION: &str = "checking the time zones of the outbox table's columns";
/// The number of pending rows that are searched for times in the future.
const SAMPLE_ROWS: u32 = 1000;

/// Returns the name of a zone as a constant. The database's zone has been replaced by its name.
pub(super) fn zone_literal(zone: &Zone) -> String {
    match zone {
        Zone::Named(name) => escape_literal(name),
        Zone::Utc | Zone::Database => "'UTC'".to_owned(),
    }
}

/// Returns the expression for the current local time in a zone.
pub(super) fn now_in(zone: &Zone) -> String {
    format!("(now() AT TIME ZONE {})", zone_literal(zone))
}

impl TableMapping {
    /// See [`PollSession::in_column_zone`](crate::source::poll::interface::PollSession::in_column_zone).
    pub(in crate::source::postgres) fn in_column_zone(&self, bound: RowCondition) -> RowCondition {
        let Some((zone, operator, text)) = self.local_bound(&bound) else {
            return bound;
        };
        RowCondition::any_of(std::iter::once(format!(
            "{} {operator} {}::timestamptz AT TIME ZONE {}",
            escape_identifier(&zone.column),
            escape_literal(text),
            zone_literal(&zone.zone)
        )))
    }

    /// Replaces the database's zone by its name, and reports the zones.
    pub(in crate::source::postgres) async fn resolve_zones(
        &mut self,
        database: &Database,
    ) -> Result<Vec<Finding>, SourceError> {
        if self.zones.columns.is_empty() {
            return Ok(Vec::new());
        }

        let mut findings = Vec::new();
        let subject = format!("the time zones of table {}", self.name());
        let default = DefaultZone::read(database, self.relation().id).await;
        // For such a column, the zone decides when a row is due or has expired.
        let default = if self
            .zones
            .columns
            .iter()
            .any(|column| column.zone == Zone::Database)
        {
            Some(default?)
        } else {
            default.or_unknown(&subject, &mut findings)?
        };
        let Some(default) = default else {
            return Ok(findings);
        };

        let local_zone = (!default.clock.is_utc).then_some(default.clock.zone);
        let mut unresolved = self.clone();
        for column in &mut self.zones.columns {
            if column.zone == Zone::Database {
                column.zone = local_zone.clone().map_or(Zone::Utc, Zone::Named);
            }
        }

        let rows = match database
            .query_text_rows(OPERATION, &self.zone_probe())
            .await
        {
            Err(SourceError::Server { message, .. })
                if message.contains("time zone") && !message.contains("time zone: ") =>
            {
                return Ok(vec![invalid_zone(self, &message)]);
            }
            rows => rows.or_unknown(&subject, &mut findings)?,
        };
        let lowest_age = rows.and_then(|rows| rows.first()?.get(0)?.parse().ok());
        let evidence = ZoneEvidence {
            local_zone,
            other_writers: default.other_writers,
            lowest_age,
        };
        findings.extend(check_zones(&mut unresolved, &evidence));
        self.zones.doubt = unresolved.zones.doubt;
        findings.extend(self.check_session_clock(evidence.local_zone.as_deref()));
        Ok(findings)
    }

    /// Returns a query for the lowest age, in seconds, among the first pending rows and the last row. It fails
    /// if a zone is invalid.
    fn zone_probe(&self) -> String {
        let age = self.sql().age_expression();
        let age = age.filter(|_| self.created_zone().is_some());
        let lowest_age = age.map_or("NULL".to_owned(), |age| {
            let (table, order) = (self.table.sql_target(), self.sql().order_list());
            let last = match self.keys.is_numbered {
                true => format!(" UNION ALL (SELECT {age} FROM {table} ORDER BY {order} DESC LIMIT 1)"),
                false => String::new(),
            };
            format!(
                "(SELECT min(age) / 1000 FROM ((SELECT {age} FROM {table} WHERE {} ORDER BY {order} LIMIT {SAMPLE_ROWS}){last}) AS sampled (age))",
                self.sql().ready_condition()
            )
        });
        let clocks: Vec<String> = self
            .zones
            .columns
            .iter()
            .map(|it| now_in(&it.zone))
            .collect();
        format!("SELECT {lowest_age}, {}", clocks.join(", "))
    }

    /// Reports configured SQL that uses the session's clock, which is in UTC, with a local time.
    fn check_session_clock(&self, local_zone: Option<&str>) -> Option<Finding> {
        let has_session_clock = |sql: &str| Zone::of_expression(sql) == Some(Zone::Database);
        let transitions = self.states.transitions().into_iter();
        let assignments: Vec<_> = transitions.flat_map(|it| it.configured()).collect();
        self.zones.columns.iter().find_map(|it| {
            let is_compared = self.predicates().any(|(_, predicate)| {
                predicate.uses_column(&it.column) && has_session_clock(predicate.text())
            });
            let is_assigned = assignments.iter().any(|(column, assignment)| {
                column.name == it.column && has_session_clock(&assignment.value(""))
            });
            let zone = match &it.zone {
                Zone::Named(name) => name,
                _ => local_zone.filter(|_| it.basis == ZoneBasis::Unknown)?,
            };
            (is_compared || is_assigned).then(|| {
                Finding::hazard(
                    format!(
                        "Column {} of table {} has no time zone. outboxd evaluates the mapping's SQL in UTC, but the \
                         column's values may be in {zone}.",
                        it.column,
                        self.name()
                    ),
                    advice(format!(
                        "state the zone of the column's values, as in now() AT TIME ZONE '{zone}' or now() AT TIME ZONE 'UTC'"
                    )),
                )
            })
        })
    }
}
