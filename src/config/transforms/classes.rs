//! Reads one transform according to its class.

use std::sync::Arc;

use super::reshape;
use crate::config::reader::ConfigReader;
use crate::config::report::ConfigReport;
use crate::model::SchemaMetadata;
use crate::router::{SetSchemaMetadata, TopicRoute, TopicRouteError, Transform};

pub(super) const EVENT_ROUTER: &str = "io.debezium.transforms.outbox.EventRouter";
const INSERT_HEADER: &str = "org.apache.kafka.connect.transforms.InsertHeader";
const DROP_HEADERS: &str = "org.apache.kafka.connect.transforms.DropHeaders";
const REGEX_ROUTER: &str = "org.apache.kafka.connect.transforms.RegexRouter";
pub(super) const DECODE_MESSAGE: &str =
    "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent";
pub(super) const ACTIVATE_TRACING: &str = "io.debezium.transforms.tracing.ActivateTracingSpan";
const FILTER: &str = "org.apache.kafka.connect.transforms.Filter";
const SET_KEY_METADATA: &str = "org.apache.kafka.connect.transforms.SetSchemaMetadata$Key";
const SET_VALUE_METADATA: &str = "org.apache.kafka.connect.transforms.SetSchemaMetadata$Value";
pub(super) const UNWRAP: &str = "io.debezium.transforms.ExtractNewRecordState";
/// outboxd does not run these transforms' scripts, but honours their `topic.regex` option.
pub(super) const SCRIPTED_FILTER: &str = "io.debezium.transforms.Filter";
pub(super) const SCRIPTED_ROUTER: &str = "io.debezium.transforms.ContentBasedRouter";
/// The only `delete.tombstone.handling.mode` that preserves records with a null value.
const KEEP_TOMBSTONES_MODE: &str = "rewrite-with-tombstone";

/// The options that each transform accepts in addition to its class.
const INSERT_HEADER_KEYS: &[&str] = &["header", "value.literal"];
const DROP_HEADERS_KEYS: &[&str] = &["headers"];
const REGEX_ROUTER_KEYS: &[&str] = &["regex", "replacement"];
const METADATA_KEYS: &[&str] = &["schema.name", "schema.version", "replace.null.with.default"];
const DECODE_MESSAGE_KEYS: &[&str] = &["fields.null.include"];

/// The options that a transform accepts, or `None` if they are not checked.
pub(super) type KnownOptions = Option<&'static [&'static str]>;

/// An entry of `transforms`.
pub(super) struct ListedTransform<'a> {
    pub(super) alias: &'a str,
    pub(super) class: &'a str,
    pub(super) has_predicate: bool,
    /// Whether the connector has an event router, whose events need not concern this transform.
    pub(super) is_beside_router: bool,
}

impl ListedTransform<'_> {
    /// Returns the transform, or `None` if a problem was reported, and the options that it accepts.
    pub(super) fn read(&self, reader: &mut ConfigReader<'_>) -> (Option<Transform>, KnownOptions) {
        let full_key = |name: &str| self.key(name);
        let (transform, keys): (_, &'static [&'static str]) = match self.class {
            INSERT_HEADER => (read_insert_header(reader, &full_key), INSERT_HEADER_KEYS),
            DROP_HEADERS => (read_drop_headers(reader, &full_key), DROP_HEADERS_KEYS),
            REGEX_ROUTER => (read_regex_router(reader, &full_key), REGEX_ROUTER_KEYS),
            DECODE_MESSAGE => (Some(Transform::DecodeMessage), DECODE_MESSAGE_KEYS),
            FILTER if self.has_predicate => (Some(Transform::Filter), &[]),
            FILTER => {
                let message = "without a predicate, this transform drops every record";
                reader.problem(&self.key("type"), message, "configure a predicate");
                (None, &[])
            }
            _ if self.is_beside_router && (self.has_predicate || self.class == UNWRAP) => {
                return (self.read_leniently(reader), None);
            }
            _ => return self.read_strictly(reader),
        };
        (transform, Some(keys))
    }

    /// Reads a transform that may be meant for records that outboxd never sends. Its options are then
    /// no reason to refuse the file.
    fn read_leniently(&self, reader: &mut ConfigReader<'_>) -> Option<Transform> {
        let mut trial = ConfigReport::default();
        self.read_strictly(&mut ConfigReader::new(reader.raw(), &mut trial));
        let Some(problem) = trial.problems().first() else {
            return self.read_strictly(reader).0;
        };

        let message = format!(
            "this transform cannot be applied to any table: {}",
            problem.what
        );
        reader.warning(&self.key("type"), message, problem.remedy.clone());
        if self.class != UNWRAP {
            return Some(Transform::Unsupported);
        }

        let mode = reader.configured_value(&self.key("delete.tombstone.handling.mode"));
        let drops_nulls = !mode.is_some_and(|mode| mode.eq_ignore_ascii_case(KEEP_TOMBSTONES_MODE));
        Some(Transform::UnsupportedUnwrap { drops_nulls })
    }

    /// Reads a transform of keys or values, or one of an unknown class.
    fn read_strictly(&self, reader: &mut ConfigReader<'_>) -> (Option<Transform>, KnownOptions) {
        if let SET_KEY_METADATA | SET_VALUE_METADATA = self.class {
            let metadata = read_metadata(reader, &|name| self.key(name));
            let is_key = self.class == SET_KEY_METADATA;
            let transform = metadata.map(|metadata| SetSchemaMetadata::new(is_key, metadata));
            return (transform.map(Transform::SetMetadata), Some(METADATA_KEYS));
        }
        if let Some((transform, keys)) = reshape::read(reader, self.alias, self.class) {
            return (transform.map(Transform::Reshape), Some(keys));
        }
        if self.has_predicate {
            return (Some(Transform::Unsupported), None);
        }

        let key = self.key("type");
        let message = format!(
            "the transform {} is not supported",
            reader.display_value(&key)
        );
        if lacks_side(self.class) {
            let remedy = "end the class with $Key or $Value; a shell removes that suffix from double quotes and \
                          from a here-document, so use single quotes or <<'EOF'";
            reader.problem(&key, message, remedy);
            return (None, None);
        }

        let remedy = format!(
            "removing it can change topics or records, so keep this connector on Debezium or, if the consumers can \
             change, remove {} from transforms; the supported transforms are \
             {EVENT_ROUTER}, ExtractNewRecordState, ByLogicalTableRouter, ToLogicalTopicRouter, \
             PartitionRouting, DecodeLogicalDecodingMessageContent, one ActivateTracingSpan, InsertHeader, \
             DropHeaders, HeaderFrom, RegexRouter, Filter, SetSchemaMetadata, ExtractField, HoistField, InsertField, \
             ReplaceField, ValueToKey and ExtractTopic; any other transform requires a predicate that excludes \
             outbox events",
            self.alias
        );
        reader.problem(&key, message, remedy);
        (None, None)
    }

    fn key(&self, option: &str) -> String {
        format!("transforms.{}.{option}", self.alias)
    }
}

