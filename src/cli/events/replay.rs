//! `outboxd replay`: resends events that are still in the outbox.

use std::fmt::Display;
use std::path::PathBuf;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};

use super::filter::{EventFilterArgs, FilterOptions};
use super::records::RecordFormatter;
use crate::cli::config_args::ConfigArgs;
use crate::cli::{
    Exit, connector_info, new_monitor, print_data, print_error, print_line, stop_on_ctrl_c,
    try_block_on,
};
use crate::config::Connector;
use crate::driver;
use crate::model::{Naming, TopicName, quantity};
use crate::relay::{self, EventError, Failure, OwnedRecord};

/// `outboxd replay`
#[derive(Debug, Args)]
pub(in crate::cli) struct ReplayArgs {
    /// Connector configuration file. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connector: Option<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    #[command(flatten)]
    filter: EventFilterArgs,
    #[command(flatten)]
    filter_options: FilterOptions,
    /// Send the events to this topic or exchange instead of their original one.
    #[arg(long, value_name = "TOPIC", value_parser = parse_topic)]
    to_topic: Option<TopicName>,
    /// Give the events new Service Bus message ids, so that duplicate detection does not drop them.
    #[arg(long)]
    new_message_ids: bool,
    /// Send the events. Without this flag, the events are only listed.
    #[arg(long)]
    apply: bool,
    /// Maximum number of events to show.
    #[arg(
        short = 'n',
        value_name = "EVENTS",
        default_value_t = 20,
        conflicts_with = "apply"
    )]
    limit: usize,
}

fn parse_topic(text: &str) -> Result<TopicName, String> {
    // The sink is not known yet. `execute` applies its rules.
    let topic = Naming::ServiceBus.topic(text);
    let topic = topic.or_else(|_| Naming::RabbitMq.topic(text));
    topic.map_err(|error| error.to_string())
}

impl ReplayArgs {
    pub(in crate::cli) fn execute(self) -> Exit {
        let config = match self.sources.load(self.connector.clone()) {
            Ok(loaded) => loaded.config,
            Err(errors) => return print_error(&errors, Exit::Usage),
        };
        let sink = config.sink.capabilities();
        if let Some(topic) = &self.to_topic
            && let Err(error) = sink.naming.topic(topic.as_str())
        {
            return print_error(&format_args!("--to-topic: {error}"), Exit::Usage);
        }
        if self.new_message_ids && !sink.deduplicates_by_message_id {
            let message = "--new-message-ids applies only to Service Bus; omit it";
            return print_error(&message, Exit::Usage);
        }
        try_block_on(self.replay(&config)).unwrap_or_else(|exit| exit)
    }

    async fn replay(&self, config: &Connector) -> Result<Exit, Failure> {
        let selection = self.filter.selection(&self.filter_options);
        let driver = driver::select(config);
        let stored = driver.stored_events();
        let replay = relay::Replay::prepare(&stored, &selection, self.to_topic.as_ref()).await;
        let replay = replay.map_err(|error| selection.explain(error))?;
        let shortfall = replay.find_shortfall(&stored, &selection).await?;

        let exit = Box::pin(self.send_or_list(config, replay)).await?;
        match shortfall {
            Some(reason) => Ok(print_error(&reason, Exit::Failed)),
            None => Ok(exit),
        }
    }

