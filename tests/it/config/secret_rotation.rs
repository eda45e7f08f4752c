//! Tests that rotated user names and secrets are picked up without restarting the process.

use std::path::{Path, PathBuf};

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::restricted_kafka::login_options;
use crate::support::role::state_topic;
use crate::support::secured_kafka::{Listener, PLAIN_MODULE, SCRAM_MODULE, certificates};
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::{eventually, topic};

/// Part of the line that is logged when new credentials replace a producer.
const ACCEPTED: &str = "the brokers accept the new ones";

/// A credentials file with a user name and a password, which is replaced atomically.
struct CredentialsFile(PathBuf);

impl CredentialsFile {
    fn new(user: &str, password: &str) -> Self {
        let secrets = Self(scratch_dir("secrets").join("login.properties"));
        secrets.rotate(user, password);
        secrets
    }

    fn rotate(&self, user: &str, password: &str) {
        let temp_file = self.0.with_extension("new");
        let text = format!("username={user}\npassword={password}\n");
        std::fs::write(&temp_file, text).expect("write the secrets");
        std::fs::rename(&temp_file, &self.0).expect("replace the secrets");
    }

    /// Returns the config provider placeholder for `key`.
    fn placeholder(&self, key: &str) -> String {
        format!("${{file:{}:{key}}}", path_str(&self.0))
    }
}

fn path_str(file: &Path) -> &str {
    file.to_str().expect("path should be valid UTF-8")
}

