//! Resolves the options of the outbox event router.

use super::ConfigReader;
use super::lists::name_filter;
use crate::config::options::names::MODE;
use crate::config::own_mapping::is_router_optional;
use crate::convert::{EmptyArrays, Expansion, NullMembers};
use crate::router::{
    AutoDetect, MissingColumn, OnUpdate, Place, RouterSettings, TopicRoute, TopicRouteError,
    parse_placements,
};

/// Resolves the routing options from the keys under the event router's alias.
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    alias: Option<&str>,
) -> Option<RouterSettings> {
    let is_native = reader.configured_value(MODE).is_some();
    let Some(alias) = alias else {
        let columns = name_filter(reader, ["column.include.list", "column.exclude.list"]);
        return is_router_optional(reader).then_some(RouterSettings {
            columns: columns?,
            unnamed: AutoDetect::ALL,
            ..RouterSettings::default()
        });
    };
    let key = |name: &str| format!("transforms.{alias}.{name}");
    let id_column = column(reader, &key("table.field.event.id"));
    let key_column = column(reader, &key("table.field.event.key"));
    let payload_column = column(reader, &key("table.field.event.payload"));
    let route_column = column(reader, &key("route.by.field"));
    let route = topic_route(
        reader,
        &key("route.topic.regex"),
        &key("route.topic.replacement"),
    );
    let placement = key("table.fields.additional.placement");
    let placements = match reader.configured_value(&placement) {
        None if reader.has_no_error(&placement) => Some(Vec::new()),
        None => None,
        Some(text) => parse_placements(text)
            .map_err(|error| {
                reader.report_invalid(
                    &placement,
                    &error,
                    "each entry must be column:header, column:envelope or column:partition, optionally \
                     followed by :alias",
                )
            })
            .ok(),
    };
    let missing_column = missing_column(
        reader,
        &key("table.field.additional.missing"),
        &key("table.fields.additional.error.on.missing"),
    );
    let on_update = reader.choice(
        &key("table.op.invalid.behavior"),
        &[
            ("warn", Ok(OnUpdate::Warn)),
            ("error", Ok(OnUpdate::Error)),
            ("fatal", Ok(OnUpdate::Fatal)),
        ],
    );
    let timestamp_column = optional_column(reader, &key("table.field.event.timestamp"));
    let version_column = optional_column(reader, &key("table.field.event.schema.version"));
    let tombstone_on_empty = reader.boolean(&key("route.tombstone.on.empty.payload"));
    let columns = name_filter(reader, ["column.include.list", "column.exclude.list"]);
    let updates_skipped = skips_updates(reader);
    let should_detect = |name: &str| is_native && reader.configured_value(&key(name)).is_none();
    let auto_detect = AutoDetect {
        id: should_detect("table.field.event.id"),
        key: should_detect("table.field.event.key"),
        payload: should_detect("table.field.event.payload"),
        route: should_detect("route.by.field"),
        event_type: should_detect("table.fields.additional.placement"),
    };
    Some(RouterSettings {
        id_column: id_column?,
        key_column: key_column?,
        payload_column: payload_column?,
        route_column: route_column?,
        route: route?,
        placements: placements?,
        timestamp_column,
        version_column,
        tombstone_on_empty: tombstone_on_empty?,
        columns: columns?,
        missing_column: missing_column?,
        on_update: if updates_skipped? {
            OnUpdate::Warn
        } else {
            on_update?
        },
        unnamed: auto_detect,
        message: Default::default(),
    })
}

/// Returns the options of a connector that sends change events, which names no column.
pub(super) fn absent(reader: &mut ConfigReader<'_>) -> Option<RouterSettings> {
    let columns = name_filter(reader, ["column.include.list", "column.exclude.list"]);
    skips_updates(reader)?;
    Some(RouterSettings {
        columns: columns?,
        ..RouterSettings::default()
    })
}

fn column(reader: &mut ConfigReader<'_>, key: &str) -> Option<String> {
    if reader.configured_value(key) == Some("") {
        reader.problem(
            key,
            "the value is empty",
            "specify a column name, or remove this option to use the default",
        );
        return None;
    }
    reader.text(key).map(str::to_owned)
}

/// Returns the column name, or `None` if it is unset or empty (`EventRouterDelegate.configure`).
fn optional_column(reader: &mut ConfigReader<'_>, key: &str) -> Option<String> {
    let name = reader
        .configured_value(key)
        .filter(|name| !name.is_empty())?;
    Some(name.to_owned())
}

/// Resolves JSON payload expansion. Returns `None` on error and `Some(None)` if it is disabled.
pub(super) fn expansion(
    reader: &mut ConfigReader<'_>,
    alias: Option<&str>,
) -> Option<Option<Expansion>> {
    let Some(alias) = alias else {
        return Some(None);
    };
    let key = |name: &str| format!("transforms.{alias}.{name}");
    let is_enabled = reader.boolean(&key("table.expand.json.payload"));
    let null_members = reader.choice(
        &key("table.json.payload.null.behavior"),
        &[
            ("ignore", Ok(NullMembers::Ignore)),
            ("optional_bytes", Ok(NullMembers::OptionalBytes)),
        ],
    );
    let empty_arrays = reader.choice(
        &key("table.json.payload.empty.array.behavior"),
        &[
            ("ignore", Ok(EmptyArrays::Ignore)),
            ("optional_string", Ok(EmptyArrays::OptionalString)),
        ],
    );
    let field_names = super::schemas::adjustment(reader, &key("field.name.adjustment.mode"));
    let expansion = Expansion {
        null_members: null_members?,
        empty_arrays: empty_arrays?,
        field_names: field_names?,
    };
    Some(is_enabled?.then_some(expansion))
}

