//! `outboxd find`: traces events from their rows to their topic, partition and offset.

use std::path::PathBuf;

use clap::Args;

use super::records::escape_line;
use super::timestamp::{self, timestamp_parser};
use crate::cli::config_args::ConfigArgs;
use crate::cli::verdict::{InstanceArgs, describe};
use crate::cli::{Exit, print_data, print_error, print_line, try_block_on};
use crate::config::Connector;
use crate::driver;
use crate::model::quantity;
use crate::relay::{Absence, AvroValues, Failure, Selection, Whereabouts, WrittenRow};

/// `outboxd find`
#[derive(Debug, Args)]
pub(in crate::cli) struct FindArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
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
}

impl FindArgs {
    pub(in crate::cli) fn execute(mut self) -> Exit {
        // A single positional argument is an id; the configuration is then located automatically.
        if self.ids.is_empty() && self.aggregates.is_empty() {
            let Some(id) = self.connector.take() else {
                let message = "no event specified: pass an ID or --aggregate KEY";
                return print_error(&message, Exit::Usage);
            };
            self.ids = vec![id.to_string_lossy().into_owned()];
        }
        let config = match self.sources.load(self.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        try_block_on(self.find(&config)).unwrap_or_else(|exit| exit)
    }

    async fn find(&self, config: &Connector) -> Result<Exit, Failure> {
        let selection = Selection {
            ids: self.ids.clone(),
            aggregates: self.aggregates.clone(),
            since: self.since.clone(),
            ..Selection::default()
        };
        let values = Some(AvroValues::new());
        let driver = driver::select(config);
        let stored = driver.stored_events();
        let found = Whereabouts::locate_with_values(&stored, &selection, &self.topics, values);
        let (events, values) = Box::pin(found).await?;
        if events.is_empty() {
            let message = "no matching row or record found (rows excluded by the publication's row filter are \
                           ignored); if the rows have been deleted, use --topic to specify a topic to search";
            return Ok(print_error(&message, Exit::Failed));
        }
        let omitted_count = events.len().saturating_sub(self.limit);
        if omitted_count > 0 {
            print_line(&format_args!(
                "{} omitted; use -n to show more.\n",
                quantity(omitted_count, "earlier event", "earlier events")
            ));
        }
        for event in events.iter().skip(omitted_count) {
            print_data(&format_event(event, &values));
        }
        let is_undelivered = |event: &Whereabouts| {
            event
                .absence
                .is_some_and(|absence| absence != Absence::Waiting)
        };
        let is_pending = |event: &Whereabouts| event.absence == Some(Absence::Waiting);
        let exit = match events.iter().any(is_pending) {
            true => self.print_verdict(config),
            false => Exit::Clean,
        };
        match events.iter().any(is_undelivered) {
            true => Ok(Exit::Failed),
            false => Ok(exit),
        }
    }

    /// Says whether anything holds up pending events.
    fn print_verdict(&self, config: &Connector) -> Exit {
        let verdict = self.instance.ask(config, &self.sources);
        print_line(&verdict.headline());
        verdict.reported().for_each(|it| print_line(&describe(it)));
        verdict.exit()
    }
}

fn format_event(event: &Whereabouts, values: &AvroValues) -> String {
    let row = match &event.row {
        Some(WrittenRow {
            table,
            written: written_at,
        }) => {
            let written_at = written_at.as_ref();
            let written_at = written_at.map_or(String::new(), |written_at| {
                format!(", written {written_at}")
            });
            format!("in {table}{written_at}")
        }
        None => "(row deleted)".to_owned(),
    };
    let mut lines = vec![format!("{} {row}", event.id)];
    for location in &event.places {
        let sent_at = location.timestamp.and_then(timestamp::format_millis);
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
    let reason = event.absence.map(|absence| match absence {
        Absence::Waiting => "is pending",
        Absence::Dead => "was rejected too many times; run outboxd dead list for details",
        Absence::NotKnown => {
            "has no matching record, and its delivery is unknown; run outboxd audit --id ID for the reason"
        }
        Absence::Missing => {
            "is not in any topic and will not be delivered; run outboxd audit for details"
        }
    });
    lines.extend(reason.map(|reason| format!("   {reason}")));
    lines.push(String::new());
    lines.join("\n")
}
