//! Authentication methods in pg_hba.conf, and password rotation.

use std::path::Path;
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services, scratch_dir};
use crate::support::topic;

async fn create_database(postgres: &DedicatedPostgres) -> TestDatabase {
    TestDatabase::with_outbox(Services::shared().with_postgres(postgres)).await
}

/// Returns the default test connector with a different role.
fn setup_with_role(database: &TestDatabase, role: &str, password: &str) -> Setup {
    let mut setup = Setup::new(database);
    setup.set("database.user", role);
    setup.set("database.password", password);
    setup
}

async fn assert_starts(setup: &Setup) {
    let mut outboxd = setup.start().await;
    assert_eq!(outboxd.stop().await, 0);
}

fn assert_rejected(setup: &Setup, reason: &str) {
    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    assert!(output.contains(reason), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn md5_works_and_cleartext_password_requires_tls() {
    let postgres = DedicatedPostgres::start();
    let database = create_database(&postgres).await;
    database
        .execute(
            "SET password_encryption = 'md5';
             CREATE ROLE old SUPERUSER LOGIN PASSWORD 'p@s:s/w%41#?''\"\\ é';
             CREATE ROLE clear SUPERUSER LOGIN PASSWORD 'S3cr3t-clear'",
        )
        .await;
    postgres
        .set_hba_rules(&["host all old all md5", "host all clear all password"])
        .await;
    let mut setup = setup_with_role(&database, "old", "p@s:s/w%41#?'\"\\ é");
    for mode in ["require", "disable"] {
        setup.set("database.sslmode", mode);
        assert_starts(&setup).await;
    }
    setup.set("database.password", "S3cr3t-wrong");
    assert_rejected(&setup, "28P01");

    let mut setup = setup_with_role(&database, "clear", "S3cr3t-clear");
    assert_starts(&setup).await;
    setup.set("database.sslmode", "disable");
    assert_rejected(&setup, "the password was not sent");
    assert!(!setup.run_until_exit().1.contains("S3cr3t"));
}

#[tokio::test(flavor = "multi_thread")]
async fn client_certificate_authenticates_without_password() {
    let postgres = DedicatedPostgres::start();
    let database = create_database(&postgres).await;
    database.execute("CREATE ROLE client SUPERUSER LOGIN").await;
    postgres
        .set_hba_rules(&["hostssl all client all cert"])
        .await;
    let mut setup = setup_with_role(&database, "client", "");
    setup.connector.remove("database.password");
    assert_rejected(&setup, "valid client certificate");

    let certificates = postgres.certificates_dir();
    let pem_key = certificates.join("client.key");
    setup.set(
        "database.sslcert",
        certificates.join("client.pem").to_str().unwrap(),
    );
    let folder = scratch_dir("keys");
    let convert = |arguments: &[&str], name: &str| {
        let target = folder.join(name);
        openssl(&pem_key, arguments, &target);
        target.to_str().unwrap().to_owned()
    };
    let pkcs8_der = ["pkcs8", "-topk8", "-nocrypt", "-outform", "DER"];
    for key in [
        pem_key.to_str().unwrap().to_owned(),
        convert(&["ec"], "sec1.pem"),
        convert(&pkcs8_der, "client.pk8"),
    ] {
        setup.set("database.sslkey", &key);
        assert_starts(&setup).await;
    }
    let encrypted = ["pkcs8", "-topk8", "-passout", "pass:S3cr3t"];
    setup.set("database.sslkey", &convert(&encrypted, "encrypted.pem"));
    assert_rejected(&setup, "openssl pkey -in");
    setup.set(
        "database.sslkey",
        certificates.join("server.key").to_str().unwrap(),
    );
    assert_rejected(&setup, "cannot be used together");
}

fn openssl(key: &Path, arguments: &[&str], target: &Path) {
    let output = Command::new("openssl")
        .args(arguments)
        .arg("-in")
        .arg(key)
        .arg("-out")
        .arg(target)
        .output()
        .expect("openssl runs");
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rotated_password_is_used_without_restart() {
    let postgres = DedicatedPostgres::start();
    let database = create_database(&postgres).await;
    let folder = scratch_dir("secrets");
    let file = folder.join("password");
    let rotate = async |password: &str| {
        database
            .execute(&format!("ALTER ROLE relay PASSWORD '{password}'"))
            .await;
        std::fs::write(&file, password).unwrap();
    };
    database.execute("CREATE ROLE relay SUPERUSER LOGIN").await;
    rotate("S3cr3t-1").await;
    let setup = setup_with_role(
        &database,
        "relay",
        &format!("${{dir:{}:password}}", folder.display()),
    );
    let mut outboxd = setup.start().await;
    let terminate_sessions =
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'";

    rotate("S3cr3t-2").await;
    database.execute(terminate_sessions).await;
    outboxd.wait_for_reconnects(1).await;

    // The password file is temporarily missing.
    std::fs::remove_file(&file).unwrap();
    database.execute(terminate_sessions).await;
    eventually("the log names the missing file", async || {
        let log = outboxd.log();
        let line = log
            .lines()
            .find(|line| line.contains("database.password"))?;
        line.contains(file.to_str().unwrap()).then_some(())
    })
    .await;
    rotate("S3cr3t-3").await;
    outboxd.wait_for_reconnects(2).await;

    let id = database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    assert_eq!(records.len(), 1);
    assert_eq!(records[0].id(), id.to_string());
    assert!(!outboxd.log().contains("S3cr3t"));
    assert_eq!(outboxd.stop().await, 0);
}
