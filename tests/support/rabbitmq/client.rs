//! An AMQP client that shares no code with outboxd: Python's pika, in a child process.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::super::services::dev_script_path;

/// A message as a consumer receives it.
#[derive(Debug, Clone, PartialEq)]
pub struct Message {
    pub exchange: String,
    pub routing_key: String,
    /// The properties that are set, by pika's names, such as `message_id` and `headers`. A header
    /// value that is not text is `{"base64": …}`.
    pub properties: Value,
    pub body: Vec<u8>,
}

impl Message {
    pub(super) fn from_json(message: &Value) -> Self {
        let text = |name: &str| message[name].as_str().expect(name).to_owned();
        Self {
            exchange: text("exchange"),
            routing_key: text("routing_key"),
            properties: message["properties"].clone(),
            body: STANDARD.decode(text("body")).expect("decode the body"),
        }
    }

    pub fn id(&self) -> Option<&str> {
        self.properties["message_id"].as_str()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.properties["headers"][name].as_str()
    }

    pub fn body_text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("the body should be text")
    }
}

/// One connection with one channel.
pub(super) struct Client {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Client {
    pub(super) fn connect(url: &str) -> Self {
        let mut child = Command::new(dev_script_path("rabbitmq"))
            .arg("python")
            .arg(dev_script_path("../tests/support/rabbitmq/client.py"))
            .arg(url)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("start the RabbitMQ client");
        let output = BufReader::new(child.stdout.take().expect("stdout should be piped"));
        Self { child, output }
    }

    /// Calls a method of `tests/support/rabbitmq/client.py`, and panics if it fails.
    pub(super) fn call(&mut self, method: &str, arguments: &Value) -> Value {
        let input = self.child.stdin.as_mut().expect("stdin should be piped");
        writeln!(input, "{}", json!([method, arguments])).expect("write to the RabbitMQ client");
        let mut line = String::new();
        (self.output.read_line(&mut line)).expect("read from the RabbitMQ client");
        serde_json::from_str(&line).unwrap_or_else(|_| panic!("{method} failed: {arguments}"))
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
