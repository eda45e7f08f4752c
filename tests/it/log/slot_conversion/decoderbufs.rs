//! From the real Debezium with the real `decoderbufs` to outboxd and back, by the printed steps.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;

use super::{BEHIND, CAN_STOP, Migration, UNPUBLISHED, WAY_BACK, assert_refusal, write_event};
use crate::support::connect::ConnectWorker;
use crate::support::database::execute;
use crate::support::eventually;
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services, run_dev_script};

struct Deployment {
    connect: ConnectWorker,
    migration: Migration,
    /// The committed events, in order. They have one key.
    events: Arc<Mutex<Vec<String>>>,
    _servers: (DedicatedPostgres, DedicatedKafka),
}

impl Deployment {
    /// Starts Debezium, and waits for its first event.
    async fn start(names_plugin: bool) -> Self {
        let version = run_dev_script("install", &["decoderbufs"]);
        let version = version.lines().last().unwrap().parse().unwrap();
        let plugins = "output_plugin_libraries=pgoutput,test_decoding,decoderbufs";
        let postgres = DedicatedPostgres::start_version(version, &[plugins]);
        let kafka = DedicatedKafka::start_with(&[]);
        let connect = ConnectWorker::start(&kafka);

        let services = Services::shared()
            .with_postgres(&postgres)
            .with_kafka(&kafka);
        let mut migration = Migration::without_slot(services).await;
        for converter in ["key.converter", "value.converter"] {
            migration.setup.set(
                converter,
                "org.apache.kafka.connect.storage.StringConverter",
            );
        }
        if !names_plugin {
            migration.setup.connector.remove("plugin.name");
        }
        connect.start_connector(&migration.setup.connector).await;
        eventually("Debezium streams", async || {
            let is_streaming =
                "active_pid IN (SELECT pid FROM pg_stat_replication WHERE state = 'streaming')";
            (migration.slots(is_streaming).await == "true").then_some(())
        })
        .await;
        assert_eq!(migration.slots("plugin").await, "decoderbufs");

        let deployment = Self {
            connect,
            migration,
            events: Arc::default(),
            _servers: (postgres, kafka),
        };
        deployment.write().await;
        deployment.wait_for_delivery("Debezium");
        deployment
    }

    async fn write(&self) {
        let id = write_event(&self.migration.application).await;
        self.events.lock().unwrap().push(id);
    }

    fn wait_for_delivery(&self, stage: &str) {
        let events = self.events.lock().unwrap().clone();
        let duplicates = self.migration.wait_for_events(&events);
        eprintln!(
            "{stage}: {} events so far, all in order, with {duplicates} duplicates",
            events.len()
        );
    }

    async fn stop_debezium(&self) {
        self.connect.stop_connector().await;
        self.migration.database.wait_until_slot_is_free().await;
    }

    async fn stop_debezium_when_check_says_so(&self) {
        eventually(CAN_STOP, async || {
            self.migration
                .check()
                .stdout
                .contains(CAN_STOP)
                .then_some(())
        })
        .await;
        assert_refusal(&self.migration.convert(), "is in use");
        self.stop_debezium().await;
    }

    async fn run_outboxd(&self) {
        self.migration.convert().assert_exit(0, &[WAY_BACK]);
        let events = self.events.lock().unwrap().clone();
        self.migration.assert_delivers(&events).await;
        self.migration.database.wait_until_slot_is_free().await;
    }

    async fn return_to_debezium(&mut self) {
        let setup = &mut self.migration.setup;
        let adopt = setup.run_command("adopt", &[]);
        adopt.assert_exit(0, &["plugin.name=pgoutput"]);

        setup.set("plugin.name", "pgoutput");
        let config = serde_json::to_string(&setup.connector).unwrap();
        self.connect
            .connector_request("PUT", "config", &config)
            .await;
        self.connect.roll_back(&adopt.stdout).await;
    }

    /// Takes the remaining steps on a quiet outbox, with events while neither relay runs.
    async fn finish_quietly(mut self) {
        self.write().await;
        self.stop_debezium_when_check_says_so().await;
        self.write().await;
        self.write().await;
        self.run_outboxd().await;

        self.write().await;
        self.return_to_debezium().await;
        self.write().await;
        self.wait_for_delivery("Debezium again");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn quiet_outbox_moves_and_returns() {
    let mut deployment = Deployment::start(false).await;
    assert_refusal(&deployment.migration.check(), UNPUBLISHED);
    deployment.migration.publish_with_setup();
    assert_refusal(&deployment.migration.check(), BEHIND);
    deployment.finish_quietly().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn swapping_first_loses_nothing() {
    let mut deployment = Deployment::start(true).await;
    deployment.stop_debezium().await;
    deployment.write().await;
    deployment.write().await;
    assert_eq!(deployment.migration.setup.run_until_exit().0, 3);

    deployment.migration.assert_not_ready(UNPUBLISHED).await;
    deployment.migration.publish_with_setup();
    deployment
        .migration
        .assert_not_ready("start it again; let it deliver a new event")
        .await;

    deployment
        .connect
        .resume_connector(&deployment.migration.setup.connector)
        .await;
    deployment.finish_quietly().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_outbox_moves_and_returns() {
    let mut deployment = Deployment::start(true).await;
    let session = deployment
        .migration
        .database
        .open_application_session()
        .await;
    let other_session = deployment.migration.database.open_session().await;
    let events = Arc::clone(&deployment.events);
    let (stop, mut stopped) = oneshot::channel();
    let writer = tokio::spawn(async move {
        let mut pace = tokio::time::interval(Duration::from_millis(5));
        while stopped.try_recv().is_err() {
            pace.tick().await;
            let other_table = execute(&other_session, "INSERT INTO others VALUES (1)");
            let (id, ()) = tokio::join!(write_event(&session), other_table);
            events.lock().unwrap().push(id);
        }
    });

    assert_refusal(&deployment.migration.check(), UNPUBLISHED);
    deployment.migration.publish_with_setup();
    deployment.stop_debezium_when_check_says_so().await;
    deployment.run_outboxd().await;
    deployment.return_to_debezium().await;
    deployment.migration.database.wait_for_confirmed_lsn().await;

    stop.send(()).unwrap();
    writer.await.unwrap();
    deployment.wait_for_delivery("Debezium again");
    execute(
        &deployment.migration.application,
        "ALTER TABLE outbox ADD note text",
    )
    .await;
}
