//! Parses `PartitionRouting`.

use std::num::NonZeroU32;
use std::sync::Arc;

use super::options::TransformOptions;
use crate::config::debezium_version;
use crate::model::DebeziumVersion;
use crate::router::reshape::{HashFunction, PartitionRouting, ReshapeKind};

const FIELDS: &str = "partition.payload.fields";
const COUNT: &str = "partition.topic.num";
const FUNCTION: &str = "partition.hash.function";
pub(super) const OPTIONS: &[&str] = &[FIELDS, COUNT, FUNCTION];

const KEY_PATHS_ADDED: DebeziumVersion = DebeziumVersion::new(3, 8);

pub(super) fn read(options: &mut TransformOptions<'_, '_>) -> Option<ReshapeKind> {
    let paths = options.required_list(FIELDS);
    let partition_count = read_count(options);
    let function = read_function(options);

    let mut value_paths = paths?;
    let key_paths = take_key_paths(options, &mut value_paths);
    Some(ReshapeKind::PartitionRouting(PartitionRouting {
        value_paths,
        key_paths,
        partition_count: partition_count?,
        function,
    }))
}

/// Removes the paths that begin with `key`, and returns the rest of each. Earlier versions look for
/// them in the envelope, which has no such field.
fn take_key_paths(
    options: &mut TransformOptions<'_, '_>,
    paths: &mut Vec<Arc<str>>,
) -> Vec<Arc<str>> {
    let within_key = |path: &Arc<str>| {
        let (first_name, rest) = path.split_once('.')?;
        (first_name.trim() == "key").then(|| Arc::<str>::from(rest))
    };
    let key_paths: Vec<_> = paths.iter().filter_map(within_key).collect();

    let version = debezium_version::read(options.reader);
    if version >= KEY_PATHS_ADDED {
        paths.retain(|path| within_key(path).is_none());
        return key_paths;
    }

    if !key_paths.is_empty() {
        let message = format!("a path that begins with key is left out, as in Debezium {version}");
        let remedy = format!(
            "if outboxd replaces Debezium {KEY_PATHS_ADDED} or later, set {}={KEY_PATHS_ADDED}; otherwise remove \
             the path",
            DebeziumVersion::OPTION
        );
        let key = options.key(FIELDS);
        options.reader.warning(&key, message, remedy);
    }
    Vec::new()
}

fn read_count(options: &mut TransformOptions<'_, '_>) -> Option<NonZeroU32> {
    const REMEDY: &str = "specify the number of the topic's partitions";
    let count = options.required(COUNT, REMEDY)?.parse().ok();
    count.or_else(|| options.reject(COUNT, REMEDY))
}

/// Debezium takes any unknown name for its default.
fn read_function(options: &mut TransformOptions<'_, '_>) -> HashFunction {
    let name = options.text(FUNCTION).unwrap_or("java");
    if name.eq_ignore_ascii_case("murmur") {
        return HashFunction::Murmur;
    }

    if !name.eq_ignore_ascii_case("java") {
        let key = options.key(FUNCTION);
        let value = options.reader.display_value(&key);
        let message =
            format!("{value} is neither java nor murmur, so java is used, as in Debezium");
        let remedy = "remove the option, which keeps the partitions as they are";
        options.reader.warning(&key, message, remedy);
    }
    HashFunction::Java
}
