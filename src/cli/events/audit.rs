//! `outboxd audit`: compares outbox tables with topics and reports missing events.

pub(super) mod progress;
mod report;

use std::fmt::Display;
use std::path::PathBuf;

use clap::Args;

use super::filter::{EventFilterArgs, FilterOptions};
use super::replay::send;
use crate::cli::config_args::ConfigArgs;
use crate::cli::{Exit, print_command_error, print_data, print_error, print_line, try_block_on};
use crate::config::Connector;
use crate::driver::{self, UnlistedReport};
use crate::model::finding::Severity;
use crate::relay::{Audit, AuditAttempt, Gap, Selection, StoredGaps, recovery_command};
use progress::with_progress;
use report::{MissingList, format_counts, to_json};

/// `outboxd audit`
#[derive(Debug, Args)]
pub(in crate::cli) struct AuditArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    #[command(flatten)]
    filter: EventFilterArgs,
    #[command(flatten)]
    filter_options: FilterOptions,
    /// Audit the rows of this gap. With --send, the gap is closed if nothing is unknown.
    #[arg(
        long,
        value_name = "ID",
        group = "wanted",
        conflicts_with_all = ["all", "ids", "aggregates", "since", "until", "since_xid", "except", "time_column"]
    )]
    gap: Option<String>,
    /// Send the missing events after listing them.
    #[arg(long, visible_alias = "apply")]
    send: bool,
    /// Also send the events whose delivery is unknown. This can cause duplicates, and make an old
    /// state the newest on a compacted topic.
    #[arg(long, requires = "send")]
    send_unknown: bool,
    /// Send the missing events even if no row at all has a record, as after a topic was deleted.
    #[arg(long, requires = "send")]
    send_unmatched: bool,
    /// Maximum number of missing events to show.
    #[arg(short = 'n', value_name = "EVENTS", default_value_t = 20)]
    limit: usize,
    /// Write the ids of all missing events to FILE, one per line.
    #[arg(long, value_name = "FILE")]
    ids_to: Option<PathBuf>,
    /// Print the result as one JSON object with stable keys. Any further text goes to standard error.
    #[arg(long)]
    json: bool,
}

