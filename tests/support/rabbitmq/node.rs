//! A RabbitMQ node of `dev/rabbitmq`.

use std::path::PathBuf;

use super::super::services::{run_dev_script, scratch_dir, shared_dir};

/// The largest body that the nodes accept. The default of 16 MiB would only make tests slower.
pub const MAX_BODY_BYTES: usize = 300_000;

/// A running node. `dev/with-services` stops it at the end of the run.
#[derive(Clone)]
pub struct Node {
    dir: PathBuf,
}

impl Node {
    /// Returns the node that all tests share, which the first of them starts.
    pub fn shared() -> Self {
        let dir = shared_dir("rabbitmq", |dir| {
            Self::start_in(dir.to_owned());
        });
        Self { dir }
    }

    /// Starts a node for a test that kills it or raises an alarm, which affects all connections.
    pub fn dedicated() -> Self {
        Self::start_in(scratch_dir("rabbitmq"))
    }

    fn start_in(dir: PathBuf) -> Self {
        let settings = format!("max_message_size = {MAX_BODY_BYTES}");
        std::fs::write(dir.join("settings.conf"), settings).expect("write the settings");
        let node = Self { dir };
        node.restart();
        node
    }

    fn run(&self, command: &str, arguments: &[&str]) -> String {
        let dir = self.dir.to_str().unwrap();
        run_dev_script("rabbitmq", &[&[command, dir], arguments].concat())
    }

    /// Kills the node with SIGKILL.
    pub fn kill(&self) {
        self.run("stop", &["kill"]);
    }

    /// Starts a stopped node with the same data and ports.
    pub fn restart(&self) {
        self.run("start", &[]);
    }

    /// Returns the printed value of an Erlang expression. `rabbitmqctl` calls the same functions,
    /// but takes a second of CPU time to start.
    pub fn evaluate(&self, expression: &str) -> String {
        self.run("eval", &[expression])
    }

    /// Raises or clears the memory alarm, by changing the limit.
    pub fn set_memory_alarm(&self, is_raised: bool) {
        let limit = if is_raised { "0.0000001" } else { "0.6" };
        self.evaluate(&format!(
            "vm_memory_monitor:set_vm_memory_high_watermark({limit})"
        ));
    }

    /// Returns the address as `host:port`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.read_port("port"))
    }

    /// Returns the port for TLS, on which a client certificate is optional.
    pub fn tls_port(&self) -> u16 {
        self.read_port("tls-port")
    }

    fn read_port(&self, file: &str) -> u16 {
        let port = std::fs::read_to_string(self.dir.join(file)).expect("read the port");
        port.trim().parse().expect("parse the port")
    }

    /// Returns the path of `ca.pem`, `other-ca.pem`, `client.pem` or `client.key`.
    pub fn certificate(&self, name: &str) -> String {
        format!("{}/certs/{name}", self.dir.display())
    }
}
