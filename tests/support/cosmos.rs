//! Runs the Azure Cosmos DB mock (`tests/mocks/cosmos`) and writes to it with Microsoft's client.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};
use time::{OffsetDateTime, UtcOffset};

use super::outboxd::Setup;
use super::services::{Services, dev_script_path, run_dev_script, send_signal};
use super::{eventually, http};

pub struct MockCosmos {
    process: Child,
    pub endpoint: String,
    pub key: String,
}

impl MockCosmos {
    pub const CONTAINER: &str = "shop/orders";

    /// Starts the mock with an orders container that has `ranges` partition key ranges.
    pub fn start(ranges: usize, options: &[&str]) -> Self {
        Self::start_with(&format!("ranges={ranges},ttl=-1"), options)
    }

    /// Starts the mock with an orders container that has the given settings.
    pub fn start_with(settings: &str, options: &[&str]) -> Self {
        let container = format!("{},{settings}", Self::CONTAINER);
        let mut process = Command::new(dev_script_path("servers/cosmos"))
            .args(["run", &container])
            .args(options)
            .stdout(Stdio::piped())
            .spawn()
            .expect("run dev/servers/cosmos");
        let mut lines =
            BufReader::new(process.stdout.take().expect("stdout should be piped")).lines();
        let mut line = |name: &str| {
            let line = lines
                .next()
                .expect("the mock should start")
                .expect("read a line");
            line.strip_prefix(name).expect(name).to_owned()
        };
        Self {
            process,
            endpoint: line("endpoint: "),
            key: line("key: "),
        }
    }

    /// Writes `orders` orders with `events` events each, using Microsoft's client. Returns the
    /// order ID and event ID of each event.
    pub fn write_orders(
        &self,
        first: usize,
        orders: usize,
        events: usize,
    ) -> Vec<(String, String)> {
        self.write_orders_with_prefix("ORD", first, orders, events)
    }

    /// Like [`Self::write_orders`], but uses `id_prefix` as the prefix of the order IDs.
    pub fn write_orders_with_prefix(
        &self,
        id_prefix: &str,
        first: usize,
        orders: usize,
        events: usize,
    ) -> Vec<(String, String)> {
        let [first, orders, events] = [first, orders, events].map(|number| number.to_string());
        let mut arguments = vec!["write", &self.endpoint, &self.key, Self::CONTAINER];
        arguments.extend([
            "--first", &first, "--orders", &orders, "--events", &events, "--name", id_prefix,
        ]);
        let output = run_dev_script("servers/cosmos", &arguments);
        let lines = output
            .lines()
            .map(|line| line.split_once(' ').expect("line should have two fields"));
        lines
            .map(|(order, id)| (order.to_owned(), id.to_owned()))
            .collect()
    }

    /// Returns a setup that reads the order events, using the options of Microsoft's connector.
    pub fn connector_setup(&self) -> Setup {
        let connector = json!({
            "connector.class": "com.azure.cosmos.kafka.connect.CosmosSourceConnector",
            "azure.cosmos.account.endpoint": self.endpoint,
            "azure.cosmos.account.key": self.key,
            "azure.cosmos.source.database.name": "shop",
            "azure.cosmos.source.containers.includedList": "[orders]",
            "outboxd.poll.interval.ms": "200",
            "outboxd.http.port": "0",
        });
        let Value::Object(connector) = connector else {
            unreachable!("the JSON literal is an object")
        };
        let mut setup = Setup::from_connector(connector, Services::shared());
        let levels = "info,outboxd::sent=debug".to_owned();
        setup.environment.push(("OUTBOXD_LOG".to_owned(), levels));
        setup
    }

    /// Waits until every event is marked as published.
    pub async fn wait_until_published(&self) {
        eventually("every event is published", async || {
            (self.pending_count().await == 0).then_some(())
        })
        .await;
    }

    /// Returns the number of events that are not marked as published.
    pub async fn pending_count(&self) -> usize {
        let count = "documents?query=select+value+count(1)+from+c+where+c.Published+=+false";
        let count = self.request("GET", count, "").await;
        count.parse().expect("count should be a number")
    }

