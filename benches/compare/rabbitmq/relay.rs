//! outboxd and Debezium Server, which run the same file and so send the same messages.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::broker::Destination;
use crate::backlog::Backlog;
use crate::contender::{Contender, RelayProcess};
use crate::support::services::{dev_script_path, scratch_dir};

const FILE: &str = "application.properties";
/// The tuning of Debezium on Kafka Connect. Each batch ends with one wait for its confirms.
const DEBEZIUM_TUNING: &str = "\
debezium.source.max.batch.size=20000
debezium.source.max.queue.size=100000
debezium.source.poll.interval.ms=10
debezium.source.offset.flush.interval.ms=1000
";

/// A relay's program and working directory.
pub struct Relay {
    /// The outboxd binary, or `None` for Debezium Server.
    binary: Option<PathBuf>,
    dir: PathBuf,
}

impl Relay {
    /// Configures a relay that reads the slot which is named after the destination.
    pub fn new(contender: Contender, backlog: &Backlog<'_>, destination: &Destination<'_>) -> Self {
        let testbed = backlog.testbed();
        let binary = contender.is_outboxd().then(|| {
            testbed
                .binary(contender)
                .canonicalize()
                .expect("the binary")
        });
        let mut text = format!(
            "debezium.source.connector.class=io.debezium.connector.postgresql.PostgresConnector
debezium.source.offset.storage.file.filename=offsets.dat
debezium.source.plugin.name=pgoutput
debezium.source.database.hostname={host}
debezium.source.database.port={postgres_port}
debezium.source.database.sslmode={ssl_mode}
debezium.source.database.user=postgres
debezium.source.database.password=postgres
debezium.source.database.dbname={database}
debezium.source.topic.prefix=bench
debezium.source.slot.name={name}
debezium.source.publication.name=bench
debezium.source.publication.autocreate.mode=disabled
debezium.source.snapshot.mode=no_data
debezium.source.table.include.list=public.outbox
debezium.source.tombstones.on.delete=false
debezium.source.extended.headers.enabled=false
debezium.transforms=outbox
debezium.transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
debezium.transforms.outbox.table.field.event.key=aggregate_id
debezium.transforms.outbox.route.by.field=aggregate_type
debezium.transforms.outbox.table.fields.additional.placement=type:header:eventType
debezium.format.key=simplestring
debezium.format.value=simplestring
debezium.format.header.schemas.enable=false
debezium.sink.type=rabbitmq
debezium.sink.rabbitmq.connection.host=127.0.0.1
debezium.sink.rabbitmq.connection.port={broker_port}
debezium.sink.rabbitmq.connection.username=admin
debezium.sink.rabbitmq.connection.password=admin
debezium.sink.rabbitmq.exchange={name}
",
            host = testbed.main_link().host,
            postgres_port = testbed.port(),
            ssl_mode = testbed.ssl_mode(),
            database = backlog.database,
            name = destination.name,
            broker_port = destination.broker.port,
        );
        if binary.is_none() {
            text += DEBEZIUM_TUNING;
        }
        let dir = scratch_dir("bench");
        std::fs::write(dir.join(FILE), text).expect("a file");
        Self { binary, dir }
    }

    pub fn start(&self) -> RelayProcess {
        let mut command;
        if let Some(binary) = &self.binary {
            command = Command::new(binary);
            command.args(["run", FILE]).env("OUTBOXD_HTTP_PORT", "0");
        } else {
            command = Command::new(dev_script_path("servers/debezium-server"));
            command.args([FILE, "-Xms2g", "-Xmx2g", "-XX:+UseParallelGC"]);
        }
        let log = File::create(self.dir.join("log")).expect("a log");
        let child = command
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a log"))
            .stderr(log)
            .spawn();
        RelayProcess::new(child.expect("the relay starts"))
    }

    /// Returns the end of the relay's log.
    pub fn log(&self) -> String {
        let bytes = std::fs::read(self.dir.join("log")).expect("the relay's log");
        String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(4000)..]).into_owned()
    }
}
