//! Checks the dependency rules between modules.

use std::collections::BTreeSet;

use super::file_graph::{Graph, build_graph, find_cycles};
use super::imports::{module_path, referenced_paths};
use super::read_sources;

/// The modules that each top-level module may import.
const ALLOWED_IMPORTS: [(&str, &[&str]); 21] = [
    ("clock", &[]),
    ("panics", &[]),
    ("spelling", &[]),
    ("model", &[]),
    ("tls", &[]),
    ("token", &["model", "tls"]),
    ("registry", &["model", "tls"]),
    ("source", &["model", "tls", "token"]),
    ("router", &["model", "convert"]),
    ("convert", &["model"]),
    ("sink", &["model", "tls", "token"]),
    ("translate", &["model", "router", "convert"]),
    (
        "config",
        &[
            "model", "tls", "token", "source", "router", "convert", "sink",
        ],
    ),
    ("infer", &["model", "source", "router", "convert"]),
    ("ops", &["model", "tls"]),
    (
        "relay",
        &[
            "model",
            "token",
            "registry",
            "source",
            "router",
            "convert",
            "sink",
            "translate",
            "config",
            "ops",
        ],
    ),
    (
        "driver",
        &[
            "model", "source", "router", "convert", "sink", "config", "ops", "relay",
        ],
    ),
    (
        "worker",
        &["driver", "model", "sink", "config", "ops", "relay"],
    ),
    (
        "cli",
        &[
            "worker", "driver", "model", "tls", "source", "router", "convert", "sink", "infer",
            "config", "ops", "relay",
        ],
    ),
    (
        "simulation",
        &["model", "source", "sink", "config", "ops", "relay"],
    ),
    (
        "internals",
        &[
            "model", "token", "source", "router", "convert", "sink", "config", "relay",
        ],
    ),
];

/// The layers of `relay`, highest first. A submodule may import only from lower layers.
const RELAY_LAYERS: [&[&str]; 11] = [
    &["run", "findings", "planned", "row_skip"],
    &[
        "cleanup",
        "gaps::resolve",
        "pause",
        "sampler",
        "skip_records",
    ],
    &["audit"],
    &["replay"],
    &["wal", "poll", "changes"],
    &["gaps"],
    &["event", "supervisor"],
    &["state"],
    &["delivery"],
    &[
        "error",
        "backoff",
        "stop",
        "offsets",
        "peers",
        "recovery_command",
        "run_id",
    ],
    &["failpoint"],
];

/// The layers of the shared submodules of `source`, highest first. All other submodules are
/// database backends, which form one layer above these.
const SOURCE_LAYERS: [&[&str]; 5] = [
    &["sql"],
    &["poll", "changes"],
    &["table"],
    &["advisory", "heartbeat"],
    &["error", "origin", "peer", "waiting"],
];
/// The items that `source.rs` re-exports from the shared submodules.
const SOURCE_REEXPORTS: [&str; 6] = [
    "DatabaseErrorKind",
    "DatabaseError",
    "HeartbeatTarget",
    "RowFailure",
    "SourceOrigin",
    "report_during",
];

/// The layers of `config`, highest first. A submodule may use only lower layers.
const CONFIG_LAYERS: [&[&str]; 19] = [
    // Commands
    &["worker"],
    &["explain", "load_all"],
    &["load"],
    // Resolving
    &["resolve"],
    &["check", "identity"],
    &["transforms", "memory", "reload", "source"],
    &["debezium_version"],
    &["own_mapping"],
    &["reader", "connector"],
    &["settings"],
    // Layering
    &["raw"],
    // Reading files
    &["forms"],
    &["dialect"],
    &["entry"],
    &["options", "provider", "report"],
    &["origin"],
    &["environment"],
    &["text", "amqp_url"],
    &["limits"],
];

/// The only database backend that each relay loop may reference.
const LOOP_BACKENDS: [(&str, Option<&str>); 3] =
    [("wal", Some("postgres")), ("changes", None), ("poll", None)];

