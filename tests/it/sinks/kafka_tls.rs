//! TLS connections to Kafka and verification of the broker's certificate.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::topic;

fn openssl(folder: &Path, arguments: &str) {
    let output = Command::new("openssl")
        .args(arguments.split(' '))
        .current_dir(folder)
        .output()
        .expect("openssl runs");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "openssl {arguments}: {stderr}");
}

/// Creates a directory with server and client certificates, signed by an intermediate CA under
/// `root.pem`. `other.pem` is an unrelated CA, and `store.pem` holds the server's key and chain.
pub fn certificates() -> PathBuf {
    let folder = scratch_dir("kafka-certs");
    std::fs::write(
        folder.join("openssl.cnf"),
        "[req]\ndistinguished_name = name\n[name]\n\
         [authority]\nbasicConstraints = critical, CA:TRUE\n\
         [server]\nsubjectAltName = IP:127.0.0.1\nbasicConstraints = CA:FALSE\n",
    )
    .expect("write openssl.cnf");
    let create_certificate = |name: &str, section: &str, extra_args: &str| {
        openssl(
            &folder,
            &format!(
                "req -x509 -config openssl.cnf -extensions {section} -subj /CN={name} -days 3650 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout {name}.key -out {name}.pem{extra_args}"
            ),
        );
    };
    create_certificate("root", "authority", "");
    create_certificate("other", "authority", "");
    create_certificate("between", "authority", " -CA root.pem -CAkey root.key");
    for name in ["server", "client"] {
        create_certificate(name, "server", " -CA between.pem -CAkey between.key");
    }
    let read_pem =
        |name: &str| std::fs::read_to_string(folder.join(name)).expect("read the openssl output");
    let store = ["server.key", "server.pem", "between.pem"]
        .map(read_pem)
        .concat();
    std::fs::write(folder.join("store.pem"), store).expect("write store.pem");
    folder
}

/// Starts a broker whose second listener uses TLS.
fn start_tls_broker() -> (DedicatedKafka, PathBuf) {
    let folder = certificates();
    let store = format!(
        "ssl.keystore.location={}",
        folder.join("store.pem").display()
    );
    let kafka = DedicatedKafka::start_with(&[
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
async fn root_ca_is_trusted_and_wrong_ca_is_reported() {
    let (kafka, folder) = start_tls_broker();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    setup.set_kafka_address(&kafka.second_address());
    setup.set("producer.override.security.protocol", "SSL");
    let ca_path = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    let trust = |name: &str| std::fs::copy(ca_path(name), ca_path("trusted.pem"));
    trust("other.pem").expect("copy the CA certificate");
    setup.set("producer.override.ssl.ca.location", &ca_path("trusted.pem"));
    let trusted = format!(
        "trusted CA certificates were loaded from {}",
        ca_path("trusted.pem")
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

/// Uses the Java client's option names, as in a Kafka Connect worker or connector file, and stores
/// created by Java's keytool.
#[tokio::test(flavor = "multi_thread")]
async fn java_client_sasl_and_keystore_options_are_supported() {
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
            .expect("run keytool, which is part of the JDK");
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
        .flat_map(|setting| ["--prop", setting.as_str()])
        .collect();
    let kafka = DedicatedKafka::start_with(&arguments);
    let add = "SCRAM-SHA-256=[password=s3cret]";
    let entity = ["--entity-type", "users", "--entity-name", "relay"];
    let alter = ["--alter", "--add-config", add];
    kafka.run_tool("configs", &[alter.as_slice(), &entity].concat());

    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let topic = format!("{}.claim.events", database.name);
    let make_setup = |mechanism: &str, module: &str, password: &str, trust: &str| {
        let mut setup = Setup::new(&database);
        setup.set_kafka_address(&kafka.second_address());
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
        let setup = make_setup(mechanism, module, password, trust);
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
    let (code, output) = make_setup("PLAIN", plain, "s3cret;=", "trust.jks").run_until_exit();
    assert_eq!(code, 2, "{output}");
    assert!(output.contains("keytool -importkeystore"), "{output}");
    let mut without_key = make_setup("PLAIN", plain, "s3cret;=", "trust.p12");
    without_key.set(
        "producer.override.ssl.keystore.location",
        &path("trust.p12"),
    );
    let (_, output) = without_key.run_until_exit();
    assert!(
        output.contains("the key store contains no private key"),
        "{output}"
    );
}
