//! The relays and baselines under comparison.

use std::fmt::Write as _;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use clap::ValueEnum;

use crate::backlog::Format;
use crate::destination::Destination;
use crate::exactly_once;
use crate::network::Link;
use crate::support::registry::SchemaRegistry;
use crate::support::services::{dev_script_path, scratch_dir, send_signal};
use crate::support::{WAIT_TIMEOUT, eventually, free_port, http};
use crate::testbed::Testbed;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Contender {
    /// outboxd with its default settings.
    Outboxd,
    /// The binary that is given with `--against`.
    OtherBuild,
    /// Debezium with outboxd's converters, large batches and queues, lz4, a 2 GB heap and offset
    /// commits every second.
    DebeziumTuned,
    /// Debezium configured as in its documentation's examples.
    DebeziumDefault,
    /// outboxd with its default settings and exactly-once delivery.
    OutboxdExactlyOnce,
    /// Tuned Debezium on a distributed worker with exactly-once delivery.
    DebeziumExactlyOnce,
    /// A reader that discards the slot's data and blocks on the socket.
    EagerReader,
    /// A reader that discards the slot's data, has a small window, and pauses when it has read all.
    PacedReader,
    /// A reader that discards the slot's data, which it gets from the SQL decoding functions.
    SqlReader,
    /// A producer that sends the same records from memory.
    Producer,
}

impl Contender {
    pub const RELAYS: [Self; 4] = [
        Self::Outboxd,
        Self::OtherBuild,
        Self::DebeziumTuned,
        Self::DebeziumDefault,
    ];
    pub const EXACTLY_ONCE: [Self; 2] = [Self::OutboxdExactlyOnce, Self::DebeziumExactlyOnce];

    pub fn is_outboxd(self) -> bool {
        matches!(
            self,
            Self::Outboxd | Self::OtherBuild | Self::OutboxdExactlyOnce
        )
    }

    pub fn is_exactly_once(self) -> bool {
        Self::EXACTLY_ONCE.contains(&self)
    }

    /// Returns whether the contender runs with every round trip.
    pub fn is_main(self) -> bool {
        !self.is_exactly_once()
            && !matches!(
                self,
                Self::DebeziumDefault | Self::PacedReader | Self::Producer
            )
    }

    fn is_tuned(self) -> bool {
        matches!(self, Self::DebeziumTuned | Self::DebeziumExactlyOnce)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Outboxd => "outboxd",
            Self::OtherBuild => "outboxd, other build",
            Self::DebeziumTuned => "Debezium, tuned",
            Self::DebeziumDefault => "Debezium, default",
            Self::OutboxdExactlyOnce => "outboxd, exactly once",
            Self::DebeziumExactlyOnce => "Debezium, exactly once",
            Self::EagerReader => "bare reader, eager",
            Self::PacedReader => "bare reader, paced",
            Self::SqlReader => "bare reader, SQL",
            Self::Producer => "bare producer",
        }
    }
}

/// The metric that a relay is tuned for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    Throughput,
    /// Debezium polls for changes every millisecond, and its producer does not linger.
    Latency,
    /// Like `Throughput`, but the relay begins with the rows that the outbox has.
    Snapshot,
}

impl Goal {
    pub fn snapshot_mode(self) -> &'static str {
        match self {
            Self::Throughput | Self::Latency => "no_data",
            Self::Snapshot => "initial",
        }
    }
}

/// The source, destination and tuning of a relay.
pub struct RelaySpec<'s> {
    pub testbed: &'s Testbed,
    pub destination: &'s Destination,
    pub link: &'s Link,
    pub database: &'s str,
    pub slot: &'s str,
    /// The options for another source, which replace those for PostgreSQL.
    pub other_source: Option<String>,
    /// The prefix of the topic names.
    pub prefix: &'s str,
    pub goal: Goal,
    pub format: Format,
}

impl RelaySpec<'_> {
    /// Returns the connector's settings for topics and transforms.
    fn routing(&self) -> String {
        let prefix = self.prefix;
        match self.format {
            Format::Envelope | Format::EnvelopeWithSchemas => format!("topic.prefix={prefix}\n"),
            Format::FlatRow => format!("topic.prefix={prefix}\n{UNWRAP}"),
            Format::Text | Format::Avro | Format::ExpandedAvro | Format::ExpandedJson => format!(
                "topic.prefix=bench\n{ROUTER}\
                 transforms.outbox.route.topic.replacement={prefix}.${{routedByValue}}\n"
            ),
        }
    }

    /// Returns the worker's converter settings for outboxd and tuned Debezium.
    fn converters(&self) -> String {
        if self.format == Format::Text {
            return format!(
                "key.converter={STRING_CONVERTER}\nvalue.converter={STRING_CONVERTER}\n"
            );
        }
        if self.format == Format::ExpandedJson || !self.format.has_router() {
            let has_schemas = self.format == Format::EnvelopeWithSchemas;
            return format!(
                "key.converter={JSON_CONVERTER}\nkey.converter.schemas.enable={has_schemas}\n\
                 value.converter={JSON_CONVERTER}\nvalue.converter.schemas.enable={has_schemas}\n"
            );
        }
        let registry = SchemaRegistry::shared();
        let settings = ["key", "value"].map(|part| registry.apicurio_settings(part));
        let lines = settings.iter().flatten();
        lines
            .map(|(key, value)| format!("{key}={value}\n"))
            .collect()
    }
}