impl AuditArgs {
    pub(in crate::cli) fn execute(self) -> Exit {
        let config = match self.sources.load(self.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        try_block_on(self.audit(&config)).unwrap_or_else(|exit| exit)
    }

    async fn audit(&self, config: &Connector) -> anyhow::Result<Exit> {
        let unlisted = driver::check_unlisted_tables(config).await;
        let exit = Box::pin(self.audit_listed_tables(config, &unlisted)).await?;

        // A table without rows hides nothing from an audit.
        for finding in &unlisted.findings {
            if finding.cause.is_some() || finding.severity == Severity::Unknown {
                self.say(&format_args!("\nNot audited: {finding}."));
            }
        }

        let is_incomplete = self.filter.is_all() && !unlisted.tables_with_rows.is_empty();
        Ok(match exit {
            Exit::Clean if is_incomplete => Exit::Failed,
            exit => exit,
        })
    }

    async fn audit_listed_tables(
        &self,
        config: &Connector,
        unlisted: &UnlistedReport,
    ) -> anyhow::Result<Exit> {
        let mut missing = MissingList::new(self.limit, self.ids_to.as_ref())?;
        let driver = driver::select(config);
        if let Some(argument) = &self.gap {
            return match driver.gaps() {
                Ok(stored) => {
                    Box::pin(self.audit_gap(config, stored, argument, missing, unlisted)).await
                }
                Err(error) => Ok(print_command_error(&error)),
            };
        }
        let selection = self.filter.selection(&self.filter_options);
        let mut on_missing = |event| missing.push(event);
        let events = driver.stored_events();
        let history = driver.log_history().await?;
        let is_loss_expected = history.has_gap || self.confirms_loss(&selection);
        let audit = Box::pin(Audit::perform(
            &events,
            &selection,
            history,
            &mut on_missing,
        ));
        let audit = with_progress(audit).await;
        let audit = audit.map_err(|error| selection.explain(error))?;
        if audit.counts.is_empty() {
            missing.finish()?;
            let message = "no outbox row matches, so nothing is proven. Check table.include.list and the filters; \
                           if rows are deleted immediately, use outboxd status to see pending events and gaps";
            return Ok(print_error(&message, Exit::Failed));
        }

        let would_send = self.send && audit.counts.missing > audit.counts.unsendable;
        if would_send
            && !is_loss_expected
            && !with_progress(Box::pin(audit.has_any_match(&events))).await?
        {
            self.print_result(config, &audit, missing, unlisted, None)?;
            let message = "nothing was sent, because no row has a record, and no gap explains that\n\
                           If the events went elsewhere, correct the topic or the brokers in the file.\n\
                           If they are all missing indeed, add --send-unmatched.";
            return Ok(print_error(&message, Exit::Failed));
        }

        self.print_result(config, &audit, missing, unlisted, None)?;
        match (self.repair(config, audit).await?, driver.gaps()) {
            (Exit::Clean, Ok(stored)) if self.filter.is_all() => {
                Box::pin(self.check_open_gaps(config, stored)).await
            }
            (exit, _) => Ok(exit),
        }
    }

    /// Returns whether the arguments say that events are missing. `--since-xid` is from the message about a
    /// lost slot, which has no gap yet.
    fn confirms_loss(&self, selection: &Selection) -> bool {
        let names_events = !selection.ids.is_empty() || selection.since_xid.is_some();
        names_events || self.send_unmatched || self.send_unknown
    }

    fn print_result(
        &self,
        config: &Connector,
        audit: &Audit,
        missing: MissingList,
        unlisted: &UnlistedReport,
        gap: Option<&Gap>,
    ) -> anyhow::Result<()> {
        if self.json {
            let mut json = to_json(&config.name, audit, &missing);
            if let (Some(fields), Some(gap)) = (json.as_object_mut(), gap) {
                fields.insert("gap".to_owned(), serde_json::to_value(gap.period())?);
            }
            if let Some(fields) = json.as_object_mut()
                && !unlisted.tables_with_rows.is_empty()
            {
                let names = unlisted.tables_with_rows.iter().map(ToString::to_string);
                fields.insert("unlisted_tables".to_owned(), names.collect());
            }
            print_data(&json);
        } else {
            print_line(&format_counts(audit, self.filter.is_all(), gap.is_some()));
            missing.print(audit.counts.missing);
        }
        missing.finish()
    }

    /// Sends what the flags ask for.
    async fn repair(&self, config: &Connector, audit: Audit) -> anyhow::Result<Exit> {
        let counts = audit.counts.clone();
        let unknown = counts.unknown_rows();
        let is_unknown_left = unknown > 0 && (!self.send_unknown || audit.has_changed_rows());
        let sent = match self.send_unknown {
            true if counts.missing + unknown > 0 => Some(audit.into_unresolved()),
            _ if self.send && counts.missing > 0 => Some(audit.into_missing()),
            _ => None,
        };
        let exit = match sent {
            Some(events) => Box::pin(send(config, events, "sent", &|text| self.say(text))).await?,
            None if counts.missing > 0 => {
                self.say(&"\nNothing was sent. Use --send to send only the missing events.");
                Exit::Failed
            }
            None => Exit::Clean,
        };
        if unknown > 0 && !self.send_unknown {
            self.say(
                &"\nRows of unknown delivery were not sent. --send --send-unknown sends them too.",
            );
        }
        Ok(match is_unknown_left || counts.dead > 0 {
            true => Exit::Failed,
            false => exit,
        })
    }

    async fn audit_gap(
        &self,
        config: &Connector,
        stored: StoredGaps<'_>,
        argument: &str,
        mut missing: MissingList,
        unlisted: &UnlistedReport,
    ) -> anyhow::Result<Exit> {
        let (gap, is_stored) = stored.find(argument).await?;
        let id = gap.id;
        if !self.json {
            print_line(&format_args!("Gap {id}: {}.\n", gap.describe()));
        }

        let mut on_missing = |event| missing.push(event);
        let attempt = with_progress(Box::pin(stored.audit(&gap, &mut on_missing))).await?;
        let result = match attempt {
            AuditAttempt::Done(result) => *result,
            AuditAttempt::Waiting(reason) => {
                let message = format!("gap {id} cannot be audited yet: {reason}");
                return Ok(print_error(&message, Exit::Failed));
            }
        };
        self.print_result(config, &result.audit, missing, unlisted, Some(&gap))?;

        let exit = self.repair(config, result.audit).await?;
        if let Some(doubt) = result.doubt {
            let close = recovery_command::command(
                config,
                "gaps close",
                &format!("--gap {id} --reason TEXT"),
            );
            self.say(&format_args!(
                "\nEvents without a row may be missing: {doubt}. Only the application's own data can show which \
                 events it wrote. Once that is settled, run: {close}"
            ));
            return Ok(Exit::Failed);
        }
        match exit {
            Exit::Clean if self.send && is_stored => self.close(stored, &gap).await,
            exit => Ok(exit),
        }
    }

    /// Fails unless every open gap is proven, because a gap can contain events that have no row.
    async fn check_open_gaps(
        &self,
        config: &Connector,
        stored: StoredGaps<'_>,
    ) -> anyhow::Result<Exit> {
        let gaps = stored.list().await?;
        let mut exit = Exit::Clean;
        for gap in &gaps.open {
            let attempt = with_progress(Box::pin(stored.audit(gap, &mut drop))).await?;
            let is_proven = matches!(attempt, AuditAttempt::Done(result) if result.is_complete());
            if !is_proven {
                self.say(&format_args!("\n{}", gaps.view(config, gap).description));
            }
            let may_close = self.send && gaps.is_stored;
            if !is_proven || may_close && self.close(stored, gap).await? != Exit::Clean {
                exit = Exit::Failed;
            }
        }
        Ok(exit)
    }

    async fn close(&self, stored: StoredGaps<'_>, gap: &Gap) -> anyhow::Result<Exit> {
        let id = gap.id;
        if !stored.close(gap).await? {
            let message = format!("gap {id} was extended in the meantime; audit it again");
            return Ok(print_error(&message, Exit::Failed));
        }
        self.say(&format_args!("Gap {id} closed."));
        Ok(Exit::Clean)
    }

    fn say(&self, text: &dyn Display) {
        if self.json {
            print_error(&text.to_string().trim_start(), Exit::Clean);
        } else {
            print_line(text);
        }
    }
}
