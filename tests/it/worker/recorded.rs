//! Replays the requests of `tests/data/connect/`, and compares outboxd's answers with Kafka
//! Connect's.
//!
//! `differences.json` lists the deliberate differences, apart from those that apply to every answer.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::support::database::TestDatabase;
use crate::support::guide::project_dir;
use crate::support::services::Services;
use crate::support::worker::WorkerSetup;
use crate::support::{eventually, http};

/// Replaces what differs between the two programs or between runs.
fn normalise(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(normalise),
        Value::Object(members) => {
            for (key, member) in members {
                match key.as_str() {
                    "version" | "outboxd" | "commit" | "kafka_cluster_id" | "trace"
                        if member.is_string() =>
                    {
                        *member = "TEXT".into();
                    }
                    // The slot has a position, but none of Debezium's other details.
                    "offset" => *member = json!({"lsn": member["lsn"].is_u64()}),
                    _ => normalise(member),
                }
            }
        }
        _ => {}
    }
}

/// Reduces the lists of plugins and options, which differ in length, to what clients rely on.
fn summarise(path: &str, response: Value) -> Value {
    let keys = |object: &Value| json!(object.as_object().map(|it| BTreeSet::from_iter(it.keys())));
    let find = |list: &Value, pointer: &str, wanted: &str| {
        let mut items = list.as_array().into_iter().flatten();
        let found = items.find(|item| item.pointer(pointer).is_some_and(|it| it == wanted));
        found.cloned().unwrap_or_default()
    };
    if !path.starts_with("/connector-plugins") || response.get("error_code").is_some() {
        response
    } else if path.ends_with("/validate") {
        let options = &response["configs"];
        let host = find(options, "/value/name", "database.hostname");
        let values = options.as_array().into_iter().flatten();
        let invalid = values.filter(|it| it["value"]["errors"] != json!([]));
        json!({
            "members": [keys(&response), keys(&host["definition"]), keys(&host["value"])],
            "name": response["name"],
            "error_count": response["error_count"],
            "invalid": Vec::from_iter(invalid.map(|it| &it["value"]["name"])),
        })
    } else if path.ends_with("/config") {
        let password = find(&response, "/name", "database.password");
        json!([keys(&password), password["type"]])
    } else {
        let classes = [
            "io.debezium.connector.postgresql.PostgresConnector",
            "io.debezium.transforms.outbox.EventRouter",
            "io.debezium.converters.BinaryDataConverter",
            "org.apache.kafka.connect.json.JsonConverter",
        ];
        json!(classes.map(|class| find(&response, "/class", class)))
    }
}

/// The parts of an answer that are compared.
#[derive(Debug, PartialEq)]
struct Answer {
    status: u16,
    location: Option<String>,
    body: Value,
}

impl Answer {
    fn new(exchange: &Value, status: u16, location: Option<&str>, body: Value) -> Self {
        let mut body = summarise(text(exchange, "path"), body);
        normalise(&mut body);
        Self {
            status,
            location: location.map(str::to_owned),
            body,
        }
    }

    fn recorded(exchange: &Value) -> Self {
        let status = u16::try_from(exchange["status"].as_u64().unwrap()).unwrap();
        let location = exchange["headers"]["location"].as_str();
        // outboxd never returns a password.
        let body = exchange["response"].to_string().replace(
            r#""database.password":"postgres""#,
            r#""database.password":"[hidden]""#,
        );
        let body = serde_json::from_str(&body).unwrap();
        Self::new(exchange, status, location, body)
    }

    async fn request(exchange: &Value, address: &str) -> Self {
        let body = match &exchange["body"] {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            json => json.to_string(),
        };
        let content_type = match exchange["content_type"].as_str() {
            _ if text(exchange, "name") == "create without a content type" => String::new(),
            value => format!("Content-Type: {}\r\n", value.unwrap_or("application/json")),
        };
        let headers = format!("Host: {address}\r\n{content_type}");
        let (method, path) = (text(exchange, "method"), text(exchange, "path"));
        let (status, head, body) = http::exchange(&headers, address, method, path, &body).await;
        let mut headers = head.lines().filter_map(|line| line.split_once(": "));
        let location = headers.find(|(name, _)| name.eq_ignore_ascii_case("location"));
        let body = match body.as_str() {
            "" => Value::Null,
            text => serde_json::from_str(text).unwrap_or(text.into()),
        };
        Self::new(exchange, status, location.map(|(_, value)| value), body)
    }

