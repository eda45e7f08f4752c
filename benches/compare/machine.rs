//! CPU and memory use of processes and of the machine, read from /proc.

use std::time::{Duration, Instant};

use procfs::process::Process;
use procfs::{CpuInfo, Current as _, CurrentSI as _, KernelStats, Meminfo};

/// Returns the CPU seconds used by a process and its threads, or `None` if it has exited.
pub fn cpu_seconds(pid: u32) -> Option<f64> {
    let stat = Process::new(i32::try_from(pid).ok()?).ok()?.stat().ok()?;
    Some(ticks_to_seconds(stat.utime + stat.stime))
}

/// Returns the CPU seconds used by a process and its children, including those that have exited.
pub fn family_cpu_seconds(pid: u32) -> f64 {
    let pid = i32::try_from(pid).expect("a process ID");
    let processes = procfs::process::all_processes().expect("/proc");
    let stats = processes.filter_map(|process| process.ok()?.stat().ok());
    let family = stats.filter(|stat| stat.pid == pid || stat.ppid == pid);
    let ticks = family.map(|stat| stat.utime + stat.stime + (stat.cutime + stat.cstime) as u64);
    ticks_to_seconds(ticks.sum())
}

/// Returns a process's peak resident memory in MB (`VmHWM`).
pub fn peak_megabytes(pid: u32) -> Option<f64> {
    let status = Process::new(i32::try_from(pid).ok()?).ok()?.status().ok()?;
    Some(status.vmhwm? as f64 * 1024.0 / 1e6)
}

/// Returns a process's current resident memory in MB.
pub fn resident_megabytes(pid: u32) -> Option<f64> {
    let status = Process::new(i32::try_from(pid).ok()?).ok()?.status().ok()?;
    Some(status.vmrss? as f64 * 1024.0 / 1e6)
}

/// Returns the CPU seconds used by all processes since boot.
pub fn total_cpu_seconds() -> f64 {
    let total = KernelStats::current().expect("/proc/stat").total;
    ticks_to_seconds(
        total.user
            + total.nice
            + total.system
            + total.irq.unwrap_or(0)
            + total.softirq.unwrap_or(0),
    )
}

/// Returns the steal time since boot, in CPU seconds.
pub fn stolen_cpu_seconds() -> f64 {
    let total = KernelStats::current().expect("/proc/stat").total;
    ticks_to_seconds(total.steal.unwrap_or(0))
}

/// Waits up to 20 s for the machine's CPU use to drop below `cores`.
pub async fn wait_until_idle(cores: f64) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while Instant::now() < deadline {
        let (start, before) = (Instant::now(), total_cpu_seconds());
        tokio::time::sleep(Duration::from_millis(500)).await;
        if (total_cpu_seconds() - before) / start.elapsed().as_secs_f64() < cores {
            return;
        }
    }
}

/// Describes the cores, processor, memory and congestion control.
pub fn describe() -> String {
    let cpu = CpuInfo::current().expect("/proc/cpuinfo");
    let memory = Meminfo::current().expect("/proc/meminfo").mem_total as f64 / 1e9;
    let model = cpu.model_name(0).unwrap_or("unknown processor");
    let congestion = std::fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control");
    format!(
        "{} cores ({model}), {memory:.0} GB, TCP {}",
        cpu.num_cores(),
        congestion.unwrap_or_default().trim(),
    )
}

/// Returns the kernel's release.
pub fn kernel_release() -> String {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    release.trim().to_owned()
}

fn ticks_to_seconds(ticks: u64) -> f64 {
    ticks as f64 / procfs::ticks_per_second() as f64
}
