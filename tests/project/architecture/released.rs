//! Checks that the core never uses a released item that `src/compat/` implements.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use fancy_regex::Regex;

use super::imports::{module_path, referenced_paths};
use super::read_sources;

/// Matches a re-export, which may name a released item without using it.
static REEXPORT: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"(?m)^pub use [^;]*;").unwrap());

/// Returns the paths at which a file re-exports items of `compat`, such as `config::AnyConfig`.
fn released_paths(file: &str, text: &str) -> Vec<String> {
    let paths = referenced_paths(file, text);
    let items = paths.iter().filter(|path| path.starts_with("compat::"));
    let names = items.filter_map(|path| path.rsplit("::").next());
    let module = module_path(file).join("::");
    names.map(|name| format!("{module}::{name}")).collect()
}

/// Returns the released items that a file imports, or names through their imported module.
fn used_items<'r>(file: &str, text: &str, released: &'r BTreeSet<String>) -> Vec<&'r str> {
    let text = REEXPORT.replace_all(text, "");
    let imports = referenced_paths(file, &text);
    let code = text.lines().filter(|it| !it.trim_start().starts_with("//"));
    let is_path_char = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let written: BTreeSet<&str> = code.flat_map(|it| it.split(|c| !is_path_char(c))).collect();
    let words: BTreeSet<&str> = written.iter().flat_map(|it| it.split(':')).collect();
    // A module can have the name of a function, such as `relay::run`.
    let names = |path: &str, item: &str| match path.strip_prefix(item) {
        Some(rest) => {
            rest.is_empty() || (rest.starts_with("::") && item.contains(char::is_uppercase))
        }
        None => false,
    };
    let is_used = |item: &&str| {
        let (module, name) = item.rsplit_once("::").unwrap();
        // Comparing every item with every path of every file would take seconds.
        if !words.contains(name) {
            return false;
        }
        let short = format!("{}::{name}", module.rsplit("::").next().unwrap());
        let has_module = imports.iter().any(|path| path == module);
        imports.iter().any(|path| names(path, item))
            || (has_module && written.iter().any(|path| names(path, &short)))
    };
    released
        .iter()
        .map(String::as_str)
        .filter(is_used)
        .collect()
}

#[test]
fn core_never_uses_released_adapters() {
    let mut sources = read_sources();
    sources.retain(|(file, _)| !file.starts_with("compat"));
    let paths = sources
        .iter()
        .flat_map(|(file, text)| released_paths(file, text));
    let released = BTreeSet::from_iter(paths);
    for aggregate in [
        "config::AnyConfig",
        "config::Common",
        "relay::RelayError",
        "sink::SinkOptions",
        "sink::Sink",
        "sink::Probe",
    ] {
        assert!(released.contains(aggregate), "{aggregate} is not in compat");
    }
    let uses = sources.iter().flat_map(|(file, text)| {
        let items = used_items(file, text, &released).into_iter();
        items.map(move |item| format!("{file} uses {item}"))
    });
    assert_eq!(Vec::from_iter(uses), [""; 0]);
}

/// Only the table of sinks, the adapters and the simulated peers may know which sink a connector has.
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
            ["sink" | "compat" | "simulation", ..] | ["config", "resolve", ..]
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

#[test]
fn each_way_to_use_a_released_item_is_found() {
    let released = BTreeSet::from(["config::AnyConfig", "relay::run"].map(str::to_owned));
    for (text, expected) in [
        ("use crate::config::{AnyConfig, Log};", 1),
        (
            "use crate::config; fn f() { config::AnyConfig::from(a) }",
            1,
        ),
        (
            "use crate::relay::{self, Stop}; fn f() { relay::run(a) }",
            1,
        ),
        ("use crate::relay; fn f() { relay::run::run(a) }", 0),
        ("pub use crate::config::AnyConfig as Alias;", 0),
    ] {
        assert_eq!(
            used_items("cli/run.rs", text, &released).len(),
            expected,
            "{text}"
        );
    }
}
