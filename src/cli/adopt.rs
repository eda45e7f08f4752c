//! `outboxd adopt`: checks whether outboxd can take over from Debezium or a polling worker.

mod lines;
mod verdict;
mod worker;

use std::path::PathBuf;

use clap::Args;

use super::config_args::ConfigArgs;
use super::terminal::{Screen, Tone};
use super::{Exit, print_error, print_line, run_command};
use crate::driver::{self, Predecessor, Takeover};

/// `outboxd adopt`
#[derive(Debug, Args)]
pub(super) struct AdoptArgs {
    /// Connector configuration files. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    /// Confirm that the polling worker makes these ids or times anew each time that it sends, e.g.
    /// header.messageId,value.sentAt. The output names those that need it.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    fresh: Vec<String>,
    #[command(flatten)]
    sources: ConfigArgs,
}

impl AdoptArgs {
    /// Checks each connector and returns the highest exit code.
    pub(super) fn execute(self) -> Exit {
        let connectors = match self.sources.connectors(self.connectors) {
            Ok(connectors) => connectors,
            Err(error) => return print_error(&error, Exit::Usage),
        };
        let check = |connector| check_takeover(&self.sources, connector, &self.fresh);
        let exit_codes = connectors.into_iter().map(check);
        exit_codes
            .max_by_key(|exit| *exit as u8)
            .unwrap_or(Exit::Usage)
    }
}

fn check_takeover(sources: &ConfigArgs, connector: PathBuf, fresh: &[String]) -> Exit {
    // A wrong assumption would change the records that consumers receive.
    let config = match sources.load_verified(connector) {
        Ok(loaded) => loaded.config,
        Err(errors) => return print_error(&errors, Exit::Usage),
    };
    run_command(async {
        let takeover = match driver::select(&config).adopt().await? {
            Predecessor::Debezium(takeover) => takeover,
            Predecessor::Worker(mut history, verdict) => {
                for difference in history
                    .tables
                    .iter_mut()
                    .flat_map(|table| &mut table.differences)
                {
                    difference.accept_fresh(fresh);
                }
                return Ok(worker::report(&config, &history, verdict).await);
            }
        };

        let is_terminal = Screen::stdout().is_some();
        if !is_terminal {
            print_line(&takeover.summary);
        }
        let exit = print_verdict(&takeover, is_terminal);
        if is_terminal {
            print_line(&takeover.summary);
        }
        print_line(&takeover.steps);
        Ok(exit)
    })
}

/// Prints whether the takeover is safe, and lists any blockers.
fn print_verdict(
    Takeover {
        blockers, warning, ..
    }: &Takeover,
    is_terminal: bool,
) -> Exit {
    let mark = |tone: Tone| if is_terminal { tone.mark() } else { "" };
    if blockers.is_empty() {
        let separator = if is_terminal { '\n' } else { ' ' };
        let mark = mark(Tone::Good);
        print_line(&format_args!(
            "{mark}Taking over is safe.{separator}{warning}\n"
        ));
        return Exit::Clean;
    }

    print_line(&format_args!("{}Taking over is NOT safe:", mark(Tone::Bad)));
    blockers
        .iter()
        .for_each(|reason| print_line(&format_args!("- {reason}")));
    print_line(&"");
    Exit::Failed
}
