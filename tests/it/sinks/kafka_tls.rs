//! TLS connections to Kafka and verification of the broker's certificate.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::secured_kafka::{Listener, PLAIN_MODULE, SCRAM_MODULE, certificates};
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::topic;

#[tokio::test(flavor = "multi_thread")]
async fn root_ca_is_trusted_and_wrong_ca_is_reported() {
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    setup.set_kafka_address(&kafka.secured_address(Listener::Tls));
    setup.set("producer.override.security.protocol", "SSL");
    let ca_file = scratch_dir("ca").join("trusted.pem");
    let trust = |name: &str| std::fs::copy(certificates().join(name), &ca_file);
    trust("other.pem").expect("copy the CA certificate");
    setup.set(
        "producer.override.ssl.ca.location",
        ca_file.to_str().unwrap(),
    );
    let trusted = format!(
        "trusted CA certificates were loaded from {}",
        ca_file.display()
    );
    let output = setup.run_command("check", &[]);
    output.assert_exit(1, &["TLS with Kafka failed", &trusted]);
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    outboxd.wait_for_log("certificate verify failed").await;
    outboxd.wait_for_ready_status(503).await;

    trust("root.pem").expect("replace the CA certificate");
    setup.run_command("check", &[]).assert_exit(0, &[]);
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&kafka.address(), &topic), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Uses the Java client's option names, as in a Kafka Connect worker or connector file.
#[tokio::test(flavor = "multi_thread")]
async fn java_client_sasl_and_keystore_options_are_supported() {
    let folder = certificates();
    let path = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    let kafka = DedicatedKafka::shared_secured();
    let add = "SCRAM-SHA-256=[password=s3cret]";
    let entity = ["--entity-type", "users", "--entity-name", "relay"];
    let alter = ["--alter", "--add-config", add];
    kafka.run_tool("configs", &[alter.as_slice(), &entity].concat());

    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let topic = format!("{}.claim.events", database.name);
    let make_setup = |mechanism: &str, module: &str, password: &str| {
        let mut setup = Setup::new(&database);
        setup.set_kafka_address(&kafka.secured_address(Listener::MutualTls));
        let jaas = format!("{module} username=\"relay\" password=\"{password}\";");
        for (name, value) in [
            ("security.protocol", "SASL_SSL"),
            ("sasl.mechanism", mechanism),
            ("sasl.jaas.config", &jaas),
            ("ssl.truststore.location", &path("root.pem")),
            ("ssl.truststore.password", "changeit"),
            ("ssl.keystore.location", &path("client.p12")),
            ("ssl.keystore.password", "changeit"),
            ("ssl.keystore.type", "PKCS12"),
            ("ssl.endpoint.identification.algorithm", "https"),
            ("enable.idempotence", "false"),
            ("max.in.flight.requests.per.connection", "1"),
            ("acks", "1"),
            ("buffer.memory", "33554432"),
            ("max.request.size", "1048576"),
        ] {
            setup.set(&format!("producer.override.{name}"), value);
        }
        setup
    };
    let mut events = 0;
    for (mechanism, module, password) in [
        ("PLAIN", PLAIN_MODULE, "s3cret;="),
        ("SCRAM-SHA-256", SCRAM_MODULE, "s3cret"),
    ] {
        let setup = make_setup(mechanism, module, password);
        let mut outboxd = setup.start().await;
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;
        events += 1;
        assert_eq!(
            topic::count(&kafka.address(), &topic),
            events,
            "{mechanism}"
        );
        let log = outboxd.log();
        for secret in ["s3cret", "changeit"] {
            assert!(!log.contains(secret), "{log}");
        }
        let output = "producer.override.acks: has no effect because";
        assert!(log.contains(output), "{log}");
        assert_eq!(outboxd.stop().await, 0, "{log}");
    }
}
