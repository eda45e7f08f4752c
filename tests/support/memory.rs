//! The memory limit of rule R5.

use super::outboxd::release_binary;

/// Peak resident memory of a released program.
const LIMIT_KIB: u64 = 64 * 1024;
/// The part of the limit that is set aside for an idle process.
const IDLE_KIB: u64 = 24 * 1024;

/// Checks the growth over an idle process, because the larger code of a development build counts as
/// resident memory too. For a released program it also checks the absolute limit.
#[track_caller]
pub fn assert_bounded(idle_kib: u64, peak_kib: u64) {
    let measured = format!("VmHWM {peak_kib} KiB, when idle {idle_kib} KiB");
    println!("{measured}");
    assert!(peak_kib < idle_kib + LIMIT_KIB - IDLE_KIB, "{measured}");
    if release_binary().is_some() {
        assert!(peak_kib < LIMIT_KIB, "{measured}");
    }
}
