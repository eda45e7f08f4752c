//! Renders the option table for `outboxd explain --all` and for the pages in docs/reference/.

#[cfg(test)]
pub(super) mod summary;

use crate::config::options::{
    Effect, OptionRow, PropertyStatus, ROWS, Section, Status, source_names,
};
use crate::model::SourceKind::{
    self, Cosmos, MySqlBinlog, MySqlPoll, PostgresLog, PostgresPoll, SqlServerCdc, SqlServerPoll,
};

/// The heading of outboxd's own options that belong to no topic.
const GENERAL_TOPIC: &str = "General";

/// The headings of outboxd's own options, with the words that follow `outboxd.` in their keys.
const TOPICS: [(&str, &[&str]); 8] = [
    (GENERAL_TOPIC, &[]),
    ("Polling", &["poll"]),
    ("Cosmos DB", &["cosmos"]),
    (
        "Records",
        &["message", "topic", "tracing", "apicurio", "debezium"],
    ),
    ("Kafka", &["kafka", "exactly"]),
    ("Service Bus", &["servicebus"]),
    (
        "Connections and tokens",
        &["database", "login", "azure", "aws"],
    ),
    ("HTTP server", &["http", "ready"]),
];

/// Short names for the sets of sources that many options apply to.
const SOURCE_SETS: [(&str, &[SourceKind]); 7] = [
    ("logs", &[PostgresLog, SqlServerCdc, MySqlBinlog]),
    ("polling", &[PostgresPoll, SqlServerPoll, MySqlPoll, Cosmos]),
    ("SQL polling", &[PostgresPoll, SqlServerPoll, MySqlPoll]),
    ("PostgreSQL", &[PostgresLog, PostgresPoll]),
    ("SQL Server", &[SqlServerCdc, SqlServerPoll]),
    ("MySQL", &[MySqlBinlog, MySqlPoll]),
    (
        "SQL databases",
        &[
            PostgresLog,
            PostgresPoll,
            SqlServerCdc,
            SqlServerPoll,
            MySqlBinlog,
            MySqlPoll,
        ],
    ),
];

const SOURCES_LEGEND: &str = "The sources are the logs (PostgreSQL WAL, SQL Server CDC and MySQL binlog), SQL polling of the same three \
     databases, and Cosmos DB, which is also polled. With a source that an option does not apply to, it has no effect and, \
     unless noted otherwise, a non-default value causes a warning.";

const DEBEZIUM_INTRODUCTION: &str = "# Debezium's and Kafka Connect's options\n\nThis list says what outboxd does with each option. `outboxd explain FILE` shows the same \
     for the options in your file. [outboxd's own options](options.md) are listed separately.\n\n\
     The defaults are those of Debezium 3.8, Kafka Connect 4.4 and the \
     Kafka client. In Debezium Server's `application.properties`, the same options are prefixed with `debezium.source.`, \
     `debezium.transforms.`, `debezium.format.` or `debezium.sink.kafka.producer.`.";

/// The sections of Debezium's options, each with its heading and its introduction.
const SECTIONS: [(Section, &str, &str); 6] = [
    (
        Section::Connector,
        "The connector",
        "These options have no prefix.",
    ),
    (
        Section::SqlServer,
        "SQL Server",
        "These options have no prefix and apply only to `io.debezium.connector.sqlserver.SqlServerConnector`.",
    ),
    (
        Section::Router,
        "The outbox event router",
        "Prefix these options with `transforms.<alias>.`.",
    ),
    (
        Section::Converter,
        "Converters",
        "Prefix these options with `key.converter`, `value.converter` or `header.converter`. Most of them belong to the [Avro converters](../sinks/avro.md) of Confluent and Apicurio.",
    ),
    (
        Section::Client,
        "The Kafka producer",
        "Prefix these options with `producer.override.` in a connector file, or with `producer.` in a worker file. Both the Java client's and librdkafka's names are accepted.",
    ),
    (
        Section::Worker,
        "The Kafka Connect worker",
        "Set these options in the file passed with `--worker`.",
    ),
];

/// Returns the reference of all options as Markdown.
pub fn reference() -> String {
    format!("{}\n{}", own_options(), tabulate_debezium_options())
}

