//! `outboxd dead`: lists, retries and discards the dead rows of a polled outbox.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::json;

use super::records::escape_line;
use crate::cli::config_args::ConnectorArgs;
use crate::cli::{Exit, print_data, print_error, print_line, run_command};
use crate::config::Connector;
use crate::driver::{self, CommandError, DeadRows};
use crate::model::{parse_binary_id, quantity};
use crate::source::poll::{DeadRow, DeadSelection};

/// `outboxd dead`
#[derive(Debug, Args)]
pub(in crate::cli) struct DeadArgs {
    #[command(subcommand)]
    command: DeadCommand,
}

#[derive(Debug, Subcommand)]
enum DeadCommand {
    /// List dead rows with their id, key, last error, attempt count and creation time.
    List(ListArgs),
    /// Make dead rows pending again, so that they are retried.
    ///
    /// A running outboxd picks up the change within 10 s.
    ///
    /// Exit codes: 0 success; 1 row not found; 2 invalid configuration.
    Retry(RetryArgs),
    /// Discard rows permanently, without sending them.
    ///
    /// The rows are marked as processed, and the reason is stored in the error column. With
    /// outboxd.poll.keep.days=0, the rows are deleted instead. Later rows with the same key are
    /// unblocked within 10 s.
    ///
    /// Exit codes: 0 success; 1 row not found, or several tables have its id; 2 invalid configuration.
    Discard(DiscardArgs),
}

#[derive(Debug, Args)]
struct ListArgs {
    #[command(flatten)]
    connector: ConnectorArgs,
    /// Maximum number of rows to show per table.
    #[arg(short = 'n', value_name = "ROWS", default_value_t = 20)]
    limit: usize,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct RetryArgs {
    #[command(flatten)]
    connector: ConnectorArgs,
    #[command(flatten)]
    filter: RowFilter,
}

#[derive(Debug, Args)]
struct DiscardArgs {
    #[command(flatten)]
    connector: ConnectorArgs,
    #[command(flatten)]
    filter: RowFilter,
    /// Reason for discarding the rows, recorded in the log and the error column.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    reason: String,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct RowFilter {
    /// Select the undelivered event with this id, even if it is not dead. Can be repeated.
    #[arg(long = "id", value_name = "ID")]
    ids: Vec<String>,
    /// Select all dead rows.
    #[arg(long)]
    all: bool,
}

impl RowFilter {
    fn selection(&self) -> DeadSelection {
        match self.all {
            true => DeadSelection::All,
            false => DeadSelection::Ids(self.ids.clone()),
        }
    }
}

impl DeadArgs {
    pub(in crate::cli) fn execute(self) -> Exit {
        let connector = match &self.command {
            DeadCommand::List(ListArgs { connector, .. })
            | DeadCommand::Retry(RetryArgs { connector, .. })
            | DeadCommand::Discard(DiscardArgs { connector, .. }) => connector,
        };
        let config = match connector.sources.load(connector.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        run_command(self.dispatch(&config))
    }

    async fn dispatch(&self, config: &Connector) -> Result<Exit, CommandError> {
        let dead_rows = driver::select(config).dead_rows().await?;
        match &self.command {
            DeadCommand::List(args) => list(&dead_rows, args).await,
            DeadCommand::Retry(RetryArgs { filter, .. }) => {
                let rows = dead_rows.retry(&filter.selection()).await?;
                Ok(report_affected(&rows, filter, "queued for retry"))
            }
            DeadCommand::Discard(DiscardArgs { filter, reason, .. }) => {
                let rows = dead_rows.discard(&filter.selection(), reason).await?;
                Ok(report_affected(&rows, filter, "discarded"))
            }
        }
    }
}

async fn list(dead_rows: &DeadRows, args: &ListArgs) -> Result<Exit, CommandError> {
    let mut has_rows = false;
    // Fetch one extra row to detect whether the list is truncated.
    let listing = dead_rows.list(args.limit.saturating_add(1), |table, rows| {
        for row in rows.iter().take(args.limit) {
            print_data(&match args.json {
                true => row_to_json(&table.to_string(), row).to_string(),
                false => format_row(&table.to_string(), row),
            });
        }
        if rows.len() > args.limit {
            print_error(
                &format_args!("{table} has more dead rows; use -n to show them"),
                Exit::Clean,
            );
        }
        has_rows |= !rows.is_empty();
    });
    listing.await?;
    if !has_rows {
        print_error(&"no dead rows", Exit::Clean);
    }
    Ok(Exit::Clean)
}

fn format_row(table: &str, row: &DeadRow) -> String {
    let or_default =
        |text: &Option<String>, default: &str| text.clone().unwrap_or(default.to_owned());
    format!(
        "{} in {table}\n   key      {}\n   attempts {}\n   error    {}\n   written  {}\n",
        escape_line(&row.id),
        escape_line(&or_default(&row.key, "(null)")),
        row.attempts.unwrap_or_default(),
        escape_line(&or_default(&row.error, "see the log")),
        or_default(&row.written, "unknown"),
    )
}

fn row_to_json(table: &str, row: &DeadRow) -> serde_json::Value {
    json!({
        "table": table,
        "id": row.id,
        "key": row.key,
        "attempts": row.attempts,
        "error": row.error,
        "written": row.written,
    })
}

/// Prints the number of affected rows and any requested ids that were not found.
fn report_affected(affected_rows: &[DeadRow], filter: &RowFilter, action: &str) -> Exit {
    let is_affected = |id: &&String| {
        // A binary ID has several spellings.
        let bytes = parse_binary_id(id.as_bytes());
        affected_rows.iter().any(|row| {
            row.id.eq_ignore_ascii_case(id)
                || bytes.is_some() && bytes == parse_binary_id(row.id.as_bytes())
        })
    };
    let missing_ids: Vec<&str> = filter
        .ids
        .iter()
        .filter(|id| !is_affected(id))
        .map(String::as_str)
        .collect();
    print_line(&format_args!(
        "{} {action}.",
        quantity(affected_rows.len(), "row", "rows")
    ));
    if !missing_ids.is_empty() {
        let action = format!(
            "no undelivered row with this id: {}",
            missing_ids.join(", ")
        );
        return print_error(&action, Exit::Failed);
    }
    Exit::Clean
}
