//! Selects the rules for topic names.

use super::sinks;
use crate::config::reader::ConfigReader;
use crate::model::Naming;

/// Returns the sink's rules for topic names.
pub(super) fn naming(reader: &ConfigReader<'_>) -> Naming {
    sinks::capabilities(reader).naming
}
