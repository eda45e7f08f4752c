//! `outboxd peek`: shows the next events without sending them.

mod follow;
mod format;
mod writer;

use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use self::follow::FollowLimits;
use self::format::EventFormat;
use super::records::RecordFormatter;
use crate::cli::config_args::ConfigArgs;
use crate::cli::{Exit, print_data, print_error, run_command};
use crate::config::{Connector, parse_duration};
use crate::driver::{self, CommandError};

/// The number of pending events that are shown without `-n`.
const DEFAULT_LIMIT: usize = 20;

/// `outboxd peek`
#[derive(Debug, Args)]
pub(in crate::cli) struct PeekArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    /// Print new events as they are committed, instead of the pending ones. Needs no broker.
    #[arg(short, long)]
    follow: bool,
    /// Maximum number of events to show. Defaults to 20, or to no limit with --follow.
    #[arg(short = 'n', value_name = "EVENTS")]
    limit: Option<NonZeroUsize>,
    /// With --follow, end after listening for this long, e.g. 30s, 2m, or a number of seconds.
    #[arg(long, value_name = "DURATION", requires = "follow", value_parser = parse_timeout)]
    timeout: Option<Duration>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
}

impl PeekArgs {
    pub(in crate::cli) fn execute(self) -> Exit {
        let config = match self.sources.load(self.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        if !self.follow {
            return run_command(self.print_pending(&config));
        }

        let format = EventFormat {
            records: RecordFormatter::without_broker(&config),
            is_json: self.json,
        };
        let limits = FollowLimits {
            count: self.limit,
            timeout: self.timeout,
        };
        run_command(follow::follow(&config, format, limits))
    }

    async fn print_pending(&self, config: &Connector) -> Result<Exit, CommandError> {
        let format = EventFormat {
            records: RecordFormatter::new(config).await,
            is_json: self.json,
        };
        let limit = self.limit.map_or(DEFAULT_LIMIT, NonZeroUsize::get);

        let mut number = 0;
        let mut on_record = |record, position| {
            number += 1;
            print_data(&format.apply(number, &record, position));
            if number == limit {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let driver = driver::select(config);
        driver.peek(&mut on_record).await?;

        if number == 0 {
            print_error(&driver.wording().nothing_pending, Exit::Clean);
        }
        Ok(Exit::Clean)
    }
}

/// Parses a duration with a unit, or a number of seconds.
fn parse_timeout(text: &str) -> Result<Duration, String> {
    let duration = parse_duration(text).or_else(|_| parse_duration(&format!("{text}s")));
    duration.map_err(|_| "expected a positive duration, such as 30s, 2m or 30".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_is_in_seconds_unless_it_has_a_unit() {
        for (text, seconds) in [("30", 30), ("30s", 30), ("2m", 120)] {
            assert_eq!(parse_timeout(text), Ok(Duration::from_secs(seconds)));
        }
        for text in ["", "0", "-1", "1.5", "soon", "5ms"] {
            assert!(parse_timeout(text).is_err(), "{text}");
        }
    }
}
