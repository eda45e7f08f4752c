//! TLS modes, authentication plugins and rotated passwords, for statements and for the binlog.

use std::path::Path;
use std::process::Command;

use crate::support::java_stores::{STORE_PASSWORD, combined_store};
use crate::support::mysql::{Outbox, Server};
use crate::support::services::{Services, scratch_dir};

const MODE: &str = "database.ssl.mode";
const TRUST_STORE: &str = "database.ssl.truststore";
const KEY_STORE: &str = "database.ssl.keystore";

/// Creates an account that can read the outbox and the binlog, and configures it.
async fn use_account(outbox: &mut Outbox, suffix: &str, clauses: &str) -> String {
    let (database, user) = (&outbox.name, format!("{}_{suffix}", outbox.name));
    let sql = format!(
        "CREATE USER {user} {clauses}; GRANT SELECT, UPDATE, DELETE ON {database}.* TO {user};
         GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}"
    );
    outbox.execute(&sql).await;
    outbox.setup.set("database.user", &user);
    outbox.setup.set("database.password", "sécret");
    user
}

/// Returns an outbox with one event, which `peek` reads from the binlog.
async fn outbox_with_event(server: &Server) -> Outbox {
    let mut outbox = Outbox::on(server).await;
    outbox.setup.set("snapshot.mode", "never");
    outbox.insert("first-key", "{}").await;
    outbox
}

#[track_caller]
fn assert_reads(outbox: &Outbox) {
    (outbox.setup.run_command("peek", &[])).assert_exit(0, &["first-key"]);
}

#[track_caller]
fn assert_refused(outbox: &Outbox, reason: &str) {
    let output = outbox.setup.run_command("check", &[]);
    let text = output.to_string();
    assert!(output.code != 0 && text.contains(reason), "{text}");
    assert!(!text.contains("sécret"), "{text}");
}

/// Returns the file that `outboxd init` writes for this URL.
fn draft_file(url: &str) -> String {
    let file = scratch_dir("init").join("connector.properties");
    let brokers = Services::without_postgres().kafka;
    let output = Command::new(env!("CARGO_BIN_EXE_outboxd"))
        .args(["init", "--database", url, "--brokers", &brokers])
        .arg(&file)
        .env("MYSQL_PWD", "sécret")
        .output();
    std::fs::read_to_string(file).unwrap_or_else(|_| panic!("{output:?}"))
}

