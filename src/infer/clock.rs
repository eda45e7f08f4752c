//! Infers the time zone and the unit in which the application writes times.

use super::dialect::SqlFlavour;
use super::field::SurveyedField;
use super::role::InferredRole;
use super::setting::Setting;
use super::syntax::QuerySyntax;
use super::table::CandidateTable;
use crate::model::{Zone, ZoneSetting};
use crate::source::table::schedule::{CLOCK_SKEW, units_per_second};
use crate::source::table::survey::ColumnKind;

/// A row that is at most this many seconds old in one zone shows that this zone is in use.
const RECENT: i64 = 20 * 60;
/// A time that seems to be older than this many seconds is not recent in any zone.
const STALE: i64 = 12 * 60 * 60;
pub(super) const CLOCK_QUESTION: &str =
    "In which time zone or unit does your application write times?";
/// Zones without daylight saving time: the minutes east of UTC, and the names in PostgreSQL and in
/// SQL Server.
const FIXED_ZONES: [(i64, &str, &str); 22] = [
    (-600, "Etc/GMT+10", "Hawaiian Standard Time"),
    (-540, "Etc/GMT+9", "UTC-09"),
    (-480, "Etc/GMT+8", "UTC-08"),
    (-420, "Etc/GMT+7", "US Mountain Standard Time"),
    (-360, "Etc/GMT+6", "Central America Standard Time"),
    (-300, "Etc/GMT+5", "SA Pacific Standard Time"),
    (-240, "Etc/GMT+4", "SA Western Standard Time"),
    (-180, "Etc/GMT+3", "SA Eastern Standard Time"),
    (60, "Etc/GMT-1", "W. Central Africa Standard Time"),
    (120, "Etc/GMT-2", "South Africa Standard Time"),
    (180, "Etc/GMT-3", "Arab Standard Time"),
    (240, "Etc/GMT-4", "Arabian Standard Time"),
    (300, "Etc/GMT-5", "Pakistan Standard Time"),
    (330, "Asia/Kolkata", "India Standard Time"),
    (360, "Etc/GMT-6", "Bangladesh Standard Time"),
    (420, "Etc/GMT-7", "SE Asia Standard Time"),
    (480, "Etc/GMT-8", "China Standard Time"),
    (540, "Etc/GMT-9", "Tokyo Standard Time"),
    (600, "Etc/GMT-10", "E. Australia Standard Time"),
    (660, "Etc/GMT-11", "Central Pacific Standard Time"),
    (720, "Etc/GMT-12", "UTC+12"),
    (780, "Etc/GMT-13", "UTC+13"),
];

/// One interpretation of the table's times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TimeReading {
    /// The zone of the timestamps whose definition does not settle it.
    zone: Zone,
    /// The unit of times that are stored as numbers.
    units_per_second: i64,
}

impl TimeReading {
    /// Expands the SQL of a [`Framework`](super::frameworks::Framework).
    pub(super) fn expand(&self, table: &CandidateTable<'_>, template: &str) -> String {
        table.fields.iter().fold(template.to_owned(), |sql, field| {
            let name = field.words.joined();
            sql.replace(&format!("{{{name}}}"), &field.sql)
                .replace(&format!("{{{name} now}}"), &self.now(table, field))
        })
    }

    /// Returns the expression for the current time in the column's type.
    pub(super) fn now(&self, table: &CandidateTable<'_>, field: &SurveyedField<'_>) -> String {
        if field.kind == ColumnKind::Integer {
            return table.dialect.epoch_now(self.units_per_second);
        }
        table.dialect.timestamp_now(|dialect| match field.kind {
            ColumnKind::Instant => dialect.instant_now().to_owned(),
            _ => match settled_zone(table, field).as_ref().unwrap_or(&self.zone) {
                Zone::Utc => dialect.utc_now().to_owned(),
                Zone::Database => dialect.local_now(&table.survey.clock.zone),
                Zone::Named(name) => dialect.now_in(name),
            },
        })
    }

    /// Returns the expression for a time that is `minutes` ago.
    pub(super) fn ago(
        &self,
        table: &CandidateTable<'_>,
        field: &SurveyedField<'_>,
        minutes: i64,
    ) -> String {
        let now = self.now(table, field);
        match field.kind {
            ColumnKind::Integer => format!("{now} - {}", minutes * 60 * self.units_per_second),
            _ => table.dialect.subtract_minutes(&now, minutes),
        }
    }
}

/// The interpretations that fit the evidence.
pub(super) struct Clocks {
    /// The possible values of [`TimeReading::zone`], the most likely first.
    zones: Vec<Zone>,
    units: Vec<i64>,
    /// A sentence about the zone.
    zone_evidence: String,
    /// Whether the table's times fit neither UTC nor the server's zone.
    is_zone_foreign: bool,
    /// The indexes of the columns to which the zones apply.
    unsettled: Vec<usize>,
}

