//! Kafka brokers other than the one that all tests share.
//!
//! A start takes several CPU seconds, so tests reuse a broker unless they leave a lasting change.

use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::{run_dev_script, run_dir, scratch_dir, send_signal, shared_dir};
use crate::support::proxy::{Framing, Proxy};
use crate::support::{WAIT_TIMEOUT, free_port};

/// Lets a broker be suspended for a minute without being fenced by its controller.
const LONG_SESSION: &str = "broker.session.timeout.ms=60000";
/// The file that marks a pooled broker as available. The test that removes it has the broker.
const IDLE_FILE: &str = "idle";

/// What becomes of a broker after its test. `dev/with-services` stops those that remain.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reuse {
    Never,
    /// One test after another uses it.
    Pooled,
    /// Several tests use it at the same time.
    Shared,
}

/// A broker for a test that needs other settings than the shared one has, or that disrupts it.
pub struct DedicatedKafka {
    dir: PathBuf,
    port: u16,
    /// The arguments that the broker was started with.
    arguments: Vec<String>,
    reuse: Reuse,
}

impl DedicatedKafka {
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Borrows a broker that can be suspended for up to a minute, but not stopped or reconfigured.
    /// It may have the topics of earlier tests.
    pub fn borrow() -> Self {
        let entries = std::fs::read_dir(run_dir()).expect("list the test directory");
        let mut dirs = entries.flatten().map(|entry| entry.path());
        if let Some(dir) = dirs.find(|dir| std::fs::remove_file(dir.join(IDLE_FILE)).is_ok()) {
            return Self::attach(dir, Reuse::Pooled);
        }
        let proxy_port = free_port().to_string();
        let mut kafka = Self::start_with(&["--prop", LONG_SESSION, "--proxy", &proxy_port]);
        std::fs::write(kafka.dir.join("proxy-port"), proxy_port).expect("record the port");
        kafka.reuse = Reuse::Pooled;
        kafka
    }

    /// Like [`Self::borrow`], with a proxy as in [`Self::start_behind_proxy`].
    pub async fn borrow_behind_proxy() -> (Self, Proxy) {
        let kafka = Self::borrow();
        let proxy = Proxy::on_port(kafka.proxy_port(), Framing::Kafka).await;
        proxy.set_target(&kafka.second_address());
        (kafka, proxy)
    }

    /// Returns the port that a borrowed broker advertises on its second listener.
    pub fn proxy_port(&self) -> u16 {
        self.read_port("proxy-port")
    }

    /// Returns the shared broker that creates no topics by itself. It also enforces ACLs, which a
    /// test may set on its own topics.
    pub fn shared_without_topic_creation() -> Self {
        let properties = [
            "auto.create.topics.enable=false",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found=true",
        ];
        let arguments = properties.map(|property| ["--prop", property]);
        Self::shared("kafka-without-topic-creation", arguments.as_flattened())
    }

    /// Returns the broker that all tests with this name share. The first of them starts it.
    pub(in crate::support) fn shared(name: &str, arguments: &[&str]) -> Self {
        let dir = shared_dir(name, |dir| {
            let start = ["start", dir.to_str().unwrap()];
            run_dev_script("servers/kafka", &[&start, arguments].concat());
        });
        Self::attach(dir, Reuse::Shared)
    }

    fn attach(dir: PathBuf, reuse: Reuse) -> Self {
        let mut kafka = Self {
            dir,
            port: 0,
            arguments: Vec::new(),
            reuse,
        };
        kafka.port = kafka.read_port("port");
        kafka
    }

    fn read_port(&self, file: &str) -> u16 {
        let port = std::fs::read_to_string(self.dir.join(file)).expect(file);
        port.trim().parse().expect("parse the port")
    }

    /// Starts a broker with additional `dev/servers/kafka start` arguments, such as
    /// `--prop name=value`.
    pub fn start_with(arguments: &[&str]) -> Self {
        Self::start_in(scratch_dir("kafka"), arguments)
    }

    /// Starts a broker in the given directory, which may contain preassigned ports.
    pub fn start_in(dir: PathBuf, arguments: &[&str]) -> Self {
        let mut kafka = Self {
            dir,
            port: 0,
            reuse: Reuse::Never,
            arguments: arguments.iter().map(|text| (*text).to_owned()).collect(),
        };
        kafka.port = kafka.restart();
        kafka
    }