fn topic_route(
    reader: &mut ConfigReader<'_>,
    regex: &str,
    replacement: &str,
) -> Option<TopicRoute> {
    match TopicRoute::new(reader.text(regex)?, reader.text(replacement)?) {
        Ok(route) => Some(route),
        Err(TopicRouteError::Regex(error)) => {
            reader.report_invalid(regex, &error, "expected a Java regular expression");
            None
        }
        Err(TopicRouteError::Replacement(error)) => {
            if let Some(name) = find_variable(reader, regex, replacement) {
                let message = match reader.variable(name) {
                    None if !reader.raw().is_submitted(replacement) => {
                        format!("the environment variable {name} is not set")
                    }
                    _ => format!("${name} is not expanded here"),
                };
                let remedy = format!("refer to the variable as ${{env:{name}}}, or use its value");
                reader.problem(replacement, message, remedy);
                return None;
            }
            reader.report_invalid(
                replacement,
                &error,
                "the replacement can refer to groups of route.topic.regex as ${name} or $1, but script \
                 variables must be expanded first, for example with envsubst",
            );
            None
        }
    }
}

/// Returns the first upper-case `$NAME` or `${NAME}` in the replacement that is not a group.
fn find_variable<'a>(reader: &ConfigReader<'a>, regex: &str, replacement: &str) -> Option<&'a str> {
    let pattern = reader.text(regex)?;
    let text = reader
        .text(replacement)
        .filter(|_| !reader.is_hidden(replacement))?;
    text.split('$').skip(1).find_map(|part| {
        let part = part.strip_prefix('{').unwrap_or(part);
        let name = part
            .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
            .next()?;
        let is_variable = name.starts_with(|c: char| c.is_ascii_uppercase())
            && !name.contains(|c: char| c.is_ascii_lowercase());
        (is_variable && !pattern.contains(&format!("(?<{name}>"))).then_some(name)
    })
}

/// Resolves the missing-column policy. Debezium 3.6 renamed the option and dropped the old name;
/// outboxd accepts both.
fn missing_column(
    reader: &mut ConfigReader<'_>,
    new_key: &str,
    old_key: &str,
) -> Option<MissingColumn> {
    let new_value = reader.choice(
        new_key,
        &[
            ("error", Ok(MissingColumn::Error)),
            ("ignore", Ok(MissingColumn::Ignore)),
        ],
    );
    let old_value = reader.choice(
        old_key,
        &[
            ("true", Ok(MissingColumn::Error)),
            ("false", Ok(MissingColumn::Ignore)),
        ],
    );
    let both_set =
        reader.configured_value(new_key).is_some() && reader.configured_value(old_key).is_some();
    if both_set && new_value.is_some() && old_value.is_some() && new_value != old_value {
        reader.problem(
            old_key,
            format!("this option conflicts with {new_key}"),
            "remove it",
        );
        return None;
    }
    if reader.configured_value(old_key).is_some() {
        old_value
    } else {
        new_value
    }
}

/// Returns whether the connector skips updates, in which case they never reach the router.
fn skips_updates(reader: &mut ConfigReader<'_>) -> Option<bool> {
    const KEY: &str = "skipped.operations";
    let mut skips_updates = false;
    for operation in reader.text(KEY)?.split(',').map(str::trim) {
        match operation {
            "u" => skips_updates = true,
            "d" | "t" | "none" => {}
            "c" => {
                reader.problem(
                    KEY,
                    "skipping inserts would skip all outbox events",
                    "remove c from the list",
                );
                return None;
            }
            _ => {
                let message = format!(
                    "{} is not a valid list of operations",
                    reader.display_value(KEY)
                );
                reader.problem(KEY, message, "use u, d, t or none");
                return None;
            }
        }
    }
    Some(skips_updates)
}

/// Drops the partition and timestamp settings, because Debezium Server's Kafka sink ignores both
/// (`KafkaChangeConsumer`).
pub(super) fn apply_server_sink_limits(
    reader: &mut ConfigReader<'_>,
    alias: &str,
    options: &mut RouterSettings,
    routes_by_partition_id: bool,
) {
    let key = |name: &str| format!("transforms.{alias}.{name}");
    let fix = "remove it, because it is honoured only in a Kafka Connect connector file";
    let original_len = options.placements.len();
    options
        .placements
        .retain(|placement| routes_by_partition_id || placement.place != Place::Partition);
    if options.placements.len() < original_len {
        let message = "the partition placement has no effect, matching the behaviour of Debezium Server's sink";
        reader.warning(&key("table.fields.additional.placement"), message, fix);
    }
    if options.timestamp_column.take().is_some() {
        let message = "this option has no effect, matching the behaviour of Debezium Server's sink";
        reader.warning(&key("table.field.event.timestamp"), message, fix);
    }
}