impl Clocks {
    pub(super) fn infer(table: &CandidateTable<'_>) -> Self {
        let (zones, reason) = infer_zone(table);
        let names = zones
            .iter()
            .map(|zone| match (zone, table.survey.clock.zone.as_str()) {
                (Zone::Database, "") => "the server's zone".to_owned(),
                (Zone::Database, name) => name.to_owned(),
                _ => zone.to_string(),
            });
        let names = names.collect::<Vec<_>>().join(" or in ");
        let zone_evidence = match zones.as_slice() {
            [_] => format!("Times without a zone are in {names}: {reason}."),
            [] => format!(
                "The zone of the table's times is unknown: {reason}. Replace the zone with your application's, so that daylight saving time applies."
            ),
            _ => format!("Times without a zone may be in {names}: {reason}."),
        };
        Self {
            is_zone_foreign: zones.is_empty(),
            zones: if zones.is_empty() {
                eastern_zones(table)
            } else {
                zones
            },
            unsettled: unsettled(table).map(|field| field.index).collect(),
            units: infer_units(table),
            zone_evidence,
        }
    }

    /// Returns the option that gives `run` the same zone, if the definitions do not.
    pub(super) fn setting(&self, table: &CandidateTable<'_>) -> Option<Setting> {
        let is_needed = !table.survey.clock.is_utc || self.is_zone_foreign || self.zones.len() > 1;
        if !is_needed || explicit_zones(table).next().is_some() || self.unsettled.is_empty() {
            return None;
        }
        let setting = match self.zones.as_slice() {
            [zone] if !self.is_zone_foreign => Setting::new(ZoneSetting::OPTION, zone.to_string()),
            _ => Setting::note(format!(
                "Set {} to the zone in which the application writes times.",
                ZoneSetting::OPTION
            )),
        };
        Some(setting.explain(&self.zone_evidence))
    }

    /// Renders SQL for each interpretation, without duplicates. Several results mean that it
    /// matters which one is right.
    pub(super) fn render(&self, sql: impl Fn(&TimeReading) -> String) -> Vec<String> {
        self.render_for(&self.zones, sql)
    }

    /// Renders SQL that only records a time, for which the most likely zone is good enough.
    pub(super) fn render_record(&self, sql: impl Fn(&TimeReading) -> String) -> Vec<String> {
        self.render_for(self.zones.get(..1).unwrap_or_default(), sql)
    }

    fn render_for(&self, zones: &[Zone], sql: impl Fn(&TimeReading) -> String) -> Vec<String> {
        let mut results = Vec::new();
        for zone in zones {
            for &units_per_second in &self.units {
                let result = sql(&TimeReading {
                    zone: zone.clone(),
                    units_per_second,
                });
                if !results.contains(&result) {
                    results.push(result);
                }
            }
        }
        results
    }

