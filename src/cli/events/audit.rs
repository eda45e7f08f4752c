//! `outboxd audit`: compares outbox tables with topics and reports missing events.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;

use clap::Args;

use super::filter::{EventFilterArgs, FilterOptions};
use super::replay::{format_event_count, send};
use crate::cli::config_args::ConfigArgs;
use crate::cli::{Exit, print_error, print_line, try_block_on};
use crate::config::AnyConfig;
use crate::relay::{self, Counts, MissingEvent};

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
    /// Send the missing events after listing them.
    #[arg(long)]
    send: bool,
    /// Maximum number of missing events to show.
    #[arg(short = 'n', value_name = "EVENTS", default_value_t = 20)]
    limit: usize,
    /// Write the ids of all missing events to FILE, one per line.
    #[arg(long, value_name = "FILE")]
    ids_to: Option<PathBuf>,
}

impl AuditArgs {
    pub(in crate::cli) fn execute(self) -> Exit {
        let config = match self.sources.load(self.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        try_block_on(self.audit(&config)).unwrap_or_else(|exit| exit)
    }

    async fn audit(&self, config: &AnyConfig) -> anyhow::Result<Exit> {
        let mut id_writer = match &self.ids_to {
            Some(path) => Some(IdWriter::create(path)?),
            None => None,
        };
        let mut listed_events = Vec::new();
        let mut on_missing = |event: MissingEvent| {
            if let Some(id_writer) = &mut id_writer {
                id_writer.write(&event.id);
            }
            if listed_events.len() < self.limit {
                listed_events.push(event);
            }
        };
        let selection = self.filter.selection(&self.filter_options);
        let audit = relay::Audit::run(config, &selection, &mut on_missing);
        let audit = Box::pin(audit).await?;
        if let Some(id_writer) = id_writer {
            id_writer.finish()?;
        }
        let counts = audit.counts.clone();
        if counts.is_empty() {
            let message = "no matching outbox rows to compare; if rows are deleted immediately, \
                           use outboxd status to see pending events";
            return Ok(print_error(&message, Exit::Clean));
        }
        let topics = audit.topics.iter();
        let topics: Vec<String> = topics
            .map(|(topic, exists)| match exists {
                true => topic.clone(),
                false => format!("{topic} (topic does not exist)"),
            })
            .collect();
        print_line(&format_counts(&counts, &topics, self.filter.is_all()));
        for event in &listed_events {
            print_line(&format_missing_event(event));
        }
        let remaining = counts.missing - listed_events.len() as u64;
        if remaining > 0 {
            print_line(&format_args!(
                "  and {} more; use --ids-to FILE to write all ids",
                format_event_count(remaining)
            ));
        }
        // Sending does not fix dead rows or duplicate ids.
        let exit_if_sent = match counts.dead + counts.same_id {
            0 => Exit::Clean,
            _ => Exit::Failed,
        };
        if counts.missing == 0 {
            return Ok(exit_if_sent);
        }
        if !self.send {
            print_line(&"\nNothing was sent. Use --send to send only the missing events.");
            return Ok(Exit::Failed);
        }
        let send_future = send(config, audit.into_missing(), "sent");
        Ok(match Box::pin(send_future).await? {
            Exit::Clean => exit_if_sent,
            exit => exit,
        })
    }
}

/// Writer for the `--ids-to` file.
struct IdWriter {
    path: PathBuf,
    file: BufWriter<File>,
    error: Option<std::io::Error>,
}

impl IdWriter {
    fn create(path: &PathBuf) -> anyhow::Result<Self> {
        let file = File::create(path).map_err(|error| write_error(path, &error))?;
        Ok(Self {
            path: path.clone(),
            file: BufWriter::new(file),
            error: None,
        })
    }

    fn write(&mut self, id: &str) {
        if self.error.is_none() {
            self.error = writeln!(self.file, "{id}").err();
        }
    }

    fn finish(mut self) -> anyhow::Result<()> {
        let flush_error = self.file.flush().err();
        match self.error.or(flush_error) {
            Some(error) => Err(write_error(&self.path, &error)),
            None => Ok(()),
        }
    }
}

fn write_error(path: &std::path::Path, error: &std::io::Error) -> anyhow::Error {
    anyhow::anyhow!("--ids-to {}: {error}", path.display())
}

fn format_counts(counts: &Counts, topics: &[String], is_all: bool) -> String {
    let Counts {
        delivered,
        repeated,
        dead_letters,
        waiting,
        dead,
        same_id,
        missing,
        unsendable,
        removed,
        left_out,
        unknown,
        without_id,
    } = counts;
    let mut lines = vec![match topics {
        [] => "None of the events in the tables are routed to a topic.".to_owned(),
        topics => format!("Searched {}.", topics.join(", ")),
    }];
    let mut push_line = |name: &str, count: u64, suffix: String| {
        lines.push(format!("{name:<14} {count}{suffix}"));
    };
    let format_subset = |count: &u64, description: &str| match count {
        0 => String::new(),
        count => format!(", {count} of them {description}"),
    };
    push_line(
        "delivered",
        *delivered,
        format_subset(repeated, "more than once"),
    );
    push_line("pending", *waiting, String::new());
    push_line(
        "missing",
        *missing,
        format_subset(unsendable, "cannot be sent"),
    );
    for (name, count, description) in [
        (
            "dead",
            dead,
            "rejected too many times; run outboxd dead list for details",
        ),
        (
            "duplicate id",
            same_id,
            "rows that share an id with another row; audit one table at a time with --set table.include.list=TABLE",
        ),
        (
            "dead letters",
            dead_letters,
            "events found in the dead-letter topic",
        ),
        (
            "unknown",
            removed,
            "older than the topic's retention period; use outboxd replay to resend them unconditionally",
        ),
        (
            "excluded",
            left_out,
            "the configuration produces no record for these rows",
        ),
    ] {
        if *count > 0 {
            push_line(name, *count, format!(": {description}"));
        }
    }
    // With a filter, the records of all unselected rows would be counted here too.
    if is_all && *unknown > 0 {
        let description = ": records from deleted rows or other producers";
        push_line("without a row", *unknown, description.to_owned());
    }
    if is_all && *without_id > 0 {
        push_line(
            "without an id",
            *without_id,
            ": records from other producers".to_owned(),
        );
    }
    lines.join("\n")
}

fn format_missing_event(event: &MissingEvent) -> String {
    let MissingEvent {
        id,
        table,
        written: written_at,
        topic,
    } = event;
    let written_at = written_at.as_ref();
    let written_at = written_at.map_or(String::new(), |written_at| {
        format!(", written {written_at}")
    });
    match topic {
        Ok(topic) => format!("  {id} in {table}{written_at}, for {topic}"),
        Err(reason) => format!("  {id} in {table}{written_at}, cannot be sent: {reason}"),
    }
}