/// Returns the page of the options that start with `outboxd.`.
pub(crate) fn own_options() -> String {
    let mut text = format!(
        "# outboxd's options\n\nSet these options in the connector's file or with `--set`. The connection, the tables and the \
         event router are configured with [Debezium's options](debezium-options.md).\n\n{SOURCES_LEGEND}\n"
    );
    for (topic, _) in TOPICS {
        text.push_str(&format!(
            "\n## {topic}\n\n| Option | Default | Sources | Description |\n| --- | --- | --- | --- |\n"
        ));
        let own = ROWS.iter().filter(|row| row.section == Section::Own);
        for row in own.filter(|row| find_topic(row.key) == topic) {
            let [key, default, sources, effects, meaning] = format_cells(row);
            // Nearly all of them are honoured, so only the exceptions are stated.
            let description = match effects.strip_prefix(PropertyStatus::Honoured.label()) {
                Some("") => meaning,
                Some(rest) => format!("{meaning} {}.", rest.trim_start_matches(". ")),
                None => format!("{meaning} Status: {effects}."),
            };
            text.push_str(&format!(
                "| {key} | {default} | {sources} | {description} |\n"
            ));
        }
    }
    text
}

fn find_topic(key: &str) -> &'static str {
    let word = key.split('.').nth(1).unwrap_or_default();
    let topic = TOPICS.iter().find(|(_, words)| words.contains(&word));
    topic.map_or(GENERAL_TOPIC, |(topic, _)| topic)
}

fn name_sources(sources: &[SourceKind]) -> String {
    let set = SOURCE_SETS.iter().find(|(_, set)| *set == sources);
    set.map_or_else(|| source_names(sources), |(name, _)| (*name).to_owned())
}

/// Returns a row for each option of Debezium, Kafka Connect and the Kafka client.
fn tabulate_debezium_options() -> String {
    let mut text = format!("{DEBEZIUM_INTRODUCTION}\n\n{SOURCES_LEGEND}\n");
    for (section, title, intro) in SECTIONS {
        text.push_str(&format!(
            "\n## {title}\n\n{intro}\n\n| Option | Default | Sources | Status | Description |\n| --- | --- | --- | --- | --- |\n"
        ));
        for row in ROWS.iter().filter(|row| row.section == section) {
            text.push_str(&format!("| {} |\n", format_cells(row).join(" | ")));
        }
    }
    text
}

/// Returns an option's key, default, sources, effects and meaning.
fn format_cells(row: &OptionRow) -> [String; 5] {
    let format_code = |text: &str| match text {
        "" => String::new(),
        text => format!("`{text}`"),
    };
    let key = match row.key {
        "" => "(prefix only)".to_owned(),
        key => format_code(key),
    };
    let sources = match row.sources() {
        sources if sources == SourceKind::ALL => "all".to_owned(),
        sources => name_sources(&sources),
    };
    let mut effects = describe_effect(&Effect::Status(row.status));
    for (sources, effect) in row.exceptions() {
        effects.push_str(&format!(
            ". For {}: {}",
            name_sources(&sources),
            describe_effect(effect)
        ));
    }
    if let Some(status) = row.status_without_router {
        let effect = describe_effect(&Effect::Status(status));
        effects.push_str(&format!(". Without the event router: {effect}"));
    }
    let cells = [
        key,
        format_code(row.default),
        sources,
        effects,
        row.meaning.to_owned(),
    ];
    cells.map(|cell| cell.replace('|', "\\|"))
}

fn describe_effect(effect: &Effect) -> String {
    match effect {
        Effect::Status(Status::OnlyDefault(reason)) => {
            format!("only the default value is supported: {reason}")
        }
        Effect::Ignored {
            reason,
            warns_at_default: true,
            ..
        } => format!("ignored, with a warning for any value: {reason}"),
        Effect::Ignored { reason, .. } => format!("ignored with a warning: {reason}"),
        Effect::Status(_) => match effect.classify() {
            (status, reason) if reason.is_empty() => status.label().to_owned(),
            (status, reason) => format!("{}: {reason}", status.label()),
        },
    }
}
