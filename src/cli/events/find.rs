//! `outboxd find`: shows the state of events and, if the broker can be read, their offsets.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};

use super::audit::progress::with_progress;
use super::records::escape_line;
use super::timestamp::timestamp_parser;
use crate::cli::config_args::ConfigArgs;
use crate::cli::terminal::{Screen, TerminalReport, Tone, escape_controls, render_item};
use crate::cli::verdict::{CommandVerdict, InstanceArgs};
use crate::cli::{Exit, print_data, print_error, print_line, try_block_on};
use crate::config::Connector;
use crate::driver;
use crate::model::{format_millis, quantity, registered_name};
use crate::relay::{
    AvroValues, EventSearch, EventState, Failure, LocatedEvent, Selection, WrittenRow,
};
use crate::spelling::spell;

/// `outboxd find`
#[derive(Debug, Args)]
pub(in crate::cli) struct FindArgs {
    /// Connector configuration file. By default, all connectors of `outboxd run` are searched, and all
    /// arguments are ids.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    /// Ids of the events to find.
    #[arg(value_name = "ID")]
    ids: Vec<String>,
    #[command(flatten)]
    sources: ConfigArgs,
    #[command(flatten)]
    instance: InstanceArgs,
    /// Find events by aggregate (record key) instead of by id. Can be repeated.
    #[arg(long = "aggregate", value_name = "KEY", conflicts_with = "ids")]
    aggregates: Vec<String>,
    /// Only find events written at or after this time. See `outboxd replay` for the format.
    #[arg(long, value_name = "TIME", value_parser = timestamp_parser())]
    since: Option<String>,
    /// Also search this topic. Required if the rows have been deleted. Can be repeated.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Maximum number of events to show. The most recent events are shown.
    #[arg(short = 'n', value_name = "EVENTS", default_value_t = 20)]
    limit: usize,
    /// Print one JSON object with stable keys for each event.
    #[arg(long)]
    json: bool,
}

impl FindArgs {
    pub(in crate::cli) fn execute(mut self) -> Exit {
        if self.aggregates.is_empty() {
            let is_id = |first: &mut PathBuf| self.ids.is_empty() || !names_connector(first);
            if let Some(id) = self.connector.take_if(is_id) {
                self.ids.insert(0, id.to_string_lossy().into_owned());
            }
            if self.ids.is_empty() {
                let message = "no event specified: pass an ID or --aggregate KEY";
                return print_error(&message, Exit::Usage);
            }
        }

        let mut is_found = false;
        let paths = Vec::from_iter(self.connector.clone());
        let exit = self.sources.for_each_connector(paths, |config, is_alone| {
            let verdict = self.instance.ask(config, &self.sources);
            match try_block_on(with_progress(self.search(config, &verdict))) {
                Ok((events, _)) if events.is_empty() => Exit::Clean,
                Ok((events, values)) => {
                    is_found = true;
                    if !is_alone && !self.json {
                        print_line(&format_args!("connector {}\n", config.name));
                    }
                    self.print(config, &events, &values, &verdict);
                    exit_for(&events, &verdict)
                }
                Err(exit) if is_alone => exit,
                Err(exit) => print_error(
                    &format_args!("connector {} was not searched", config.name),
                    exit,
                ),
            }
        });

        if !is_found && exit == Exit::Clean {
            let message = "no matching row or record found (rows that a publication's row filter excludes are \
                           ignored). To search by record key instead of by event id, use --aggregate KEY. If the rows \
                           have been deleted, use --topic to name a topic to search, and `outboxd peek` for the \
                           pending events";
            return print_error(&message, Exit::Failed);
        }
        exit
    }

    async fn search(
        &self,
        config: &Connector,
        verdict: &CommandVerdict,
    ) -> Result<(Vec<LocatedEvent>, AvroValues), Failure> {
        let driver = driver::select(config);
        let search = EventSearch {
            selection: Selection {
                ids: self.ids.clone(),
                aggregates: self.aggregates.clone(),
                since: self.since.clone(),
                ..Selection::default()
            },
            topics: self.topics.clone(),
            history: driver.log_history().await?,
            blockers: verdict
                .blockers
                .iter()
                .map(|blocker| blocker.event.clone())
                .collect(),
            decodes_avro: true,
        };
        let found = Box::pin(search.run(&driver.stored_events())).await;
        found.map_err(|error| search.selection.explain(error))
    }

