//! The offsets that a worker writes in Debezium's place prove nothing about Debezium.
//!
//! The application deletes its rows at once, so no audit can find or rule out a loss.

use rdkafka::producer::BaseRecord;
use serde_json::{Value, json};

use crate::commands::teardown::assert_slot_and_state_stay;
use crate::log::holding_slot::{STRING_CONVERTER, insert_and_delete_sql, keys_until};
use crate::support::database::TestDatabase;
use crate::support::missing_events::{open_gaps, wait_for_open_gap};
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::Services;
use crate::support::worker::{Worker, WorkerSetup, registrable};
use crate::support::{eventually, topic};

const NAME: &str = "shop";

/// A registered connector, with a file that has the same settings.
struct Registration {
    database: TestDatabase,
    file: Setup,
    worker: Worker,
    offsets_topic: String,
}

impl Registration {
    async fn start() -> Self {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let setup = WorkerSetup::new(&database);
        let offsets_topic = setup.environment["OFFSET_STORAGE_TOPIC"].clone();
        let mut file = Setup::new(&database);
        file.set("name", NAME);
        file.set("topic.prefix", &database.name);
        file.set("key.converter", STRING_CONVERTER);
        file.set("offset.storage.topic", &offsets_topic);

        let registration = Self {
            worker: setup.start().await,
            database,
            file,
            offsets_topic,
        };
        registration.register("first").await;
        registration
    }

    /// Registers the connector, and waits until it has delivered an event with this key.
    async fn register(&self, key: &str) {
        let api = &self.worker.api;
        let (code, body) = api.register(NAME, &registrable(&self.file)).await;
        assert_eq!(code, 201, "{body}");
        self.deliver(key).await;
    }

    async fn deliver(&self, key: &str) {
        self.database.wait_until_slot_is_streamed().await;
        self.write(key).await;
        keys_until(&self.database, key).await;
    }

    /// Returns the slot's confirmed position.
    async fn slot_position(&self) -> u64 {
        let sql = "SELECT (confirmed_flush_lsn - '0/0')::text FROM pg_replication_slots
                   WHERE slot_name = current_database()";
        let position = self.database.query_text(sql).await;
        position.unwrap().parse().unwrap()
    }

    async fn wait_for_offset(&self, position: u64) {
        eventually("the offset is stored", async || {
            (self.offset()?["lsn"].as_u64()? >= position).then_some(())
        })
        .await;
    }

    async fn write(&self, key: &str) {
        let sql = insert_and_delete_sql("outbox", key);
        self.database.execute(&sql).await;
    }

    async fn request(&self, method: &str, action: &str) {
        let path = format!("/connectors/{NAME}{action}");
        self.worker.api.expect(method, &path, &Value::Null).await;
    }

    /// Waits until the connector has left the slot, and stored that.
    async fn wait_until_stopped(&self) {
        self.database.wait_until_slot_is_free().await;
        let sql = "SELECT max(description) FROM pg_description WHERE description LIKE '% left=%'";
        eventually("the final position is stored", async || {
            self.database.query_text(sql).await
        })
        .await;
    }

    async fn delete(&self) {
        self.request("DELETE", "").await;
        let offset = self.offset().expect("an offset");
        self.wait_until_stopped().await;
        assert_eq!(offset["lsn"], self.slot_position().await);
    }

    async fn execute(&self, sql: &str) {
        let sql = sql.replace("$N", &self.database.name);
        self.database.execute(&sql).await;
    }

    fn offset_key(&self) -> String {
        json!([NAME, {"server": self.database.name}]).to_string()
    }

    fn offset(&self) -> Option<Value> {
        let kafka = &self.database.services.kafka;
        let name = &self.offsets_topic;
        let records = topic::exists(kafka, name).then(|| topic::read_all(kafka, name))?;
        let mut records = records.into_iter();
        let last = records.rfind(|record| record.key_text() == self.offset_key())?;
        serde_json::from_slice(&last.value?).ok()
    }

    fn store_offset(&self, offset: &Value) {
        let (key, value) = (self.offset_key(), offset.to_string());
        let record = BaseRecord::to(&self.offsets_topic).key(&key);
        topic::write_record(
            &self.database.services.kafka,
            record.payload(value.as_str()),
        );
    }

    fn tear_down(&self) -> CommandOutput {
        let flags = ["--apply", "--discard-pending"];
        self.file.run_command("teardown", &flags)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn own_offset_closes_no_gap_and_keeps_no_slot() {
    let mut registration = Registration::start().await;
    registration.request("PUT", "/stop").await;
    registration.wait_until_stopped().await;
    registration.write("lost").await;
    let consume = "SELECT pg_logical_slot_get_binary_changes('$N', NULL, NULL, 'proto_version', '1', 'publication_names', '$N')";
    registration.execute(consume).await;
    let consumed = registration.slot_position().await;

    registration.request("PUT", "/resume").await;
    registration.deliver("second").await;
    registration.wait_for_offset(consumed).await;
    let gap = wait_for_open_gap(&registration.worker.process, "unknown").await;
    let audit = registration.file.run_command("audit", &["--gap", &gap.id]);
    audit.assert_exit(1, &[]);

    registration.delete().await;
    assert_eq!(registration.worker.process.stop().await, 0);
    registration.tear_down().assert_exit(0, &[]);
    assert_eq!(registration.database.slot_column("slot_name").await, None);
    assert_eq!(registration.offset(), None);

    assert!(open_gaps(&registration.file.start().await).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_that_is_dropped_with_its_publication_opens_a_gap() {
    let registration = Registration::start().await;
    registration.delete().await;
    registration.write("lost").await;
    let reset = "SELECT pg_drop_replication_slot('$N'); DROP PUBLICATION $N";
    registration.execute(reset).await;

    let list = registration.file.run_subcommand(&["gaps", "list"], &[]);
    list.assert_exit(1, &[]);
    registration.register("second").await;
    wait_for_open_gap(&registration.worker.process, "unknown").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_for_a_return_to_debezium_keeps_the_slot_while_it_is_the_latest() {
    let mut registration = Registration::start().await;
    registration.delete().await;

    let adopt = registration.file.run_command("adopt", &[]);
    let start = adopt.stdout.find(r#"{"lsn""#).expect("an offset");
    let mut offsets = serde_json::Deserializer::from_str(&adopt.stdout[start..]).into_iter();
    registration.store_offset(&offsets.next().unwrap().unwrap());

    assert_slot_and_state_stay(&registration.file, &registration.database).await;
    assert!(registration.offset().is_some());

    registration.register("second").await;
    registration.delete().await;
    assert_eq!(registration.worker.process.stop().await, 0);
    registration.tear_down().assert_exit(0, &[]);
    assert_eq!(registration.database.slot_column("slot_name").await, None);
    assert_eq!(registration.offset(), None);
}