fn layer_index(layers: &[&[&str]], submodule: &str) -> Option<usize> {
    layers.iter().position(|layer| layer.contains(&submodule))
}

/// Returns the entry of [`RELAY_LAYERS`] for a path below `relay`.
fn relay_part<'p>(path: &[&'p str]) -> &'p str {
    match path {
        ["relay", "gaps", "resolve", ..] => "gaps::resolve",
        _ => path[1],
    }
}

fn is_database(submodule: &str) -> bool {
    layer_index(&SOURCE_LAYERS, submodule).is_none() && !SOURCE_REEXPORTS.contains(&submodule)
}

fn is_allowed(importer: &[&str], path: &[&str]) -> bool {
    match (importer, path) {
        // A module root re-exports its submodules.
        (["relay"], ["relay", ..]) | (["source"], ["source", ..]) => true,
        (["relay", _, ..], ["relay", _, ..]) => {
            let (from, to) = (relay_part(importer), relay_part(path));
            let layers = layer_index(&RELAY_LAYERS, from).zip(layer_index(&RELAY_LAYERS, to));
            from == to || layers.is_some_and(|(from, to)| from < to)
        }
        (["source", from, ..], ["source", to, ..]) => {
            let is_below = layer_index(&SOURCE_LAYERS, from) < layer_index(&SOURCE_LAYERS, to);
            from == to || is_below || SOURCE_REEXPORTS.contains(to)
        }
        (["relay", _, "tests"] | ["relay", "changes", "progress"], ["source", "memory", ..]) => {
            true
        }
        (["relay", from, ..], ["source", to, ..]) if is_database(to) => {
            let mut loops = LOOP_BACKENDS.iter();
            loops.all(|(name, database)| name != from || *database == Some(to))
        }
        // `init` writes a file before there is a connector, and thus a driver.
        (["cli", from @ ..], ["source", to, ..]) if is_database(to) => {
            from.first() == Some(&"init")
        }
        (_, ["clock" | "panics" | "spelling", ..]) => true,
        ([from, ..], [to, ..]) => {
            let mut modules = ALLOWED_IMPORTS.iter();
            from == to || modules.any(|(name, below)| name == from && below.contains(to))
        }
        _ => true,
    }
}

/// Returns the imports in a file that violate a layering rule.
fn forbidden_imports(file: &str, text: &str) -> Vec<String> {
    let importer = module_path(file);
    let mut paths = referenced_paths(file, text);
    paths.retain(|path| !is_allowed(&importer, &Vec::from_iter(path.split("::"))));
    paths
}