    /// Stops the broker gracefully, or simulates a crash if `kill` is set.
    pub fn stop(&self, kill: bool) {
        assert!(self.reuse == Reuse::Never, "other tests need this broker");
        let stop = ["stop", self.dir.to_str().unwrap(), "kill"];
        run_dev_script("servers/kafka", &stop[..2 + usize::from(kill)]);
    }

    /// Restarts a stopped broker with the same data and port. Returns the port.
    pub fn restart(&self) -> u16 {
        let start = ["start", self.dir.to_str().unwrap()];
        let arguments: Vec<&str> = self.arguments.iter().map(String::as_str).collect();
        let port = run_dev_script("servers/kafka", &[&start, arguments.as_slice()].concat());
        port.parse().expect("parse the port")
    }

    /// Starts a broker that advertises the proxy's address to clients that connect through it, so
    /// that all their connections are proxied. [`Self::address`] bypasses the proxy.
    pub fn start_behind_proxy(proxy: &Proxy) -> Self {
        let kafka = Self::start_with(&["--proxy", &proxy.port().to_string()]);
        proxy.set_target(&kafka.second_address());
        kafka
    }

    /// Returns the address of the second listener, used for a proxy or for different settings.
    pub fn second_address(&self) -> String {
        format!("127.0.0.1:{}", self.read_port("proxied-port"))
    }

    /// Returns the address of a listener that `--listener` has added.
    pub fn listener_address(&self, name: &str) -> String {
        format!("127.0.0.1:{}", self.read_port(&format!("{name}-port")))
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Runs one of Kafka's command-line tools against this broker.
    pub fn run_tool(&self, name: &str, arguments: &[&str]) {
        assert!(
            self.reuse != Reuse::Pooled,
            "later tests need this broker unchanged"
        );
        self.run_tool_unchecked(name, arguments);
    }

    /// Sets a quota in bytes per second for the producers with this client ID, which must be unique
    /// to the test.
    pub fn limit_producers(&self, client_id: &str, rate: u32) {
        let quota = format!("producer_byte_rate={rate}");
        let arguments = ["--alter", "--add-config", &quota, "--client", client_id];
        self.run_tool_unchecked("configs", &arguments);
    }

    fn run_tool_unchecked(&self, name: &str, arguments: &[&str]) {
        let address = self.address();
        let prefix = [name, "--bootstrap-server", &address];
        run_dev_script("servers/kafka-tool", &[&prefix, arguments].concat());
    }

    /// Suspends the broker with SIGSTOP, so connections stay open but get no response. Waits until
    /// all threads have stopped, which can take a while on a busy machine.
    pub fn suspend(&self) {
        assert!(self.reuse != Reuse::Shared, "other tests need this broker");
        let pid = self.pid();
        send_signal(&pid, "STOP");
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !is_stopped(&pid) {
            assert!(Instant::now() < deadline, "timed out suspending the broker");
            std::thread::park_timeout(Duration::from_millis(1));
        }
    }

    /// Resumes a suspended broker.
    pub fn resume(&self) {
        send_signal(&self.pid(), "CONT");
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).expect("read the broker's log")
    }

    /// Returns the broker's process ID.
    pub fn process_id(&self) -> u32 {
        self.pid().parse().expect("parse the PID")
    }

    fn pid(&self) -> String {
        std::fs::read_to_string(self.dir.join("pid"))
            .expect("read the broker's PID file")
            .trim()
            .to_owned()
    }
}

impl Drop for DedicatedKafka {
    fn drop(&mut self) {
        match self.reuse {
            Reuse::Never => {
                self.stop(true);
                let _ = std::fs::remove_dir_all(&self.dir);
            }
            Reuse::Pooled if !std::thread::panicking() => {
                self.resume();
                File::create(self.dir.join(IDLE_FILE)).expect("return the broker");
            }
            Reuse::Pooled | Reuse::Shared => {}
        }
    }
}

/// Returns whether all threads of the process are stopped.
fn is_stopped(pid: &str) -> bool {
    let threads =
        std::fs::read_dir(format!("/proc/{pid}/task")).expect("the process should be running");
    threads.flatten().all(|thread| {
        // A thread that has just exited counts as stopped.
        std::fs::read_to_string(thread.path().join("status"))
            .map_or(true, |status| status.contains("\nState:\tT"))
    })
}
