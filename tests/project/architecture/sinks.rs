//! Checks that the core treats all sinks alike.

use std::sync::LazyLock;

use fancy_regex::Regex;

use super::imports::{module_path, referenced_paths};
use super::read_sources;

/// Matches a re-export, which names an item without using it.
static REEXPORT: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"(?m)^pub use [^;]*;").unwrap());

/// Only the table of sinks and the simulated peers may know which sink a connector has.
#[test]
fn callers_do_not_name_a_sink() {
    let is_specific = |path: &String| {
        let item = path.strip_prefix("sink::").unwrap_or_default();
        let item = item.to_lowercase().replace('_', "");
        ["kafka", "rabbitmq", "servicebus", "stdout", "null"]
            .iter()
            .any(|it| item.contains(it))
    };
    let mut uses = Vec::new();
    for (file, text) in read_sources() {
        let module = module_path(&file);
        let is_exempt = matches!(
            module[..],
            ["sink" | "simulation", ..] | ["config", "resolve", ..]
        );
        if !is_exempt && !module.contains(&"tests") {
            let text = REEXPORT.replace_all(&text, "");
            let paths = referenced_paths(&file, &text)
                .into_iter()
                .filter(is_specific);
            uses.extend(paths.map(|path| format!("{file} uses {path}")));
        }
    }
    assert_eq!(uses, [""; 0]);
}
