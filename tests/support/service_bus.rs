//! An imitation of Azure Service Bus (`tests/servicebus`), and what came to it.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard};

use serde_json::{Value, json};

use super::outboxd::Setup;
use super::services::{dev, dev_path, scratch, signal};
use super::{eventually, http};

pub struct ServiceBus {
    process: Child,
    pub connection: String,
    control: String,
    log: Mutex<Log>,
    /// The authority that signed its certificate, where it speaks TLS.
    pub authority: Option<String>,
}

/// The imitation's log, as far as it is read.
struct Log {
    file: BufReader<File>,
    /// The last one can be on its way.
    line: Vec<u8>,
    taken: Vec<Taken>,
}

/// A message that the service took, in its order.
#[derive(Debug, Clone)]
pub struct Taken {
    pub entity: String,
    pub id: String,
    pub key: String,
    pub body: Value,
    /// Dropped by duplicate detection.
    pub is_duplicate: bool,
    /// How many messages came in the same transfer.
    pub together: u64,
}

impl ServiceBus {
    /// With these options of `dev/servicebus run`.
    pub fn start(options: &[&str]) -> Self {
        let log = scratch("servicebus").join("accepted.jsonl");
        let mut process = Command::new(dev_path("servicebus"))
            .args(["run", "--quiet", "--log"])
            .arg(&log)
            .args(options)
            .stdout(Stdio::piped())
            .spawn()
            .expect("dev/servicebus runs");
        let mut lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        let mut line = |name: &str| {
            let line = lines.next().expect("the imitation starts").expect("text");
            line.strip_prefix(name).expect(name).to_owned()
        };
        let connection = line("");
        let control = line("control: http://");
        line("log: ");
        let authority = options.contains(&"--tls").then(|| line("ca: "));
        Self {
            process,
            connection,
            control,
            log: Mutex::new(Log {
                file: BufReader::new(File::open(log).expect("the imitation's log")),
                line: Vec::new(),
                taken: Vec::new(),
            }),
            authority,
        }
    }

    /// Lets the connector send here.
    pub fn receives_from(&self, setup: &mut Setup) {
        setup.set("outboxd.sink.type", "servicebus");
        setup.set("outboxd.servicebus.connection.string", &self.connection);
    }

    /// Lets the connector send here with the token in this file, which needs `--tls` and `--jwt`.
    pub fn receives_by_token(&self, setup: &mut Setup, token: &Path) {
        let (_, rest) = self.connection.split_once("sb://").expect("an endpoint");
        let (address, _) = rest.split_once(';').expect("more than an endpoint");
        for (key, value) in [
            ("outboxd.sink.type", "servicebus"),
            ("outboxd.servicebus.namespace", address),
            ("outboxd.servicebus.login", "file"),
            ("outboxd.servicebus.login.file", token.to_str().unwrap()),
        ] {
            setup.set(key, value);
        }
        let authority = self.authority.clone().expect("TLS");
        let variable = ("SSL_CERT_FILE".to_owned(), authority);
        setup.environment.push(variable);
    }

    /// Where the settings of queues and topics are told.
    pub fn management_port(&self) -> &str {
        self.control.rsplit(':').next().expect("a port")
    }

    /// Tells the control port something.
    pub async fn order(&self, path: &str, order: &Value) {
        let order = order.to_string();
        let (code, said) = http::request(&self.control, "POST", path, &order).await;
        assert_eq!(code, 200, "{said}");
    }

    /// So many transfers meet this fault, after some others.
    pub async fn fault(&self, fault: &str, count: usize, skip: usize) {
        let order = json!({"fault": fault, "count": count, "skip": skip});
        self.order("/faults", &order).await;
    }

    /// How many faults have not struck yet.
    pub async fn faults_left(&self) -> usize {
        let (_, said) = http::request(&self.control, "GET", "/faults", "").await;
        let left: Vec<Value> = serde_json::from_str(&said).expect("JSON");
        left.len()
    }

    /// Ends all connections, and misbehaves in this way until [`Self::mend`]. Returns when that has
    /// happened so often.
    pub async fn suffers(&self, fault: &str, times: u64) {
        const MANY: u64 = 1_000_000;
        let order = json!({"fault": fault, "count": MANY});
        self.order("/faults", &order).await;
        // Only now, or there could be another connection before it is refused.
        self.order("/close", &json!({"abrupt": true})).await;
        eventually(&format!("{fault} strikes {times} times"), async || {
            let (_, said) = http::request(&self.control, "GET", "/faults", "").await;
            let orders: Vec<Value> = serde_json::from_str(&said).expect("JSON");
            let left = orders.iter().filter_map(|order| order["count"].as_u64());
            (MANY - left.min().expect("an order") >= times).then_some(())
        })
        .await;
    }

    /// Ends all connections, and takes none until [`Self::mend`].
    pub async fn goes_away(&self) {
        self.suffers("refuse-connection", 0).await;
    }

    /// No fault strikes any more.
    pub async fn mend(&self) {
        let (code, said) = http::request(&self.control, "DELETE", "/faults", "").await;
        assert_eq!(code, 200, "{said}");
    }

    /// How many messages were taken so far.
    pub fn count(&self) -> usize {
        self.log().taken.len()
    }

    pub fn taken(&self) -> Vec<Taken> {
        self.log().taken.clone()
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        let mut log = self.log.lock().expect("no panic");
        let Log { file, line, taken } = &mut *log;
        while file.read_until(b'\n', line).expect("read the log") > 0 && line.ends_with(b"\n") {
            taken.push(Taken::of_log(str::from_utf8(line).expect("text")));
            line.clear();
        }
        log
    }

    /// So many messages as Microsoft's client reads them from a queue, or a topic's subscription.
    pub fn read(&self, entity: &str, count: usize, options: &[&str]) -> Vec<Value> {
        let count = count.to_string();
        let mut arguments = vec!["receive", &self.connection, entity, "--max", &count];
        arguments.extend(["--wait", "20"]);
        if let Some(authority) = &self.authority {
            arguments.extend(["--ca", authority]);
        }
        arguments.extend(options);
        let read = dev("servicebus", &arguments);
        let lines = read.lines();
        lines
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect()
    }
}

impl Drop for ServiceBus {
    fn drop(&mut self) {
        signal(&self.process.id().to_string(), "TERM");
        // It ends at once, or the run's end is not held up by it.
        let _ = self.process.wait();
    }
}

impl Taken {
    /// From a line of the log that the imitation keeps.
    pub fn of_log(line: &str) -> Self {
        let line: Value = serde_json::from_str(line).expect("JSON");
        let message = &line["message"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let body = text(&message["body"]["data"][0]);
        Self {
            entity: text(&line["entity"]),
            id: text(&message["properties"]["message-id"]),
            key: text(&message["properties"]["group-id"]),
            body: serde_json::from_str(&body).unwrap_or(Value::String(body)),
            is_duplicate: line["duplicate"].as_bool().expect("a boolean"),
            together: line["batch"]["count"].as_u64().unwrap_or(1),
        }
    }
}
