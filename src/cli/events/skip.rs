//! `outboxd skip`: skips a poison event or transaction in the WAL.

use std::path::PathBuf;

use clap::Args;

use super::BLOCKED_CHANGE_FIX;
use crate::cli::config_args::ConfigArgs;
use crate::cli::{Exit, connector_info, new_monitor, print_error, print_line, stop_on_ctrl_c};
use crate::config::{Config, OnFatal, RelayMode};
use crate::model::Lsn;
use crate::relay::{self, RelayError, RunError, SkipRequest as Skipped};

/// The event or transaction to skip.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct SkipTarget {
    /// Id of the event to skip, as shown in the error message.
    #[arg(long = "id", value_name = "ID")]
    event: Option<String>,
    /// Skip the whole transaction. Use this option when PostgreSQL cannot stream the transaction.
    #[arg(long)]
    transaction: bool,
}

/// `outboxd skip`
#[derive(Debug, Args)]
pub(in crate::cli) struct SkipArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    /// Commit LSN of the event's transaction, as shown in the error message.
    #[arg(long, value_name = "LSN")]
    lsn: Lsn,
    #[command(flatten)]
    target: SkipTarget,
    /// Reason for skipping the event, recorded in the log.
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    reason: String,
}

impl SkipArgs {
    pub(in crate::cli) fn execute(self) -> Exit {
        let config = match self.sources.load(self.connector) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        let mut config = match config.mode() {
            RelayMode::Log(config) => config.clone(),
            RelayMode::Cdc(_) => {
                let message = format!(
                    "skip is supported only for the PostgreSQL WAL, but this connector reads change tables. {BLOCKED_CHANGE_FIX}"
                );
                return print_error(&message, Exit::Usage);
            }
            RelayMode::Poll(_) => {
                let message = "the outbox table is polled (outboxd.source.mode=poll), so skip does not apply; \
                    use `outboxd dead discard FILE --id ID --reason TEXT` to discard an event";
                return print_error(&message, Exit::Usage);
            }
        };
        // The command is interactive: exit on a fatal error so that the user can fix it and retry.
        config.on_fatal = OnFatal::Exit;
        let skip = Skipped {
            lsn: self.lsn,
            event: self.target.event,
            reason: self.reason,
        };
        match crate::cli::block_on(run_skip(&config, &skip)) {
            Ok(Ok(true)) => {
                print_line(&success_message(&skip));
                Exit::Clean
            }
            Ok(Ok(false)) => print_error(&"stopped before anything was skipped", Exit::Failed),
            Ok(Err(error)) => {
                let (error, exit) = match error {
                    RunError::Preflight(error @ RelayError::Skip(_)) => (error, Exit::Failed),
                    RunError::Preflight(error) => (error, Exit::Preflight),
                    RunError::Stopped(error) => (error, Exit::Failed),
                };
                print_error(&format_args!("{:#}", anyhow::Error::from(error)), exit)
            }
            Err(error) => print_error(&format_args!("{error:#}"), Exit::Failed),
        }
    }
}

fn success_message(Skipped { lsn, event, .. }: &Skipped) -> String {
    match event {
        Some(event) => format!(
            "Skipped event {event} in the transaction that commits at {lsn}; 1 event was not sent. All earlier \
             events were delivered, and the slot has advanced past the transaction."
        ),
        None => format!(
            "Skipped the transaction that commits at {lsn}: its events were not sent, starting with the one that \
             PostgreSQL could not stream. All earlier transactions were delivered, and the slot has advanced \
             past this one. Events that are still in the outbox table can be sent with outboxd replay."
        ),
    }
}

/// Performs the skip. Returns `false` if it was interrupted by Ctrl-C.
async fn run_skip(config: &Config, skip: &Skipped) -> Result<bool, RunError> {
    let stop = stop_on_ctrl_c(config);
    let connector = new_monitor().connector(connector_info(&config.clone().into()));
    relay::skip(config, &stop, &connector, skip.clone()).await
}
