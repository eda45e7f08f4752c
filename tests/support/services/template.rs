//! An initialised PostgreSQL cluster, which is several times cheaper to copy than to create.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{run_dev_script, shared_dir, start_postgres};

/// Copies the cluster into `dir` on the first call in a process. Copies have the same system
/// identifier, by which outboxd distinguishes clusters, so a test's further servers need `initdb`.
pub(super) fn copy_once(version: &str, dir: &Path) {
    static IS_USED: AtomicBool = AtomicBool::new(false);
    if IS_USED.swap(true, Ordering::Relaxed) {
        return;
    }

    let template = shared_dir(&format!("pg-template-{version}"), |template| {
        start_postgres(template, &["--version", version], &[]);
        run_dev_script("servers/postgres", &["stop", template.to_str().unwrap()]);
        for file in ["port", "log"] {
            std::fs::remove_file(template.join(file)).expect(file);
        }
    });

    let copied = Command::new("cp")
        .arg("-aT")
        .args([&template, dir])
        .status();
    assert!(copied.expect("run cp").success(), "copy the cluster");
}
