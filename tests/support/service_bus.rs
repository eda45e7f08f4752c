//! Runs the Azure Service Bus mock (`tests/mocks/servicebus`) and reads the messages it accepted.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard};

use serde_json::{Value, json};

use super::outboxd::Setup;
use super::services::{dev_script_path, run_dev_script, scratch_dir, send_signal};
use super::{eventually, http};

pub struct MockServiceBus {
    process: Child,
    pub connection_string: String,
    control_address: String,
    log: Mutex<AcceptedLog>,
    /// The path of the CA certificate, if TLS is enabled.
    pub ca_file: Option<String>,
}

/// An incremental reader of the mock's log of accepted messages.
struct AcceptedLog {
    file: BufReader<File>,
    /// The last line read, which may be incomplete.
    line: Vec<u8>,
    accepted: Vec<AcceptedMessage>,
}

/// A message accepted by the mock.
#[derive(Debug, Clone)]
pub struct AcceptedMessage {
    pub entity: String,
    pub id: String,
    pub key: String,
    pub body: Value,
    /// Whether duplicate detection dropped the message.
    pub is_duplicate: bool,
    /// The number of messages in the same transfer.
    pub batch_size: u64,
    /// The number of the connection, from 1.
    pub connection: u64,
}

impl MockServiceBus {
    /// Starts the mock with the given `dev/servicebus run` options.
    pub fn start(options: &[&str]) -> Self {
        let log = scratch_dir("servicebus").join("accepted.jsonl");
        let mut process = Command::new(dev_script_path("servicebus"))
            .args(["run", "--quiet", "--log"])
            .arg(&log)
            .args(options)
            .stdout(Stdio::piped())
            .spawn()
            .expect("run dev/servicebus");
        let mut lines =
            BufReader::new(process.stdout.take().expect("stdout should be piped")).lines();
        let mut line = |name: &str| {
            let line = lines
                .next()
                .expect("the mock should start")
                .expect("read a line");
            line.strip_prefix(name).expect(name).to_owned()
        };
        let connection_string = line("");
        let control_address = line("control: http://");
        line("log: ");
        let ca_file = options.contains(&"--tls").then(|| line("ca: "));
        Self {
            process,
            connection_string,
            control_address,
            log: Mutex::new(AcceptedLog {
                file: BufReader::new(File::open(log).expect("open the mock's log")),
                line: Vec::new(),
                accepted: Vec::new(),
            }),
            ca_file,
        }
    }

    /// Configures the connector to send to the mock, with event ids that are declared unique.
    pub fn configure_sink(&self, setup: &mut Setup) {
        setup.set("outboxd.sink.type", "servicebus");
        setup.set("outboxd.servicebus.message.id", "event");
        setup.set(
            "outboxd.servicebus.connection.string",
            &self.connection_string,
        );
    }

    /// Configures the connector to send to the mock, authenticating with the token in a file. The
    /// mock must be started with `--tls` and `--jwt`.
    pub fn configure_sink_with_token(&self, setup: &mut Setup, token: &Path) {
        let (_, rest) = self
            .connection_string
            .split_once("sb://")
            .expect("connection string should have an endpoint");
        let (address, _) = rest
            .split_once(';')
            .expect("connection string should have a key");
        for (key, value) in [
            ("outboxd.sink.type", "servicebus"),
            ("outboxd.servicebus.message.id", "event"),
            ("outboxd.servicebus.namespace", address),
            ("outboxd.servicebus.login", "file"),
            ("outboxd.servicebus.login.file", token.to_str().unwrap()),
        ] {
            setup.set(key, value);
        }
        let ca_file = self.ca_file.clone().expect("TLS should be enabled");
        let variable = ("SSL_CERT_FILE".to_owned(), ca_file);
        setup.environment.push(variable);
    }

    /// Returns the port of the management API, which serves queue and topic settings.
    pub fn management_port(&self) -> &str {
        self.control_address
            .rsplit(':')
            .next()
            .expect("address should have a port")
    }

    /// Sends a request to the mock's control port.
    pub async fn send_control(&self, path: &str, body: &Value) {
        let body = body.to_string();
        let (code, response) = http::request(&self.control_address, "POST", path, &body).await;
        assert_eq!(code, 200, "{response}");
    }

    /// Injects `fault` into `count` transfers, after letting `skip` transfers through.
    pub async fn inject_fault(&self, fault: &str, count: usize, skip: usize) {
        let body = json!({"fault": fault, "count": count, "skip": skip});
        self.send_control("/faults", &body).await;
    }

