//! Resolves the options that determine the records of tables without the event router.

use super::lists::name_filter;
use super::{ConfigReader, schemas};
use crate::config::debezium_version;
use crate::config::origin::Layer;
use crate::config::raw::effect::avro_vendor;
use crate::config::transforms::Transforms;
use crate::convert::{self, FieldNames, Kind, Schema};
use crate::model::name_adjustment::NameAdjustments;
use crate::model::{ChangeOptions, DebeziumVersion, KeyColumns, NameFilter, Operations};
use crate::source::postgres::SourceOptions;

const MESSAGE_LISTS: [&str; 2] = ["message.prefix.include.list", "message.prefix.exclude.list"];

/// Resolves the options. A connector with the router has never depended on them, so it starts
/// although one of them is invalid.
pub(super) fn resolve(
    reader: &mut ConfigReader<'_>,
    transforms: &Transforms,
) -> Option<ChangeOptions> {
    if transforms.sends_changes() {
        return options(reader);
    }

    let (valid, _) = reader.trial(options);
    Some(valid.unwrap_or_else(|| ChangeOptions {
        version: debezium_version::read(reader),
        ..ChangeOptions::default()
    }))
}

pub(super) fn options(reader: &mut ConfigReader<'_>) -> Option<ChangeOptions> {
    let version = debezium_version::read(reader);
    let operations = Operations {
        updates: !is_skipped(reader, "u"),
        deletes: !is_skipped(reader, "d"),
    };

    let has_tombstones = reader.boolean("tombstones.on.delete");
    let key_columns = key_columns(reader, version);
    let placeholder = placeholder(reader, version);
    let includes_unknown_types = reader.boolean("include.unknown.datatypes");
    let skips_unchanged = reader.boolean("skip.messages.without.change");

    // The router's options include these, and report their problems.
    let keys = ["column.include.list", "column.exclude.list"];
    let (columns, _) = reader.trial(|reader| name_filter(reader, keys));
    let (adjustments, _) = reader.trial(|reader| adjustments(reader, version));

    Some(ChangeOptions {
        version,
        database: reader
            .text("database.dbname")
            .unwrap_or_default()
            .to_owned(),
        operations,
        has_tombstones: has_tombstones?,
        key_columns: key_columns?,
        columns: columns?,
        placeholder: placeholder?,
        adjustments: adjustments?,
        includes_unknown_types: includes_unknown_types?,
        skips_unchanged: skips_unchanged? && version >= DebeziumVersion::new(2, 3),
    })
}

/// Makes a connector that can send change events read logical decoding messages too, as Debezium does.
/// Returns `None` if a problem was reported.
pub(super) fn add_messages(
    reader: &mut ConfigReader<'_>,
    source: &mut SourceOptions,
    converters: Option<&convert::Options>,
) -> Option<()> {
    // Beside the router, a pattern may match only outboxes. It must, if no change event can be converted.
    let tables = &source.tables;
    let sends_changes = tables.has_unrouted()
        && tables.has_include_list()
        && (tables.names_unrouted() || converters.is_some_and(accepts_structures));
    if !sends_changes || source.messages.is_some() {
        return Some(());
    }

    let filter = name_filter(reader, MESSAGE_LISTS)?;
    let excludes_all =
        matches!(&filter, NameFilter::Exclude(list) if list.texts().any(|text| text == ".*"));
    source.messages = (!excludes_all).then_some(filter);
    Some(())
}

fn accepts_structures(converters: &convert::Options) -> bool {
    let structure = Schema::required(Kind::Struct([].into()));
    converters.key.check(&structure).is_ok() && converters.value.check(&structure).is_ok()
}

pub(super) fn is_skipped(reader: &ConfigReader<'_>, operation: &str) -> bool {
    let list = reader.text("skipped.operations").unwrap_or_default();
    list.split(',').any(|item| item.trim() == operation)
}

fn key_columns(reader: &mut ConfigReader<'_>, version: DebeziumVersion) -> Option<KeyColumns> {
    const KEY: &str = "message.key.columns";
    if !reader.is_set(KEY) {
        return Some(KeyColumns::default());
    }

    let fix = "specify entries such as public.outbox:tenant,aggregate_id, separated by semicolons";
    reader.parse_with(KEY, fix, |text| KeyColumns::parse(text, version))
}

fn placeholder(reader: &mut ConfigReader<'_>, version: DebeziumVersion) -> Option<String> {
    const OLD_KEY: &str = "toasted.value.placeholder";
    let key = if version.major < 2 && reader.is_set(OLD_KEY) {
        OLD_KEY
    } else {
        "unavailable.value.placeholder"
    };

    let text = reader.text(key)?;
    if text.starts_with("hex:") {
        let message = "a placeholder in hexadecimal is not supported";
        reader.problem(key, message, "specify the placeholder as text");
        return None;
    }
    Some(text.to_owned())
}

/// Debezium 1 adjusts schema names by default, and field names if the connector itself names Avro.
fn adjustments(reader: &mut ConfigReader<'_>, version: DebeziumVersion) -> Option<NameAdjustments> {
    let mut adjustments = schemas::adjustments(reader)?;
    if version.major < 2 && !reader.is_set("schema.name.adjustment.mode") {
        adjustments.schemas = FieldNames::Avro;
    }

    let raw = reader.raw();
    let names_avro = ["key.converter", "value.converter"].into_iter().any(|key| {
        let layer = raw.get(key).map(|entry| entry.origin().layer());
        layer != Some(Layer::Worker) && avro_vendor(raw, key).is_some()
    });
    let is_sanitised = names_avro || reader.boolean("sanitize.field.names") == Some(true);
    if version < DebeziumVersion::new(2, 2) && is_sanitised {
        adjustments.columns = FieldNames::Avro;
    }
    Some(adjustments)
}

/// Returns whether records have Debezium's context headers, which exist since version 3.2.
pub(super) fn has_context_headers(
    reader: &mut ConfigReader<'_>,
    transforms: &Transforms,
) -> Option<bool> {
    const KEY: &str = "extended.headers.enabled";
    if reader.configured_value(KEY).is_some() {
        return reader.boolean(KEY);
    }

    let replaces_debezium = transforms.router_alias().is_some() || transforms.sends_changes();
    Some(replaces_debezium && debezium_version::read(reader) >= DebeziumVersion::new(3, 2))
}

/// Returns the alias of each listed `ExtractNewRecordState`.
pub(super) fn unwrap_aliases<'a>(reader: &ConfigReader<'a>) -> Vec<&'a str> {
    let aliases = reader.text("transforms").unwrap_or_default().split(',');
    let is_unwrap = |alias: &&str| {
        let class = reader.configured_value(&format!("transforms.{alias}.type"));
        class.is_some_and(|class| class.ends_with("ExtractNewRecordState"))
    };
    aliases.map(str::trim).filter(is_unwrap).collect()
}
