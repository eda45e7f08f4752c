//! An outbox table on MySQL or MariaDB, with its connector and topics.

use std::ops::{Deref, DerefMut};

use serde_json::{Value, json};

use super::super::eventually;
use super::super::outboxd::{Outboxd, Setup};
use super::super::services::Services;
use super::super::topic::{self, Record, isolation};
use super::{Database, READER, READER_PASSWORD, Server};

/// A table with the event router's default column names.
pub const OUTBOX_DDL: &str = "CREATE TABLE outbox (id bigint AUTO_INCREMENT PRIMARY KEY, \
    aggregatetype varchar(64) NOT NULL, aggregateid varchar(64) NOT NULL, type varchar(64), \
    payload json)";

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

/// Returns the statement that inserts an event with this ID into [`OUTBOX_DDL`].
pub fn insert_sql(id: u64, key: &str, payload: &str) -> String {
    format_insert(&id.to_string(), key, payload)
}

fn format_insert(id: &str, key: &str, payload: &str) -> String {
    let [key, payload] = [key, payload].map(|it| it.replace('\\', r"\\").replace('\'', "''"));
    format!(
        "INSERT INTO outbox (id, aggregatetype, aggregateid, payload) \
         VALUES ({id}, 'order', '{key}', '{payload}')"
    )
}

/// A database with a table named `outbox`, and a connector that reads it with Debezium's role.
pub struct Outbox {
    pub database: Database,
    pub setup: Setup,
    /// The broker's address.
    pub kafka: String,
    /// The topic of the aggregate type `order`, which has one partition.
    pub topic: String,
    pub offsets_topic: String,
}

impl Outbox {
    /// Creates the default table on the shared MySQL server.
    pub async fn new() -> Self {
        Self::on(&Server::shared()).await
    }

    pub async fn on(server: &Server) -> Self {
        Self::with_table(server, OUTBOX_DDL).await
    }

    pub async fn with_table(server: &Server, ddl: &str) -> Self {
        Self::with_services(server, ddl, Services::without_postgres()).await
    }

    /// Like [`Self::with_table`], with the broker of `services`.
    pub async fn with_services(server: &Server, ddl: &str, services: Services) -> Self {
        let database = Database::create(server).await;
        database.execute(ddl).await;
        let (name, kafka) = (&database.name, services.kafka.clone());
        let topic = format!("{name}.order");
        topic::create(&kafka, &topic, 1).await;
        let mut setup = database.minimal_setup(services);
        let route = format!("{name}.${{routedByValue}}");
        let router = "io.debezium.transforms.outbox.EventRouter";
        for (key, value) in [
            ("topic.prefix", name.as_str()),
            ("database.include.list", name.as_str()),
            ("table.include.list", &format!("{name}.outbox")),
            ("include.schema.changes", "false"),
            ("snapshot.mode", "no_data"),
            ("extended.headers.enabled", "false"),
            ("transforms", "outbox"),
            ("transforms.outbox.type", router),
            ("transforms.outbox.route.topic.replacement", &route),
            ("key.converter", STRING_CONVERTER),
            ("value.converter", STRING_CONVERTER),
        ] {
            setup.set(key, value);
        }
        Self {
            offsets_topic: database.offsets_topic(),
            database,
            setup,
            kafka,
            topic,
        }
    }

    /// Spawns `outboxd run` and waits until it is ready. Panics if it exits or fails first.
    pub async fn start(&self) -> Outboxd {
        let outboxd = self.setup.spawn();
        eventually("outboxd is ready", async || {
            assert!(!outboxd.has_failed().await, "outboxd has failed");
            outboxd.http_address()?;
            (outboxd.get("/health/ready").await.0 == 200).then_some(())
        })
        .await;
        outboxd
    }

    /// Inserts one event and returns its generated ID.
    pub async fn insert(&self, key: &str, payload: &str) -> u64 {
        let sql = format_insert("NULL", key, payload);
        self.database.insert_returning_id(&sql).await
    }

    /// Returns the committed records that are in [`Self::topic`] now.
    pub fn delivered(&self) -> Vec<Record> {
        self.read(&self.topic)
    }