/// Mimics Vault's database secrets engine: each rotation creates a role and revokes the old one.
#[tokio::test(flavor = "multi_thread")]
async fn rotated_database_role_is_used_on_reconnect() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let role = |number: u32| format!("v-app-{number}-{}", database.name);
    let create_role = async |number: u32| {
        let role = role(number);
        let sql = format!("CREATE ROLE \"{role}\" SUPERUSER LOGIN PASSWORD 'S3cr3t-{number}'");
        database.execute(&sql).await;
    };
    create_role(1).await;
    let secrets = CredentialsFile::new(&role(1), "S3cr3t-1");
    let mut setup = Setup::new(&database);
    setup.set("database.user", &secrets.placeholder("username"));
    setup.set("database.password", &secrets.placeholder("password"));
    let mut outboxd = setup.start().await;

    create_role(2).await;
    secrets.rotate(&role(2), "S3cr3t-2");
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let reconnects = outboxd.metric("outboxd_reconnects_total").await;
    assert_eq!(
        reconnects,
        Some(0.0),
        "the open session should survive the rotation"
    );

    let drop_role = async |number: u32| {
        let role = role(number);
        let sql = format!("REASSIGN OWNED BY \"{role}\" TO postgres; DROP ROLE \"{role}\"");
        database.execute(&sql).await;
    };
    drop_role(1).await;
    let orphans = "FROM pg_stat_activity WHERE datname = current_database() AND usename IS NULL";
    eventually("the monitor leaves the dropped role", async || {
        let sql = format!("SELECT count(*)::text {orphans} AND backend_type = 'client backend'");
        (database.query_text(&sql).await? == "0").then_some(())
    })
    .await;

    let end_stream =
        format!("SELECT pg_terminate_backend(pid) {orphans} AND backend_type = 'walsender'");
    database.execute(&end_stream).await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    let log = outboxd.log();
    assert!(
        !log.contains("S3cr3t") && !log.contains("SQLSTATE 28"),
        "{log}"
    );
    assert_eq!(outboxd.stop().await, 0);
    drop_role(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_credentials_reload_on_auth_failure_and_connector_restart() {
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let secrets = CredentialsFile::new("v-2", "S3cr3t-1");
    let (user, password) = (
        secrets.placeholder("username"),
        secrets.placeholder("password"),
    );
    let mut setup = Setup::new(&database);
    setup.set_kafka_address(&kafka.secured_address(Listener::Password));
    let jaas = format!("{PLAIN_MODULE} username=\"{user}\" password=\"{password}\";");
    for (name, value) in [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.jaas.config", &jaas),
    ] {
        setup.set(&format!("producer.override.{name}"), value);
    }
    let auth_fails = async |outboxd: &Outboxd| {
        eventually("authentication fails", async || {
            let (code, body) = outboxd.get("/health/ready").await;
            let auth_fails = body.to_lowercase().contains("authentication");
            (code == 503 && auth_fails).then_some(())
        })
        .await;
    };

    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    auth_fails(&outboxd).await;
    secrets.rotate("v-2", "S3cr3t-2");
    database.wait_until_confirmed().await;
    assert!(outboxd.log().contains(ACCEPTED), "{}", outboxd.log());
    outboxd.wait_for_ready_status(200).await;

    secrets.rotate("v-3", "S3cr3t-3");
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.restart_connector().await;
    auth_fails(&outboxd).await;
    secrets.rotate("v-2", "S3cr3t-2");
    database.insert_event("CLM-3", "{}").await;
    database.wait_until_confirmed().await;

    let events = format!("{}.claim.events", database.name);
    assert_eq!(
        topic::count(&kafka.address(), &events),
        3,
        "there should be no duplicates"
    );
    let log = outboxd.log();
    assert!(!log.contains("S3cr3t"), "{log}");
    assert_eq!(outboxd.stop().await, 0);
}

/// The producer's connection outlives its password, so nothing but the files shows the change.
#[tokio::test(flavor = "multi_thread")]
async fn working_producer_takes_a_new_password_and_trust_store_once_they_work() {
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let user = database.name.as_str();
    let set_password = |password: &str| {
        let credential = format!("SCRAM-SHA-512=[password={password}]");
        let arguments = ["--alter", "--user", user, "--add-config", &credential];
        kafka.run_tool("configs", &arguments);
    };
    let store = scratch_dir("trust").join("trusted.pem");
    let trust = |names: &[&str]| {
        let read = |name| std::fs::read(certificates().join(name)).expect("read a certificate");
        let temp_file = store.with_extension("new");
        std::fs::write(&temp_file, Vec::from_iter(names.iter().flat_map(read))).expect("write");
        std::fs::rename(&temp_file, &store).expect("replace the trust store");
    };
    set_password("S3cr3t-1");
    trust(&["root.pem"]);

    let secrets = CredentialsFile::new(user, "S3cr3t-1");
    let password = secrets.placeholder("password");
    let jaas = format!("{SCRAM_MODULE} username=\"{user}\" password=\"{password}\";");
    let mut setup = Setup::new(&database);
    setup.set_kafka_address(&kafka.secured_address(Listener::SaslOverTls));
    for (name, value) in [
        ("security.protocol", "SASL_SSL"),
        ("sasl.mechanism", "SCRAM-SHA-512"),
        ("sasl.jaas.config", &jaas),
        ("ssl.truststore.location", path_str(&store)),
    ] {
        setup.set(&format!("producer.override.{name}"), value);
    }
    let outboxd = setup.start().await;

    let mut written = Vec::new();
    let mut write_until_logged = async |text: &str, count: usize| {
        eventually(text, async || {
            let is_logged = outboxd.log().matches(text).count() == count;
            written.push(database.insert_event("CLM-1", "{}").await.to_string());
            is_logged.then_some(())
        })
        .await;
        database.wait_until_confirmed().await;
    };
    write_until_logged(ACCEPTED, 0).await;

    secrets.rotate(user, "S3cr3t-2");
    write_until_logged("the new ones do not work", 1).await;
    set_password("S3cr3t-2");
    write_until_logged(ACCEPTED, 1).await;

    trust(&["root.pem", "other.pem"]);
    write_until_logged(ACCEPTED, 2).await;

    let records = topic::read_all(&kafka.address(), &format!("{user}.claim.events"));
    assert_eq!(
        Vec::from_iter(records.iter().map(topic::Record::id)),
        written
    );
    assert_eq!(outboxd.reconnects().await, 0);
    assert!(!outboxd.log().contains("S3cr3t"), "{}", outboxd.log());
}

/// A stream does not start until it has read its state.
#[tokio::test(flavor = "multi_thread")]
async fn state_in_the_offsets_topic_is_read_with_the_working_password() {
    let kafka = DedicatedKafka::shared_secured();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let user = database.name.as_str();
    let credential = "SCRAM-SHA-512=[password=S3cr3t-1]";
    kafka.run_tool(
        "configs",
        &["--alter", "--user", user, "--add-config", credential],
    );
    let role = format!(
        "CREATE ROLE {user} LOGIN REPLICATION PASSWORD 'relay'; GRANT SELECT ON outbox TO {user};
         CREATE PUBLICATION {user} FOR TABLE outbox"
    );
    database.execute(&role).await;

    let secrets = CredentialsFile::new(user, "S3cr3t-1");
    let password = secrets.placeholder("password");
    let jaas = format!("{SCRAM_MODULE} username=\"{user}\" password=\"{password}\";");
    let root = certificates().join("root.pem");
    let mut setup = Setup::new(&database);
    setup.set("database.user", user);
    setup.set("database.password", "relay");
    setup.set("offset.storage.topic", &state_topic(&database));
    setup.set_kafka_address(&kafka.secured_address(Listener::SaslOverTls));
    for (name, value) in [
        ("security.protocol", "SASL_SSL"),
        ("sasl.mechanism", "SCRAM-SHA-512"),
        ("sasl.jaas.config", &jaas),
        ("ssl.truststore.location", path_str(&root)),
    ] {
        setup.set(&format!("producer.override.{name}"), value);
    }
    let outboxd = setup.start().await;

    secrets.rotate(user, "S3cr3t-2");
    let disconnect = "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots
                      WHERE database = current_database()";
    database.execute(disconnect).await;
    outboxd.wait_for_reconnects(1).await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn working_login_is_kept_if_the_new_one_lacks_write_or_names_other_brokers() {
    let kafka = DedicatedKafka::shared_restricted();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let events = format!("{}.claim.events", database.name);
    topic::create(&kafka.address(), &events, 1).await;
    kafka.allow("outgoing", "Write", &format!("--topic {events}"));

    // The file's second value is the brokers' address here.
    let address = kafka.restricted_address();
    let secrets = CredentialsFile::new("outgoing", &address);
    let mut setup = Setup::new(&database);
    setup.set_kafka_address(&address);
    setup.set(
        "producer.override.bootstrap.servers",
        &secrets.placeholder("password"),
    );
    for (key, value) in login_options("producer.override.", &secrets.placeholder("username")) {
        setup.set(&key, &value);
    }

    for (login, brokers, reason) in [
        ("incoming", address.clone(), "they lack Write on topic"),
        (
            "outgoing",
            format!("{address},{address}"),
            "they name other brokers",
        ),
    ] {
        secrets.rotate("outgoing", &address);
        let mut outboxd = setup.start().await;
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;

        secrets.rotate(login, &brokers);
        outboxd.wait_for_log(reason).await;
        database.insert_event("CLM-2", "{}").await;
        database.wait_until_confirmed().await;
        assert!(!outboxd.log().contains(ACCEPTED), "{}", outboxd.log());
        assert_eq!(outboxd.stop().await, 0);
    }
}

/// Kubernetes updates all files of a mounted secret, such as a user name and a password, atomically
/// by replacing one symbolic link.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_secret_rotation_never_mixes_credential_versions() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let dir = scratch_dir("volume");
    let role = |version: &str| format!("{version}-{}", database.name);
    let mount = |version: &str| {
        let data = dir.join(version);
        std::fs::create_dir_all(&data).expect("create the directory");
        std::fs::write(data.join("username"), role(version)).expect("write the user");
        std::fs::write(data.join("password"), version).expect("write the password");
        let link = dir.join("new");
        std::os::unix::fs::symlink(version, &link).expect("create the symlink");
        std::fs::rename(&link, dir.join("..data")).expect("replace the symlink");
    };
    // A real rotation never returns to a version. With few, two mixed reads could agree by chance.
    let all_versions: Vec<String> = (0..47).map(|number| format!("v{number}")).collect();
    for version in &all_versions {
        let role = role(version);
        let sql = format!("CREATE ROLE \"{role}\" SUPERUSER LOGIN PASSWORD '{version}'");
        database.execute(&sql).await;
    }
    mount(&all_versions[0]);
    for key in ["username", "password"] {
        std::os::unix::fs::symlink(format!("..data/{key}"), dir.join(key))
            .expect("create the symlink");
    }
    let mut setup = Setup::new(&database);
    for (key, name) in [
        ("database.user", "username"),
        ("database.password", "password"),
    ] {
        setup.set(key, &format!("${{dir:{}:{name}}}", path_str(&dir)));
    }
    let mut outboxd = setup.start().await;
    let mut versions = all_versions.iter().cycle().skip(1);
    let terminate_sessions = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{}' AND application_name = 'outboxd'",
        database.name
    );
    eventually("outboxd reconnects ten times", async || {
        for version in versions.by_ref().take(200) {
            mount(version);
        }
        // On a slow machine, outboxd could otherwise never finish connecting.
        if outboxd.get("/health/ready").await.0 == 200 {
            database.execute(&terminate_sessions).await;
        }
        (outboxd.metric("outboxd_reconnects_total").await >= Some(10.0)).then_some(())
    })
    .await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let log = outboxd.log();
    assert!(!log.contains("28P01"), "{log}");
    assert_eq!(outboxd.stop().await, 0);
    for version in &all_versions {
        let role = role(version);
        let drop_role = format!("REASSIGN OWNED BY \"{role}\" TO postgres; DROP ROLE \"{role}\"");
        database.execute(&drop_role).await;
    }
}
