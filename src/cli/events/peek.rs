//! `outboxd peek`: shows the next events without sending them.

use std::fmt::Display;
use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::path::PathBuf;

use clap::Args;
use serde_json::{Map, Value};

use super::records::RecordFormatter;
use crate::cli::config_args::ConfigArgs;
use crate::cli::{Exit, print_data, print_error, run_command};
use crate::config::Connector;
use crate::driver::{self, CommandError};
use crate::relay::OwnedRecord;
use crate::spelling::spell;

/// `outboxd peek`
#[derive(Debug, Args)]
pub(in crate::cli) struct PeekArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    /// Maximum number of events to show.
    #[arg(short = 'n', value_name = "EVENTS", default_value = "20")]
    limit: NonZeroUsize,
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
        run_command(self.print_events(&config))
    }

    async fn print_events(&self, config: &Connector) -> Result<Exit, CommandError> {
        let formatter = RecordFormatter::new(config).await;
        let mut number = 0;
        let mut on_record = |record: &Result<OwnedRecord, String>, lsn: Option<&dyn Display>| {
            number += 1;
            match self.json {
                true => print_data(&record_to_json(record, lsn, &formatter)),
                false => print_data(&format_record(number, record, lsn, &formatter)),
            }
            match number == self.limit.get() {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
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

/// Formats a record as text. `lsn` is `None` for polled rows, which have no log position.
fn format_record(
    number: usize,
    record: &Result<OwnedRecord, String>,
    lsn: Option<&dyn Display>,
    formatter: &RecordFormatter,
) -> String {
    match record {
        Ok(record) => {
            let suffix = lsn.map_or(String::new(), |lsn| format!(", committed at {lsn}"));
            formatter.format_record(number, record, &suffix)
        }
        Err(reason) => spell(format!("{number}. cannot be sent: {reason}\n")),
    }
}

fn record_to_json(
    record: &Result<OwnedRecord, String>,
    lsn: Option<&dyn Display>,
    formatter: &RecordFormatter,
) -> Value {
    let mut fields = match record {
        Ok(record) => formatter.record_to_json(record),
        Err(reason) => Map::from_iter([("problem".to_owned(), spell(reason.clone()).into())]),
    };
    fields.extend(lsn.map(|lsn| ("lsn".to_owned(), lsn.to_string().into())));
    fields.into()
}
