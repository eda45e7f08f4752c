//! Parses `ByLogicalTableRouter`, `ToLogicalTopicRouter` and `ExtractTopic`.

use super::options::TransformOptions;
use super::paths::parse_json_path;
use crate::config::debezium_version;
use crate::model::DebeziumVersion;
use crate::model::name_adjustment::{FieldNames, NameAdjustments};
use crate::router::reshape::{
    ExtractTopic, LogicalTableOptions, LogicalTableRouter, NullFields, RecordSide, ReshapeKind,
    TopicSource,
};
use crate::router::{TopicRoute, TopicRouteError};

pub(super) const LOGICAL_TABLE: &[&str] = &[
    "topic.regex",
    "topic.replacement",
    "key.enforce.uniqueness",
    "key.field.name",
    "key.field.regex",
    "key.field.replacement",
    "schema.name.adjustment.mode",
    "logical.table.cache.size",
    "logical.destination.cache.size",
];
pub(super) const LOGICAL_TOPIC: &[&str] = &[
    "topic.regex",
    "topic.replacement",
    "key.enforce.uniqueness",
    "key.field.name",
    "key.field.regex",
    "key.field.replacement",
    "schema.name.adjustment.mode",
    "logical.destination.cache.size",
];
pub(super) const CONFLUENT: &[&str] = &["field", "field.format", SKIP_MISSING];
pub(super) const AIVEN: &[&str] = &["field.name", SKIP_MISSING];

const SKIP_MISSING: &str = "skip.missing.or.null";
const ADJUSTMENTS: [(&str, FieldNames); 3] = [
    ("none", FieldNames::AsTheyAre),
    ("avro", FieldNames::Avro),
    ("avro_unicode", FieldNames::AvroUnicode),
];

pub(super) fn read_logical_table(options: &mut TransformOptions<'_, '_>) -> Option<ReshapeKind> {
    let version = debezium_version::read(options.reader);
    read_logical_router(options, version, "__dbz__physicalTableIdentifier")
}

/// Reads the successor of `ByLogicalTableRouter`, which no version before 3.7 has.
pub(super) fn read_logical_topic(options: &mut TransformOptions<'_, '_>) -> Option<ReshapeKind> {
    read_logical_router(
        options,
        DebeziumVersion::new(3, 7),
        "__dbz__sourceIdentifier",
    )
}

fn read_logical_router(
    options: &mut TransformOptions<'_, '_>,
    version: DebeziumVersion,
    default_key_field: &str,
) -> Option<ReshapeKind> {
    let adjustment = if version < DebeziumVersion::new(2, 0) {
        FieldNames::Avro
    } else {
        FieldNames::AsTheyAre
    };
    let nulls = if version < DebeziumVersion::new(3, 6) {
        NullFields::Default
    } else {
        NullFields::Null
    };

    let adjustment = options.choice("schema.name.adjustment.mode", adjustment, &ADJUSTMENTS);
    let topic = read_route(options, "topic.regex", "topic.replacement");
    let has_key_field = options.flag("key.enforce.uniqueness", true);
    let key_field = options.text("key.field.name").unwrap_or(default_key_field);
    let key_value = match options.text("key.field.regex") {
        Some(_) => Some(read_route(
            options,
            "key.field.regex",
            "key.field.replacement",
        )?),
        None => None,
    };

    let router = LogicalTableRouter::new(LogicalTableOptions {
        topic: topic?,
        key_field: has_key_field?.then(|| key_field.into()),
        key_value,
        adjustments: NameAdjustments {
            schemas: adjustment?,
            ..NameAdjustments::default()
        },
        nulls,
    });
    Some(ReshapeKind::LogicalTable(router))
}

fn read_route(
    options: &mut TransformOptions<'_, '_>,
    regex: &str,
    replacement: &str,
) -> Option<TopicRoute> {
    const REGEX_REMEDY: &str = "specify a Java regular expression";
    const REPLACEMENT_REMEDY: &str =
        "specify the new name, referring to capture groups as $1 or ${name}";

    let pattern = options.required(regex, REGEX_REMEDY);
    let template = options.required(replacement, REPLACEMENT_REMEDY);
    let (name, reason, remedy) = match TopicRoute::new(pattern?, template?) {
        Ok(route) => return Some(route),
        Err(TopicRouteError::Regex(error)) => (regex, error.to_string(), REGEX_REMEDY),
        Err(TopicRouteError::Replacement(error)) => {
            (replacement, error.to_string(), REPLACEMENT_REMEDY)
        }
    };

    let key = options.key(name);
    options.reader.report_invalid(&key, &reason, remedy);
    None
}

/// Reads Confluent's `ExtractTopic`. Without a side, it is `ExtractTopic$Header`.
pub(super) fn read_confluent(
    options: &mut TransformOptions<'_, '_>,
    side: Option<RecordSide>,
) -> Option<ReshapeKind> {
    let is_path = options.choice(
        "field.format",
        false,
        &[("PLAIN", false), ("JSON_PATH", true)],
    )?;
    let source = match (side, options.text("field")) {
        (None, _) if is_path => return options.reject("field.format", "use PLAIN for a header"),
        (None, _) => {
            TopicSource::Header(options.required("field", "specify the header name")?.into())
        }
        (Some(side), Some(field)) if is_path => {
            let Some(path) = parse_json_path(field) else {
                let message = "only a JSONPath that consists of field names is supported";
                return options.refuse("field", message, "specify a path such as $.after.topic");
            };
            TopicSource::Field(side, path)
        }
        (Some(side), field) => TopicSource::Field(side, Vec::from_iter(field.map(str::to_owned))),
    };
    read_extract_topic(options, source)
}

pub(super) fn read_aiven(
    options: &mut TransformOptions<'_, '_>,
    side: RecordSide,
) -> Option<ReshapeKind> {
    let field = options.text("field.name");
    if field.is_some_and(|name| name.contains('.')) {
        let message = "a dot selects a nested field in only some builds of this transform, so the topic is not known";
        let remedy = "use io.confluent.connect.transforms.ExtractTopic, whose field is a name or, with \
                      field.format=JSON_PATH, a path such as $.after.topic";
        return options.refuse("field.name", message, remedy);
    }

    let path = Vec::from_iter(field.map(str::to_owned));
    read_extract_topic(options, TopicSource::Field(side, path))
}

fn read_extract_topic(
    options: &mut TransformOptions<'_, '_>,
    source: TopicSource,
) -> Option<ReshapeKind> {
    Some(ReshapeKind::ExtractTopic(ExtractTopic {
        source,
        is_optional: options.flag(SKIP_MISSING, false)?,
    }))
}
