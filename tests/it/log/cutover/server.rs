//! A takeover from and a return to a real Debezium Server, whose offsets are in a file.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::commands::teardown::assert_slot_and_state_stay;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{
    DedicatedPostgres, Services, dev_script_path, run_dev_script, scratch_dir, send_signal,
};
use crate::support::topic;

const EXAMPLE: &str = include_str!("../../../../connectors/debezium-server.properties");

/// A running Debezium Server, which is killed when dropped.
struct Server(Child);

impl Server {
    fn start(file: &Path) -> Self {
        let mut command = Command::new(dev_script_path("servers/debezium-server"));
        command.arg(file).stdin(Stdio::null());
        command.args(["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
        command.stdout(File::create(file.with_file_name("log")).expect("create the log"));
        Self(command.spawn().expect("start Debezium Server"))
    }

    /// Stops the server once it has delivered a new event, and has moved the slot.
    async fn stop_after_event(mut self, database: &TestDatabase) {
        database.wait_until_slot_is_streamed().await;
        let before = database.wal_end().await;
        let id = database.insert_unchecked_event("CLM-2", "{}").await;
        wait_for_event(database, &id.to_string()).await;
        // Debezium confirms a transaction only with the next one's event.
        database.insert_unchecked_event("CLM-2", "{}").await;
        let has_moved = async || database.is_confirmed(&before).await.then_some(());
        eventually("Debezium moves the slot", has_moved).await;

        send_signal(&self.0.id().to_string(), "TERM");
        eventually("Debezium exits", async || self.0.try_wait().unwrap()).await;
        database.wait_until_slot_is_free().await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn wait_for_event(database: &TestDatabase, id: &str) {
    let events = format!("{}.claim.events", database.name);
    eventually("the event is delivered", async || {
        let records = topic::read_all(&database.services.kafka, &events);
        let mut ids = records.iter().filter_map(|record| record.header("id"));
        ids.any(|text| text.contains(id)).then_some(())
    })
    .await;
}

/// Writes the example file, which both products run.
fn write_file(database: &TestDatabase, offsets: &Path) -> PathBuf {
    let (name, services) = (&database.name, &database.services);
    let text = EXAMPLE
        .replace("localhost:9092", &services.kafka)
        .replace("data/offsets.dat", offsets.to_str().unwrap())
        .replace("port=5432", &format!("port={}", services.pg_port))
        .replace("user=debezium", "user=postgres")
        .replace("${DATABASE_PASSWORD}", "postgres")
        .replace("claims_outbox_slot", name)
        .replace("claims_outbox_pub", name)
        .replace("dbname=claims", &format!("dbname={name}"))
        .replace("replacement=claims", &format!("replacement={name}"))
        .replace("port=8080", "port=0");

    let file = offsets.with_file_name("application.properties");
    std::fs::write(&file, text).expect("write the file");
    file
}

#[tokio::test(flavor = "multi_thread")]
async fn teardown_keeps_the_slot_of_a_stopped_debezium_server() {
    run_dev_script("install", &["debezium-server"]);
    for is_killed in [false, true] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let file = write_file(&database, &scratch_dir("server").join("offsets.dat"));
        let mut setup = Setup::new(&database);
        setup.file = Some(file.clone());

        let mut outboxd = setup.start().await;
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;
        if is_killed {
            outboxd.kill();
        } else {
            assert_eq!(outboxd.stop().await, 0);
        }
        database.wait_until_slot_is_free().await;

        Server::start(&file).stop_after_event(&database).await;
        let waiting = database.insert_unchecked_event("CLM-3", "{}").await;
        assert_slot_and_state_stay(&setup, &database).await;

        let _server = Server::start(&file);
        wait_for_event(&database, &waiting.to_string()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn table_is_not_resent_after_a_failover() {
    run_dev_script("install", &["debezium-server"]);
    let postgres = DedicatedPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let offsets = scratch_dir("server").join("offsets.dat");
    let file = write_file(&database, &offsets);
    let text = std::fs::read_to_string(&file).expect("read the file");
    std::fs::write(&file, text.replace("mode=no_data", "mode=initial")).expect("write the file");
    let mut setup = Setup::new(&database);
    setup.file = Some(file.clone());
    let first = database.insert_unchecked_event("CLM-1", "{}").await;
    Server::start(&file).stop_after_event(&database).await;

    postgres.fail_over_to_standby(&[&database.name], &[]).await;
    database.reconnect().await;
    // The file has stayed on Debezium's volume.
    std::fs::remove_file(offsets).expect("remove the offsets");
    let outboxd = setup.start().await;
    database.insert_event("CLM-3", "{}").await;
    database.wait_until_confirmed().await;

    let events = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &events);
    let ids = records.iter().filter_map(|record| record.header("id"));
    let copies = ids.filter(|id| id.contains(&first.to_string())).count();
    assert_eq!(copies, 1, "{}", outboxd.log());
}
