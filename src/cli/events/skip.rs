//! `outboxd skip`: gives up an event or a transaction that blocks delivery.
//!
//! A running instance skips its own blocker. Otherwise, the command works on the source itself.

use std::path::PathBuf;

use anyhow::anyhow;
use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::cli::config_args::ConfigArgs;
use crate::cli::http_client::http_post;
use crate::cli::verdict::{CommandVerdict, InstanceArgs};
use crate::cli::{
    Exit, connector_info, new_monitor, print_error, print_line, run_command, stop_on_ctrl_c,
};
use crate::config::Connector;
use crate::driver::{self, SkipTarget};
use crate::model::Blocker;
use crate::ops::{SKIP_TIMEOUT, SkipRefusal};
use crate::relay::row_skip::RowSkip;

/// The event or transaction to skip.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct TargetArgs {
    /// Id of the event to skip, as `outboxd status` shows it. Can be repeated for change tables and the binlog.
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
    #[command(flatten)]
    instance: InstanceArgs,
    /// Table of the event, as `outboxd status` shows it. It is needed only if several have the id.
    #[arg(long, value_name = "TABLE", conflicts_with = "transaction")]
    table: Option<String>,
    /// Position of the transaction or gap, as shown in the error message. With --id, it is needed only
    /// if several pending transactions contain the id.
    #[arg(long, visible_alias = "position", value_name = "LSN")]
    lsn: Option<String>,
    #[command(flatten)]
    target: TargetArgs,
    /// Reason for skipping the event, recorded in the log.
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    reason: String,
}

#[derive(Debug, thiserror::Error)]
#[error("nothing was skipped: {0}")]
struct AccessDenied(String);

impl SkipArgs {
    pub(in crate::cli) fn execute(mut self) -> Exit {
        let config = match self.sources.load(self.connector.take()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };

        // A position can name a later event with the same id.
        let id = match (&self.target.events[..], &self.lsn) {
            ([id], None) => Some(id.clone()),
            _ => None,
        };
        let mut other_replica = None;
        if let Some(id) = &id {
            let verdict = self.instance.ask_directly(&config, &self.sources);
            if let Some(exit) = self.skip_in_instance(&config, id, &verdict) {
                return exit;
            }
            other_replica = verdict.other_replica;
        }

        let target = SkipTarget {
            table: self.table,
            position: self.lsn,
            events: (!self.target.transaction).then_some(self.target.events),
            reason: self.reason,
        };
        let exit = run_command(async {
            let stop = stop_on_ctrl_c(&config);
            let status = new_monitor().connector(connector_info(&config));
            let driver = driver::select(&config);
            if let Some(id) = &id {
                let row = RowSkip {
                    id,
                    table: target.table.as_deref(),
                    reason: &target.reason,
                };
                if row.store(&driver.stored_events(), &stop, &status).await? {
                    print_line(&format_args!(
                        "Skipped event {id}. From now on, the snapshot of the existing rows leaves it out."
                    ));
                    return Ok(Exit::Clean);
                }
            }

            print_line(&driver.skip(target, &stop, &status).await?);
            Ok(Exit::Clean)
        });

        match other_replica.filter(|_| exit != Exit::Clean) {
            Some(other) => print_error(
                &format_args!(
                    "replica {other} runs the connector; repeat the command there, or with --http {other}"
                ),
                exit,
            ),
            None => exit,
        }
    }

    /// Has the running instance skip the event. Returns `None` if the command must do that itself.
    fn skip_in_instance(
        &self,
        config: &Connector,
        id: &str,
        verdict: &CommandVerdict,
    ) -> Option<Exit> {
        let blockers = verdict.blockers.iter().map(|blocker| &blocker.event);
        let is_named = |blocker: &&Blocker| {
            blocker.id == id && self.table.iter().all(|table| *table == blocker.table)
        };
        let result = match Vec::from_iter(blockers.filter(is_named))[..] {
            [] if !verdict.is_reading => return None,
            [] => Err(SkipRefusal::NoBlocker.into()),
            [blocker] => self.request(config, &self.instance.address(config)?, blocker),
            _ => Err(anyhow!(
                "nothing was skipped: several blockers have the id {id}; add --table"
            )),
        };

        Some(match result {
            Ok(()) => {
                print_line(&format_args!(
                    "Skipped event {id}; 1 event was not sent. The running instance continues after it."
                ));
                Exit::Clean
            }
            // A failed instance has released its source, so the command needs no access to it.
            Err(error) if error.is::<AccessDenied>() && !verdict.is_reading => return None,
            Err(error) => print_error(&error, Exit::Failed),
        })
    }

    fn request(&self, config: &Connector, address: &str, blocker: &Blocker) -> anyhow::Result<()> {
        let name = utf8_percent_encode(&config.name, NON_ALPHANUMERIC);
        let url = format!("http://{address}/connectors/{name}/skip");
        let body = json!({"id": blocker.id, "table": blocker.table, "reason": self.reason});
        let (code, response) = http_post(&url, &body, &self.sources.environment()?, SKIP_TIMEOUT)?;

        let error: Value = serde_json::from_str(&response).unwrap_or_default();
        let message = error
            .get("message")
            .and_then(Value::as_str)
            .unwrap_or(&response);
        match code {
            204 => Ok(()),
            401 | 403 => Err(AccessDenied(message.to_owned()).into()),
            _ => Err(anyhow!("{message}")),
        }
    }
}