    /// Inserts documents into the container in batches.
    pub async fn insert_documents(&self, documents: &[Value]) {
        for documents in documents.chunks(5000) {
            let lines: Vec<String> = documents.iter().map(Value::to_string).collect();
            self.insert_json_lines(&lines.join("\n")).await;
        }
    }

    /// Inserts documents given as JSON Lines.
    pub async fn insert_json_lines(&self, documents: &str) {
        self.request("POST", "documents", documents).await;
    }

    async fn request(&self, method: &str, path: &str, body: &str) -> String {
        let address = self
            .endpoint
            .trim_start_matches("http://")
            .trim_end_matches('/');
        let path = format!("/imitation/{path}");
        let (code, response) = http::request(address, method, &path, body).await;
        assert_eq!(code, 200, "{response}");
        response
    }

    /// Sends a control request to the mock.
    pub async fn send_control(&self, path: &str, body: Value) {
        self.request("POST", path, &body.to_string()).await;
    }

    /// Makes the next `count` requests of type `verb` return `status`. If `after` is set, each
    /// request is executed before it fails.
    pub async fn inject_fault(&self, verb: &str, status: u16, count: usize, after: bool) {
        let body = json!({"verb": verb, "status": status, "count": count, "after": after});
        self.send_control("faults", body).await;
    }

    /// Waits until all injected faults have been triggered.
    pub async fn wait_until_faults_triggered(&self) {
        eventually("all faults are triggered", async || {
            (self.request("GET", "faults", "").await == "[]").then_some(())
        })
        .await;
    }

    pub async fn clear_faults(&self) {
        self.request("DELETE", "faults", "").await;
    }

    /// Returns the current event documents.
    pub async fn events(&self) -> Vec<Value> {
        let mut documents = self.documents().await;
        documents.retain(|document| document["Type"] == "OutboxEvent");
        documents
    }

    /// Returns the documents of all containers.
    pub async fn documents(&self) -> Vec<Value> {
        let lines = self.request("GET", "documents", "").await;
        let documents = lines
            .lines()
            .map(|line| serde_json::from_str(line).expect("parse JSON"));
        documents.collect()
    }

    /// Returns the request counts by type and status, with keys such as `PATCH docs 200`.
    pub async fn request_counts(&self) -> Value {
        self.request_stats().await["requests"].take()
    }

    /// Returns the request counts and their total cost (`charge`).
    pub async fn request_stats(&self) -> Value {
        let response = self.request("GET", "requests", "").await;
        serde_json::from_str(&response).expect("parse JSON")
    }
}

/// Builds an event document in the example format, with a later timestamp than all previous ones.
pub fn event_document(order: &str, kind: &str, payload: &str) -> Value {
    static MICROSECONDS: AtomicU64 = AtomicU64::new(0);
    const SECOND: u64 = 1_000_000;
    let now = MICROSECONDS.fetch_add(1, Ordering::Relaxed);
    let (minute, second) = (now / SECOND / 60, now / SECOND % 60);
    json!({
        "id": uuid::Uuid::new_v4().to_string(), "Type": "OutboxEvent", "OrderId": order, "EventType": kind, "Payload": payload,
        "Published": false, "PublishedAt": null,
        "CreatedAt": format!("2026-12-17T10:{minute:02}:{second:02}.{:06}Z", now % SECOND),
    })
}

/// Formats a time without trailing zeros, with an offset of some hours.
pub fn format_time(time: OffsetDateTime, hours: i8) -> Value {
    let time = time.to_offset(UtcOffset::from_hms(hours, 0, 0).unwrap());
    let (date, (hour, minute, second, millis)) = (time.date(), time.to_hms_milli());
    let fraction = format!(".{millis:03}");
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    let zone = if hours == 0 {
        "Z".to_owned()
    } else {
        format!("+{hours:02}:00")
    };
    json!(format!(
        "{date}T{hour:02}:{minute:02}:{second:02}{fraction}{zone}"
    ))
}

impl Drop for MockCosmos {
    fn drop(&mut self) {
        send_signal(&self.process.id().to_string(), "TERM");
        // The mock exits promptly on SIGTERM; a failed wait must not block the end of the run.
        let _ = self.process.wait();
    }
}