    /// Makes a queue reject all messages as full until [`Self::clear_faults`] is called.
    pub async fn fill_queue(&self, queue: &str) {
        let body = json!({"fault": "quota-exceeded", "count": 1_000_000, "entity": queue});
        self.send_control("/faults", &body).await;
    }

    /// Returns the number of injected faults that have not been triggered yet.
    pub async fn pending_fault_count(&self) -> usize {
        let (_, response) = http::request(&self.control_address, "GET", "/faults", "").await;
        let remaining: Vec<Value> = serde_json::from_str(&response).expect("parse JSON");
        remaining.len()
    }

    /// Injects `fault` until [`Self::clear_faults`] is called, and closes all connections. Returns once the
    /// fault has been triggered `times` times.
    pub async fn inject_persistent_fault(&self, fault: &str, times: u64) {
        const FAULT_COUNT: u64 = 1_000_000;
        let body = json!({"fault": fault, "count": FAULT_COUNT});
        self.send_control("/faults", &body).await;
        // Close after injecting the fault, or the client could reconnect before it takes effect.
        self.send_control("/close", &json!({"abrupt": true})).await;
        eventually(&format!("{fault} is triggered {times} times"), async || {
            let (_, response) = http::request(&self.control_address, "GET", "/faults", "").await;
            let faults: Vec<Value> = serde_json::from_str(&response).expect("parse JSON");
            let remaining = faults.iter().filter_map(|body| body["count"].as_u64());
            (FAULT_COUNT - remaining.min().expect("the fault should be active") >= times)
                .then_some(())
        })
        .await;
    }

    /// Closes all connections and rejects new ones until [`Self::clear_faults`] is called.
    pub async fn make_unavailable(&self) {
        self.inject_persistent_fault("refuse-connection", 0).await;
    }

    /// Clears all injected faults.
    pub async fn clear_faults(&self) {
        let (code, response) = http::request(&self.control_address, "DELETE", "/faults", "").await;
        assert_eq!(code, 200, "{response}");
    }

    /// Returns the number of messages accepted so far.
    pub fn accepted_count(&self) -> usize {
        self.log().accepted.len()
    }

    pub fn accepted(&self) -> Vec<AcceptedMessage> {
        self.log().accepted.clone()
    }

    fn log(&self) -> MutexGuard<'_, AcceptedLog> {
        let mut log = self.log.lock().expect("the mutex should not be poisoned");
        let AcceptedLog {
            file,
            line,
            accepted,
        } = &mut *log;
        while file.read_until(b'\n', line).expect("read the log") > 0 && line.ends_with(b"\n") {
            accepted.push(AcceptedMessage::from_log_line(
                str::from_utf8(line).expect("log should be valid UTF-8"),
            ));
            line.clear();
        }
        log
    }

    /// Receives up to `count` messages from a queue or subscription, using Microsoft's client.
    pub fn receive(&self, entity: &str, count: usize, options: &[&str]) -> Vec<Value> {
        let count = count.to_string();
        let mut arguments = vec!["receive", &self.connection_string, entity, "--max", &count];
        arguments.extend(["--wait", "20"]);
        if let Some(ca_file) = &self.ca_file {
            arguments.extend(["--ca", ca_file]);
        }
        arguments.extend(options);
        let output = run_dev_script("servicebus", &arguments);
        let lines = output.lines();
        lines
            .map(|line| serde_json::from_str(line).expect("parse JSON"))
            .collect()
    }
}

impl Drop for MockServiceBus {
    fn drop(&mut self) {
        send_signal(&self.process.id().to_string(), "TERM");
        // The mock exits promptly on SIGTERM; a failed wait must not block the end of the run.
        let _ = self.process.wait();
    }
}

impl AcceptedMessage {
    /// Parses a line of the mock's log.
    pub fn from_log_line(line: &str) -> Self {
        let line: Value = serde_json::from_str(line).expect("parse JSON");
        let message = &line["message"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let body = text(&message["body"]["data"][0]);
        Self {
            entity: text(&line["entity"]),
            id: text(&message["properties"]["message-id"]),
            key: text(&message["properties"]["group-id"]),
            body: serde_json::from_str(&body).unwrap_or(Value::String(body)),
            is_duplicate: line["duplicate"]
                .as_bool()
                .expect("duplicate should be a boolean"),
            batch_size: line["batch"]["count"].as_u64().unwrap_or(1),
            connection: line["connection"].as_u64().unwrap_or_default(),
        }
    }
}
