//! One worker process, which starts again whenever it exits, as it would under Kubernetes.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;

use super::database::NAME;
use crate::support::outboxd::CommandOutput;
use crate::support::services::{dev_script_path, scratch_dir, send_signal};
use crate::support::worker::{RestApi, program};
use crate::support::{eventually, free_port, http, memory};

/// How often the supervisor looks for an exit.
const RESTART_INTERVAL: Duration = Duration::from_secs(2);
/// The time between SIGTERM and SIGKILL, as in Kubernetes.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
const SIGKILL: i32 = 9;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Product {
    Outboxd,
    Debezium,
}

impl Product {
    pub fn named(name: &str) -> Self {
        match name {
            "outboxd" => Self::Outboxd,
            "debezium" => Self::Debezium,
            _ => panic!("unknown relay '{name}'"),
        }
    }

    fn command(self, worker_file: &Path) -> Command {
        match self {
            Self::Outboxd => {
                let mut command = program();
                command
                    .args(["--log-format", "text", "run", "--worker"])
                    .arg(worker_file);
                command.env("OUTBOXD_HTTP_HOST", "127.0.0.1");
                command.env("OUTBOXD_HTTP_REGISTRATION", "true");
                command
            }
            Self::Debezium => {
                let mut command = Command::new(dev_script_path("servers/connect"));
                command.arg("distributed").arg(worker_file);
                command.args(["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
                command
            }
        }
    }
}

pub struct Replica {
    pub api: RestApi,
    product: Product,
    worker_file: PathBuf,
    log: File,
    process: Option<Arc<Mutex<Process>>>,
}

struct Process {
    child: Child,
    is_exit_requested: bool,
    /// The exits that nobody has asked for, and the shutdowns that failed.
    crashes: BTreeSet<String>,
    /// The highest peak of this process and its predecessors, as of the last sample.
    peak_kib: u64,
}

impl Process {
    fn sample_memory(&mut self) {
        let peak = memory::peak_kib(self.child.id());
        self.peak_kib = self.peak_kib.max(peak.unwrap_or_default());
    }

    fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("check the process")
    }
}

impl Replica {
    /// Writes the worker's file, but starts no process.
    pub fn new(product: Product, settings: &str, log: &Path) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let worker_file = scratch_dir("replica").join("worker.properties");
        let settings = format!("{settings}\nlisteners=HTTP://{address}\n");
        std::fs::write(&worker_file, settings).expect("write the worker's file");

        Self {
            api: RestApi::at(&address),
            product,
            worker_file,
            log: File::create(log).expect("create the log"),
            process: None,
        }
    }

    /// Starts the process, and waits until it serves requests.
    pub async fn start(&mut self) {
        let mut command = self.product.command(&self.worker_file);
        let log = || self.log.try_clone().expect("share the log");
        command.stdin(Stdio::null()).stdout(log()).stderr(log());
        let process = Arc::new(Mutex::new(Process {
            child: command.spawn().expect("start the replica"),
            is_exit_requested: false,
            crashes: BTreeSet::new(),
            peak_kib: 0,
        }));
        self.process = Some(Arc::clone(&process));

        let is_serving = eventually("the replica serves or exits", async || {
            if process.lock().exit_status().is_some() {
                return Some(false);
            }
            self.get("/connectors").await?.is_array().then_some(true)
        })
        .await;

        assert!(is_serving, "a replica has refused to start; see its log");
        tokio::spawn(supervise(Arc::downgrade(&process), command));
    }

    /// Sends a signal, and waits until the supervisor's new process serves requests.
    pub async fn restart(&self, signal: &str) {
        self.process().sample_memory();
        self.process().is_exit_requested = true;
        send_signal(&self.process().child.id().to_string(), signal);

        let deadline = Instant::now() + GRACE_PERIOD;
        eventually("the process is replaced", async || {
            let mut process = self.process();
            let is_replaced = !process.is_exit_requested;
            if !is_replaced && Instant::now() > deadline && process.exit_status().is_none() {
                process.child.kill().expect("kill the replica");
                process.crashes.insert("a shutdown timed out".to_owned());
            }
            is_replaced.then_some(())
        })
        .await;

        let list_connectors = async || self.get("/connectors").await.filter(Value::is_array);
        eventually("the replica serves", list_connectors).await;
    }

    /// Returns whether this replica is the one that delivers, or `None` if it does not respond.
    pub async fn is_running_task(&self, connector: &str) -> Option<bool> {
        match self.product {
            Product::Outboxd => {
                let health = self.get("/health/live").await?;
                Some(health["connectors"][0]["state"] == "streaming")
            }
            Product::Debezium => {
                let status = self.get(&format!("/connectors/{connector}/status")).await?;
                let task = &status["tasks"][0];
                Some(task["state"] == "RUNNING" && task["worker_id"] == self.api.address)
            }
        }
    }

    /// Runs one of outboxd's commands for the connector, with this replica's settings.
    pub fn run_command(&self, arguments: &[&str]) -> Output {
        let mut command = program();
        command.args(arguments).arg(format!("connector:{NAME}"));
        command.arg("--worker").arg(&self.worker_file);
        command.output().expect("run outboxd")
    }

    /// Runs one of outboxd's commands with this replica's settings, and no connector but the given one.
    pub fn run_with_worker_file(&self, arguments: &[&str]) -> CommandOutput {
        let mut command = program();
        command
            .args(arguments)
            .arg("--worker")
            .arg(&self.worker_file);
        CommandOutput::from_output(command.output().expect("run outboxd"))
    }

    pub fn write_to_log(&self, heading: &str) {
        writeln!(&self.log, "===== {heading}").expect("write to the log");
    }

    pub fn take_crashes(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.process().crashes)
    }

    pub fn peak_memory_mib(&self) -> u64 {
        self.process().peak_kib / 1024
    }

    fn process(&self) -> MutexGuard<'_, Process> {
        let process = self.process.as_ref();
        process.expect("the replica was started").lock()
    }

    async fn get(&self, path: &str) -> Option<Value> {
        let request = http::try_get(&self.api.address, path);
        let body = tokio::time::timeout(RESPONSE_TIMEOUT, request).await.ok()?;
        serde_json::from_str(&body?).ok()
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        if let Some(process) = &self.process {
            let _ = process.lock().child.kill();
        }
    }
}

async fn supervise(process: Weak<Mutex<Process>>, mut command: Command) {
    let mut ticks = tokio::time::interval(RESTART_INTERVAL);
    loop {
        ticks.tick().await;
        let Some(process) = process.upgrade() else {
            return;
        };

        let mut process = process.lock();
        process.sample_memory();
        if let Some(status) = process.exit_status() {
            // After SIGTERM, Java exits with code 143.
            let is_orderly =
                matches!(status.code(), Some(0 | 143)) || status.signal() == Some(SIGKILL);
            if !process.is_exit_requested || !is_orderly {
                process
                    .crashes
                    .insert(format!("a replica ended with {status}"));
            }
            process.child = command.spawn().expect("restart the replica");
            process.is_exit_requested = false;
        }
    }
}