/// A relay's configuration and state directory. A restarted process resumes where the previous one
/// stopped.
pub struct Relay {
    pub contender: Contender,
    binary: PathBuf,
    dir: PathBuf,
    port: u16,
}

/// A relay process. Killed when dropped.
pub struct RelayProcess {
    child: Child,
    pub started: Instant,
}

const ROUTER: &str = "\
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.table.field.event.key=aggregate_id
transforms.outbox.route.by.field=aggregate_type
transforms.outbox.table.fields.additional.placement=type:header:eventType
";
const UNWRAP: &str = "\
outboxd.debezium.version=3.6
transforms=unwrap
transforms.unwrap.type=io.debezium.transforms.ExtractNewRecordState
";
const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";

impl Relay {
    pub fn new(contender: Contender, spec: &RelaySpec<'_>) -> Self {
        let relay = Self {
            contender,
            binary: spec.testbed.binary(contender).into(),
            dir: scratch_dir("bench"),
            port: free_port(),
        };
        let mut connector = relay.connector_properties(spec);
        let mut worker = relay.worker_properties(spec);
        if contender.is_exactly_once() {
            connector += &exactly_once::connector_properties(contender, spec.goal);
            worker += &exactly_once::worker_properties(contender, spec.prefix);
        }
        std::fs::write(relay.file("connector"), connector).expect("a file");
        std::fs::write(relay.file("worker"), worker).expect("a file");
        relay
    }

