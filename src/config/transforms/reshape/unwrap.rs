//! Parses `ExtractNewRecordState`, whose options and defaults depend on Debezium's version.

use super::options::{REPLACE_NULLS, TransformOptions};
use crate::config::debezium_version;
use crate::config::reader::ConfigReader;
use crate::model::DebeziumVersion;
use crate::router::reshape::{
    AddedField, DeleteHandling, NullFields, ReshapeKind, Unwrap, UnwrapOptions,
};

pub(super) const OPTIONS: &[&str] = &[
    MODE,
    LEGACY_MODE,
    DROP_TOMBSTONES,
    "route.by.field",
    "add.fields",
    "add.fields.prefix",
    "add.headers",
    "add.headers.prefix",
    REPLACE_NULLS,
    DROP_FIELDS,
    // These two matter only together with the previous one.
    "drop.fields.from.key",
    "drop.fields.keep.schema.compatible",
];

const MODE: &str = "delete.tombstone.handling.mode";
const LEGACY_MODE: &str = "delete.handling.mode";
const DROP_TOMBSTONES: &str = "drop.tombstones";
const DROP_FIELDS: &str = "drop.fields.header.name";

const MODE_ADDED: DebeziumVersion = DebeziumVersion::new(2, 5);
const REPLACE_NULLS_ADDED: DebeziumVersion = DebeziumVersion::new(3, 0);
/// The last version that has [`LEGACY_MODE`] and [`DROP_TOMBSTONES`].
pub(in crate::config) const LAST_LEGACY: DebeziumVersion = DebeziumVersion::new(3, 1);

/// What each mode does with deletes, and whether it keeps tombstones.
const MODES: [(&str, (DeleteHandling, bool)); 5] = [
    ("drop", (DeleteHandling::Drop, false)),
    ("tombstone", (DeleteHandling::NullRow, false)),
    ("delete-to-tombstone", (DeleteHandling::Tombstone, false)),
    ("rewrite", (DeleteHandling::Rewrite, false)),
    ("rewrite-with-tombstone", (DeleteHandling::Rewrite, true)),
];
const LEGACY_MODES: [(&str, DeleteHandling); 3] = [
    ("drop", DeleteHandling::Drop),
    ("none", DeleteHandling::NullRow),
    ("rewrite", DeleteHandling::Rewrite),
];

pub(super) fn read(options: &mut TransformOptions<'_, '_>) -> Option<ReshapeKind> {
    let version = debezium_version::read(options.reader);
    let mode = read_mode(options, version);
    let fields = read_added(options, "add.fields");
    let headers = read_added(options, "add.headers");
    let nulls = if version < REPLACE_NULLS_ADDED {
        warn_if_set(options, REPLACE_NULLS, version);
        NullFields::Default
    } else {
        options.nulls()?
    };

    if options.text(DROP_FIELDS).is_some() {
        let message = "dropping the fields that a header lists is not supported";
        let remedy = "remove this option; ReplaceField drops a fixed list of fields";
        return options.refuse(DROP_FIELDS, message, remedy);
    }

    let (deletes, keeps_tombstones) = mode?;
    Some(ReshapeKind::Unwrap(Unwrap::new(UnwrapOptions {
        deletes,
        keeps_tombstones,
        topic_column: options.text("route.by.field").map(str::to_owned),
        fields: fields?,
        headers: headers?,
        nulls,
        has_old_rewrite: version < MODE_ADDED,
    })))
}

/// Returns the result of [`read_mode`] for any version, and reports nothing.
pub(in crate::config) fn delete_handling(
    reader: &ConfigReader<'_>,
    alias: &str,
    version: DebeziumVersion,
) -> Option<(DeleteHandling, bool)> {
    let (mode, _) =
        reader.trial(|reader| read_mode(&mut TransformOptions::new(reader, alias), version));
    mode
}

/// Returns an option that is set, and that no version after [`LAST_LEGACY`] has.
pub(in crate::config) fn find_legacy_option(
    reader: &ConfigReader<'_>,
    alias: &str,
) -> Option<&'static str> {
    let mut names = [LEGACY_MODE, DROP_TOMBSTONES].into_iter();
    names.find(|name| reader.is_set(&format!("transforms.{alias}.{name}")))
}

/// Returns what becomes of deletes, and whether tombstones are kept.
fn read_mode(
    options: &mut TransformOptions<'_, '_>,
    version: DebeziumVersion,
) -> Option<(DeleteHandling, bool)> {
    let has_mode = version >= MODE_ADDED && options.text(MODE).is_some();
    if has_mode || version > LAST_LEGACY {
        if !has_mode {
            warn_if_set(options, LEGACY_MODE, version);
            warn_if_set(options, DROP_TOMBSTONES, version);
        }
        return options.choice(MODE, (DeleteHandling::NullRow, false), &MODES);
    }

    warn_if_set(options, MODE, version);
    let deletes = options.choice(LEGACY_MODE, DeleteHandling::Drop, &LEGACY_MODES);
    let drops_tombstones = options.flag(DROP_TOMBSTONES, true);
    Some((deletes?, !drops_tombstones?))
}

/// Warns about an option that this version ignores. An unknown version has a warning of its own.
fn warn_if_set(options: &mut TransformOptions<'_, '_>, name: &str, version: DebeziumVersion) {
    if options.text(name).is_some() && debezium_version::is_known(options.reader) {
        let key = options.key(name);
        let message = format!("has no effect because Debezium {version} does not have this option");
        let remedy = format!("remove it, or correct {}", DebeziumVersion::OPTION);
        options.reader.warning(&key, message, remedy);
    }
}

fn read_added(options: &mut TransformOptions<'_, '_>, name: &str) -> Option<Vec<AddedField>> {
    let prefix = options.value(&format!("{name}.prefix")).unwrap_or("__");
    let entries = options.list(name);
    let fields: Option<Vec<_>> = entries
        .iter()
        .map(|text| AddedField::parse(prefix, text))
        .collect();
    fields.or_else(|| {
        options.reject(
            name,
            "specify fields such as op, source.ts_ms or table:origin",
        )
    })
}
