//! `outboxd status`: shows the delivery status of any source.

mod changes;
mod polled;
mod slot;

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use super::config_args::ConfigArgs;
use super::{Exit, block_on, print_error, print_line};
use crate::config::{Connector, RelayMode};

/// `outboxd status`
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    /// Print a single JSON object with stable keys.
    #[arg(long)]
    json: bool,
    /// Check that pg_upgrade will not lose events, i.e. that outboxd is stopped and all events have
    /// been delivered.
    #[arg(long)]
    for_upgrade: bool,
}

impl StatusArgs {
    pub(super) fn execute(self) -> Exit {
        let config = match self.sources.load(self.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        if self.for_upgrade && matches!(config.mode(), RelayMode::Cdc(_)) {
            let message = "--for-upgrade does not apply to SQL Server change tables; run outboxd status \
                           without it to see the pending events";
            return print_error(&message, Exit::Usage);
        }
        let summary = match block_on(Box::pin(summarize(&config))) {
            Ok(Ok(summary)) => summary,
            Ok(Err(error)) => return print_error(&error, Exit::Failed),
            Err(error) => return print_error(&error, Exit::Failed),
        };
        let upgrade = summary.upgrade.filter(|_| self.for_upgrade);
        if self.json {
            print_line(&summary.json);
        } else {
            print_line(&summary.text);
            upgrade.iter().for_each(|upgrade| print_line(&upgrade.text));
        }
        match upgrade.map_or(summary.is_healthy, |upgrade| upgrade.is_safe) {
            true => Exit::Clean,
            false => Exit::Failed,
        }
    }
}

/// A connector's status, ready to print.
pub(super) struct Summary {
    pub(super) text: String,
    json: String,
    is_healthy: bool,
    /// `None` if `--for-upgrade` does not apply to the source.
    upgrade: Option<UpgradeCheck>,
}

/// The result of `--for-upgrade`.
struct UpgradeCheck {
    text: String,
    is_safe: bool,
}

impl Summary {
    fn new(
        status: &impl Serialize,
        text: String,
        is_healthy: bool,
        upgrade: Option<UpgradeCheck>,
    ) -> Result<Self, String> {
        let json = serde_json::to_string_pretty(status).map_err(|error| error.to_string())?;
        Ok(Self {
            text,
            json,
            is_healthy,
            upgrade,
        })
    }
}

/// Queries the database for the connector's status. Errors are returned as user-facing messages.
pub(super) async fn summarize(config: &Connector) -> Result<Summary, String> {
    match config.mode() {
        RelayMode::Log(config) => slot::summarize(config).await,
        RelayMode::Cdc(config) => changes::summarize(config).await,
        RelayMode::Poll(config) => polled::summarize(config).await,
    }
}