    async fn send_or_list(
        &self,
        config: &Connector,
        mut replay: relay::Replay,
    ) -> Result<Exit, Failure> {
        let total = replay.total();
        if total == 0 {
            let message = "no matching outbox rows; deleted rows cannot be sent again";
            return Ok(print_error(&message, Exit::Failed));
        }
        let sink = config.sink.capabilities();
        if self.new_message_ids {
            replay.use_new_message_ids();
        } else if sink.deduplicates_by_message_id {
            print_line(&format_args!(
                "The events keep their message ids. If duplicate detection is enabled, {} acknowledges \
                  and drops those that it has received within its window; add --new-message-ids to avoid that.",
                sink.name
            ));
        }
        if self.apply {
            return Box::pin(send(config, replay, "sent again", &print_line)).await;
        }
        print_order_note(&replay, &print_line);
        let formatter = RecordFormatter::new(config).await;
        let mut number = 0;
        let mut unsendable = 0;
        let mut on_record = |record: Result<OwnedRecord, String>| {
            number += 1;
            match record {
                Ok(record) => print_data(&formatter.format_record(number, &record, "")),
                Err(reason) => {
                    unsendable += 1;
                    print_line(&format_args!("{number}. cannot be sent: {reason}\n"));
                }
            }
        };
        replay.preview(self.limit, &mut on_record).await?;
        let suffix = if total > self.limit as u64 {
            " in total"
        } else {
            ""
        };
        let exception = if unsendable > 0 {
            format!(", except {unsendable} shown above that cannot be sent")
        } else {
            String::new()
        };
        print_line(&format_args!(
            "{}{suffix} would be sent again{exception}. Nothing was sent; use --apply to send them.",
            format_event_count(total)
        ));
        Ok(Exit::Clean)
    }
}

/// Sends events and reports those that cannot be sent. `verb` is used in the summary, e.g. "sent".
pub(in crate::cli) async fn send(
    config: &Connector,
    replay: relay::Replay,
    verb: &str,
    say: &dyn Fn(&dyn Display),
) -> Result<Exit, Failure> {
    print_order_note(&replay, say);
    let total = replay.total();
    let connector = new_monitor().connector(connector_info(config));
    let stop = stop_on_ctrl_c(config);
    let bar = ProgressBar::new(total);
    if let Ok(style) = ProgressStyle::with_template("{wide_bar} {human_pos}/{human_len} {eta}") {
        bar.set_style(style);
    }
    let mut progress = |sent| bar.set_position(sent);
    let mut rejected_count = 0;
    let mut on_rejected = |error: &EventError| {
        rejected_count += 1;
        bar.suspend(|| print_error(error, Exit::Failed));
    };
    let send_future = replay.deliver(&stop, &connector, &mut progress, &mut on_rejected);
    let sent = Box::pin(send_future).await;
    let unroutable = *sent.as_ref().unwrap_or(&0);
    let acknowledged = bar.position().saturating_sub(unroutable);
    bar.finish_and_clear();
    let summary = format!(
        "{} of {} were {verb} and acknowledged",
        acknowledged,
        format_event_count(total)
    );
    match sent {
        Ok(1..) => Ok(print_error(
            &format_args!(
                "{summary}; no queue received {} (see outboxd.rabbitmq.unroutable)",
                format_event_count(unroutable)
            ),
            Exit::Failed,
        )),
        Ok(0) if rejected_count > 0 => Ok(print_error(
            &format_args!(
                "{summary}; {} cannot be sent (see the errors above)",
                format_event_count(rejected_count)
            ),
            Exit::Failed,
        )),
        Ok(0) => {
            say(&format_args!(
                "{} {verb} and acknowledged. Nothing else was changed.",
                format_event_count(acknowledged)
            ));
            Ok(Exit::Clean)
        }
        Err(Failure::Overdue) => Ok(print_error(
            &format_args!("stopped: {summary}; the remaining events are unchanged"),
            Exit::Failed,
        )),
        Err(error) => {
            print_error(&summary, Exit::Failed);
            Err(error)
        }
    }
}

/// Says so if several events are selected and their order is a guess.
fn print_order_note(replay: &relay::Replay, say: &dyn Fn(&dyn Display)) {
    if let Some(note) = replay.order_note().filter(|_| replay.total() > 1) {
        say(&note);
    }
    if let Some(operations) = replay.operations.describe_others() {
        say(&format_args!(
            "Rows are sent as inserts, which can arrive after {operations} that are made meanwhile. If \
             consumers keep each row's last state, stop the connector while you send them."
        ));
    }
}

pub(in crate::cli) fn format_event_count(count: u64) -> String {
    quantity(count, "event", "events")
}