    fn read(&self, topic: &str) -> Vec<Record> {
        isolation::read_visible(&self.kafka, topic, isolation::Isolation::ReadCommitted)
    }

    /// Returns the IDs of [`Self::delivered`], with duplicates.
    pub fn delivered_ids(&self) -> Vec<u64> {
        self.delivered().iter().map(parse_id).collect()
    }

    /// Waits until `count` records have arrived, and returns all that have.
    pub async fn wait_for(&self, count: usize) -> Vec<Record> {
        self.wait_until(move |records| records.len() >= count).await
    }

    /// Waits until the event has arrived, and returns the IDs of all that have, with duplicates.
    pub async fn wait_for_id(&self, id: u64) -> Vec<u64> {
        let is_last = move |records: &[Record]| records.last().map(parse_id) == Some(id);
        let records = self.wait_until(is_last).await;
        records.iter().map(parse_id).collect()
    }

    /// Reads on another thread, so that the test's proxies keep running.
    async fn wait_until(
        &self,
        is_done: impl FnMut(&[Record]) -> bool + Send + 'static,
    ) -> Vec<Record> {
        let (kafka, topic) = (self.kafka.clone(), self.topic.clone());
        let read = move || drop(topic::read_until(&kafka, &topic, is_done));
        let read = tokio::task::spawn_blocking(read).await;
        read.expect("the records should arrive");
        self.delivered()
    }

    /// Returns the last offset in [`Self::offsets_topic`].
    pub fn stored_offset(&self) -> Option<Value> {
        self.database.stored_offset(&self.kafka)
    }

    /// Waits until the stored offset has reached the current end of the binlog.
    pub async fn wait_until_stored(&self) {
        let end = self.binlog_end().await;
        eventually("the end of the binlog is stored", async || {
            self.has_stored(&self.kafka, &end).then_some(())
        })
        .await;
    }
}

fn parse_id(record: &Record) -> u64 {
    record.id().parse().expect("the ID should be a number")
}

impl Deref for Outbox {
    type Target = Database;

    fn deref(&self) -> &Database {
        &self.database
    }
}

impl DerefMut for Outbox {
    fn deref_mut(&mut self) -> &mut Database {
        &mut self.database
    }
}

impl Database {
    /// Creates a connector with only the connection, a server ID and an offsets topic of its own.
    pub fn minimal_setup(&self, services: Services) -> Setup {
        // Servers use their ports as IDs.
        let server_id = 100_000 + uuid::Uuid::new_v4().as_fields().0 / 4;
        let Value::Object(connector) = json!({
            "connector.class": "io.debezium.connector.mysql.MySqlConnector",
            "database.hostname": "127.0.0.1",
            "database.port": self.server.port().to_string(),
            "database.user": READER,
            "database.password": READER_PASSWORD,
            "database.server.id": server_id.to_string(),
            "offset.storage.topic": self.offsets_topic(),
            "outboxd.http.port": "0",
        }) else {
            unreachable!("the JSON literal is an object")
        };
        Setup::from_connector(connector, services)
    }

    fn offsets_topic(&self) -> String {
        format!("{}-offsets", self.name)
    }

    /// Returns the last offset that the connector has stored.
    pub fn stored_offset(&self, kafka: &str) -> Option<Value> {
        let name = self.offsets_topic();
        if !topic::exists(kafka, &name) {
            return None;
        }
        let records = isolation::read_visible(kafka, &name, isolation::Isolation::ReadCommitted);
        let parse = |record: &Record| serde_json::from_slice(record.value.as_ref()?).ok();
        let mut offsets = records.iter().rev().filter_map(parse);
        offsets.find(|offset: &Value| offset["file"].is_string())
    }

    /// Returns whether the connector has stored this binlog file and position, or a later one.
    pub fn has_stored(&self, kafka: &str, (file, position): &(String, u64)) -> bool {
        self.stored_offset(kafka).is_some_and(|offset| {
            (offset["file"].as_str(), offset["pos"].as_u64())
                >= (Some(file.as_str()), Some(*position))
        })
    }
}
