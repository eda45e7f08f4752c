//! The view of a configuration that this loop needs.

use std::sync::Arc;

use crate::config::Settings;
use crate::source::changes::ChangeSource;

/// The database-independent configuration of a connector that reads a change log.
pub(crate) trait ChangeConfig: Sync {
    fn settings(&self) -> &Settings;

    fn change_source(&self) -> Arc<dyn ChangeSource>;
}
