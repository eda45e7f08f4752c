//! Collects the statements that outboxd sends or prints, for `dev/checks/tsql`.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::sync::Mutex;

/// The environment variable that names the directory for the statements. Unset, none are collected.
const DIRECTORY_ENV_VAR: &str = "OUTBOXD_TEST_STATEMENTS";

/// Appends a batch to this process's file, with the number of the mock's error if it failed.
pub fn record(batch: &str, error: Option<u32>) {
    static RECORDED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let Some(directory) = std::env::var_os(DIRECTORY_ENV_VAR) else {
        return;
    };
    let mut recorded = RECORDED.lock().unwrap();
    if batch.trim().is_empty() || !recorded.insert(batch.to_owned()) {
        return;
    }
    let path = Path::new(&directory).join(format!("{}.jsonl", std::process::id()));
    let file = std::fs::File::options()
        .create(true)
        .append(true)
        .open(path);
    let line = format!("{}\n", serde_json::json!([batch, error]));
    file.unwrap().write_all(line.as_bytes()).unwrap();
}
