//! Lists the differences between outboxd and Debezium for a given configuration.

use crate::config::raw::RawConfig;
use crate::config::reader::ConfigReader;
use crate::config::{
    Connector, FirstChange, MySqlSettings, PostgresSettings, Settings, SqlServerSettings,
};
use crate::model::TableKind;
use crate::router::Place;
use crate::source::postgres::{PublicationAutocreate, SnapshotMode};

/// Returns the differences from Debezium's behaviour, one sentence each. Records are otherwise
/// byte-for-byte identical.
pub(super) fn list_differences(config: &Connector, raw: &RawConfig) -> Vec<String> {
    let source = config.source();
    match (config, source.polled()) {
        (Connector::Postgres(config), None) => postgres_differences(config, raw),
        // Polling often replaces a WAL-based connector whose consumers stay the same.
        (Connector::Postgres(config), Some(_)) => record_differences(config).collect(),
        (Connector::SqlServer(config), None) => sql_server_differences(config, raw),
        (Connector::MySql(config), None) => mysql_differences(config, raw),
        // Debezium does not poll, so there is nothing to compare with.
        (_, Some(_)) => Vec::new(),
        (_, None) => vec![format!(
            "The differences for {} have not been listed.",
            source.kind().name()
        )],
    }
}

fn sql_server_differences(config: &SqlServerSettings, raw: &RawConfig) -> Vec<String> {
    let has_topic = config.sink.capabilities().stores_records;
    let condition = match has_topic && raw.get("outboxd.position.table").is_none() {
        true => ", unless that table does not exist",
        false => "",
    };
    let position_message = format!(
        "The delivered position is stored in the table {}, not in Kafka Connect's offsets{condition}.",
        config.capture.kept_in
    );
    let candidates = [
        (true, position_message.as_str()),
        (
            true,
            "If an event cannot be sent, outboxd stops, and resumes automatically once the cause is fixed.",
        ),
        (
            config.capture.first == FirstChange::Oldest,
            "On first startup, outboxd sends the contents of the change tables, whereas Debezium's snapshot sends all rows in the outbox table.",
        ),
        (
            true,
            "outboxd does not write a schema change topic or a schema history.",
        ),
    ];
    filter_applicable(candidates)
        .chain(record_differences(config))
        .collect()
}

fn mysql_differences(config: &MySqlSettings, raw: &RawConfig) -> Vec<String> {
    let position = match &config.capture.position_table {
        Some(table) => format!(
            "The delivered position is stored in the table {table}, not in Kafka Connect's offsets."
        ),
        None => format!(
            "The delivered position is stored in the topic {}, as Debezium's offset with additional fields.",
            config.offsets.position_topic()
        ),
    };
    let schema_changes = raw.get("include.schema.changes");
    let schema_topic = format!(
        "Nothing is sent to the schema change topic {}, to which Debezium sends DDL statements.",
        config.topic_prefix
    );
    let candidates = [
        (true, position.as_str()),
        (
            true,
            "The schema history is neither read nor written: column names come from the catalog. After a migration, Debezium needs snapshot.mode=recovery to take over again.",
        ),
        (
            !schema_changes.is_some_and(|it| it.text().trim().eq_ignore_ascii_case("false")),
            schema_topic.as_str(),
        ),
        (
            true,
            "Unless binlog_row_metadata is FULL, migrations in the backlog of a takeover can stop delivery until a setting names the outbox's columns.",
        ),
        (
            true,
            "An insert that is logged as a statement stops delivery, whereas Debezium loses it with a warning. Rows of an XA transaction that was rolled back are never sent.",
        ),
        (
            true,
            "If an event cannot be sent, outboxd stops, and resumes automatically once the cause is fixed.",
        ),
    ];
    filter_applicable(candidates)
        .chain(record_differences(config))
        .collect()
}

fn filter_applicable<const N: usize>(
    candidates: [(bool, &str); N],
) -> impl Iterator<Item = String> {
    let candidates = candidates.into_iter().filter(|(applies, _)| *applies);
    candidates.map(|(_, text)| text.to_owned())
}

/// Returns the differences in the produced records, which apply to every database.
fn record_differences(config: &Settings) -> impl Iterator<Item = String> {
    let router = &config.router;
    let has_placement = |place| {
        router
            .placements
            .iter()
            .any(|placement| placement.place == place)
    };
    filter_applicable([
        (
            !router.message().is_empty(),
            "Debezium ignores the outboxd.message.* options, so it would send different records.",
        ),
        (
            router.message().trace.is_some(),
            "Trace headers are sent even without an exporter, whereas Debezium sends them only if OpenTelemetry is installed.",
        ),
        (
            config.context_headers.is_some() && config.changes.version.has_run_id(),
            "The four __debezium.context.* headers are sent, as in Debezium 3.4 and later; set extended.headers.enabled=false to omit them if consumers expect the record format of an older version.",
        ),
        (
            !config.null_values,
            "Events are sent to Event Hubs over the Kafka protocol. Headers are included, whereas Debezium Server's sink omits them. Keys are hashed differently and will move to other partitions, so let consumers catch up before switching over.",
        ),
        (
            config.expansion.is_some(),
            "Expanded JSON keeps the values that Debezium drops or rounds, and without schemas, valid JSON is never sent as a string. In Avro, a number that a double would round is a poison event.",
        ),
        (
            has_placement(Place::Envelope),
            "The envelope's schema is derived from each event's payload; Debezium keeps the schema of the first event and fails when it changes.",
        ),
        (
            has_placement(Place::Partition),
            "If an event specifies a partition that does not exist, outboxd stops and reports the event ID; Debezium waits for the partition indefinitely.",
        ),
        (
            router.timestamp_column.is_some(),
            "A timestamp of 0 is sent as 1, because the client library treats 0 as unset.",
        ),
    ])
}