/// Returns whether one of Kafka's classes would be supported with the suffix `$Key` or `$Value`.
fn lacks_side(class: &str) -> bool {
    let name = class.strip_prefix("org.apache.kafka.connect.transforms.");
    matches!(
        name,
        Some(
            "ExtractField"
                | "HeaderFrom"
                | "HoistField"
                | "InsertField"
                | "ReplaceField"
                | "SetSchemaMetadata"
        )
    )
}

fn read_insert_header(
    reader: &mut ConfigReader<'_>,
    full_key: &dyn Fn(&str) -> String,
) -> Option<Transform> {
    let name = reader.required(&full_key("header"), "specify the header name");
    let literal = reader.required(&full_key("value.literal"), "specify the header value");
    Some(Transform::insert_header(name?, literal?))
}

fn read_drop_headers(
    reader: &mut ConfigReader<'_>,
    full_key: &dyn Fn(&str) -> String,
) -> Option<Transform> {
    let names = reader.required(&full_key("headers"), "specify the header names")?;
    let names: Arc<[String]> = names
        .split(',')
        .map(|name| name.trim().to_owned())
        .collect();
    Some(Transform::DropHeaders(names))
}

fn read_metadata(
    reader: &mut ConfigReader<'_>,
    full_key: &dyn Fn(&str) -> String,
) -> Option<SchemaMetadata> {
    let (name, version) = (full_key("schema.name"), full_key("schema.version"));
    if reader.text(&version).is_none() {
        reader.required(&name, "specify the schema's name, or set schema.version")?;
    }
    Some(SchemaMetadata {
        name: reader.text(&name).map(Arc::from),
        version: match reader.text(&version) {
            Some(_) => {
                Some(reader.parse_with(&version, "specify an integer", str::parse::<i32>)?)
            }
            None => None,
        },
    })
}

fn read_regex_router(
    reader: &mut ConfigReader<'_>,
    full_key: &dyn Fn(&str) -> String,
) -> Option<Transform> {
    let (regex, replacement) = (full_key("regex"), full_key("replacement"));
    let pattern = reader.required(&regex, "specify a Java regular expression");
    // The replacement is required, because a topic name cannot be empty.
    let template = reader.required(
        &replacement,
        "specify the new topic name, referring to capture groups as $1 or ${name}",
    );
    match TopicRoute::new(pattern?, template?) {
        Ok(route) => Some(Transform::Rename(Box::new(route))),
        Err(TopicRouteError::Regex(error)) => {
            reader.report_invalid(&regex, &error, "specify a Java regular expression");
            None
        }
        Err(TopicRouteError::Replacement(error)) => {
            reader.report_invalid(
                &replacement,
                &error,
                "refer to capture groups as ${name} or $1",
            );
            None
        }
    }
}