fn set_path(outbox: &mut Outbox, option: &str, path: &Path) {
    outbox.setup.set(option, path.to_str().unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn each_tls_mode_and_plugin_logs_in_or_says_why_not() {
    let server = Server::dedicated().version("8.4").tls();
    let server = server.option("--mysql-native-password=ON");
    // The certificate does not name the second address.
    let server = server.option("--bind-address=127.0.0.1,127.0.0.2").start();
    let certificates = server.certificates_dir();
    let mut outbox = outbox_with_event(&server).await;

    // The first login of an account needs the whole password, which RSA protects without TLS.
    use_account(&mut outbox, "sha2", "IDENTIFIED BY 'sécret'").await;
    outbox.setup.set(MODE, "disabled");
    assert_reads(&outbox);
    let native = "IDENTIFIED WITH mysql_native_password BY 'sécret'";
    use_account(&mut outbox, "native", native).await;
    assert_reads(&outbox);
    use_account(&mut outbox, "empty", "").await;
    assert_refused(&outbox, "1045");
    outbox.setup.set("database.password", "");
    assert_reads(&outbox);
    let obsolete = "IDENTIFIED WITH sha256_password BY 'sécret'";
    use_account(&mut outbox, "sha256", obsolete).await;
    assert_refused(&outbox, "sha256_password");

    let user = use_account(&mut outbox, "tls", "IDENTIFIED BY 'sécret' REQUIRE SSL").await;
    let authority = format!("?ssl-ca={}", certificates.join("ca.pem").display());
    for (host, query, mode) in [
        ("127.0.0.1", "", "required"),
        ("127.0.0.2", authority.as_str(), "verify_ca"),
        ("127.0.0.1", authority.as_str(), "verify_identity"),
    ] {
        let url = format!(
            "mysql://{user}@{host}:{}/{}{query}",
            server.port(),
            outbox.name
        );
        let file = draft_file(&url);
        assert!(file.contains(&format!("{MODE}={mode}\n")), "{file}");
    }
    assert_refused(&outbox, "1045");
    for mode in ["preferred", "required"] {
        outbox.setup.set(MODE, mode);
        assert_reads(&outbox);
    }
    outbox.setup.set(MODE, "verify_identity");
    assert_refused(&outbox, "certificate verify failed");
    set_path(&mut outbox, TRUST_STORE, &certificates.join("ca.pem"));
    assert_reads(&outbox);
    outbox.setup.set("database.hostname", "127.0.0.2");
    assert_refused(&outbox, "mismatch");
    outbox.setup.set(MODE, "verify_ca");
    assert_reads(&outbox);

    let clauses = "IDENTIFIED BY 'sécret' REQUIRE SUBJECT '/CN=client'";
    use_account(&mut outbox, "x509", clauses).await;
    assert_refused(&outbox, "1045");
    let read = |name| std::fs::read(certificates.join(name)).unwrap();
    let store = scratch_dir("store").join("client.pem");
    std::fs::write(&store, ["client.pem", "client.key"].map(read).concat()).unwrap();
    set_path(&mut outbox, KEY_STORE, &store);
    assert_reads(&outbox);

    let store = combined_store(&certificates, STORE_PASSWORD);
    for option in [TRUST_STORE, KEY_STORE] {
        set_path(&mut outbox, option, &store);
        outbox
            .setup
            .set(&format!("{option}.password"), STORE_PASSWORD);
    }
    assert_reads(&outbox);
    set_path(&mut outbox, TRUST_STORE, &certificates.join("other-ca.pem"));
    assert_refused(&outbox, "certificate verify failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_preferred_mode_accepts_a_mariadb_without_tls() {
    const POLLED: &str = "CREATE TABLE outbox (id bigint AUTO_INCREMENT PRIMARY KEY, aggregatetype text, \
        aggregateid varchar(64), payload text, processed_on_utc datetime(6))";
    let mut outbox = Outbox::with_table(&Server::shared_mariadb(), POLLED).await;
    outbox.setup.use_polling();
    outbox.insert("first-key", "{}").await;
    use_account(&mut outbox, "polling", "IDENTIFIED BY 'sécret'").await;
    assert_reads(&outbox);
    outbox.setup.set(MODE, "required");
    assert_refused(&outbox, "does not offer TLS");
}

#[tokio::test(flavor = "multi_thread")]
async fn rotated_password_is_used_on_reconnect() {
    let mut outbox = Outbox::new().await;
    let user = use_account(&mut outbox, "rotated", "IDENTIFIED BY 'first'").await;
    let file = scratch_dir("secrets").join("login.properties");
    std::fs::write(&file, "password=first\n").unwrap();
    let placeholder = format!("${{file:{}:password}}", file.display());
    outbox.setup.set("database.password", &placeholder);
    let mut outboxd = outbox.start().await;
    let first = outbox.insert("a", "{}").await;
    outbox.wait_for_id(first).await;

    (outbox.execute(&format!("ALTER USER {user} IDENTIFIED BY 'second'"))).await;
    std::fs::write(&file, "password=second\n").unwrap();
    let sessions = format!("SELECT id FROM information_schema.processlist WHERE user = '{user}'");
    for id in outbox
        .query(&sessions)
        .await
        .into_iter()
        .flatten()
        .flatten()
    {
        let _ = outbox.try_execute(&format!("KILL {id}")).await;
    }
    let second = outbox.insert("a", "{}").await;
    assert_eq!(outbox.wait_for_id(second).await, [first, second]);
    assert_eq!(outboxd.stop().await, 0);
}