    /// Returns whether no rendering is known to be right for these columns.
    pub(super) fn is_unknown_for(&self, fields: &[&SurveyedField<'_>]) -> bool {
        self.is_zone_foreign && self.applies_to(fields)
    }

    fn applies_to(&self, fields: &[&SurveyedField<'_>]) -> bool {
        fields.iter().any(|it| self.unsettled.contains(&it.index))
    }

    /// Returns the sentences that explain how these columns' times are interpreted.
    pub(super) fn evidence(&self, fields: &[&SurveyedField<'_>]) -> Vec<String> {
        let has_zone = self.applies_to(fields);
        let is_number =
            |field: &&SurveyedField<'_>| field.kind == ColumnKind::Integer && field.is_time();
        let has_unknown_unit = self.units.len() > 1 && fields.iter().any(is_number);
        let unit = "No value shows whether times are in milliseconds or in seconds.";
        let zone = has_zone.then(|| self.zone_evidence.clone());
        zone.into_iter()
            .chain(has_unknown_unit.then(|| unit.to_owned()))
            .collect()
    }
}

/// Returns the zone that a column's name or default states.
fn defined_zone(field: &SurveyedField<'_>) -> Option<Zone> {
    let zone = Zone::of_column(&field.name, field.default.as_deref());
    zone.filter(|_| matches!(field.kind, ColumnKind::LocalTime | ColumnKind::Date))
}

/// Returns the columns that name their zone, as opposed to using that of the session.
fn explicit_zones<'t>(table: &'t CandidateTable<'_>) -> impl Iterator<Item = (&'t str, Zone)> {
    let zones = table
        .fields
        .iter()
        .filter(|field| field.kind == ColumnKind::LocalTime);
    let zones = zones.filter_map(|field| Some((field.name.as_str(), defined_zone(field)?)));
    zones.filter(|(_, zone)| *zone != Zone::Database)
}

/// Returns a column's zone if its definition settles that. Applications often override a default
/// such as `now()`, so the sampled times decide, unless they may be in several zones.
fn settled_zone(table: &CandidateTable<'_>, field: &SurveyedField<'_>) -> Option<Zone> {
    let is_mixed = explicit_zones(table).next().is_some();
    defined_zone(field).filter(|zone| *zone != Zone::Database || is_mixed)
}

fn unsettled<'t, 's>(table: &'t CandidateTable<'s>) -> impl Iterator<Item = &'t SurveyedField<'s>> {
    let fields = table.fields.iter();
    fields.filter(|it| it.kind == ColumnKind::LocalTime && settled_zone(table, it).is_none())
}

/// Returns the newest sampled time of each column that records the past, read as UTC.
fn newest_times(table: &CandidateTable<'_>) -> impl Iterator<Item = i64> {
    let past = unsettled(table).filter(|field| {
        matches!(
            field.role,
            InferredRole::Created | InferredRole::Occurred | InferredRole::Mark
        )
    });
    past.filter_map(|field| {
        table
            .rows()
            .iter()
            .filter_map(|row| field.seconds(row))
            .max()
    })
}

/// Returns the two nearest zones on its side of UTC in which this time is not in the future.
fn nearest_zones(table: &CandidateTable<'_>, time: i64) -> Vec<Zone> {
    let ahead = time - table.survey.clock.now - CLOCK_SKEW;
    let fitting = FIXED_ZONES
        .iter()
        .filter(|(minutes, ..)| minutes * 60 >= ahead && minutes.signum() == ahead.signum());
    let names = fitting
        .take(2)
        .map(|&(minutes, postgres, sql_server)| match table.dialect {
            QuerySyntax::Sql(SqlFlavour::SqlServer) => sql_server.to_owned(),
            // Many MySQL servers have no table of zone names.
            QuerySyntax::Sql(SqlFlavour::MySql) => {
                format!("{:+03}:{:02}", minutes / 60, minutes % 60)
            }
            _ => postgres.to_owned(),
        });
    names.map(Zone::Named).collect()
}

/// Returns the zones for times that seem to be in the future, or UTC if none fits.
fn eastern_zones(table: &CandidateTable<'_>) -> Vec<Zone> {
    let zones = newest_times(table)
        .max()
        .map(|time| nearest_zones(table, time));
    zones
        .filter(|zones| !zones.is_empty())
        .unwrap_or_else(|| vec![Zone::Utc])
}

/// Returns the zones for a server in UTC, and the reason. An application west of it writes times that
/// look like those of a table that has been idle for some hours.
fn utc_or_western_zones(table: &CandidateTable<'_>) -> (Vec<Zone>, String) {
    let times = newest_times(table).filter(|time| table.survey.clock.now - time <= STALE);
    let mut zones = vec![Zone::Utc];
    zones.extend(
        times
            .min()
            .into_iter()
            .flat_map(|time| nearest_zones(table, time)),
    );

    let reason = match zones.len() {
        1 => "that is the server's zone",
        _ => {
            "a column's newest time is hours old in UTC. If your application has another zone, \
             use its name, so that daylight saving time applies"
        }
    };
    (zones, reason.to_owned())
}

/// Returns the possible values of [`TimeReading::zone`], and the reason.
fn infer_zone(table: &CandidateTable<'_>) -> (Vec<Zone>, String) {
    let clock = &table.survey.clock;
    if let Some((name, zone)) = explicit_zones(table).next() {
        let mut zones = vec![zone];
        for zone in table
            .fields
            .iter()
            .filter_map(|field| settled_zone(table, field))
        {
            let zone = if zone == Zone::Database && clock.is_utc {
                Zone::Utc
            } else {
                zone
            };
            if !zones.contains(&zone) {
                zones.push(zone);
            }
        }
        let reason = match zones.len() {
            1 => format!("the definition of {name} says so"),
            _ => "the definitions of the columns differ".to_owned(),
        };
        return (zones, reason);
    }
    // The age of the newest time if it is in UTC, and if it is in the server's zone.
    let ages = newest_times(table)
        .max()
        .map(|time| [clock.now - time, clock.now - time + clock.utc_offset]);
    let is_possible = ages.map_or([true; 2], |ages| ages.map(|age| age >= -CLOCK_SKEW));
    let is_recent = ages.map_or([false; 2], |ages| ages.map(|age| age <= RECENT));
    let sampled = "the newest sampled time fits only that zone".to_owned();
    let is_server_time =
        |field: &&SurveyedField<'_>| field.has_default() && field.constant_default().is_none();
    match (is_possible, is_recent) {
        ([false, false], _) => (
            Vec::new(),
            "sampled rows were written in the future".to_owned(),
        ),
        _ if clock.is_utc => utc_or_western_zones(table),
        ([true, false], _) | ([true, true], [true, false]) => (vec![Zone::Utc], sampled),
        ([false, true], _) | ([true, true], [false, true]) => (vec![Zone::Database], sampled),
        _ => match unsettled(table).find(is_server_time) {
            Some(field) => (
                vec![Zone::Database],
                format!("{} defaults to the server's time", field.name),
            ),
            None => (
                vec![Zone::Utc, Zone::Database],
                "no name, default or value tells".to_owned(),
            ),
        },
    }
}

fn infer_units(table: &CandidateTable<'_>) -> Vec<i64> {
    let fields = table.fields.iter();
    let numbers = fields.filter(|field| field.kind == ColumnKind::Integer && field.is_time());
    let mut values = numbers.clone().flat_map(SurveyedField::values);
    match values.find_map(|value| units_per_second(value.parse().ok()?)) {
        Some(unit) => vec![unit],
        None if numbers.clone().any(|field| field.words.has("ms millis")) => vec![1000],
        None => vec![1000, 1],
    }
}
