//! Tests that configuration errors are reported together, exit with code 2 and reveal no secrets.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{Services, scratch_dir};

#[tokio::test(flavor = "multi_thread")]
async fn all_errors_are_reported_together_with_location_and_fix() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("slot.name", "My-Slot");
    setup.set("transforms.outbox.route.topic.replacment", "x");
    setup.set("database.port", "five");
    setup.set("database.password", "${env:OUTBOXD_TEST_NO_SUCH_VARIABLE}");
    let (code, stderr) = setup.run_until_exit();
    assert_eq!(code, 2, "{stderr}");
    for expected in [
        "connector.json:",
        "slot.name",
        "transforms.outbox.route.topic.replacment",
        "route.topic.replacement",
        "database.port",
        "OUTBOXD_TEST_NO_SUCH_VARIABLE",
    ] {
        assert!(
            stderr.contains(expected),
            "{expected} not found in:\n{stderr}"
        );
    }
}

/// Asserts that `run` exits with code 2 and reports exactly one problem, with the given text.
#[track_caller]
fn assert_single_problem(setup: &Setup, fragments: &[&str]) {
    let (code, stderr) = setup.run_until_exit();
    assert_eq!(code, 2, "{stderr}");
    assert!(
        stderr.contains("1 problem in the configuration"),
        "{stderr}"
    );
    for fragment in fragments {
        assert!(
            stderr.contains(fragment),
            "{fragment} not found in:\n{stderr}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn misspelt_option_is_rejected_with_suggestion() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    for (misspelt, intended) in [
        ("tabel.include.list", "table.include.list"),
        ("publication.autocreate.mod", "publication.autocreate.mode"),
        ("slotname", "slot.name"),
        (
            "transforms.outbox.table.field.event.id.",
            "transforms.outbox.table.field.event.id",
        ),
        ("outboxd.htp.port", "outboxd.http.port"),
        ("producer.override.acs", "producer.override.acks"),
    ] {
        let mut setup = Setup::new(&database);
        setup.set(misspelt, "x");
        let suggestion = format!("{misspelt}: unknown option; did you mean {intended}?");
        assert_single_problem(&setup, &["connector.json:1", &suggestion]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_json_is_rejected_with_location() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let dir = scratch_dir("malformed");
    let mut setup = Setup::new(&database);
    for (content, expected) in [
        (
            "{\n\"name\": \"x\",\n\"config\": {",
            "malformed.json:3: unexpected end of JSON",
        ),
        ("{\n\"name\": \"x\"\n\"config\": {}}", "malformed.json:3"),
        ("[]", "malformed.json"),
    ] {
        let file = dir.join("malformed.json");
        std::fs::write(&file, content).unwrap();
        setup.file = Some(file);
        assert_single_problem(&setup, &[expected]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unresolvable_placeholder_is_rejected() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    for (placeholder, expected) in [
        (
            "${env:OUTBOXD_TEST_NO_SUCH_VARIABLE}",
            "OUTBOXD_TEST_NO_SUCH_VARIABLE is not set",
        ),
        ("${file:/no/such/file:password}", "/no/such/file"),
        ("${dir:/no/such:password}", "/no/such/password"),
        (
            "${vault:password}",
            r#"config provider "vault" (HashiCorp Vault) is not supported"#,
        ),
    ] {
        let mut setup = Setup::new(&database);
        setup.set("database.password", placeholder);
        assert_single_problem(&setup, &["database.password", expected]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_option_without_close_match_logs_one_warning() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("my.companys.own.annotation", "S3cr3t-annotation");
    let outboxd = setup.start().await;
    let log = outboxd.log();
    assert_eq!(
        log.matches("my.companys.own.annotation").count(),
        1,
        "{log}"
    );
    assert!(!log.contains("S3cr3t-annotation"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn password_is_read_from_file_and_never_logged() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let dir = scratch_dir("secrets");
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    // Contains every character that quoting or URL decoding could corrupt.
    let password = "p@s:s/w%41#?'\"\\ é-S3cr3t";
    database
        .execute(&format!(
            "CREATE ROLE {role} LOGIN REPLICATION PASSWORD '{}'; ALTER TABLE outbox OWNER TO {role};
             GRANT CREATE ON DATABASE {} TO {role}",
            password.replace('\'', "''"),
            database.name
        ))
        .await;
    let escaped = password.replace('\\', "\\\\");
    std::fs::write(dir.join("db.properties"), format!("password={escaped}\n")).unwrap();
    let mut setup = Setup::new(&database);
    setup.set("database.user", &role);
    setup.set(
        "database.password",
        &format!("${{file:{}:password}}", dir.join("db.properties").display()),
    );
    let mut outboxd = setup.start().await;
    database
        .insert_event("CLM-1", r#"{"card": "S3cr3t-payload"}"#)
        .await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    assert!(!outboxd.log().contains("S3cr3t"), "{}", outboxd.log());
    database
        .execute(&format!(
            "REASSIGN OWNED BY {role} TO postgres; DROP OWNED BY {role}; DROP ROLE {role}"
        ))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn absent_env_file_of_the_worker_stops_adopt_but_not_run() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    let compose = scratch_dir("compose").join("compose.yml");
    let text = "services:\n  connect: {image: debezium/connect, env_file: connect.env}\n";
    std::fs::write(&compose, text).expect("write the Compose file");
    setup.set("outboxd.sink.type", "stdout");
    let arguments = [
        "--worker",
        compose.to_str().expect("path should be valid UTF-8"),
    ];
    let adopt = setup.run_command("adopt", &arguments);
    assert_eq!(adopt.code, 2, "{adopt}");
    assert!(
        adopt.to_string().contains("connect.env does not exist"),
        "{adopt}"
    );

    let mut outboxd = setup.spawn_command("run", &arguments);
    outboxd
        .wait_for_log("assumes \"org.apache.kafka.connect.json.JsonConverter\"")
        .await;
    outboxd.wait_for_log("Streaming ").await;
    database.insert_event("CLM-1", "{}").await;
    eventually("the key is sent with its schema", async || {
        outboxd.stdout().contains("schema").then_some(())
    })
    .await;
}
