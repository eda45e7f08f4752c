//! Tests that a running connector reads the files that its configuration names, and reveals no secrets.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{Services, scratch_dir};

#[tokio::test(flavor = "multi_thread")]
async fn password_file_works_and_no_secret_or_unknown_value_is_logged() {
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
    setup.set("my.companys.own.annotation", "S3cr3t-annotation");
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
    let log = outboxd.log();
    assert!(!log.contains("S3cr3t"), "{log}");
    assert_eq!(
        log.matches("my.companys.own.annotation").count(),
        1,
        "{log}"
    );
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
    setup.omits_converters = true;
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

    let outboxd = setup.spawn_command("run", &arguments);
    outboxd
        .wait_for_log("assumes \"org.apache.kafka.connect.json.JsonConverter\"")
        .await;
    outboxd.wait_until_reading().await;
    database.insert_event("CLM-1", "{}").await;
    eventually("the key is sent with its schema", async || {
        outboxd.stdout().contains("schema").then_some(())
    })
    .await;
}
