//! The stores, PEM text and JAAS files that Kafka's Java client reads, with that client as the control.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::java_stores::{cacerts, import_client_key, keytool};
use crate::support::outboxd::Setup;
use crate::support::secured_kafka::{Listener, PLAIN_MODULE, certificates, openssl};
use crate::support::services::{
    DedicatedKafka, Services, dev_script_path, scratch_dir, shared_dir,
};
use crate::support::topic;

const PASSWORD: &str = "s3cret;=";
const CONVERSION: &str =
    "-importkeystore -srckeystore STORE -destkeystore STORE.p12 -deststoretype PKCS12";

/// Pairs of settings for trust and for the client's key, in the notation of [`to_properties`].
const ACCEPTED: [(&str, &str); 9] = [
    // Several entries, and a key with its own password.
    (
        "location=trust.jks password=changeit",
        "location=both.jks password=changeit ssl.key.password=s\\u00e9cret-key",
    ),
    (
        "location=trust.jks",
        "location=two-keys.jks password=changeit",
    ),
    (
        "location=cacerts",
        "location=keytool.p12 password=changeit type=PKCS12",
    ),
    // The types disagree with the contents. The default is JKS.
    (
        "location=both.jks password=changeit type=PKCS12",
        "location=client.p12 password=changeit",
    ),
    (
        "location=trust.p12 password=changeit type=PKCS12",
        "location=legacy.p12 password=changeit type=PKCS12",
    ),
    (
        "location=legacy-trust.p12 password=changeit",
        "location=encrypted.pem type=PEM ssl.key.password=changeit",
    ),
    (
        "certificates=spaces:root.pem type=PEM",
        "certificate.chain=escaped:chain.pem key=spaces:client.key type=PEM",
    ),
    (
        "certificates=continued:root.pem type=PEM",
        "certificate.chain=escaped:chain.pem key=continued:encrypted.key type=PEM ssl.key.password=changeit",
    ),
    (
        "location=roots.pem type=PEM",
        "certificate.chain=escaped:chain.pem key=escaped:client.key type=PEM",
    ),
];
/// Several certificates on one line, with which only outboxd connects.
const CHAINS_ON_ONE_LINE: (&str, &str) = (
    "certificates=spaces:roots.pem type=PEM",
    "certificate.chain=continued:chain.pem key=spaces:client.key type=PEM",
);
const TRUST: &str = "location=trust.jks";
const KEY: &str = "location=client.p12 password=changeit";

/// Trust settings that only Java accepts, and what outboxd says about them.
const WITHOUT_ROOT: [(&str, &str); 2] = [
    (
        "location=issuer.jks",
        "'CN=between' is trusted, but not its issuer 'CN=root'",
    ),
    (
        "location=server.pem type=PEM",
        "'CN=server' is trusted, but not its issuer 'CN=between'",
    ),
];
/// A store whose only entries are keys. Their chains include the root, which Java does not trust.
const ONLY_KEYS: &str = "location=two-keys.jks";

fn stores() -> PathBuf {
    shared_dir("java-files", create_stores)
}

fn create_stores(dir: &Path) {
    for name in [
        "root.pem",
        "other.pem",
        "between.pem",
        "server.pem",
        "client.pem",
        "client.key",
    ] {
        std::fs::copy(certificates().join(name), dir.join(name)).expect(name);
    }
    std::fs::write(dir.join("cacerts"), std::fs::read(cacerts()).unwrap()).unwrap();

    openssl(
        dir,
        "pkcs8 -topk8 -in client.key -v1 PBE-SHA1-3DES -passout pass:changeit -out encrypted.key",
    );
    for (name, parts) in [
        ("roots.pem", ["other.pem", "root.pem"]),
        ("chain.pem", ["client.pem", "between.pem"]),
        ("encrypted.pem", ["encrypted.key", "chain.pem"]),
    ] {
        let parts = parts.map(|part| std::fs::read(dir.join(part)).unwrap());
        std::fs::write(dir.join(name), parts.concat()).unwrap();
    }
    let export = "pkcs12 -export -in chain.pem -certfile root.pem -inkey client.key -name me -passout pass:changeit";
    openssl(dir, &format!("{export} -out client.p12"));
    openssl(dir, &format!("{export} -out legacy.p12 -legacy"));

    for destination in [
        "both.jks -deststoretype JKS -destkeypass sécret-key",
        "two-keys.jks -deststoretype JKS",
        "two-keys.jks -deststoretype JKS -destalias copy",
        "keytool.p12",
        "key.jceks -deststoretype JCEKS",
    ] {
        import_client_key(dir, destination);
    }
    for (name, store) in [
        ("other", "trust.jks -storetype JKS"),
        ("root", "trust.jks"),
        ("root", "both.jks"),
        ("root", "cacerts"),
        ("root", "trust.p12"),
        ("root", "legacy-trust.p12 -J-Dkeystore.pkcs12.legacy"),
        ("between", "issuer.jks -storetype JKS"),
    ] {
        keytool(
            dir,
            &format!("-importcert -alias {name} -file {name}.pem -keystore {store}"),
        );
    }
}

