//! Assertions for the memory limit of rule R5.

use super::outboxd::release_binary;

/// The maximum resident memory of a release build.
const LIMIT_KIB: u64 = 64 * 1024;
/// The share of the limit that is reserved for an idle process.
const IDLE_KIB: u64 = 24 * 1024;

/// Asserts that memory growth over the idle process is within the limit. The absolute limit is
/// checked only for a release build, because a debug build's larger code is also resident.
#[track_caller]
pub fn assert_bounded(idle_kib: u64, peak_kib: u64) {
    let measured = format!("VmHWM {peak_kib} KiB, idle {idle_kib} KiB");
    println!("{measured}");
    assert!(peak_kib < idle_kib + LIMIT_KIB - IDLE_KIB, "{measured}");
    if release_binary().is_some() {
        assert!(peak_kib < LIMIT_KIB, "{measured}");
    }
}
