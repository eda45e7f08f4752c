//! The pod follows renewed CAs, client certificates and passwords under load, without a restart.
//!
//! No operator runs. The tests change the Secrets and restart the broker in the operator's order.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::super::Release;
use super::super::pod::Pod;
use super::{database_secret, example_values};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Outboxd;
use crate::support::secured_kafka::{SCRAM_MODULE, openssl};
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::workload::Workload;

const CA_SECRET: &str = "events-cluster-ca-cert";
const USER_SECRET: &str = "claims-connect";

/// The events that must be written and delivered after each change.
const EVENTS_PER_STEP: usize = 1000;

/// The CAs `old` and `new`, each with a certificate for the broker and one for the client.
struct Authorities(PathBuf);

impl Authorities {
    fn create() -> Self {
        let folder = scratch_dir("authorities");
        let request = "req -x509 -days 2 -nodes -newkey ec -pkeyopt ec_paramgen_curve:prime256v1";
        for ca in ["old", "new"] {
            // Strimzi's CA keeps its name when its key is replaced.
            let output = format!("-keyout {ca}.key -out {ca}.crt");
            openssl(&folder, &format!("{request} -subj /CN=cluster-ca {output}"));

            for holder in ["broker", "client"] {
                let arguments = format!(
                    "{request} -subj /CN={holder} -CA {ca}.crt -CAkey {ca}.key \
                     -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE \
                     -keyout {ca}-{holder}.key -out {ca}-{holder}.crt"
                );
                openssl(&folder, &arguments);
            }
        }

        let authorities = Self(folder);
        authorities.install_in_broker("old");
        authorities
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.0.join(file)).expect(file)
    }

    /// From its next start, the broker has this CA's certificate, and trusts only this CA.
    fn install_in_broker(&self, ca: &str) {
        let store =
            self.read(&format!("{ca}-broker.key")) + &self.read(&format!("{ca}-broker.crt"));
        std::fs::write(self.0.join("store.pem"), store).expect("write the key store");
        std::fs::copy(self.0.join(format!("{ca}.crt")), self.0.join("trust.pem"))
            .expect("write the trust store");
    }

    /// Returns the data of a `KafkaUser`'s Secret with this CA's certificate.
    fn user_secret(&self, ca: &str) -> Value {
        json!({
            "user.crt": self.read(&format!("{ca}-client.crt")),
            "user.key": self.read(&format!("{ca}-client.key")),
            "password": "first",
        })
    }

    /// Starts a broker with the listeners `SCRAM` and `MUTUAL`.
    fn start_broker(&self) -> DedicatedKafka {
        let folder = self.0.display();
        let properties = [
            "ssl.keystore.type=PEM",
            &format!("ssl.keystore.location={folder}/store.pem"),
            "ssl.truststore.type=PEM",
            &format!("ssl.truststore.location={folder}/trust.pem"),
            "listener.name.mutual.ssl.client.auth=required",
            "listener.name.scram.sasl.enabled.mechanisms=SCRAM-SHA-512",
            &format!("listener.name.scram.scram-sha-512.sasl.jaas.config={SCRAM_MODULE};"),
        ];

        let mut arguments = vec!["--listener", "SCRAM:SASL_SSL", "--listener", "MUTUAL:SSL"];
        arguments.extend(properties.iter().flat_map(|property| ["--prop", property]));
        DedicatedKafka::start_with(&arguments)
    }
}

/// The example's pod, delivering a workload to its own broker.
struct LoadedPod {
    process: Outboxd,
    pod: Pod,
    workload: Workload,
    database: TestDatabase,
    kafka: DedicatedKafka,
    authorities: Authorities,
}

