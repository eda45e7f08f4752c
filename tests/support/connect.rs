//! Runs Debezium in a dedicated Kafka Connect worker.

use std::path::PathBuf;

use serde_json::{Map, Value};

use super::services::{DedicatedKafka, run_dev_script, scratch_dir};
use super::{eventually, http};

/// A Kafka Connect worker that runs one connector, named `test` like the outboxd connector.
pub struct ConnectWorker {
    dir: PathBuf,
    address: String,
}

impl ConnectWorker {
    /// Starts a worker that stores its internal topics on `kafka`. Downloads Debezium if needed.
    pub fn start(kafka: &DedicatedKafka) -> Self {
        Self::start_with(kafka, &[])
    }

    /// Starts a worker that also has Apicurio's Avro converter.
    pub fn start_with_avro(kafka: &DedicatedKafka) -> Self {
        Self::start_with(kafka, &["avro"])
    }

    /// Starts a worker whose source connectors deliver exactly once.
    pub fn start_exactly_once(kafka: &DedicatedKafka) -> Self {
        Self::start_with(kafka, &["exactly-once"])
    }

    /// Starts a worker with Debezium's connector for MySQL instead of PostgreSQL.
    pub fn start_with_mysql(kafka: &DedicatedKafka) -> Self {
        Self::start_with(kafka, &["mysql"])
    }

    fn start_with(kafka: &DedicatedKafka, arguments: &[&str]) -> Self {
        let dir = scratch_dir("connect");
        let start = ["start", dir.to_str().unwrap(), &kafka.address()];
        let port = run_dev_script("servers/connect", &[&start, arguments].concat());
        Self {
            dir,
            address: format!("127.0.0.1:{port}"),
        }
    }

    /// Returns the address of the REST API.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the path of the worker's configuration.
    pub fn worker_file(&self) -> PathBuf {
        self.dir.join("worker.properties")
    }

    async fn request(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        http::request(&self.address, method, path, body).await
    }

    /// Configures the connector and waits until it is running.
    pub async fn start_connector(&self, connector: &Map<String, Value>) {
        self.configure(connector).await;
        self.wait_until_running().await;
    }

    /// Reconfigures and resumes a possibly stopped connector, and waits until it is running.
    pub async fn resume_connector(&self, connector: &Map<String, Value>) {
        self.configure(connector).await;
        self.connector_request("PUT", "resume", "").await;
        self.wait_until_running().await;
    }

    async fn configure(&self, connector: &Map<String, Value>) {
        let body = serde_json::to_string(connector).unwrap();
        eventually("Connect accepts the connector configuration", async || {
            let (code, response) = self.request("PUT", "/connectors/test/config", &body).await;
            // Right after startup, the worker has not registered its REST routes yet.
            assert!(matches!(code, 200 | 201 | 404 | 503), "{code}: {response}");
            matches!(code, 200 | 201).then_some(())
        })
        .await;
    }

    /// Waits until the connector's task is running. Panics if the task fails.
    pub async fn wait_until_running(&self) {
        eventually("Debezium is running", async || {
            let (_, status) = self.request("GET", "/connectors/test/status", "").await;
            assert!(!status.contains("FAILED"), "{status}");
            let status: Value = serde_json::from_str(&status).ok()?;
            let task = status["tasks"].get(0)?;
            (task["state"] == "RUNNING").then_some(())
        })
        .await;
    }

    /// Sends a request to an endpoint under `/connectors/test/` and returns the response body.
    pub async fn connector_request(&self, method: &str, endpoint: &str, body: &str) -> String {
        let path = format!("/connectors/test/{endpoint}");
        let (code, response) = self.request(method, &path, body).await;
        assert!(
            (200..300).contains(&code),
            "{method} {path}: {code}: {response}"
        );
        response
    }

    /// Sets the offset with the request that `outboxd adopt` has printed, and resumes the connector.
    pub async fn roll_back(&self, adopt_output: &str) {
        let (_, body) = adopt_output
            .split_once("-d '")
            .expect("the output should contain a request body");
        let (body, _) = body
            .split_once('\'')
            .expect("the request body should have a closing quote");
        self.connector_request("PATCH", "offsets", body).await;
        self.connector_request("PUT", "resume", "").await;
        self.wait_until_running().await;
    }

    /// Stops the connector, which keeps its offsets and releases its slot.
    pub async fn stop_connector(&self) {
        self.connector_request("PUT", "stop", "").await;
        eventually("Debezium stops", async || {
            let (_, status) = self.request("GET", "/connectors/test/status", "").await;
            let status: Value = serde_json::from_str(&status).ok()?;
            let is_stopped = status["connector"]["state"] == "STOPPED";
            (is_stopped && status["tasks"].as_array()?.is_empty()).then_some(())
        })
        .await;
    }

    /// Returns the worker's log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).expect("read the worker's log")
    }
}

impl Drop for ConnectWorker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let tail: Vec<&str> = log.lines().rev().take(60).collect();
            let tail: Vec<&str> = tail.into_iter().rev().collect();
            eprintln!(
                "--- last lines of the Kafka Connect log\n{}",
                tail.join("\n")
            );
        }
        run_dev_script("servers/connect", &["stop", self.dir.to_str().unwrap()]);
    }
}
