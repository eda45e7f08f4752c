//! Identification of the events in the change tables that are not yet delivered.

use std::time::{Duration, SystemTime};

use super::gaps::instances_with_gap;
use super::preflight::CdcPreflight;
use super::window::ChangeWindow;
use crate::config::SqlServerSettings;
use crate::relay::error::Failure;
use crate::relay::event::event_from_row;
use crate::source::sqlserver::{ChangeLog, LogPosition};

/// A snapshot of a connector's position, used later to determine which events were still pending.
pub(in crate::relay) struct PositionSnapshot {
    log: ChangeLog,
    preflight: CdcPreflight,
    position: LogPosition,
}

impl PositionSnapshot {
    /// Reads the current position. Returns `None` if there are no change tables.
    pub(in crate::relay) async fn read(
        config: &SqlServerSettings,
    ) -> Result<Option<Self>, Failure> {
        let log = ChangeLog::connect(&config.source).await?;
        let preflight = CdcPreflight::run(&log, config, "").await?;
        if preflight.tables.instances.is_empty() {
            return Ok(None);
        }
        let newest = log.capture_progress().await?.map(|entry| entry.position);
        let position = preflight.start_position(config, newest).unwrap_or_default();
        // Recovery from a gap resumes after the gap, for all tables.
        let gapped_instances =
            instances_with_gap(&preflight.tables, &preflight.positions, position);
        Ok(Some(Self {
            position: gapped_instances
                .map(|entry| entry.start.previous())
                .max()
                .unwrap_or(position),
            log,
            preflight,
        }))
    }

    /// Invokes the callback with the ID of each event in the change tables and whether it was
    /// pending.
    ///
    /// Any other row is either older than the change tables or not yet captured. Returns a time
    /// that separates these two groups: the midpoint of the period that the change tables cover, so
    /// that clock skew and long transactions do not affect the result.
    pub(in crate::relay) async fn for_each_event(
        &self,
        mut visit: impl FnMut(&[u8], bool),
    ) -> Result<SystemTime, Failure> {
        let Self { log, preflight, .. } = self;
        let Some(capture_progress) = log.capture_progress().await? else {
            return Ok(SystemTime::UNIX_EPOCH);
        };
        let now = SystemTime::now();
        let oldest = preflight.tables.by_table().filter_map(<[_]>::first);
        let start = oldest
            .map(|instance| instance.start)
            .max()
            .unwrap_or_default();
        let span = log.lag(start.previous()).await?;
        let mut window = ChangeWindow::new(
            log,
            &preflight.tables,
            LogPosition::NONE,
            capture_progress.position,
        );
        while let Some((relation, change)) = window.next().await? {
            let event = event_from_row(relation, &change.row)?;
            if let Some(id) = preflight.translator.row_id(&event) {
                visit(id, change.place.commit > self.position);
            }
        }
        let age = Duration::from_secs(capture_progress.age.max(0).unsigned_abs() + span / 2);
        Ok(now.checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH))
    }
}
