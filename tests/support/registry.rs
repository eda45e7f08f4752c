//! A real schema registry: Apicurio Registry, which also implements Confluent's API.

use std::collections::BTreeMap;
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::http;
use super::services::{run_dev_script, scratch_dir, shared_dir};
use super::topic::Record;

pub const CONFLUENT_CONVERTER: &str = "io.confluent.connect.avro.AvroConverter";
pub const APICURIO_CONVERTER: &str = "io.apicurio.registry.utils.converter.AvroConverter";
pub const CONFLUENT_PATH: &str = "/apis/ccompat/v7";
pub const APICURIO_PATH: &str = "/apis/registry/v2";

/// A running registry. It has no authentication, and checks compatibility only where a test sets a
/// level. `dev/with-services` stops it at the end of the run.
pub struct SchemaRegistry {
    dir: PathBuf,
    address: String,
}

impl SchemaRegistry {
    /// Returns the registry that all tests share, which the first of them starts. Subjects must be
    /// unique to the test. To simulate an outage, put a proxy in front of it.
    pub fn shared() -> Self {
        let dir = shared_dir("registry", |dir| {
            run_dev_script("servers/registry", &["start", dir.to_str().unwrap()]);
        });
        let port = std::fs::read_to_string(dir.join("port")).expect("read the port");
        Self {
            dir,
            address: format!("127.0.0.1:{}", port.trim()),
        }
    }

    /// Returns the address as `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the value for `schema.registry.url`.
    pub fn confluent_url(&self) -> String {
        format!("http://{}{CONFLUENT_PATH}", self.address)
    }

    /// Returns the value for `apicurio.registry.url`.
    pub fn apicurio_url(&self) -> String {
        format!("http://{}{APICURIO_PATH}", self.address)
    }

    /// Returns the settings for Confluent's converter. `part` is `key` or `value`.
    pub fn confluent_settings(&self, part: &str) -> Vec<(String, String)> {
        let properties = [("schema.registry.url", self.confluent_url())];
        converter_settings(part, CONFLUENT_CONVERTER, properties)
    }

    /// Returns the settings for Apicurio's converter that register schemas and write Confluent's
    /// framing. `part` is `key` or `value`.
    pub fn apicurio_settings(&self, part: &str) -> Vec<(String, String)> {
        let properties = [
            ("apicurio.registry.url", self.apicurio_url()),
            ("apicurio.registry.auto-register", "true".to_owned()),
            ("apicurio.registry.as-confluent", "true".to_owned()),
            ("apicurio.registry.headers.enabled", "false".to_owned()),
            ("apicurio.registry.use-id", "contentId".to_owned()),
        ];
        converter_settings(part, APICURIO_CONVERTER, properties)
    }

    /// Sends a request to Confluent's API, and returns the body of its successful response.
    pub async fn request(&self, method: &str, path: &str, body: &str) -> Value {
        let path = format!("{CONFLUENT_PATH}{path}");
        let (code, response) = http::request(&self.address, method, &path, body).await;
        assert_eq!(code, 200, "{method} {path}: {response}");
        serde_json::from_str(&response).expect("the response should be JSON")
    }

    /// Returns the body of a successful GET request to Apicurio's API.
    pub async fn get_from_apicurio(&self, path: &str) -> String {
        let path = format!("{APICURIO_PATH}{path}");
        let (code, response) = http::request(&self.address, "GET", &path, "").await;
        assert_eq!(code, 200, "GET {path}: {response}");
        response
    }

    /// Registers a schema and returns its ID.
    pub async fn register(&self, subject: &str, schema: &str) -> u32 {
        let body = json!({ "schema": schema }).to_string();
        let path = format!("/subjects/{subject}/versions");
        let id = self.request("POST", &path, &body).await["id"].as_u64();
        id.expect("the response should have an ID")
            .try_into()
            .unwrap()
    }

    /// Sets a subject's compatibility level, such as `BACKWARD`.
    pub async fn set_compatibility(&self, subject: &str, level: &str) {
        let body = json!({ "compatibility": level }).to_string();
        (self.request("PUT", &format!("/config/{subject}"), &body)).await;
    }

    /// Returns the schemas of every version of the subjects that start with `prefix`.
    pub async fn schemas(&self, prefix: &str) -> BTreeMap<String, Vec<String>> {
        let subjects = self.request("GET", "/subjects", "").await;
        let subjects: Vec<String> = serde_json::from_value(subjects).unwrap();
        let mut schemas = BTreeMap::new();
        for subject in subjects.into_iter().filter(|it| it.starts_with(prefix)) {
            let path = format!("/subjects/{subject}/versions");
            let numbers = self.request("GET", &path, "").await;
            let mut numbers: Vec<u32> = serde_json::from_value(numbers).unwrap();
            numbers.sort_unstable();
            let mut versions = Vec::new();
            for number in numbers {
                let version = self.request("GET", &format!("{path}/{number}"), "").await;
                versions.push(version["schema"].as_str().unwrap().to_owned());
            }
            schemas.insert(subject, versions);
        }
        schemas
    }

    /// Decodes the key and value of each record with Confluent's Python deserializer.
    pub fn deserialize(&self, records: &[Record]) -> Vec<(Value, Value)> {
        let mut input = String::new();
        for record in records {
            for (part, bytes) in [("key", &record.key), ("value", &record.value)] {
                let bytes = bytes.as_ref().map(|bytes| STANDARD.encode(bytes));
                input += &format!("{}\n", json!([record.topic, part, bytes]));
            }
        }
        let file = scratch_dir("avro").join("records.jsonl");
        std::fs::write(&file, input).expect("write the records");
        let read = ["read", &self.confluent_url(), file.to_str().unwrap()];
        let output = run_dev_script("servers/registry", &read);
        let mut values = output.lines().map(|it| serde_json::from_str(it).unwrap());
        std::iter::from_fn(|| values.next().zip(values.next())).collect()
    }

    /// Returns the registry's log, which has a line for each request.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).expect("read the registry's log")
    }
}

fn converter_settings<const N: usize>(
    part: &str,
    class: &str,
    properties: [(&str, String); N],
) -> Vec<(String, String)> {
    let properties = properties.map(|(name, value)| (format!("{part}.converter.{name}"), value));
    let class = (format!("{part}.converter"), class.to_owned());
    std::iter::once(class).chain(properties).collect()
}
