//! The manual's memory limit for the worker, and a control group that enforces it.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::site::CONNECTORS;
use crate::support::memory::{CONNECTOR_MIB, PROCESS_MIB, default_budget_mib};
use crate::support::services::scratch_dir;

pub fn limit_mib() -> u64 {
    PROCESS_MIB + default_budget_mib() + CONNECTORS as u64 * CONNECTOR_MIB
}

/// Returns a script that becomes the program, in a systemd scope with the limit. If there can be no
/// such scope, it says so and returns the program.
pub fn enforce_limit(program: &Path) -> PathBuf {
    let script = scratch_dir("limit").join("outboxd");
    let text = format!(
        "#!/bin/sh
         [ \"$(id -u)\" = 0 ] && manager=--system || manager=--user
         exec systemd-run $manager --scope --quiet -p MemoryMax={}M -p MemorySwapMax=0 '{}' \"$@\"\n",
        limit_mib(),
        program.display()
    );
    std::fs::write(&script, text).expect("write the script");
    std::fs::set_permissions(&script, Permissions::from_mode(0o755)).expect("make it executable");

    let trial = Command::new(&script).arg("--version").output();
    let trial = trial.expect("run the script");
    if trial.status.success() {
        return script;
    }

    let reason = String::from_utf8_lossy(&trial.stderr);
    let reason = reason.lines().next().unwrap_or_default();
    eprintln!("The memory limit is only compared with the peak, and not enforced: {reason}");
    program.to_owned()
}
