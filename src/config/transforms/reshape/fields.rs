//! Parses Kafka's field transforms.

use std::collections::HashSet;
use std::sync::Arc;

use super::options::{REPLACE_NULLS, TransformOptions};
use super::paths::parse_dotted_path;
use crate::router::reshape::{
    ExtractField, FieldSelection, HeaderFrom, HoistField, InsertField, InsertedField,
    InsertedValue, RecordSide, ReplaceField, ReshapeKind, ValueToKey,
};

pub(super) const EXTRACT: &[&str] = &["field", "field.syntax.version", REPLACE_NULLS];
pub(super) const VALUE_TO_KEY: &[&str] = &["fields", REPLACE_NULLS];
pub(super) const REPLACE: &[&str] = &[
    "include",
    "exclude",
    "whitelist",
    "blacklist",
    "renames",
    REPLACE_NULLS,
];
pub(super) const HOIST: &[&str] = &["field"];
pub(super) const HEADER_FROM: &[&str] = &["fields", "headers", "operation", REPLACE_NULLS];
pub(super) const INSERT: &[&str] = &[
    "topic.field",
    "partition.field",
    "offset.field",
    "timestamp.field",
    "static.field",
    "static.value",
    REPLACE_NULLS,
];

pub(super) fn read_extract(
    options: &mut TransformOptions<'_, '_>,
    side: RecordSide,
) -> Option<ReshapeKind> {
    let nulls = options.nulls();
    let is_path = options.choice(
        "field.syntax.version",
        false,
        &[("V1", false), ("V2", true)],
    );
    let field = options.required("field", "specify the field to extract")?;

    let path = if is_path? {
        parse_dotted_path(field).or_else(|| options.reject("field", "close the backtick"))?
    } else {
        vec![field.to_owned()]
    };
    Some(ReshapeKind::ExtractField(ExtractField::new(
        side, path, nulls?,
    )))
}

pub(super) fn read_value_to_key(options: &mut TransformOptions<'_, '_>) -> Option<ReshapeKind> {
    let nulls = options.nulls();
    let fields = options.required_list("fields")?;
    if fields.iter().collect::<HashSet<_>>().len() < fields.len() {
        return options.reject("fields", "list each field once");
    }
    Some(ReshapeKind::ValueToKey(ValueToKey::new(fields, nulls?)))
}

pub(super) fn read_replace(
    options: &mut TransformOptions<'_, '_>,
    side: RecordSide,
) -> Option<ReshapeKind> {
    let nulls = options.nulls();
    let renames = options.list("renames");
    let renames: Option<Vec<_>> = renames.iter().map(|text| parse_rename(text)).collect();
    let renames = renames.or_else(|| options.reject("renames", "specify pairs such as old:new"))?;

    // The older names were removed in Kafka 4.
    let list = |name: &str, older: &str| options.list(options.value(name).map_or(older, |_| name));
    let selection = FieldSelection {
        include: list("include", "whitelist"),
        exclude: list("exclude", "blacklist"),
        renames,
    };
    Some(ReshapeKind::ReplaceField(ReplaceField::new(
        side, selection, nulls?,
    )))
}

fn parse_rename(text: &str) -> Option<(Arc<str>, Arc<str>)> {
    let (old, new) = text.split_once(':')?;
    (!new.is_empty() && !new.contains(':')).then(|| (old.into(), new.into()))
}

pub(super) fn read_hoist(
    options: &mut TransformOptions<'_, '_>,
    side: RecordSide,
) -> Option<ReshapeKind> {
    let field = options.required("field", "specify the name of the new field")?;
    Some(ReshapeKind::HoistField(HoistField::new(side, field.into())))
}

pub(super) fn read_header_from(
    options: &mut TransformOptions<'_, '_>,
    side: RecordSide,
) -> Option<ReshapeKind> {
    let nulls = options.nulls();
    let is_move = (options.required("operation", "specify move or copy"))
        .and_then(|_| options.choice("operation", false, &[("move", true), ("copy", false)]));
    let fields = options.required_list("fields");
    let (fields, headers) = fields.zip(options.required_list("headers"))?;

    if fields.len() != headers.len() {
        return options.reject("headers", "specify one header name for each field");
    }
    let transform = HeaderFrom::new(side, fields, headers, is_move?, nulls?);
    Some(ReshapeKind::HeaderFrom(transform))
}

pub(super) fn read_insert(
    options: &mut TransformOptions<'_, '_>,
    side: RecordSide,
) -> Option<ReshapeKind> {
    let nulls = options.nulls();
    if options.text("offset.field").is_some() {
        let message = "a source connector's records have no offset yet";
        return options.refuse("offset.field", message, "remove this option");
    }

    let constant = options.value("static.value");
    if options.text("static.field").is_some() && constant.is_none() {
        options.required("static.value", "specify the field's text")?;
    }

    let values = [
        ("topic.field", InsertedValue::Topic),
        ("partition.field", InsertedValue::Partition),
        ("timestamp.field", InsertedValue::Timestamp),
        (
            "static.field",
            InsertedValue::Constant(constant.unwrap_or_default().to_owned()),
        ),
    ];
    let fields = Vec::from_iter(values.into_iter().filter_map(|(option, value)| {
        let text = options.text(option)?;
        Some(InsertedField {
            name: text.strip_suffix(['?', '!']).unwrap_or(text).into(),
            is_optional: !text.ends_with('!'),
            value,
        })
    }));
    if fields.is_empty() {
        let remedy = "set its static.field, topic.field, partition.field or timestamp.field";
        return options.refuse("type", "this transform inserts no field", remedy);
    }
    Some(ReshapeKind::InsertField(InsertField::new(
        side, fields, nulls?,
    )))
}
