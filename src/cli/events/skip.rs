//! `outboxd skip`: skips a poison event or transaction in the WAL or a change log.

use std::path::PathBuf;

use clap::Args;

use crate::cli::config_args::ConfigArgs;
use crate::cli::{
    Exit, connector_info, new_monitor, print_error, print_line, run_command, stop_on_ctrl_c,
};
use crate::driver::{self, SkipTarget};

/// The event or transaction to skip.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct TargetArgs {
    /// Id of the event to skip, as shown in the error message. Can be repeated for change tables and the binlog.
    #[arg(long = "id", value_name = "ID")]
    events: Vec<String>,
    /// Skip a transaction that cannot be read, or a gap in the binlog or the change tables. In those
    /// logs, it also skips the pending transactions that are unreadable for the same reason, and stores
    /// one gap for all. Use this option only with the position from the error message.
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
    /// Position of the transaction or gap, as shown in the error message. With --id for change tables
    /// and the binlog, it is needed only if several pending transactions contain the id.
    #[arg(long, visible_alias = "position", value_name = "LSN")]
    lsn: Option<String>,
    #[command(flatten)]
    target: TargetArgs,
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
        let target = SkipTarget {
            position: self.lsn,
            events: (!self.target.transaction).then_some(self.target.events),
            reason: self.reason,
        };
        run_command(async {
            let stop = stop_on_ctrl_c(&config);
            let status = new_monitor().connector(connector_info(&config));
            let driver = driver::select(&config);
            print_line(&driver.skip(target, &stop, &status).await?);
            Ok(Exit::Clean)
        })
    }
}
