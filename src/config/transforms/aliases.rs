//! Reads the lists that name transforms, predicates and topic groups.

use crate::config::reader::ConfigReader;
use crate::config::text::is_quoted;

/// Returns the aliases in a comma-separated list.
pub(in crate::config) fn read_aliases(reader: &mut ConfigReader<'_>, key: &str) -> Vec<String> {
    let text = match reader.text(key) {
        Some(_) if reader.is_hidden(key) => {
            reader.problem(
                key,
                "the value cannot come from a config provider",
                "specify the aliases literally, because they are part of other option names",
            );
            ""
        }
        Some(text) if is_quoted(text) => {
            reader.problem(key, "this is not a list of aliases", "remove the quotes");
            ""
        }
        text => text.unwrap_or_default(),
    };
    let aliases = text
        .split(',')
        .map(str::trim)
        .filter(|alias| !alias.is_empty());
    aliases.map(str::to_owned).collect()
}
