//! Encrypted to Kafka, and the broker's identity checked.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnKafka, Services, scratch};
use crate::support::topic;

fn openssl(folder: &Path, arguments: &str) {
    let output = Command::new("openssl")
        .args(arguments.split(' '))
        .current_dir(folder)
        .output()
        .expect("openssl runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "openssl {arguments}: {said}");
}

/// A folder with a server's and a client's certificate, signed by an authority that is signed by the
/// one in `root.pem`; `other.pem` is nobody's. `store.pem` has all that the server shows.
pub fn certificates() -> PathBuf {
    let folder = scratch("kafka-certs");
    std::fs::write(
        folder.join("openssl.cnf"),
        "[req]\ndistinguished_name = name\n[name]\n\
         [authority]\nbasicConstraints = critical, CA:TRUE\n\
         [server]\nsubjectAltName = IP:127.0.0.1\nbasicConstraints = CA:FALSE\n",
    )
    .expect("write openssl.cnf");
    let make = |name: &str, section: &str, more: &str| {
        openssl(
            &folder,
            &format!(
                "req -x509 -config openssl.cnf -extensions {section} -subj /CN={name} -days 3650 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout {name}.key -out {name}.pem{more}"
            ),
        );
    };
    make("root", "authority", "");
    make("other", "authority", "");
    make("between", "authority", " -CA root.pem -CAkey root.key");
    for name in ["server", "client"] {
        make(name, "server", " -CA between.pem -CAkey between.key");
    }
    let part = |name: &str| std::fs::read_to_string(folder.join(name)).expect("openssl wrote it");
    let store = ["server.key", "server.pem", "between.pem"]
        .map(part)
        .concat();
    std::fs::write(folder.join("store.pem"), store).expect("write store.pem");
    folder
}

/// A broker whose second listener is encrypted.
fn encrypted() -> (OwnKafka, PathBuf) {
    let folder = certificates();
    let store = format!(
        "ssl.keystore.location={}",
        folder.join("store.pem").display()
    );
    let kafka = OwnKafka::start_with(&[
        "--prop",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PROXIED:SSL,CONTROLLER:PLAINTEXT",
        "--prop",
        "ssl.keystore.type=PEM",
        "--prop",
        &store,
    ]);
    (kafka, folder)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_authority_behind_the_brokers_own_is_trusted_and_a_wrong_one_is_named() {
    let (kafka, folder) = encrypted();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::of(&database);
    setup.kafka_at(&kafka.second_address());
    setup.set("producer.override.security.protocol", "SSL");
    let authority = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    let trust = |name: &str| std::fs::copy(authority(name), authority("trusted.pem"));
    trust("other.pem").expect("copy the authority");
    setup.set(
        "producer.override.ssl.ca.location",
        &authority("trusted.pem"),
    );
    let trusted = format!("those in {}", authority("trusted.pem"));
    let said = setup.tell("check", &[]);
    said.expect(1, &["TLS with Kafka failed", &trusted]);
    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    outboxd.says("certificate verify failed").await;
    outboxd.ready_becomes(503).await;

    trust("root.pem").expect("replace the authority");
    setup.tell("check", &[]).expect(0, &[]);
    database.all_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&kafka.address(), &topic), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// What people have in a Connect worker's or a connector's file, under the Java client's names,
/// and stores as Java's keytool makes them.
#[tokio::test(flavor = "multi_thread")]
async fn logins_and_stores_are_taken_under_the_java_clients_names() {
    let folder = certificates();
    let path = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    openssl(
        &folder,
        "pkcs12 -export -in client.pem -inkey client.key -certfile between.pem -name me -passout pass:changeit -out client.p12",
    );
    for (file, kind) in [("trust.p12", "PKCS12"), ("trust.jks", "JKS")] {
        let output = Command::new("keytool")
            .args([
                "-importcert",
                "-noprompt",
                "-alias",
                "ca",
                "-storepass",
                "changeit",
            ])
            .args([
                "-file",
                &path("root.pem"),
                "-keystore",
                &path(file),
                "-storetype",
                kind,
            ])
            .output()
            .expect("keytool runs, it comes with Java");
        assert!(output.status.success(), "{output:?}");
    }
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required";
    let listener = "listener.name.proxied";
    let settings = [
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PROXIED:SASL_SSL,CONTROLLER:PLAINTEXT"
            .to_owned(),
        format!("{listener}.ssl.keystore.type=PEM"),
        format!("{listener}.ssl.keystore.location={}", path("store.pem")),
        format!("{listener}.ssl.truststore.type=PEM"),
        format!("{listener}.ssl.truststore.location={}", path("root.pem")),
        format!("{listener}.ssl.client.auth=required"),
        format!("{listener}.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256"),
        format!("{listener}.plain.sasl.jaas.config={plain} user_relay=\"s3cret;=\";"),
        format!("{listener}.scram-sha-256.sasl.jaas.config={scram};"),
    ];
    let arguments: Vec<&str> = settings
        .iter()
        .flat_map(|it| ["--prop", it.as_str()])
        .collect();
    let kafka = OwnKafka::start_with(&arguments);
    let add = "SCRAM-SHA-256=[password=s3cret]";
    let entity = ["--entity-type", "users", "--entity-name", "relay"];
    let alter = ["--alter", "--add-config", add];
    kafka.tool("configs", &[alter.as_slice(), &entity].concat());

    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let topic = format!("{}.claim.events", database.name);
    let with = |mechanism: &str, module: &str, password: &str, trust: &str| {
        let mut setup = Setup::of(&database);
        setup.kafka_at(&kafka.second_address());
        let jaas = format!("{module} username=\"relay\" password=\"{password}\";");
        for (name, value) in [
            ("security.protocol", "SASL_SSL"),
            ("sasl.mechanism", mechanism),
            ("sasl.jaas.config", &jaas),
            ("ssl.truststore.location", &path(trust)),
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
    for (mechanism, module, password, trust) in [
        ("PLAIN", plain, "s3cret;=", "trust.p12"),
        ("SCRAM-SHA-256", scram, "s3cret", "root.pem"),
    ] {
        let setup = with(mechanism, module, password, trust);
        let mut outboxd = setup.start().await;
        database.event("CLM-1", "{}").await;
        database.all_confirmed().await;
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
        let said = "producer.override.acks: it has no effect here";
        assert!(log.contains(said), "{log}");
        assert_eq!(outboxd.stop().await, 0, "{log}");
    }
    let (code, said) = with("PLAIN", plain, "s3cret;=", "trust.jks").fails();
    assert_eq!(code, 2, "{said}");
    assert!(said.contains("keytool -importkeystore"), "{said}");
    let mut without_key = with("PLAIN", plain, "s3cret;=", "trust.p12");
    without_key.set(
        "producer.override.ssl.keystore.location",
        &path("trust.p12"),
    );
    let (_, said) = without_key.fails();
    assert!(said.contains("it holds no private key"), "{said}");
}