    /// Returns the path of the `connector` or `worker` properties file.
    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.properties"))
    }

    fn connector_properties(&self, spec: &RelaySpec<'_>) -> String {
        let postgres = format!(
            "connector.class=io.debezium.connector.postgresql.PostgresConnector
plugin.name=pgoutput
database.hostname={}
database.port={}
database.sslmode={}
database.user=postgres
database.password=postgres
database.dbname={}
slot.name={}
publication.name=bench
publication.autocreate.mode=disabled
snapshot.mode={}
table.include.list=public.outbox
",
            spec.link.host,
            spec.testbed.port(),
            spec.testbed.ssl_mode(),
            spec.database,
            spec.slot,
            spec.goal.snapshot_mode(),
        );
        let mut text = format!(
            "name=outbox\n{}tombstones.on.delete=false\n{}",
            spec.other_source.as_ref().unwrap_or(&postgres),
            spec.routing(),
        );
        if matches!(spec.format, Format::ExpandedAvro | Format::ExpandedJson) {
            text += "transforms.outbox.table.expand.json.payload=true\n";
        }
        if self.contender != Contender::DebeziumDefault {
            text += "extended.headers.enabled=false\n";
        }
        if self.contender.is_tuned() {
            text += "max.batch.size=20000\nmax.queue.size=100000\n";
            let interval = if spec.goal == Goal::Latency { 1 } else { 10 };
            let _ = writeln!(text, "poll.interval.ms={interval}");
        }
        text
    }

    fn worker_properties(&self, spec: &RelaySpec<'_>) -> String {
        let kafka = spec.destination.relay_address();
        let converters = spec.converters();
        if self.contender.is_outboxd() {
            let offsets = format!("offset.storage.topic={}-offsets", spec.prefix);
            return format!("bootstrap.servers={kafka}\n{offsets}\n{converters}");
        }
        let mut text = format!(
            "bootstrap.servers={kafka}\nlisteners=HTTP://127.0.0.1:{}\n",
            self.port,
        );
        // A distributed worker would take this for a setting of its offsets topic.
        if self.contender != Contender::DebeziumExactlyOnce {
            let file = self.dir.join("offsets");
            let _ = writeln!(text, "offset.storage.file.filename={}", file.display());
        }
        if self.contender == Contender::DebeziumDefault {
            let _ = write!(
                text,
                "key.converter={JSON_CONVERTER}\nvalue.converter={JSON_CONVERTER}\n"
            );
            return text;
        }
        let linger = if spec.goal == Goal::Latency { 0 } else { 5 };
        let _ = write!(
            text,
            "{converters}offset.flush.interval.ms=1000\n\
             producer.linger.ms={linger}\nproducer.batch.size=524288\n\
             producer.buffer.memory=134217728\nproducer.compression.type=lz4\n"
        );
        text
    }

    fn command(&self) -> Command {
        let (connector, worker) = (self.file("connector"), self.file("worker"));
        let heap: &[&str] = match self.contender {
            contender if contender.is_outboxd() => {
                let mut command = Command::new(&self.binary);
                command
                    .arg("run")
                    .arg(connector)
                    .arg("--worker")
                    .arg(worker);
                command.env("OUTBOXD_HTTP_PORT", self.port.to_string());
                return command;
            }
            contender if contender.is_tuned() => &["-Xms2g", "-Xmx2g", "-XX:+UseParallelGC"],
            // The defaults of Kafka's start script.
            _ => &[
                "-Xms256M",
                "-Xmx2G",
                "-XX:+UseG1GC",
                "-XX:MaxGCPauseMillis=20",
                "-XX:InitiatingHeapOccupancyPercent=35",
                "-XX:+ExplicitGCInvokesConcurrent",
            ],
        };
        let mut command = Command::new(dev_script_path("servers/connect"));
        match self.contender.is_exactly_once() {
            true => command.arg("distributed").arg(worker).args(heap),
            false => command.arg("alone").arg(worker).arg(connector).args(heap),
        };
        command
    }

    pub fn start(&self) -> RelayProcess {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.dir.join("log"))
            .expect("a log");
        let child = self
            .command()
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a log"))
            .stderr(log)
            .spawn()
            .expect("the relay starts");
        RelayProcess::new(child)
    }

    /// Creates the connector if the relay is a distributed worker, which reads no connector file.
    pub async fn submit_connector(&self) {
        if self.contender != Contender::DebeziumExactlyOnce {
            return;
        }
        let text = std::fs::read_to_string(self.file("connector")).expect("the connector file");
        let settings = text.lines().filter_map(|line| line.split_once('='));
        let body = serde_json::Value::from_iter(settings).to_string();
        eventually("Kafka Connect accepts the connector", async || {
            let (code, response) = self.request("PUT", "config", &body).await?;
            assert_ne!(code, 400, "{response}");
            matches!(code, 200 | 201).then_some(())
        })
        .await;
    }

    /// Sends a request about the connector to Kafka Connect, unless it is not listening yet.
    async fn request(&self, method: &str, endpoint: &str, body: &str) -> Option<(u16, String)> {
        let address = format!("127.0.0.1:{}", self.port);
        tokio::net::TcpStream::connect(&address).await.ok()?;
        let path = format!("/connectors/outbox/{endpoint}");
        Some(http::request(&address, method, &path, body).await)
    }

    /// Returns whether Debezium reports its task as running. Always false for outboxd, which counts
    /// as running once it delivers.
    pub async fn is_running(&self) -> bool {
        if self.contender.is_outboxd() {
            return false;
        }
        let (_, body) = self.request("GET", "status", "").await.unwrap_or_default();
        let task = body.split_once("\"tasks\":").map(|(_, tasks)| tasks);
        task.is_some_and(|task| task.contains("\"RUNNING\""))
    }

    /// Returns whether a relay that stores its own position has done so for the first time.
    pub async fn has_stored_position(&self) -> bool {
        if !self.contender.is_outboxd() {
            return self.dir.join("offsets").exists();
        }
        let address = format!("127.0.0.1:{}", self.port);
        tokio::net::TcpStream::connect(&address).await.is_ok()
            && http::request(&address, "GET", "/health/ready", "").await.0 == 200
    }

    /// Returns the end of the relay's log.
    pub fn log(&self) -> String {
        let bytes = std::fs::read(self.dir.join("log")).expect("the relay's log");
        String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(4000)..]).into_owned()
    }
}

impl RelayProcess {
    pub fn new(child: Child) -> Self {
        let started = Instant::now();
        Self { child, started }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().expect("the child's status").is_some()
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) {
        self.child.kill().expect("kill");
        self.child.wait().expect("wait");
    }

    /// Sends SIGTERM and returns the shutdown time.
    pub fn stop(&mut self) -> Duration {
        let started = Instant::now();
        send_signal(&self.child.id().to_string(), "TERM");
        while !self.has_exited() {
            assert!(started.elapsed() < WAIT_TIMEOUT, "the relay did not exit");
            std::thread::sleep(Duration::from_millis(2));
        }
        started.elapsed()
    }
}

impl Drop for RelayProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
