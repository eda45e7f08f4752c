//! The columns whose local times outboxd's own mapping converts to UTC.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, Once};

use super::{Zone, ZoneOffsets, ZoneSetting};

/// The offsets with which a table's local times are converted, by column name.
pub(crate) type ColumnZones = HashMap<String, Arc<ZoneOffsets>>;

/// The columns that a mapping sends. The default has none, so it never causes a query.
#[derive(Debug, Clone, Default)]
pub(crate) struct SentTimes {
    /// The names of the columns, of any type.
    pub(crate) columns: Vec<String>,
    /// Whether the mapping has `*`.
    pub(crate) has_whole_row: bool,
    pub(crate) setting: ZoneSetting,
    /// Limits the warning about a zone that the server cannot name to one per connector.
    pub(crate) unknown_zone_warning: Arc<Once>,
    /// The zones that have been read, which all of a connector's sessions share.
    known: Arc<Mutex<HashMap<Zone, Arc<ZoneOffsets>>>>,
}

impl SentTimes {
    pub(crate) fn new(setting: ZoneSetting) -> Self {
        Self {
            setting,
            ..Self::default()
        }
    }

    pub(crate) fn includes(&self, column: &str) -> bool {
        self.has_whole_row || self.columns.iter().any(|name| name == column)
    }

    /// Returns the zone of a timestamp column that stores none, if the column is sent and is known
    /// not to be in UTC. What other columns suggest is a guess, and changes no value.
    pub(crate) fn zone_of(&self, column: &str, default: Option<&str>) -> Option<Zone> {
        let configured = self.setting.zone_of(column).cloned();
        let zone = configured.or_else(|| Zone::of_column(column, default))?;
        (self.includes(column) && zone != Zone::Utc).then_some(zone)
    }

    /// Returns a zone's offsets. Only the first call [searches](ZoneOffsets::search) for them.
    pub(crate) async fn offsets<E, F>(
        &self,
        zone: &Zone,
        query: impl Fn(Vec<i64>) -> F,
    ) -> Result<Arc<ZoneOffsets>, E>
    where
        F: Future<Output = Result<Vec<i64>, E>>,
    {
        let known = self.known.lock().get(zone).cloned();
        if let Some(offsets) = known {
            return Ok(offsets);
        }

        let offsets = Arc::new(ZoneOffsets::search(query).await?);
        self.known.lock().insert(zone.clone(), Arc::clone(&offsets));
        Ok(offsets)
    }
}
