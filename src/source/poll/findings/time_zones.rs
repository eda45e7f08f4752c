//! Findings about timestamp columns that store no time zone.

use crate::model::finding::Finding;
use crate::model::{Fix, Zone, ZoneSetting, advice};
use crate::source::poll::{ColumnZone, TableMapping, ZoneBasis};

/// The number of seconds by which an application's clock can plausibly be ahead.
const CLOCK_SKEW: f64 = 300.0;

/// What the server says about the zones of a table.
pub(in crate::source) struct ZoneEvidence {
    /// The name of the database's zone, unless that is UTC.
    pub(in crate::source) local_zone: Option<String>,
    /// The roles that can insert rows and have their own default zone.
    pub(in crate::source) other_writers: Option<String>,
    /// The lowest age among some recent rows, in seconds.
    pub(in crate::source) lowest_age: Option<f64>,
}

fn set_option() -> Fix {
    advice(format!(
        "set {} to the zone in which the application writes: UTC, database, or a zone's name",
        ZoneSetting::OPTION
    ))
}

fn list_columns<'z>(zones: impl Iterator<Item = &'z ColumnZone>) -> Option<String> {
    let names: Vec<&str> = zones.map(|zone| zone.column.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Reports the zones that outboxd uses, and the reasons to doubt them. Records in the mapping
/// whether the age of its rows is in doubt.
pub(in crate::source) fn check_zones(
    table: &mut TableMapping,
    evidence: &ZoneEvidence,
) -> Vec<Finding> {
    let (name, zones) = (table.name(), table.used_zones());
    let describe = |zone: &ColumnZone| match (&zone.zone, &evidence.local_zone) {
        (Zone::Database, Some(name)) => name.clone(),
        (Zone::Database, None) => Zone::Utc.to_string(),
        (zone, _) => zone.to_string(),
    };
    let is_unknown = |zone: &ColumnZone| zone.basis == ZoneBasis::Unknown;
    let unknown = list_columns(zones.iter().copied().filter(|zone| is_unknown(zone)));
    let unknown = unknown.zip(evidence.local_zone.as_ref());
    let unknown = unknown.map(|(columns, local_zone)| {
        Finding::hazard(
            format!(
                "The time zone of {columns} in table {name} is unknown. outboxd assumes UTC, but the database's zone \
                 is {local_zone}, so ages, leases and marks may be wrong by the difference."
            ),
            set_option(),
        )
    });
    let is_from_sessions =
        |zone: &&ColumnZone| zone.zone == Zone::Database && zone.basis != ZoneBasis::Configured;
    let overridden = list_columns(zones.iter().copied().filter(is_from_sessions));
    let overridden = overridden.zip(evidence.other_writers.as_ref());
    let overridden = overridden.map(|(columns, roles)| {
        Finding::hazard(
            format!(
                "outboxd reads {columns} in table {name} in the database's time zone, but these roles have their \
                 own: {roles}."
            ),
            set_option(),
        )
    });
    let created = table.created_zone();
    let future = created.zip(evidence.lowest_age.filter(|age| *age < -CLOCK_SKEW));
    let future = future.map(|(zone, age)| {
        Finding::hazard(
            format!(
                "Column {} of table {name} has a value {:.0} minutes in the future if it is read in {}, so that is \
                 probably not its time zone.",
                zone.column,
                -age / 60.0,
                describe(zone)
            ),
            set_option(),
        )
    });
    let doubt = unknown.clone().filter(|_| created.is_some_and(is_unknown));
    let doubt = future.clone().or(doubt);
    let mut findings: Vec<Finding> = [unknown, overridden, future]
        .into_iter()
        .flatten()
        .collect();
    if findings.is_empty() && !zones.is_empty() {
        let zones = zones.iter();
        let zones: Vec<_> = zones
            .map(|it| format!("{} in {}", it.column, describe(it)))
            .collect();
        findings.push(Finding::ok(format!(
            "Table {name} has times without a zone, which are read as follows: {} ({}).",
            zones.join(", "),
            ZoneSetting::OPTION
        )));
    }
    table.zones.doubt = doubt;
    findings
}

/// Reports entries of the setting that name no column of the table without a zone.
pub(in crate::source) fn check_zone_setting(
    table: &TableMapping,
    setting: &ZoneSetting,
) -> Option<Finding> {
    let is_unused = |name: &&str| table.zones.columns.iter().all(|it| it.column != *name);
    let column = setting.columns().find(is_unused)?;
    Some(Finding::hazard(
        format!(
            "{} names column '{column}', but table {} has no such timestamp column without a time zone.",
            ZoneSetting::OPTION,
            table.name()
        ),
        advice("correct or remove that entry"),
    ))
}

/// Reports a zone that the server rejects.
pub(in crate::source) fn invalid_zone(table: &TableMapping, reason: &str) -> Finding {
    Finding::error(
        format!(
            "A time zone of table {} is not valid: {reason}.",
            table.name()
        ),
        set_option(),
    )
}
