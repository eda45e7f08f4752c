//! Assertions for the memory limit of rule R5.

use std::path::Path;

use super::eventually;
use super::outboxd::{Setup, release_binary};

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

/// The memory of an idle process, and the overhead of each connector, according to
/// docs/operate/sizing.md.
pub const PROCESS_MIB: u64 = 32;
pub const CONNECTOR_MIB: u64 = 8;

/// Returns whether tests use the documented sizes instead of the smallest useful ones.
pub fn is_full_size() -> bool {
    std::env::var_os("OUTBOXD_TEST_FULL_SIZE").is_some()
}

/// Returns the default of `outboxd.memory.budget.bytes`.
pub fn default_budget_mib() -> u64 {
    let mut options = outboxd::internals::config::OPTIONS.iter();
    let option = options.find(|option| option.key == "outboxd.memory.budget.bytes");
    let default = option.expect("the option should exist").default;
    default.parse::<u64>().expect("a number") >> 20
}

/// Returns the memory quantity, such as `192Mi` or `0.5Gi`, that follows `prefix` in a manifest.
pub fn manifest_limit_mib(file: &str, prefix: &str) -> u64 {
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file));
    let text = text.expect("read the manifest");
    let (_, rest) = text.split_once(prefix).expect("a memory limit");
    let (number, unit) = rest.split_at(rest.find(['M', 'G']).expect("a unit"));
    let factor = if unit.starts_with("Gi") { 1024.0 } else { 1.0 };
    (number.parse::<f64>().expect("a number") * factor) as u64
}

pub fn kubernetes_limit_mib() -> u64 {
    manifest_limit_mib("docker/kubernetes/deployment.yaml", "limits: {memory: ")
}

/// The memory that a process with a budget may use.
pub struct Allowance {
    budget_mib: u64,
    /// The peak memory of a process with one idle connector.
    idle_kib: u64,
    violations: Vec<String>,
}

impl Allowance {
    pub async fn new(budget_mib: u64) -> Self {
        let (_database, _, idle) = Setup::start_with_one_event().await;
        Self {
            budget_mib,
            idle_kib: idle.peak_memory_kib(),
            violations: Vec::new(),
        }
    }

    /// Uses a budget that little data can fill, or the default budget for a full-size test.
    pub async fn for_test_size() -> Self {
        Self::new(if is_full_size() {
            default_budget_mib()
        } else {
            9
        })
        .await
    }

    /// Sets the budget of the processes that `setup` starts.
    pub fn apply(&self, setup: &mut Setup) {
        if self.budget_mib != default_budget_mib() {
            let bytes = (self.budget_mib << 20).to_string();
            setup
                .environment
                .push(("OUTBOXD_MEMORY_BUDGET".to_owned(), bytes));
        }
    }

    /// Records a peak, which may exceed the idle process by the budget and `overhead_mib`. At full
    /// size, it must also fit the Kubernetes manifest.
    pub fn record(&mut self, subject: &str, peak_kib: u64, overhead_mib: u64) {
        let (idle, peak) = (self.idle_kib / 1024, peak_kib / 1024);
        let mut limit = idle + self.budget_mib + overhead_mib;
        if is_full_size() {
            limit = limit.min(kubernetes_limit_mib());
        }
        let measured = format!("{subject}: peak {peak} MiB, idle {idle} MiB, limit {limit} MiB");
        println!("{measured}");
        if peak >= limit {
            self.violations.push(measured);
        }
    }

    #[track_caller]
    pub fn assert_respected(self) {
        assert_eq!(self.violations, [""; 0]);
    }
}

/// Returns a process's peak resident memory (`VmHWM`), or `None` once it has exited.
pub fn peak_kib(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find(|line| line.starts_with("VmHWM:"))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

/// Runs a command, which must succeed, and returns the highest `VmHWM` in KiB that was sampled.
pub async fn peak_of_command(setup: &Setup, command: &str, arguments: &[&str]) -> u64 {
    let process = setup.spawn_command(command, arguments);
    let mut peak = 0;
    let status = eventually("the command exits", async || {
        peak = peak.max(process.try_peak_memory_kib().unwrap_or_default());
        process.exit_status()
    })
    .await;
    assert!(status.success(), "{command}: {}", process.log());
    peak
}