/// Returns the text of a properties file. The settings omit `ssl.truststore.` and `ssl.keystore.`,
/// and `LAYOUT:FILE` stands for a file's text.
fn to_properties(prefix: &str, trust: &str, key: &str) -> String {
    let dir = stores();
    let read = |file: &str, line_break: &str| {
        let text = std::fs::read_to_string(dir.join(file)).unwrap();
        text.trim().replace('\n', line_break)
    };

    let mut text = format!("{prefix}security.protocol=SASL_SSL\n{prefix}sasl.mechanism=PLAIN\n");
    for (store, settings) in [("ssl.truststore.", trust), ("ssl.keystore.", key)] {
        for setting in settings.split(' ') {
            let (name, value) = setting.split_once('=').unwrap();
            let value = match value.split_once(':') {
                Some(("spaces", file)) => read(file, " "),
                Some(("continued", file)) => read(file, " \\\n    "),
                Some(("escaped", file)) => read(file, "\\n"),
                _ if name == "location" => dir.join(value).display().to_string(),
                _ => value.to_owned(),
            };
            let store = if name.starts_with("ssl.") { "" } else { store };
            text += &format!("{prefix}{store}{name}={value}\n");
        }
    }
    text
}

/// A broker that requires a certificate and a password, and a JAAS file with that password.
struct SecuredBroker {
    kafka: DedicatedKafka,
    jaas_file: PathBuf,
}

impl SecuredBroker {
    fn new() -> Self {
        let broker = Self {
            kafka: DedicatedKafka::shared_secured(),
            jaas_file: scratch_dir("jaas").join("jaas.conf"),
        };
        broker.write_password(PASSWORD);
        broker
    }

    fn write_password(&self, password: &str) {
        let text = format!(
            r#"/* KafkaClient {{ isn't here }}; */
            Client {{ {PLAIN_MODULE} username="zookeeper" password="//"; }};
            KafkaClient{{
              {PLAIN_MODULE}// the relay's login
                username="${{relay.user}}" password="former" password="{password}";
              {PLAIN_MODULE} username=second password=unused;
            }};"#
        );
        std::fs::write(&self.jaas_file, text).unwrap();
    }

    fn java_options(&self) -> String {
        let option = "-Djava.security.auth.login.config";
        let file = self.jaas_file.display();
        format!("{option}=replaced.conf -Drelay.user=relay {option}={file}")
    }

    async fn database(&self) -> TestDatabase {
        TestDatabase::with_outbox(Services::shared().with_kafka(&self.kafka)).await
    }

    fn setup(&self, database: &TestDatabase, trust: &str, key: &str) -> Setup {
        let mut setup = Setup::new(database);
        setup.set_kafka_address(&self.kafka.secured_address(Listener::MutualTls));
        let converter = "converter=org.apache.kafka.connect.storage.StringConverter";
        let properties = to_properties("producer.", trust, key);
        setup.worker = Some(format!("key.{converter}\nvalue.{converter}\n{properties}"));
        setup
            .environment
            .push(("KAFKA_OPTS".to_owned(), self.java_options()));
        setup
    }

    fn count_events(&self, database: &TestDatabase) -> i64 {
        let topic = format!("{}.claim.events", database.name);
        topic::count(&self.kafka.address(), &topic)
    }