impl LoadedPod {
    async fn start(listener: &str, changes: &[(&str, &str)]) -> Self {
        let authorities = Authorities::create();
        let kafka = authorities.start_broker();
        set_password(&kafka, "first");
        let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;

        let values = example_values(&database, &kafka.listener_address(listener), changes);
        let existing = json!({
            CA_SECRET: {"ca.crt": authorities.read("old.crt")},
            USER_SECRET: authorities.user_secret("old"),
            "claims-database": database_secret(),
        });
        let pod = Pod::create(&Release::render(&["strimzi"], &values), &existing);
        let process = pod.start();
        process.wait_until_reading().await;

        let started = Self {
            workload: Workload::start_throttled(&database, 2).await,
            process,
            pod,
            database,
            kafka,
            authorities,
        };
        started.wait_for_delivery().await;
        started
    }

    /// Waits until further events have been written and delivered.
    async fn wait_for_delivery(&self) {
        let target = self.workload.committed_events() + EVENTS_PER_STEP;
        eventually("the workload writes more events", async || {
            (self.workload.committed_events() >= target).then_some(())
        })
        .await;
        self.database.wait_for_confirmed_lsn().await;
    }

    fn restart_broker(&self) {
        self.kafka.stop(false);
        self.kafka.restart();
    }

    /// Begins to replace the CA's key. The Secret keeps the old certificate under another name.
    fn publish_new_ca(&self) {
        let both = json!({
            "ca.crt": self.authorities.read("new.crt"),
            "ca-2027-01-01T00-00-00Z.crt": self.authorities.read("old.crt"),
        });
        self.pod.update_secret(CA_SECRET, &both);
        self.restart_broker();
    }

    /// Gives the broker and the client certificates of the new CA, and then removes the old one.
    async fn retire_old_ca(&self) {
        self.authorities.install_in_broker("new");
        let user = self.authorities.user_secret("new");
        self.pod.update_secret(USER_SECRET, &user);
        self.restart_broker();
        self.wait_for_delivery().await;

        let only_new = json!({"ca.crt": self.authorities.read("new.crt")});
        self.pod.update_secret(CA_SECRET, &only_new);
        self.wait_for_delivery().await;
    }

    async fn assert_complete_and_ordered(mut self) {
        let (events, anomalies) = self.workload.finish_and_verify(&self.database).await;
        println!("{events} events: {anomalies:?}");
        assert_eq!(anomalies.missing, 0);
        assert_eq!(anomalies.unexpected, 0);
        assert_eq!(anomalies.out_of_order, 0);
        assert_eq!(self.process.stop().await, 0);
    }
}

fn set_password(kafka: &DedicatedKafka, password: &str) {
    let credential = format!("SCRAM-SHA-512=[password={password}]");
    let arguments = [
        "--alter",
        "--user",
        USER_SECRET,
        "--add-config",
        &credential,
    ];
    kafka.run_tool("configs", &arguments);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_ca_and_scram_password_lose_and_reorder_no_event() {
    let loaded = LoadedPod::start("SCRAM", &[]).await;
    loaded.publish_new_ca();
    loaded.wait_for_delivery().await;
    loaded.retire_old_ca().await;

    // The kubelet can take a minute, so the broker may reject the old password first.
    set_password(&loaded.kafka, "second");
    loaded.restart_broker();
    loaded.process.wait_for_cause("authentication_failed").await;
    let secret = json!({"password": "second"});
    loaded.pod.update_secret(USER_SECRET, &secret);
    loaded.wait_for_delivery().await;

    loaded.assert_complete_and_ordered().await;
}

/// `certificate: ca.crt` names only the new CA while the broker still has the old certificate, so
/// delivery can pause until that is replaced.
#[tokio::test(flavor = "multi_thread")]
async fn new_named_ca_and_client_certificate_lose_and_reorder_no_event() {
    let changes = [
        ("pattern: \"*.crt\"", "certificate: ca.crt"),
        ("scram-sha-512", "tls"),
        ("passwordSecret:", "certificateAndKey:"),
        (
            "password: password",
            "certificate: user.crt\n      key: user.key",
        ),
    ];
    let loaded = LoadedPod::start("MUTUAL", &changes).await;
    loaded.publish_new_ca();
    loaded.retire_old_ca().await;
    loaded.assert_complete_and_ordered().await;
}
