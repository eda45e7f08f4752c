//! Event filter arguments shared by `audit` and `replay`.

use clap::Args;

use super::timestamp::timestamp_parser;
use crate::relay::Selection;

/// Event filters. An event is selected if it matches all of them.
#[derive(Debug, Args)]
#[group(id = "wanted", required = true, multiple = true)]
pub(in crate::cli) struct EventFilterArgs {
    /// Select all events in the outbox.
    #[arg(long)]
    all: bool,
    /// Select the event with this id. Can be repeated.
    #[arg(long = "id", value_name = "ID")]
    ids: Vec<String>,
    /// Select the events of this aggregate (record key). Can be repeated.
    #[arg(long = "aggregate", value_name = "KEY")]
    aggregates: Vec<String>,
    /// Select events written at or after this time, e.g. 90m, '2 days ago', '2026-03-04 05:06:07' (UTC by
    /// default) or 1772600767000 (as printed by the Kafka CLI tools). PostgreSQL also accepts 'yesterday'.
    #[arg(long, value_name = "TIME", value_parser = timestamp_parser())]
    since: Option<String>,
    /// Select events written before this time.
    #[arg(long, value_name = "TIME", value_parser = timestamp_parser())]
    until: Option<String>,
    /// Select events written by this PostgreSQL transaction or a later one.
    #[arg(long, value_name = "XID")]
    since_xid: Option<u32>,
}

/// Options that modify the event filters.
#[derive(Debug, Args)]
pub(in crate::cli) struct FilterOptions {
    /// Exclude the event with this id. Can be repeated.
    #[arg(long, value_name = "ID")]
    except: Vec<String>,
    /// Column that contains a row's creation time. Defaults to table.field.event.timestamp, or to
    /// the table's only timestamp column, ignoring names such as expires_at and updated_at.
    #[arg(long, value_name = "COLUMN")]
    time_column: Option<String>,
}

impl EventFilterArgs {
    /// Returns whether `--all` was specified.
    pub(in crate::cli) fn is_all(&self) -> bool {
        self.all
    }

    pub(in crate::cli) fn selection(&self, options: &FilterOptions) -> Selection {
        Selection {
            ids: self.ids.clone(),
            aggregates: self.aggregates.clone(),
            except: options.except.clone(),
            since: self.since.clone(),
            until: self.until.clone(),
            since_xid: self.since_xid,
            time_column: options.time_column.clone(),
        }
    }
}