    /// Compares with the recorded answer, or with the difference that is listed for it.
    fn matches(&self, recorded: &Self, difference: &Value) -> bool {
        let is_error = |status: u64| {
            let has_body = self.body["error_code"] == status && self.body["message"].is_string();
            u64::from(self.status) == status && has_body
        };
        match (difference["error"].as_u64(), difference["status"].as_u64()) {
            (Some(status), _) => is_error(status),
            (None, Some(status)) => {
                let has_body = difference.get("body").is_none_or(|it| *it == self.body);
                u64::from(self.status) == status && has_body
            }
            // Connect crashes on these mistakes of the client.
            (None, None) if recorded.status == 500 => is_error(400),
            (None, None) => self == recorded,
        }
    }
}

fn text<'e>(exchange: &'e Value, member: &str) -> &'e str {
    exchange[member].as_str().expect(member)
}

/// The values that each key of the config topic has had, without immediate repetitions.
#[derive(Default)]
struct History(BTreeMap<String, Vec<Value>>);

impl History {
    /// Keeps configurations and target states. Connect derives the tasks from them.
    fn add(&mut self, key: &str, value: Option<&str>) {
        if key.starts_with("connector-") || key.starts_with("target-state-") {
            let values = self.0.entry(key.to_owned()).or_default();
            values.push(serde_json::from_str(value.unwrap_or("null")).expect(key));
            values.dedup();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_and_stored_records_match_those_of_kafka_connect() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = WorkerSetup::new(&database);
    let worker = setup.start().await;
    let address = &worker.api.address;
    let [exchanges, differences] = ["exchanges.jsonl", "differences.json"].map(|file| {
        std::fs::read_to_string(project_dir().join("tests/data/connect").join(file))
            .expect(file)
            .replace("<WORKER>", address)
            .replace("<DATABASE>", &database.name)
            .replace("<PORT>", &database.services.pg_port.to_string())
    });
    let differences: Value = serde_json::from_str(&differences).unwrap();

    let (mut mismatches, mut recorded_history) = (Vec::new(), History::default());
    for line in exchanges.lines() {
        let exchange: Value = serde_json::from_str(line).unwrap();
        let (name, recorded) = (text(&exchange, "name"), Answer::recorded(&exchange));
        let difference = &differences[name];
        if let Some(sql) = exchange["sql"].as_str() {
            database.execute(sql).await;
        }
        // Connector b would otherwise continue from this slot, which has a poison event.
        if name == "put new" {
            database
                .execute("SELECT pg_drop_replication_slot('a')")
                .await;
        }
        let mut previous = None;
        let answer = eventually(&format!("{name}: {recorded:?}"), async || {
            let answer = Answer::request(&exchange, address).await;
            if exchange.get("until").is_none() || answer.matches(&recorded, difference) {
                return Some(answer);
            }
            if previous.as_ref() != Some(&answer) {
                println!("{name}: so far {answer:?}");
            }
            previous = Some(answer);
            None
        })
        .await;
        let is_entry_stale = answer == recorded && !difference.is_null();
        if is_entry_stale || !answer.matches(&recorded, difference) {
            println!(
                "{name}\n  Connect: {recorded:?}\n  outboxd: {answer:?}\n  listed: {difference}"
            );
            mismatches.push(name.to_owned());
        }
        let records = exchange["records"].as_array().into_iter().flatten();
        for record in records {
            recorded_history.add(record[0].as_str().unwrap(), record[1].as_str());
        }
    }

    let mut history = History::default();
    for record in setup.config_records() {
        let value = record.value.as_ref().map(|_| record.value_text());
        history.add(&record.key_text(), value.as_deref());
    }
    let keys = history.0.keys().chain(recorded_history.0.keys());
    for key in BTreeSet::from_iter(keys) {
        let (recorded, stored) = (recorded_history.0.get(key), history.0.get(key));
        let difference = &differences[key];
        if (recorded == stored) != difference.is_null() {
            println!(
                "{key}\n  Connect: {recorded:?}\n  outboxd: {stored:?}\n  listed: {difference}"
            );
            mismatches.push(key.clone());
        }
    }
    assert_eq!(mismatches, Vec::<String>::new());
}
