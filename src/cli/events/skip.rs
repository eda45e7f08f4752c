//! `outboxd skip`: skips a poison event or transaction in the WAL or a change table.

use std::path::PathBuf;

use clap::Args;

use crate::cli::config_args::ConfigArgs;
use crate::cli::{Exit, connector_info, new_monitor, print_error, print_line, stop_on_ctrl_c};
use crate::config::{Connector, OnFatal, PostgresSettings, RelayMode, SqlServerSettings};
use crate::model::Lsn;
use crate::relay::{
    self, ChangeSkipError, ChangeSkipRequest, Failure, RunFailure, SkipRequest as Skipped,
};

/// The event or transaction to skip.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct SkipTarget {
    /// Id of the event to skip, as shown in the error message. Can be repeated for change tables.
    #[arg(long = "id", value_name = "ID")]
    events: Vec<String>,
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
    /// Commit LSN of the event's transaction, as shown in the error message. For change tables, it is
    /// needed only if several pending transactions contain the id.
    #[arg(long, value_name = "LSN")]
    lsn: Option<String>,
    #[command(flatten)]
    target: SkipTarget,
    /// Reason for skipping the event, recorded in the log.
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    reason: String,
}

impl SkipArgs {
    pub(in crate::cli) fn execute(mut self) -> Exit {
        let config = match self.sources.load(self.connector.take()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        match config.mode() {
            RelayMode::Log(config) => self.skip_in_wal(config.clone()),
            RelayMode::Cdc(config) => self.skip_in_change_tables(config.clone()),
            RelayMode::Poll(_) => {
                let message = "the outbox table is polled (outboxd.source.mode=poll), so skip does not apply; \
                    use `outboxd dead discard FILE --id ID --reason TEXT` to discard an event";
                print_error(&message, Exit::Usage)
            }
        }
    }

    fn skip_in_wal(mut self, mut config: PostgresSettings) -> Exit {
        let lsn = self.lsn.and_then(|text| text.parse::<Lsn>().ok());
        let (Some(lsn), 0 | 1) = (lsn, self.target.events.len()) else {
            let message = "for PostgreSQL's WAL, skip requires --lsn with a position such as 0/16B3748, \
                and accepts one --id; take both from the event's error message";
            return print_error(&message, Exit::Usage);
        };
        // The command is interactive: exit on a fatal error so that the user can fix it and retry.
        config.on_fatal = OnFatal::Exit;
        let skip = Skipped {
            lsn,
            event: self.target.events.pop(),
            reason: self.reason,
        };
        match crate::cli::block_on(run_skip(&config, &skip)) {
            Ok(Ok(true)) => {
                print_line(&success_message(&skip));
                Exit::Clean
            }
            Ok(Ok(false)) => print_error(&"stopped before anything was skipped", Exit::Failed),
            Ok(Err(error)) => print_run_error(error),
            Err(error) => print_error(&format_args!("{error:#}"), Exit::Failed),
        }
    }

    fn skip_in_change_tables(self, mut config: SqlServerSettings) -> Exit {
        if self.target.transaction {
            let message =
                "--transaction applies only to PostgreSQL's WAL; give --id for each event to skip";
            return print_error(&message, Exit::Usage);
        }
        let commit = match self.lsn.map(|text| text.parse()).transpose() {
            Ok(commit) => commit,
            Err(error) => {
                let message =
                    format!("--lsn is not valid: {error}; it is optional for change tables");
                return print_error(&message, Exit::Usage);
            }
        };
        config.common.on_fatal = OnFatal::Exit;
        let events = self.target.events.join(", ");
        let request = ChangeSkipRequest {
            events: self.target.events,
            commit,
            reason: self.reason,
        };
        let skip = async {
            let stop = stop_on_ctrl_c(&config);
            let info = connector_info(&Connector::SqlServer(config.clone()));
            relay::skip_changes(&config, &stop, &new_monitor().connector(info), request).await
        };
        match crate::cli::block_on(skip) {
            Ok(Ok(count)) => {
                let unsent = if count == 1 {
                    "event was"
                } else {
                    "events were"
                };
                print_line(&format_args!(
                    "Skipped {events}; {count} {unsent} not sent. All earlier events were delivered, and the \
                     stored position has advanced past the transaction."
                ));
                Exit::Clean
            }
            Ok(Err(ChangeSkipError::Run(error))) => print_run_error(error),
            Ok(Err(error)) => print_error(&error, Exit::Failed),
            Err(error) => print_error(&format_args!("{error:#}"), Exit::Failed),
        }
    }
}

fn print_run_error(error: RunFailure) -> Exit {
    let (error, exit) = match error {
        RunFailure::Preflight(error @ Failure::Skip(_)) => (error, Exit::Failed),
        RunFailure::Preflight(error) => (error, Exit::Preflight),
        RunFailure::Stopped(error) => (error, Exit::Failed),
    };
    print_error(&format_args!("{:#}", anyhow::Error::from(error)), exit)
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
async fn run_skip(config: &PostgresSettings, skip: &Skipped) -> Result<bool, RunFailure> {
    let stop = stop_on_ctrl_c(config);
    let connector = new_monitor().connector(connector_info(&config.clone().into()));
    relay::log::skip(config, &stop, &connector, skip.clone()).await
}