fn postgres_differences(config: &PostgresSettings, raw: &RawConfig) -> Vec<String> {
    let tables = &config.source.tables;
    let is_set = |key: &str| {
        raw.get(key)
            .is_some_and(|entry| !entry.text().trim().is_empty())
    };
    let candidates = [
        (
            true,
            "The slot advances as soon as the broker acknowledges events, and also while the outbox is idle; Debezium lags one transaction behind and needs heartbeats.",
        ),
        (
            config.transactions.is_none(),
            "Kafka Connect and Debezium Server offsets are neither read nor written.",
        ),
        (
            config.transactions.is_some(),
            "Events are delivered exactly once, and the position is stored as Debezium's offset with additional fields. The first snapshot and heartbeats are sent without transactions.",
        ),
        (
            true,
            "If an event cannot be sent, outboxd stops, reports the event's ID and position, and confirms all earlier events; Debezium's task fails permanently. outboxd resumes automatically once the cause is fixed.",
        ),
        (
            tables.names_unrouted(),
            "For tables without the event router, truncates are not sent, and an audit or a replay sends each row as an insert with its present values.",
        ),
        (
            config.source.autocreate == PublicationAutocreate::AllTables
                && !tables.expected_operations().is_inserts_only(),
            "A missing publication is created for the listed tables only, because publishing the updates or deletes of all tables makes them fail on any table without a primary key.",
        ),
        (
            tables.has_router(),
            "An update that does not change the key of an outbox row is never sent, and a TRUNCATE never causes a failure.",
        ),
        (
            config.source.messages.is_none(),
            "Logical decoding messages are not read; Debezium sends them to <topic.prefix>.message, unless they match message.prefix.exclude.list.",
        ),
        (
            config.source.snapshot == SnapshotMode::Initial,
            "Rows that predate the slot are sent once, when the slot is created; Debezium skips the snapshot if it has a stored offset.",
        ),
        (
            config.source.autocreate == PublicationAutocreate::Unsaid,
            "A missing publication is created for the outbox tables only, unless this is a superuser's registered connector with the event router; Debezium's default, all_tables, requires a superuser and publishes every table.",
        ),
        (
            config.source.autocreate == PublicationAutocreate::Filtered,
            "Tables missing from the publication are added before the slot is created, as are new and recreated outboxes later, and tables are never removed; Debezium replaces the publication's table list.",
        ),
        (
            config.heartbeat.is_some(),
            "Heartbeats are sent while the slot is being read, regardless of other traffic, but are not needed to advance the slot. A failed heartbeat or heartbeat.action.query is logged and retried; some of these failures stop Debezium's task.",
        ),
        (
            is_set("signal.data.collection") || is_set("signal.enabled.channels"),
            "Signals are ignored, so incremental snapshots are not available.",
        ),
    ];
    let candidates = filter_applicable(candidates).chain(record_differences(config));
    candidates.chain(table_differences(config)).collect()
}

/// Describes the tables that are listed by name but are not known to be outboxes.
fn table_differences(config: &PostgresSettings) -> Vec<String> {
    // Pattern errors are ignored here; they are reported when the tables are inspected.
    let names = config.source.tables.plain_names().unwrap_or_default();
    let messages = names.into_iter().filter_map(|(name, kind)| match kind {
        TableKind::PassedOver(_) => Some(format!(
            "Table {name} is skipped unless it has the columns of an outbox; Debezium captures it."
        )),
        _ => None,
    });
    messages.collect()
}

/// Reports the tables whose changes Debezium sends unmodified, because they prevent startup.
pub(super) fn check_tables(config: &Connector, reader: &mut ConfigReader<'_>) {
    let Some(config) = config.wal() else {
        return;
    };
    let names = config.source.tables.plain_names().unwrap_or_default();
    let names = names
        .into_iter()
        .filter(|(_, kind)| *kind == TableKind::SentAsItIs);
    let names = Vec::from_iter(names.map(|(name, _)| name));
    let tables = &config.source.tables;
    if let Some(option) = names
        .iter()
        .find_map(|name| tables.unsupported_option(name))
        && tables.has_router()
    {
        let names = Vec::from_iter(names.iter().map(ToString::to_string));
        let message = format!(
            "the event router's predicate does not match {}, so Debezium sends change events; outboxd cannot \
             send them because of {option}, and does not start while such a table exists",
            names.join(", ")
        );
        let remedy = format!(
            "remove the tables from the list, or set outboxd.tables.ignored={} if nothing consumes their changes",
            names.join(",")
        );
        reader.problem("table.include.list", message, remedy);
    }
}
