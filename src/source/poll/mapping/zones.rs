//! The time zones of a polled table's timestamp columns that store none.
//!
//! A column's zone is the first of these that applies:
//!
//! - `outboxd.poll.time.zone`.
//! - The zone that the mark names when it assigns the column.
//! - UTC, if the column's name contains `utc`.
//! - The zone that its default names, or the database's for a default such as `now()`.
//! - The zone that names and defaults give the other timestamp columns, if they agree.
//! - UTC.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use super::{ProcessedKind, TableMapping};
use crate::model::finding::Finding;
use crate::model::{Timestamp, TypeOid, Zone, ZoneSetting};
use crate::source::table::RowCondition;

/// The zones of a table's columns.
#[derive(Debug, Clone, Default)]
pub(in crate::source) struct TimeZones {
    pub(in crate::source) columns: Vec<ColumnZone>,
    /// The reason why the age of pending rows may be wrong.
    pub(in crate::source) doubt: Option<Finding>,
    /// The offset of the creation time's zone, in seconds east of UTC. It is read with the backlog,
    /// because it changes with daylight saving time.
    created_offset: Arc<AtomicI64>,
}

#[derive(Debug, Clone)]
pub(in crate::source) struct ColumnZone {
    /// The column's name, unquoted.
    pub(in crate::source) column: String,
    pub(in crate::source) zone: Zone,
    pub(in crate::source) basis: ZoneBasis,
}

/// The origin of a column's zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::source) enum ZoneBasis {
    Configured,
    /// The column's name or default, or the mark that is assigned to it.
    Definition,
    OtherColumns,
    /// Nothing tells, so UTC is assumed.
    Unknown,
}

impl ColumnZone {
    /// Returns the zones in all of which a value must have expired before its row is deleted. An
    /// inferred zone may be wrong, so it can only postpone the deletion.
    pub(in crate::source) fn retention_zones(&self) -> Vec<&Zone> {
        match self.basis == ZoneBasis::Configured || self.zone == Zone::Utc {
            true => vec![&self.zone],
            false => vec![&self.zone, &Zone::Utc],
        }
    }
}

impl TableMapping {
    /// Determines the zone of each column. `default_of` returns a column's default expression.
    pub(in crate::source) fn assign_zones<'d>(
        &mut self,
        setting: &ZoneSetting,
        default_of: impl Fn(&str) -> Option<&'d str>,
    ) {
        let columns = self.relation().columns.iter();
        let columns = columns.filter(|column| column.type_oid == TypeOid::TIMESTAMP);
        let defined = |name: &str| Zone::of_column(name, default_of(name));
        let common = Zone::common(columns.clone().filter_map(|it| defined(&it.name)));
        let zones = columns.map(|column| {
            let name = column.name.as_str();
            let candidates = [
                (setting.zone_of(name).cloned(), ZoneBasis::Configured),
                (self.zone_of_mark(name), ZoneBasis::Definition),
                (defined(name), ZoneBasis::Definition),
                (common.clone(), ZoneBasis::OtherColumns),
            ];
            let mut candidates = candidates.into_iter();
            let found = candidates.find_map(|(zone, basis)| Some((zone?, basis)));
            let (zone, basis) = found.unwrap_or((Zone::Utc, ZoneBasis::Unknown));
            ColumnZone {
                column: name.to_owned(),
                zone,
                basis,
            }
        });
        self.zones.columns = zones.collect();
    }

    /// Returns the zone that the configured mark names for this column.
    fn zone_of_mark(&self, name: &str) -> Option<Zone> {
        let mut assignments = self.states.on_delivered.configured();
        let (_, assignment) = assignments.find(|(column, _)| column.name == name)?;
        Zone::of_expression(&assignment.value("")).filter(|zone| *zone != Zone::Database)
    }

    /// Returns the zone of a column, or `None` if its values have one.
    pub(in crate::source) fn zone_of(&self, name: &str) -> Option<&ColumnZone> {
        let mut zones = self.zones.columns.iter();
        zones.find(|zone| zone.column == name)
    }

    /// Returns the zone of the creation time, or `None` if its values have one.
    pub(in crate::source) fn created_zone(&self) -> Option<&ColumnZone> {
        self.zone_of(&self.created.as_ref()?.name)
    }

    /// Returns the zone, the SQL operator and the text of a bound on a column without a zone.
    pub(in crate::source) fn local_bound<'c>(
        &self,
        condition: &'c RowCondition,
    ) -> Option<(&ColumnZone, &'static str, &'c str)> {
        let (column, operator, text) = match condition {
            RowCondition::Since { column, text } => (column, ">=", text),
            RowCondition::Until { column, text } => (column, "<", text),
            _ => return None,
        };
        Some((self.zone_of(column)?, operator, text))
    }

    /// Returns the column from which the age of a delivered row is measured.
    pub(in crate::source) fn retention_column(&self) -> Option<&str> {
        let created = self.created.as_ref().map(|it| it.name.as_str());
        self.states.delivered_at.as_deref().or(created)
    }

    /// Returns the zones on which outboxd's own statements depend.
    pub(in crate::source) fn used_zones(&self) -> Vec<&ColumnZone> {
        let mark = self
            .mark_column()
            .filter(|it| it.kind == ProcessedKind::Time);
        let names = [
            self.created.as_ref().map(|it| it.name.as_str()),
            self.lease_column.as_deref(),
            mark.map(|it| it.name.as_str()),
            self.retention_column().filter(|_| self.cleans_up()),
        ];
        let zones = self.zones.columns.iter();
        zones
            .filter(|zone| {
                names.contains(&Some(zone.column.as_str()))
                    || self.guarded_due_times().any(|name| name == zone.column)
            })
            .collect()
    }

    /// Returns the reason why the age of pending rows may be wrong, if there is one.
    pub(crate) const fn age_doubt(&self) -> Option<&Finding> {
        self.zones.doubt.as_ref()
    }

    pub(in crate::source) fn set_created_offset(&self, seconds: i64) {
        self.zones.created_offset.store(seconds, Ordering::Relaxed);
    }

    /// Converts a creation time that was parsed as if it were in UTC.
    pub(crate) fn creation_instant(&self, unix_micros: i64) -> Timestamp {
        let offset = self.zones.created_offset.load(Ordering::Relaxed);
        Timestamp::from_unix_micros(unix_micros.saturating_sub(offset.saturating_mul(1_000_000)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::DatabaseKind;
    use crate::source::poll::mapping::tests::map_table;

    #[test]
    fn column_without_a_default_follows_the_others_if_they_agree() {
        for (other, setting, expected) in [
            ("other time", "none=UTC", "database OtherColumns 2"),
            ("other_utc local", "none=UTC", "UTC Unknown 1"),
            ("other_utc local", "Asia/Tokyo", "Asia/Tokyo Configured 1"),
        ] {
            let definition = format!("id int key, created_at local, sent_at local null, {other}");
            let mut table = map_table(&definition, &[]).unwrap();
            let setting = ZoneSetting::parse(setting, DatabaseKind::Postgres).unwrap();
            table.assign_zones(&setting, |name| (name == "created_at").then_some("now()"));
            let sent = table.zone_of("sent_at").unwrap();
            let zones = sent.retention_zones().len();
            assert_eq!(format!("{} {:?} {zones}", sent.zone, sent.basis), expected);
        }
    }
}