#[test]
fn every_import_points_to_a_lower_layer() {
    let mut violations = Vec::new();
    for (file, text) in read_sources() {
        let is_known = match module_path(&file)[..] {
            ["relay", submodule, ..] => layer_index(&RELAY_LAYERS, submodule).is_some(),
            [module, ..] => ALLOWED_IMPORTS.iter().any(|(name, _)| *name == module),
            [] => true,
        };
        assert!(is_known, "{file} is not assigned to a layer");
        violations.extend(
            forbidden_imports(&file, &text)
                .iter()
                .map(|path| format!("{file} imports {path}")),
        );
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

/// This also covers `clock` and `spelling`, which every module may import.
#[test]
fn top_level_modules_have_no_import_cycle() {
    let modules = ALLOWED_IMPORTS.map(|(module, _)| (module.to_owned(), BTreeSet::new()));
    let mut graph = Graph::from(modules);
    for (file, text) in read_sources() {
        let Some(&from) = module_path(&file).first() else {
            continue;
        };
        for path in referenced_paths(&file, &text) {
            let to = path.split("::").next().unwrap();
            if to != from && graph.contains_key(to) {
                graph.get_mut(from).unwrap().insert(to.to_owned());
            }
        }
    }

    let cycles = find_cycles(&graph);
    assert!(cycles.is_empty(), "{}", cycles.join("\n"));
}

/// Builds the graph of a top-level module's files, including its root.
fn module_graph(module: &str) -> Graph {
    let mut sources = read_sources();
    sources.retain(|(file, _)| module_path(file).first() == Some(&module));
    build_graph(&sources)
}

#[test]
fn config_stages_depend_one_way() {
    let layer = |module: &str| {
        let name = module.split("::").nth(1)?;
        let layer = layer_index(&CONFIG_LAYERS, name);
        Some((
            layer.unwrap_or_else(|| panic!("{module} is not assigned to a layer")),
            name.to_owned(),
        ))
    };
    let mut violations = Vec::new();
    for (from, used) in module_graph("config") {
        for to in used {
            // The root has no layer, because it only declares and re-exports.
            let layers = layer(&from).zip(layer(&to));
            if !layers.is_some_and(|(from, to)| from == to || from.0 < to.0) {
                violations.push(format!("{from} uses {to}"));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn config_files_have_no_import_cycle() {
    let cycles = find_cycles(&module_graph("config"));
    assert!(cycles.is_empty(), "{}", cycles.join("\n"));
}

#[test]
fn driver_files_have_no_import_cycle() {
    let cycles = find_cycles(&module_graph("driver"));
    assert!(cycles.is_empty(), "{}", cycles.join("\n"));
}

#[test]
fn infer_files_have_no_import_cycle_apart_from_recursion() {
    // A JSON container's members can be containers.
    let recursion = [
        "infer::records::envelope uses infer::records::envelope::container",
        "infer::records::envelope::container uses infer::records::envelope",
    ];
    assert_eq!(find_cycles(&module_graph("infer")), recursion);
}

#[test]
fn forbidden_imports_are_reported() {
    for (file, import) in [
        ("relay/poll/table.rs", "crate::relay::wal::findings::Shapes"),
        ("relay/poll/table.rs", "super::super::changes::ChangeRelay"),
        (
            "relay/changes.rs",
            "super::{error::RelayError, poll::Outboxes}",
        ),
        ("relay/changes/peek.rs", "crate::relay::Peeked"),
        ("relay/wal/lifecycle.rs", "crate::relay::cleanup"),
        (
            "relay/wal/lifecycle.rs",
            "crate::relay::gaps::resolve::GapList",
        ),
        ("relay/supervisor.rs", "super::wal::WalRelay"),
        ("relay/error.rs", "super::delivery::ack"),
        ("relay/poll/check.rs", "crate::source::postgres::Database"),
        (
            "relay/changes/lifecycle.rs",
            "crate::source::sqlserver::ChangeLog",
        ),
        ("source/cosmos/dead.rs", "crate::source::postgres::DeadRow"),
        ("source/mysql.rs", "super::sqlserver::quoted"),
        ("source/poll/batch.rs", "crate::source::postgres::StoredRow"),
        ("source/table/row.rs", "crate::source::poll::RowId"),
        ("source/postgres.rs", "crate::relay::Stop"),
        ("cli/status.rs", "crate::source::postgres::Database"),
        ("relay/audit.rs", "crate::driver::select"),
        ("cli/check.rs", "crate::internals::Connector"),
    ] {
        assert_eq!(
            forbidden_imports(file, &format!("use {import};")).len(),
            1,
            "{file}: {import}"
        );
    }
}

/// The files and directories that may tell connectors apart by their database.
const SOURCE_SELECTORS: [&str; 7] = [
    "config/source.rs",
    "config/tests/",
    "config/resolve/read.rs",
    "config/explain/differences.rs",
    "driver.rs",
    "cli/init/",
    "internals.rs",
];

#[test]
fn only_the_driver_table_and_configuration_match_on_a_connector() {
    let names_a_variant = |text: &str| {
        let mut uses = text.match_indices("Connector::");
        uses.any(|(start, prefix)| {
            !text[..start].ends_with(char::is_alphanumeric)
                && text[start + prefix.len()..].starts_with(char::is_uppercase)
        })
    };
    let mut violations = Vec::new();
    for (file, text) in read_sources() {
        if names_a_variant(&text) && !SOURCE_SELECTORS.iter().any(|it| file.starts_with(it)) {
            violations.push(file);
        }
    }
    assert!(violations.is_empty(), "ask the driver in {violations:?}");
}
