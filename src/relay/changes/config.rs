//! The view of a configuration that this loop needs.

use std::sync::Arc;

use crate::config::{FirstChange, Settings, SqlServerSettings};
use crate::source::changes::ChangeSource;
use crate::source::sqlserver::ChangeTableSource;

/// The database-independent configuration of a connector that reads a change log.
pub(crate) trait ChangeConfig: Sync {
    fn settings(&self) -> &Settings;

    fn change_source(&self) -> Arc<dyn ChangeSource>;
}

impl ChangeConfig for SqlServerSettings {
    fn settings(&self) -> &Settings {
        self
    }

    fn change_source(&self) -> Arc<dyn ChangeSource> {
        Arc::new(self.change_tables())
    }
}

impl SqlServerSettings {
    pub(crate) fn change_tables(&self) -> ChangeTableSource {
        ChangeTableSource {
            options: self.source.clone(),
            connector: self.name.clone(),
            position_table: self.changes.kept_in.clone(),
            starts_at_oldest: self.changes.first == FirstChange::Oldest,
            poll_interval: self.changes.pause,
        }
    }
}
