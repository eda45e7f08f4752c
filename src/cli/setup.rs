//! `outboxd setup`: prints or runs the SQL that prepares the database.

mod script;

use std::path::PathBuf;

use clap::Args;

use super::config_args::ConfigArgs;
use super::terminal::Screen;
use super::{Exit, Terminal, print_error, run_command};
use crate::driver::{self, SetupRequest};
use script::Script;

/// `outboxd setup`
#[derive(Debug, Args)]
pub(super) struct SetupArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    /// Connect as a privileged PostgreSQL user, e.g. postgres://user:password@host:port, instead of
    /// the connector's user. If the URL has no password, PGPASSWORD is used.
    #[arg(long = "as", value_name = "URL")]
    url: Option<String>,
    /// Run the SQL instead of printing it (PostgreSQL only).
    #[arg(long)]
    apply: bool,
    /// Hand the replication slot to this connector, although another one that has stopped is on
    /// record. The other one is then refused. If `check` asks about the rows from before the slot, this
    /// answers that they need not be sent.
    #[arg(long)]
    take_over: bool,
    /// Only convert the inactive replication slot from another plug-in, such as decoderbufs, to
    /// pgoutput. Refuses if that would lose an event. If it is interrupted, run it again.
    #[arg(long, requires = "apply", conflicts_with = "take_over")]
    convert_slot: bool,
    /// Send the rows that a lost replication slot may have had, and replace it. Without --apply, only
    /// count those rows. In a database that was built from a dump, send none, and also run the other
    /// steps. If it is interrupted, run it again.
    #[arg(long, conflicts_with_all = ["take_over", "convert_slot"])]
    resume: bool,
}

impl SetupArgs {
    pub(super) fn execute(self) -> Exit {
        let config = match self.sources.load(self.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        let request = SetupRequest {
            login_url: self.url,
            should_apply: self.apply,
            takes_over: self.take_over,
            converts_slot: self.convert_slot,
            resumes: self.resume,
        };
        run_command(async {
            if request.should_apply || request.resumes || Screen::stdout().is_none() {
                driver::set_up(&config, &request, &Terminal).await?;
                return Ok(Exit::Clean);
            }

            let script = Script::default();
            let result = Box::pin(driver::set_up(&config, &request, &script)).await;
            if result.is_ok() {
                script.print_with_summary(config.source().kind().database());
            } else {
                script.print();
            }
            result.map(|()| Exit::Clean)
        })
    }
}
