//! Parses `PartitionRouting`.

use std::num::NonZeroU32;

use super::options::TransformOptions;
use crate::router::reshape::{HashFunction, PartitionRouting, ReshapeKind};

const FIELDS: &str = "partition.payload.fields";
const COUNT: &str = "partition.topic.num";
const FUNCTION: &str = "partition.hash.function";
pub(super) const OPTIONS: &[&str] = &[FIELDS, COUNT, FUNCTION];

pub(super) fn read(options: &mut TransformOptions<'_, '_>) -> Option<ReshapeKind> {
    let paths = options.required_list(FIELDS);
    let partition_count = read_count(options);
    let function = read_function(options);

    Some(ReshapeKind::PartitionRouting(PartitionRouting {
        paths: paths?,
        partition_count: partition_count?,
        function,
    }))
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
