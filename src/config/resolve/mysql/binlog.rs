//! Resolves the options for reading MySQL's binlog.

use crate::config::BinlogSettings;
use crate::config::options::names::MODE;
use crate::config::reader::ConfigReader;
use crate::config::resolve::{mapping, sinks, source};
use crate::model::{ConnectorClass, DatabaseKind, TableName};
use crate::source::mysql::binlog::columns::ColumnNames;
use crate::source::mysql::binlog::source::BinlogStart;
use crate::source::mysql::options::MySqlOptions;
use crate::source::postgres::SnapshotMode;

const POSITION_TABLE: &str = "outboxd.position.table";
const DEFAULT_POSITION_TABLE: &str = "outboxd_position";

/// Resolves the options. Without valid `options`, it only reports its own problems.
pub(in crate::config::resolve) fn binlog(
    reader: &mut ConfigReader<'_>,
    options: Option<&MySqlOptions>,
) -> Option<BinlogSettings> {
    refuse_mariadb(reader);
    warn_of_topic_naming(reader);
    const SERVER_ID: &str = "database.server.id";
    let server_id = match reader.is_set(SERVER_ID) {
        true => (reader.number(SERVER_ID, 1..=u32::MAX.into())).map(|id| id.try_into().ok()),
        false => Some(None),
    };
    const COLUMN_NAMES: &str = "outboxd.binlog.column.names";
    let fix = "complete the value that the error about the unknown columns gives";
    let column_names = match reader.is_set(COLUMN_NAMES) {
        true => reader.parse_with(COLUMN_NAMES, fix, ColumnNames::parse),
        false => Some(ColumnNames::default()),
    };
    let snapshot_filter = mapping::snapshot_filter(reader, DatabaseKind::MySql);
    let snapshot_order = mapping::column_list(reader, "outboxd.snapshot.order.by");
    let start = start(reader);
    let options = options?;
    Some(BinlogSettings {
        position_table: position_table(reader, options)?,
        server_id: server_id?,
        start: start?,
        column_names: column_names?,
        snapshot_filter,
        snapshot_order,
    })
}

fn refuse_mariadb(reader: &mut ConfigReader<'_>) {
    let class = reader.text(ConnectorClass::KEY);
    if class.and_then(ConnectorClass::find) == Some(ConnectorClass::MARIADB) {
        let message = "outboxd cannot read MariaDB's binlog";
        let fix = format!("set {MODE}=poll to poll the outbox table, or run `outboxd init`");
        reader.problem(ConnectorClass::KEY, message, fix);
    }
}

/// Warns about a class that gives the transforms before the router other topic names.
fn warn_of_topic_naming(reader: &mut ConfigReader<'_>) {
    const KEY: &str = "topic.naming.strategy";
    let class = reader.configured_value(KEY).filter(|it| !it.is_empty());
    if class.is_some_and(|class| class != "io.debezium.schema.DefaultTopicNamingStrategy") {
        let message = "has no effect: predicates and the names of envelopes always use the topic \
                       PREFIX.DATABASE.TABLE";
        reader.warning(KEY, message, "remove this option");
    }
}

fn start(reader: &mut ConfigReader<'_>) -> Option<BinlogStart> {
    let mode = reader.configured_value("snapshot.mode");
    match mode.map(str::to_ascii_lowercase).as_deref() {
        Some("schema_only") => Some(BinlogStart::End),
        Some("schema_only_recovery" | "recovery") => Some(BinlogStart::Refused),
        Some("never") => Some(BinlogStart::Oldest),
        _ => source::snapshot(reader).map(|mode| match mode {
            SnapshotMode::NoData => BinlogStart::End,
            SnapshotMode::Initial => BinlogStart::Snapshot,
            SnapshotMode::WhenNeeded => BinlogStart::SnapshotWhenNeeded,
        }),
    }
}

/// Resolves the table for the position. `Some(None)` selects the offsets topic.
fn position_table(
    reader: &mut ConfigReader<'_>,
    options: &MySqlOptions,
) -> Option<Option<TableName>> {
    let text = match reader.is_set(POSITION_TABLE) {
        true => reader.text(POSITION_TABLE)?,
        false if sinks::capabilities(reader).stores_records => return Some(None),
        false => DEFAULT_POSITION_TABLE,
    };
    let default_database = options.database.as_deref().unwrap_or_default();
    let (schema, name) = text.split_once('.').unwrap_or((default_database, text));
    let [schema, name] = [schema, name].map(|part| part.trim_matches('`').to_owned());
    if schema.is_empty() || name.is_empty() {
        let message = match reader.is_set(POSITION_TABLE) {
            true => "the name is not of the form database.table",
            false => "this option is required, because the sink has no offsets topic",
        };
        let fix = format!("specify a table such as shop.{DEFAULT_POSITION_TABLE}");
        reader.problem(POSITION_TABLE, message, fix);
        return None;
    }
    Some(Some(TableName { schema, name }))
}