    fn print(
        &self,
        config: &Connector,
        events: &[LocatedEvent],
        values: &AvroValues,
        verdict: &CommandVerdict,
    ) {
        let omitted_count = events.len().saturating_sub(self.limit);
        let shown = events.iter().skip(omitted_count);
        if self.json {
            return shown.for_each(|event| print_data(&to_json(&config.name, event)));
        }

        let screen = Screen::stdout();
        if let Some(screen) = screen {
            report_states(events, verdict).print(screen);
            print_line(&"");
        }

        if omitted_count > 0 {
            print_line(&format_args!(
                "{} omitted; use -n to show more.\n",
                quantity(omitted_count, "earlier event", "earlier events")
            ));
        }
        for event in shown {
            print_data(&format_event(event, values, screen));
            match (event.state.describe().map(spell), screen) {
                (Some(clause), Some(screen)) => Screen::print(&render_item(screen, 3, &clause)),
                (Some(clause), None) => {
                    print_data(&format_args!("   {}", escape_controls(&clause)))
                }
                (None, _) => {}
            }
            print_data(&"");
        }

        if screen.is_none() && events.iter().any(|event| event.state.is_pending()) {
            print_line(&verdict.headline());
            verdict
                .paragraphs()
                .for_each(|paragraph| print_data(&paragraph));
        }
    }
}

/// Returns whether the first of several arguments is a connector. A misspelt file must not become an id.
fn names_connector(argument: &Path) -> bool {
    let extension = argument.extension().and_then(|text| text.to_str());
    argument.exists()
        || argument.is_absolute()
        || registered_name(argument).is_some()
        || matches!(extension, Some("json" | "properties" | "yaml" | "yml"))
}

/// Builds the opening for a terminal: the number of events in each state, and what they wait for.
fn report_states(events: &[LocatedEvent], verdict: &CommandVerdict) -> TerminalReport {
    let mut counts = BTreeMap::new();
    for event in events {
        *counts.entry(event.state.name()).or_insert(0_usize) += 1;
    }
    let states = Vec::from_iter(
        counts
            .iter()
            .map(|(state, count)| format!("{count} {state}")),
    );

    let is_delivered = |event: &LocatedEvent| matches!(event.state, EventState::Delivered(_));
    let tone = if exit_for(events, verdict) == Exit::Failed {
        Tone::Bad
    } else if events.iter().all(is_delivered) {
        Tone::Good
    } else {
        Tone::Neutral
    };
    let found = quantity(events.len(), "event", "events");
    let mut report = TerminalReport::new(tone, format!("Found {found}: {}", states.join(", ")));

    if events.iter().any(|event| event.state.is_pending()) {
        report.problems.extend(verdict.diagnostics());
        report.details.push(verdict.headline());
    }
    report
}

/// Fails if an event will not be delivered, or may not have been, or waits for a connector that pages.
fn exit_for(events: &[LocatedEvent], verdict: &CommandVerdict) -> Exit {
    let is_failure = |event: &LocatedEvent| match event.state {
        EventState::Dead
        | EventState::Discarded(_)
        | EventState::Missing
        | EventState::Unknown(_) => true,
        _ => event.state.is_pending() && verdict.exit() == Exit::Failed,
    };
    if events.iter().any(is_failure) {
        Exit::Failed
    } else {
        Exit::Clean
    }
}

fn to_json(connector: &str, LocatedEvent { event, state }: &LocatedEvent) -> Value {
    let records = event.places.iter().map(|place| {
        json!({
            "topic": place.topic,
            "partition": place.partition,
            "offset": place.offset,
            "timestamp": place.timestamp,
            "dead_letter": place.is_dead_letter,
        })
    });
    json!({
        "connector": connector,
        "id": event.id,
        "table": event.row.as_ref().map(|row| row.table.to_string()),
        "written": event.row.as_ref().map(|row| &row.written),
        "state": state.name(),
        "evidence": state.describe().map(spell),
        "records": Vec::from_iter(records),
    })
}

/// Formats an event's row and records, without its state.
fn format_event(
    LocatedEvent { event, .. }: &LocatedEvent,
    values: &AvroValues,
    screen: Option<Screen>,
) -> String {
    // A UUID, a table and a time do not fit into one row of a narrow terminal.
    let is_narrow = screen.is_some_and(|screen| screen.width < 100);
    let separator = if is_narrow { "\n   " } else { ", " };
    let row = match &event.row {
        Some(WrittenRow {
            table,
            written: written_at,
        }) => {
            let written_at = written_at.as_ref();
            let written_at = written_at.map_or(String::new(), |written_at| {
                format!("{separator}written {written_at}")
            });
            format!("in {table}{written_at}")
        }
        None => "(row deleted)".to_owned(),
    };
    let mut lines = vec![format!("{} {row}", escape_line(&event.id))];
    for location in &event.places {
        let sent_at = location.timestamp.and_then(format_millis);
        let sent_at = sent_at.map_or(String::new(), |sent_at| format!(", {sent_at}"));
        let kind = match location.is_dead_letter {
            true => "   dead letter in ",
            false => "   ",
        };
        lines.push(format!(
            "{kind}{}, partition {}, offset {}{sent_at}",
            location.topic, location.partition, location.offset
        ));
        let parts = values.get(&(location.topic.clone(), location.partition, location.offset));
        for (name, text) in ["key  ", "value"].iter().zip(parts.into_iter().flatten()) {
            lines.extend((text.as_deref()).map(|it| format!("      {name} {}", escape_line(it))));
        }
    }
    lines.join("\n")
}
