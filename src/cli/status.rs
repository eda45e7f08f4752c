//! `outboxd status`: shows the delivery status of any source.

use std::path::PathBuf;

use clap::Args;

use super::config_args::ConfigArgs;
use super::{Exit, Terminal, print_error, print_line, run_command};
use crate::config::Connector;
use crate::driver::{self, CommandError};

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
        run_command(self.print_status(&config))
    }

    async fn print_status(&self, config: &Connector) -> Result<Exit, CommandError> {
        let driver = driver::select(config);
        let summary = driver.status(self.for_upgrade, &Terminal).await?;
        let upgrade = summary.upgrade.filter(|_| self.for_upgrade);
        if self.json {
            print_line(&summary.json);
        } else {
            print_line(&summary.text);
            upgrade.iter().for_each(|upgrade| print_line(&upgrade.text));
        }
        match upgrade.map_or(summary.is_healthy, |upgrade| upgrade.is_safe) {
            true => Ok(Exit::Clean),
            false => Ok(Exit::Failed),
        }
    }
}