    /// Lists the topics with Kafka's own tool, and returns its output if that fails.
    fn connect_with_java(&self, trust: &str, key: &str) -> Result<(), String> {
        let file = self.jaas_file.with_file_name("client.properties");
        std::fs::write(&file, to_properties("", trust, key)).unwrap();

        let output = Command::new(dev_script_path("servers/kafka-tool"))
            .args(["topics", "--list", "--bootstrap-server"])
            .arg(self.kafka.secured_address(Listener::MutualTls))
            .arg("--command-config")
            .arg(file)
            .env("JAVA_TOOL_OPTIONS", self.java_options())
            .output()
            .unwrap();
        if output.status.success() {
            Ok(())
        } else {
            Err(format!("{output:?}"))
        }
    }
}

#[test]
fn java_client_is_the_control() {
    let broker = SecuredBroker::new();
    for (trust, key) in ACCEPTED
        .into_iter()
        .chain(WITHOUT_ROOT.map(|(trust, _)| (trust, KEY)))
    {
        assert_eq!(
            broker.connect_with_java(trust, key),
            Ok(()),
            "{trust}, {key}"
        );
    }

    let error = broker.connect_with_java(ONLY_KEYS, KEY).unwrap_err();
    assert!(error.contains("SSL handshake failed"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_setting_that_java_accepts_delivers() {
    let broker = SecuredBroker::new();
    let database = broker.database().await;
    for (trust, key) in ACCEPTED.into_iter().chain([CHAINS_ON_ONE_LINE]) {
        println!("{trust}, {key}");
        let mut outboxd = broker.setup(&database, trust, key).start().await;
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;
        assert_eq!(outboxd.stop().await, 0);

        let log = outboxd.log();
        assert_eq!(
            log.contains("several private keys"),
            key.contains("two-keys"),
            "{log}"
        );
        for text in [PASSWORD, "changeit", "cret-key", "PRIVATE KEY", "root CA"] {
            assert!(!log.contains(text), "{log}");
        }
    }
    assert_eq!(broker.count_events(&database), ACCEPTED.len() as i64 + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_store_is_refused_with_its_reason() {
    let broker = SecuredBroker::new();
    let database = broker.database().await;
    let check = |trust: &str, key: &str| {
        broker
            .setup(&database, trust, key)
            .run_command("check", &[])
    };

    for (trust, reason) in WITHOUT_ROOT {
        check(trust, KEY).assert_exit(1, &["TLS with Kafka failed", reason]);
    }
    check(ONLY_KEYS, KEY).assert_exit(1, &["certificate verify failed"]);

    for (key, reason) in [
        ("location=both.jks password=wrong", "ssl.keystore.password"),
        ("location=both.jks password=changeit", "ssl.key.password"),
        ("location=trust.jks password=changeit", "no private key"),
        ("location=trust.p12 password=changeit", "no private key"),
        ("location=key.jceks password=changeit", CONVERSION),
    ] {
        let (code, output) = broker.setup(&database, TRUST, key).run_until_exit();
        assert!(code == 2 && output.contains(reason), "{key}: {output}");
    }

    keytool(
        &stores(),
        &(CONVERSION.replace("STORE", "key.jceks") + " -srcstorepass changeit"),
    );
    check(TRUST, "location=key.jceks.p12 password=changeit").assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn added_root_and_changed_jaas_file_need_no_restart() {
    let broker = SecuredBroker::new();
    let database = broker.database().await;
    let store = scratch_dir("store").join("trust.jks");
    std::fs::copy(stores().join("issuer.jks"), &store).unwrap();
    // An unrelated root, as in a copy of `cacerts`.
    let import = |name: &str| {
        let store = store.display();
        keytool(
            &stores(),
            &format!("-importcert -alias {name} -file {name}.pem -keystore {store}"),
        );
    };
    import("other");
    broker.write_password("expired");

    let setup = broker.setup(&database, &format!("location={}", store.display()), KEY);
    let outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    outboxd.wait_for_log(WITHOUT_ROOT[0].1).await;

    import("root");
    broker.write_password(PASSWORD);
    database.wait_until_confirmed().await;
    assert_eq!(broker.count_events(&database), 1);
}
