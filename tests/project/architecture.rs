//! Checks that the source code has the structure described in ARCHITECTURE.md.

mod embedded_files;
mod file_graph;
mod imports;
mod layers;
mod sinks;

use std::path::{Path, PathBuf};

fn collect_rust_files(dir: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("read the directory") {
        let path = entry.expect("read a directory entry").path();
        if path.is_dir() {
            collect_rust_files(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

/// Returns the path (relative to `src`) and the contents of each source file.
fn read_sources() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::new();
    collect_rust_files(&root, &mut files);
    let read = |path: &PathBuf| {
        let relative = path.strip_prefix(&root).unwrap().to_str().unwrap();
        (
            relative.to_owned(),
            std::fs::read_to_string(path).expect("read the source file"),
        )
    };
    files.iter().map(read).collect()
}

/// The server's `age` takes a transaction for new once it is 2^31 transactions old.
#[test]
fn one_expression_computes_the_age_of_a_transaction() {
    let call = fancy_regex::Regex::new(
        r"pg_catalog\.age\(|[ (,\x22]age\([^()]*(xmin|xmax|xid|transaction)",
    );
    let call = call.expect("a valid pattern");

    let has_call = |text: &str| call.is_match(text).expect("a simple search");
    let sources = read_sources().into_iter();
    let callers = sources.filter_map(|(file, text)| has_call(&text).then_some(file));
    assert_eq!(Vec::from_iter(callers), ["source/postgres/age.rs"]);
}

#[test]
fn only_ack_window_creates_confirmed_lsn() {
    let mut callers: Vec<String> = read_sources()
        .into_iter()
        .filter(|(_, text)| {
            // Unit tests may construct a confirmed LSN, so they are excluded.
            let code = text
                .split("#[cfg(test)]\nmod tests {")
                .next()
                .unwrap_or_default();
            code.contains("everything_before(")
        })
        .map(|(file, _)| file)
        .collect();
    callers.sort();
    assert_eq!(callers, ["model/lsn.rs", "relay/delivery/ack.rs"]);
}

#[test]
fn relay_reads_only_the_replaceable_clock() {
    for (file, text) in read_sources() {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let mut imports = code
            .split(';')
            .filter(|it| it.contains("use tokio::time::"));
        let has_tokio_instant = imports.any(|it| it.contains("Instant"));
        let calls: &[&str] = match has_tokio_instant {
            true => &["SystemTime::now", "std::time::Instant::now"],
            false => &["SystemTime::now", "Instant::now", ".elapsed()"],
        };
        let code = code.replace("tokio::time::Instant::now", "");
        if file.starts_with("relay/") && !file.contains("/test") {
            let call = calls.iter().find(|call| code.contains(*call));
            assert_eq!(call, None, "{file} must use crate::clock");
        }
    }
}

/// Tokio would otherwise choose a branch with a generator that the simulation cannot seed.
#[test]
fn simulated_code_polls_branches_in_a_fixed_order() {
    let directories = [
        "relay/",
        "sink/queued",
        "simulation/",
        "ops/connector_status",
    ];
    for (file, text) in read_sources() {
        if directories.iter().any(|it| file.starts_with(it)) {
            let mut bodies = text.split("select! {").skip(1);
            let is_biased = bodies.all(|body| body.trim_start().starts_with("biased;"));
            assert!(is_biased, "{file} has a select! without `biased;`");
        }
    }
}

#[test]
fn only_kafka_sink_uses_rdkafka() {
    for (file, text) in read_sources() {
        let uses_rdkafka = text.contains("rdkafka::");
        assert!(
            !uses_rdkafka || file.starts_with("sink/kafka"),
            "{file} uses rdkafka"
        );
    }
}

#[test]
fn paths_in_architecture_document_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |name| std::fs::read_to_string(root.join(name)).expect(name);
    let text = read("ARCHITECTURE.md") + &read("CONTRIBUTING.md");
    let code_spans = text.split('`').skip(1).step_by(2);
    let dirs = ["src/", "tests/", "docs/", "dev/", "benches/", ".ci/"];
    let paths: Vec<&str> = code_spans
        .filter(|name| dirs.iter().any(|dir| name.starts_with(dir)))
        .filter(|name| !name.contains(' '))
        .collect();
    assert!(paths.len() > 40, "{paths:?}");
    for path in paths {
        assert!(root.join(path).exists(), "{path} does not exist");
    }
}
