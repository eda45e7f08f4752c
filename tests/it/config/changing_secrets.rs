//! Names and secrets that change are taken without a new process.

use std::path::{Path, PathBuf};

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{OwnKafka, Services, scratch};
use crate::support::{eventually, http, topic};

/// A file with a user and a password, which is replaced as a whole.
struct Secrets(PathBuf);

impl Secrets {
    fn of(user: &str, password: &str) -> Self {
        let secrets = Self(scratch("secrets").join("login.properties"));
        secrets.are(user, password);
        secrets
    }

    fn are(&self, user: &str, password: &str) {
        let new = self.0.with_extension("new");
        let text = format!("username={user}\npassword={password}\n");
        std::fs::write(&new, text).expect("write the secrets");
        std::fs::rename(&new, &self.0).expect("replace the secrets");
    }

    /// What stands for one of them in a connector's file.
    fn variable(&self, key: &str) -> String {
        format!("${{file:{}:{key}}}", path(&self.0))
    }
}

fn path(file: &Path) -> &str {
    file.to_str().expect("a path that is text")
}

async fn restart(outboxd: &Outboxd) {
    let address = outboxd.listens_at().await;
    let (code, said) = http::request(&address, "POST", "/connectors/test/restart", "").await;
    assert!((200..300).contains(&code), "{code}: {said}");
}

/// As Vault's database engine does it: each rotation makes another role, and ends the last one.
#[tokio::test(flavor = "multi_thread")]
async fn a_role_with_another_name_is_taken_at_the_next_login() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let role = |number: u32| format!("v-app-{number}-{}", database.name);
    let make = async |number: u32| {
        let role = role(number);
        let sql = format!("CREATE ROLE \"{role}\" SUPERUSER LOGIN PASSWORD 'S3cr3t-{number}'");
        database.execute(&sql).await;
    };
    make(1).await;
    let secrets = Secrets::of(&role(1), "S3cr3t-1");
    let mut setup = Setup::of(&database);
    setup.set("database.user", &secrets.variable("username"));
    setup.set("database.password", &secrets.variable("password"));
    let mut outboxd = setup.start().await;

    make(2).await;
    secrets.are(&role(2), "S3cr3t-2");
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    let reconnects = outboxd.metric("outboxd_reconnects_total").await;
    assert_eq!(reconnects, Some(0.0), "an open session lives on");
    let first = role(1);
    database
        .execute(&format!(
            "ALTER ROLE \"{first}\" NOLOGIN;
             SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{first}'"
        ))
        .await;
    database.event("CLM-2", "{}").await;
    database.all_confirmed().await;
    let log = outboxd.log();
    assert!(
        !log.contains("S3cr3t") && !log.contains("SQLSTATE 28"),
        "{log}"
    );
    assert_eq!(outboxd.stop().await, 0);
    for number in [1, 2] {
        let role = role(number);
        let drop = format!("REASSIGN OWNED BY \"{role}\" TO postgres; DROP ROLE \"{role}\"");
        database.execute(&drop).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_login_for_kafka_is_taken_where_one_is_refused_and_at_a_restart() {
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let listener = "listener.name.proxied";
    let settings = [
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PROXIED:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
        format!("{listener}.sasl.enabled.mechanisms=PLAIN"),
        format!("{listener}.plain.sasl.jaas.config={plain} user_v-2=\"S3cr3t-2\";"),
    ];
    let arguments = settings.iter().flat_map(|it| ["--prop", it.as_str()]);
    let kafka = OwnKafka::start_with(&arguments.collect::<Vec<_>>());
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let secrets = Secrets::of("v-1", "S3cr3t-1");
    let (user, password) = (secrets.variable("username"), secrets.variable("password"));
    let mut setup = Setup::of(&database);
    setup.kafka_at(&kafka.second_address());
    let jaas = format!("{plain} username=\"{user}\" password=\"{password}\";");
    for (name, value) in [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.jaas.config", &jaas),
    ] {
        setup.set(&format!("producer.override.{name}"), value);
    }
    let is_refused = async |outboxd: &Outboxd| {
        eventually("the login is refused", async || {
            let (code, said) = outboxd.get("/health/ready").await;
            let is_refused = said.to_lowercase().contains("authentication");
            (code == 503 && is_refused).then_some(())
        })
        .await;
    };

    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    is_refused(&outboxd).await;
    secrets.are("v-2", "S3cr3t-2");
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;

    secrets.are("v-3", "S3cr3t-3");
    database.event("CLM-2", "{}").await;
    database.all_confirmed().await;
    restart(&outboxd).await;
    is_refused(&outboxd).await;
    secrets.are("v-2", "S3cr3t-2");
    database.event("CLM-3", "{}").await;
    database.all_confirmed().await;

    let events = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&kafka.address(), &events), 3, "and no repeats");
    let log = outboxd.log();
    assert!(!log.contains("S3cr3t"), "{log}");
    assert_eq!(outboxd.stop().await, 0);
}

/// A user and a password can lie in a folder of which Kubernetes replaces all files at once, by one
/// symbolic link.
#[tokio::test(flavor = "multi_thread")]
async fn a_folder_that_is_replaced_under_a_login_never_mixes_two_versions() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let folder = scratch("volume");
    let role = |version: &str| format!("{version}-{}", database.name);
    let mount = |version: &str| {
        let data = folder.join(version);
        std::fs::create_dir_all(&data).expect("a folder");
        std::fs::write(data.join("username"), role(version)).expect("write the user");
        std::fs::write(data.join("password"), version).expect("write the password");
        let link = folder.join("new");
        std::os::unix::fs::symlink(version, &link).expect("a link");
        std::fs::rename(&link, folder.join("..data")).expect("replace the link");
    };
    for version in ["one", "two"] {
        let role = role(version);
        let sql = format!("CREATE ROLE \"{role}\" SUPERUSER LOGIN PASSWORD '{version}'");
        database.execute(&sql).await;
    }
    mount("one");
    for key in ["username", "password"] {
        std::os::unix::fs::symlink(format!("..data/{key}"), folder.join(key)).expect("a link");
    }
    let mut setup = Setup::of(&database);
    for (key, name) in [
        ("database.user", "username"),
        ("database.password", "password"),
    ] {
        setup.set(key, &format!("${{dir:{}:{name}}}", path(&folder)));
    }
    let mut outboxd = setup.start().await;
    let mut versions = ["two", "one"].into_iter().cycle();
    let end = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{}' AND application_name = 'outboxd'",
        database.name
    );
    eventually("it was cut off ten times", async || {
        for version in versions.by_ref().take(200) {
            mount(version);
        }
        database.execute(&end).await;
        (outboxd.metric("outboxd_reconnects_total").await >= Some(10.0)).then_some(())
    })
    .await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    let log = outboxd.log();
    assert!(!log.contains("28P01"), "{log}");
    assert_eq!(outboxd.stop().await, 0);
    for version in ["one", "two"] {
        let role = role(version);
        let drop = format!("REASSIGN OWNED BY \"{role}\" TO postgres; DROP ROLE \"{role}\"");
        database.execute(&drop).await;
    }
}
