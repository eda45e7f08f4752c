//! Runs outboxd in worker mode, configured by the variables of Debezium's image.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use rdkafka::producer::BaseRecord;
use serde_json::{Map, Value, json};

use super::database::TestDatabase;
use super::outboxd::{CommandOutput, Outboxd, Setup, TIMER_SPEEDUP_VAR, release_binary};
use super::services::scratch_dir;
use super::topic::{self, Record};
use super::{eventually, free_port, http};

/// Returns the example connector of [`Setup::new`], without outboxd's own options.
pub fn example_connector(database: &TestDatabase) -> Map<String, Value> {
    registrable(&Setup::new(database))
}

/// Returns a connector without outboxd's own options, and those of the worker.
pub fn registrable(setup: &Setup) -> Map<String, Value> {
    let mut connector = setup.connector.clone();
    connector.retain(|key, _| !key.starts_with("outboxd.") && key != "offset.storage.topic");
    connector
}

/// The settings that the replicas of one worker share.
#[derive(Clone)]
pub struct WorkerSetup {
    pub environment: BTreeMap<String, String>,
    /// The arguments that follow `outboxd run`.
    pub arguments: Vec<String>,
    pub program: PathBuf,
}

impl WorkerSetup {
    /// Creates a worker that permits registration, with a group and topics named after `database`.
    pub fn new(database: &TestDatabase) -> Self {
        Self::in_group(&database.services.kafka, &database.name)
    }

    /// Creates a worker with the topics `GROUP-configs`, `GROUP-offsets` and `GROUP-status`. The
    /// group `connect` is that of a `ConnectWorker`.
    pub fn in_group(kafka: &str, group: &str) -> Self {
        let [configs, offsets, status] =
            ["configs", "offsets", "status"].map(|suffix| format!("{group}-{suffix}"));
        let variables = [
            ("BOOTSTRAP_SERVERS", kafka),
            ("GROUP_ID", group),
            ("CONFIG_STORAGE_TOPIC", configs.as_str()),
            ("OFFSET_STORAGE_TOPIC", offsets.as_str()),
            ("STATUS_STORAGE_TOPIC", status.as_str()),
            ("OUTBOXD_HTTP_REGISTRATION", "true"),
            ("OUTBOXD_HTTP_HOST", "127.0.0.1"),
            // Commands must not ask whatever listens on the default port.
            ("REST_PORT", "0"),
            (TIMER_SPEEDUP_VAR, "10"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
        Self {
            environment: variables.into(),
            arguments: Vec::new(),
            program: program().get_program().into(),
        }
    }

    pub fn set(&mut self, variable: &str, value: &str) {
        self.environment
            .insert(variable.to_owned(), value.to_owned());
    }

    /// Stores a connector as Kafka Connect would, without validating it.
    pub fn store(&self, name: &str, config: &Map<String, Value>) {
        let key = format!("connector-{name}");
        let value = json!({"properties": config}).to_string();
        let record = BaseRecord::to(&self.environment["CONFIG_STORAGE_TOPIC"]);
        let record = record.key(key.as_str()).payload(value.as_str());
        topic::write_record(&self.environment["BOOTSTRAP_SERVERS"], record);
    }

    /// Returns all records of the config topic.
    pub fn config_records(&self) -> Vec<Record> {
        let kafka = &self.environment["BOOTSTRAP_SERVERS"];
        topic::read_all(kafka, &self.environment["CONFIG_STORAGE_TOPIC"])
    }

    /// Runs a command with the worker's variables.
    pub fn run_command(&self, arguments: &[&str]) -> CommandOutput {
        let mut command = Command::new(&self.program);
        let output = command.args(arguments).envs(&self.environment).output();
        CommandOutput::from_output(output.expect("run outboxd"))
    }

    /// Spawns a replica on a free port, and waits only until it listens.
    pub async fn spawn(&self) -> Worker {
        let port = free_port().to_string();
        let dir = scratch_dir("worker");
        let mut command = Command::new(&self.program);
        command.args(["--log-format", "text", "run"]);
        command.args(&self.arguments).stdin(Stdio::null());
        command.envs(&self.environment).env("REST_PORT", &port);
        let process = Outboxd::spawn(&mut command, &dir);
        let address = format!("127.0.0.1:{port}");
        eventually("the worker listens", async || {
            tokio::net::TcpStream::connect(&address).await.ok()
        })
        .await;
        Worker {
            process,
            api: RestApi::at(&address),
        }
    }

    /// Spawns a replica, and waits until it lists its connectors, as a registration script does.
    pub async fn start(&self) -> Worker {
        let worker = self.spawn().await;
        worker.api.wait_until_ready().await;
        worker
    }
}

/// Returns the outboxd binary under test.
pub fn program() -> Command {
    Command::new(release_binary().unwrap_or_else(|| env!("CARGO_BIN_EXE_outboxd").into()))
}

/// A running replica, which is killed when dropped.
pub struct Worker {
    pub process: Outboxd,
    pub api: RestApi,
}

/// A client for the REST API of outboxd or of Kafka Connect.
pub struct RestApi {
    pub address: String,
}

impl RestApi {
    pub fn at(address: &str) -> Self {
        Self {
            address: address.to_owned(),
        }
    }

    /// Returns the status code and the body. `Value::Null` stands for no body, in both directions.
    pub async fn request(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let body = match body {
            Value::Null => String::new(),
            body => body.to_string(),
        };
        let (code, text) = http::request(&self.address, method, path, &body).await;
        match text.as_str() {
            "" => (code, Value::Null),
            text => (code, serde_json::from_str(text).unwrap_or(text.into())),
        }
    }

    /// Sends a request that must succeed, and returns the body.
    pub async fn expect(&self, method: &str, path: &str, body: &Value) -> Value {
        let (code, response) = self.request(method, path, body).await;
        let is_success = (200..300).contains(&code);
        assert!(is_success, "{method} {path}: {code}: {response}");
        response
    }

    pub async fn get(&self, path: &str) -> Value {
        self.expect("GET", path, &Value::Null).await
    }

    /// Sends `POST /connectors`.
    pub async fn register(&self, name: &str, config: &Map<String, Value>) -> (u16, Value) {
        let body = json!({"name": name, "config": config});
        self.request("POST", "/connectors", &body).await
    }

    /// Waits until the worker itself has this problem, and returns its detail.
    pub async fn wait_for_cause(&self, cause: &str) -> String {
        eventually(&format!("the worker reports {cause}"), async || {
            let (code, health) = self.request("GET", "/health/ready", &Value::Null).await;
            let problem = &health["worker"];
            (code == 503 && problem["cause"] == cause)
                .then(|| problem["detail"].as_str().unwrap().to_owned())
        })
        .await
    }

    pub async fn wait_until_ready(&self) {
        eventually("the worker lists its connectors", async || {
            let (code, _) = self.request("GET", "/connectors", &Value::Null).await;
            (code == 200).then_some(())
        })
        .await;
    }

    /// Waits until the connector's task has this state, or the connector itself if it has no task.
    /// Returns the status.
    pub async fn wait_for_state(&self, name: &str, state: &str) -> Value {
        let path = format!("/connectors/{name}/status");
        eventually(&format!("{name} is {state}"), async || {
            let (_, status) = self.request("GET", &path, &Value::Null).await;
            let subject = status["tasks"].get(0).unwrap_or(&status["connector"]);
            (subject["state"] == state).then_some(status.clone())
        })
        .await
    }
}
