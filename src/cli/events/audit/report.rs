//! The output of `outboxd audit`.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::cli::events::replay::format_event_count;
use crate::cli::print_line;
use crate::cli::terminal::{Screen, Tone};
use crate::model::quantity;
use crate::relay::{Audit, Counts, MissingEvent};

/// The number of topics that are named in the report.
const MAX_LISTED_TOPICS: usize = 20;

/// The first missing events, and the file for the ids of all of them.
pub(super) struct MissingList {
    events: Vec<MissingEvent>,
    limit: usize,
    id_writer: Option<IdWriter>,
}

impl MissingList {
    pub(super) fn new(limit: usize, ids_to: Option<&PathBuf>) -> anyhow::Result<Self> {
        Ok(Self {
            events: Vec::new(),
            limit,
            id_writer: ids_to.map(IdWriter::create).transpose()?,
        })
    }

    pub(super) fn push(&mut self, event: MissingEvent) {
        if let Some(id_writer) = &mut self.id_writer {
            id_writer.write(&event.id);
        }
        if self.events.len() < self.limit {
            self.events.push(event);
        }
    }

    pub(super) fn print(&self, total: u64) {
        for event in &self.events {
            print_line(&format_missing_event(event));
        }
        if let remaining @ 1.. = total - self.events.len() as u64 {
            print_line(&format_args!(
                "  and {} more; use --ids-to FILE to write all ids",
                format_event_count(remaining)
            ));
        }
    }

    pub(super) fn finish(self) -> anyhow::Result<()> {
        self.id_writer.map_or(Ok(()), IdWriter::finish)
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

pub(super) fn to_json(connector: &str, audit: &Audit, missing: &MissingList) -> Value {
    let counts = &audit.counts;
    let doubts = audit.describe_doubts().into_iter();
    let doubts = doubts.map(|(count, reason)| json!({"count": count, "reason": reason}));
    let events = missing.events.iter().map(|event| {
        json!({
            "id": event.id,
            "table": event.table.to_string(),
            "written": event.written,
            "topic": event.topic.as_ref().ok(),
            "unsendable": event.topic.as_ref().err(),
        })
    });

    let mut report = json!({
        "connector": connector,
        "topics": audit.topics,
        "delivered": counts.delivered,
        "repeated": counts.repeated,
        "pending": counts.waiting,
        "dead": counts.dead,
        "dead_letters": counts.dead_letters,
        "discarded": audit.discarded,
        "excluded": counts.left_out - audit.discarded,
        "missing": counts.missing,
        "missing_events": Vec::from_iter(events),
        "unknown": counts.unknown_rows(),
        "unknown_reasons": Vec::from_iter(doubts),
    });
    if let (Some(fields), Some(operations)) =
        (report.as_object_mut(), audit.unaudited.describe_others())
    {
        fields.insert("not_audited".to_owned(), operations.into());
    }
    report
}

pub(super) fn format_counts(audit: &Audit, is_all: bool, is_gap: bool) -> String {
    let Counts {
        delivered,
        repeated,
        dead_letters,
        waiting,
        dead,
        missing,
        unsendable,
        left_out,
        unknown,
        without_id,
        ..
    } = &audit.counts;
    let topics = audit.topics.iter().map(|(topic, exists)| match exists {
        true => topic.clone(),
        false => format!("{topic} (topic does not exist)"),
    });
    let mut lines = vec![match audit.topics.len() {
        0 => "No topic was searched.".to_owned(),
        1..=MAX_LISTED_TOPICS => format!("Searched {}.", topics.collect::<Vec<_>>().join(", ")),
        count => format!("Searched {count} topics."),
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
    for (count, reason) in audit.describe_doubts() {
        push_line("unknown", count, format!(": {reason}"));
    }
    for (name, count, description) in [
        (
            "dead",
            dead,
            "rejected too many times; run outboxd dead list for details",
        ),
        (
            "dead letters",
            dead_letters,
            "events found in the dead-letter topic",
        ),
        (
            "discarded",
            &audit.discarded,
            "an operator has given these events up, so --send leaves them out",
        ),
        (
            "excluded",
            &(left_out - audit.discarded),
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

    if let Some(operations) = audit.unaudited.describe_others() {
        lines.insert(
            1,
            format!("Only inserts are compared. An audit cannot verify or recover {operations}."),
        );
    }
    if Screen::stdout().is_some() {
        lines.insert(0, format!("{}\n", summarize(&audit.counts, is_gap)));
    }
    lines.join("\n")
}

/// Returns the verdict for a terminal. It speaks only of rows, because a gap can hide other events.
fn summarize(counts: &Counts, is_gap: bool) -> String {
    let problems = [
        (counts.missing, "missing"),
        (counts.dead, "dead"),
        (counts.unknown_rows(), "of unknown delivery"),
    ];
    let problems = problems.into_iter().filter(|(count, _)| *count > 0);
    let problems =
        Vec::from_iter(problems.map(|(count, state)| {
            format!("{} {state}", quantity(count, "event is", "events are"))
        }));

    if !problems.is_empty() {
        Tone::Bad.verdict(&problems.join(", "))
    } else if counts.is_empty() {
        Tone::Neutral.verdict("No row was audited")
    } else if is_gap {
        Tone::Neutral.verdict("No audited row is missing")
    } else {
        Tone::Good.verdict("No audited row is missing")
    }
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
