//! The form in which every source reports its status.

use serde::Serialize;

use super::CommandError;

/// A connector's status, ready to print.
pub(crate) struct Summary {
    pub(crate) text: String,
    pub(crate) json: String,
    pub(crate) is_healthy: bool,
    /// `None` if `--for-upgrade` does not apply to the source.
    pub(crate) upgrade: Option<UpgradeCheck>,
}

/// The result of `--for-upgrade`.
pub(crate) struct UpgradeCheck {
    pub(crate) text: String,
    pub(crate) is_safe: bool,
}

impl Summary {
    pub(super) fn new(
        status: &impl Serialize,
        text: String,
        is_healthy: bool,
        upgrade: Option<UpgradeCheck>,
    ) -> Result<Self, CommandError> {
        let json = serde_json::to_string_pretty(status).map_err(CommandError::failed)?;
        Ok(Self {
            text,
            json,
            is_healthy,
            upgrade,
        })
    }
}
