//! `outboxd check` reports all problems in one run, suggests a fix for each, and changes nothing.

use crate::support::database::TestDatabase;
use crate::support::outboxd::{CommandOutput, Setup, warnings_and_errors};
use crate::support::services::{DedicatedPostgres, Services, postgres_version};
use crate::support::topic;

fn check(setup: &Setup) -> CommandOutput {
    setup.run_command("check", &[])
}

/// Creates a role for the test and returns a setup that connects as that role.
async fn setup_with_role(database: &TestDatabase, attributes: &str) -> (Setup, String) {
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    database
        .execute(&format!("CREATE ROLE {role} {attributes} PASSWORD 'pw'"))
        .await;
    let mut setup = Setup::new(database);
    setup.set("database.user", &role);
    setup.set("database.password", "pw");
    (setup, role)
}

#[tokio::test(flavor = "multi_thread")]
async fn valid_setup_passes_and_nothing_is_created() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let output = check(&Setup::new(&database));
    output.assert_exit(
        0,
        &[
            "ok: wal_level is logical",
            "does not exist; `run` will create it on the first start",
            "ok: Table public.outbox has every column",
            "ok: Kafka is reachable: 127.0.0.1:",
            "errors: 0, waiting: 0,",
        ],
    );
    assert_eq!(database.slot_column("slot_name").await, None);
    let publications = database.query_text("SELECT count(*)::text FROM pg_publication");
    assert_eq!(publications.await.as_deref(), Some("0"));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_missing_privilege_is_reported_with_its_grant() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("REVOKE USAGE ON SCHEMA public FROM PUBLIC")
        .await;
    let (setup, role) = setup_with_role(&database, "LOGIN").await;
    check(&setup).assert_exit(
        3,
        &[
            &format!(r#"ALTER ROLE "{role}" REPLICATION;"#),
            &format!(r#"GRANT USAGE ON SCHEMA "public" TO "{role}";"#),
            &format!(r#"GRANT SELECT ON "public"."outbox" TO "{role}";"#),
            "may not create it",
        ],
    );
    database
        .execute(&format!(
            "REVOKE CONNECT ON DATABASE {} FROM PUBLIC",
            database.name
        ))
        .await;
    check(&setup).assert_exit(
        3,
        &[
            &format!(
                r#"GRANT CONNECT ON DATABASE "{}" TO "{role}";"#,
                database.name
            ),
            "ok: Kafka is reachable",
        ],
    );
    database
        .execute(&format!("ALTER ROLE {role} NOLOGIN"))
        .await;
    check(&setup).assert_exit(3, &[&format!(r#"ALTER ROLE "{role}" LOGIN;"#)]);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn minimal_privileges_suffice_with_existing_publication() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (setup, role) = setup_with_role(&database, "LOGIN REPLICATION").await;
    let name = &database.name;
    database
        .execute(&format!(
            "REVOKE CONNECT ON DATABASE {name} FROM PUBLIC; GRANT CONNECT ON DATABASE {name} TO {role};
             GRANT SELECT ON outbox TO {role};
             CREATE PUBLICATION {name} FOR TABLE outbox WITH (publish = 'insert, update')"
        ))
        .await;
    check(&setup).assert_exit(0, &["has the required privileges"]);
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{name}.claim.events");
    assert_eq!(topic::count(&database.services.kafka, &topic), 1);
    check(&setup).assert_exit(
        0,
        &["is in use by server process", "application outboxd", &topic],
    );
    assert_eq!(outboxd.stop().await, 0);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_possibly_newer_than_slot_is_reported() {
    // Other slots on the server would make the check inconclusive.
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setup = Setup::new(&database);
    let name = &database.name;
    database
        .execute(&format!(
            "SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')"
        ))
        .await;
    check(&setup).assert_exit(3, &["newer than the slot's position"]);
    database
        .execute(&format!("CREATE PUBLICATION {name} FOR TABLE outbox"))
        .await;
    check(&setup).assert_exit(
        0,
        &[
            "warning: Publication",
            "may have been created or altered after",
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_payload_column_is_rejected() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute(
            "ALTER TABLE outbox DROP payload,
                 ADD payload text GENERATED ALWAYS AS ('{' || aggregate_id || '}') STORED",
        )
        .await;
    let expected = [
        "Column 'payload' of table public.outbox",
        "is a generated column",
    ];
    let setup = Setup::new(&database);
    check(&setup).assert_exit(3, &expected);
    let (code, log) = setup.run_until_exit();
    assert_eq!(code, 3, "{log}");
    assert!(log.contains(expected[1]), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn database_and_broker_are_checked_independently() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    // Nothing listens on port 1.
    setup.arguments = vec![
        "--set".to_owned(),
        "bootstrap.servers=127.0.0.1:1".to_owned(),
    ];
    check(&setup).assert_exit(
        1,
        &[
            "waiting: Kafka is unreachable",
            "bootstrap.servers",
            "ok: wal_level is logical",
        ],
    );
    let mut mistaken = Setup::new(&database);
    let address = format!("bootstrap.servers=127.0.0.1:{}", database.services.pg_port);
    mistaken.arguments = vec!["--set".to_owned(), address];
    check(&mistaken).assert_exit(1, &["not a Kafka listener"]);
    setup.set("database.port", "1");
    setup.set("database.password", "S3cr3t");
    let output = check(&setup);
    output.assert_exit(
        1,
        &[
            "waiting: Cannot use the database",
            "waiting: Kafka is unreachable",
        ],
    );
    assert!(!output.to_string().contains("S3cr3t"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_tls_and_dns_failures_are_identified() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("producer.override.security.protocol", "SSL");
    check(&setup).assert_exit(1, &["waiting: TLS with Kafka failed"]);
    setup
        .connector
        .remove("producer.override.security.protocol");
    setup.arguments = vec![
        "--set".to_owned(),
        "bootstrap.servers=no-such-host.invalid:9092".to_owned(),
    ];
    check(&setup).assert_exit(
        1,
        &[
            "waiting: Could not resolve the host name of a Kafka broker",
            "no-such-host",
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_database_and_wrong_password_are_distinguished() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("database.dbname", "no_such_database");
    check(&setup).assert_exit(3, &["correct the database's name"]);
    setup.set("database.dbname", &database.name);
    setup.set("database.password", "S3cr3t-wrong");
    let output = check(&setup);
    output.assert_exit(3, &["database.password", "outboxd setup"]);
    assert!(!output.to_string().contains("S3cr3t"), "{output}");
    setup.set("slot.name", "My-Slot");
    assert_eq!(check(&setup).code, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn unsuitable_server_settings_are_reported() {
    let version = postgres_version();
    let mut settings = vec![
        "wal_level=replica",
        "max_replication_slots=1",
        "max_slot_wal_keep_size=-1",
        "wal_sender_timeout=0",
        "synchronous_standby_names=*",
        // Otherwise the test's own commits would block.
        "synchronous_commit=local",
    ];
    // This setting was added in PostgreSQL 18.
    if version >= 18 {
        settings.push("idle_replication_slot_timeout=60");
    }
    let postgres = DedicatedPostgres::start_with(&settings);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    database
        .execute("SELECT pg_create_physical_replication_slot('taken')")
        .await;
    let setup = Setup::new(&database);
    let (code, log) = setup.run_until_exit();
    let mut errors = warnings_and_errors(&log);
    errors.retain(|line| line.contains("wal_level is replica"));
    // From PostgreSQL 19, a logical slot raises the level by itself.
    let is_level_refused = version < 19;
    let expected = (3, usize::from(is_level_refused));
    assert_eq!((code, errors.len()), expected, "{log}");
    let has_fix = log.contains("wal_level = 'logical'");
    assert_eq!(has_fix, is_level_refused, "{log}");

    let output = check(&setup);
    output.assert_exit(
        3,
        &[
            &format!("ok: PostgreSQL {version}"),
            "max_replication_slots=1",
            "warning: max_slot_wal_keep_size is -1",
            "warning: wal_sender_timeout is 0",
            "every commit in the database would wait for the broker",
        ],
    );
    if is_level_refused {
        let fix = "ALTER SYSTEM SET wal_level = 'logical'";
        output.assert_exit(3, &["error: wal_level is replica", fix]);
    }
    if version >= 18 {
        output.assert_exit(3, &["warning: idle_replication_slot_timeout is"]);
    }
    database
        .execute("SELECT pg_drop_replication_slot('taken')")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scheme_of_a_broker_is_ignored_as_by_the_java_client() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set_kafka_address(&format!("http://{}", Services::without_postgres().kafka));
    check(&setup).assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_of_several_files_gets_its_own_commands() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    database
        .execute(&format!(
            "CREATE PUBLICATION {name} FOR TABLE outbox;
             CREATE ROLE {name} LOGIN REPLICATION PASSWORD 'relay'; GRANT SELECT ON outbox TO {name}"
        ))
        .await;
    let setups = [(); 2].map(|()| {
        let mut setup = Setup::new(&database);
        setup.set("database.user", name);
        setup.set("database.password", "relay");
        setup
    });

    // Each is told how to get a store.
    let other = setups[1].write_connector_file();
    let output = setups[0].run_command("check", &[other.to_str().unwrap(), "--json"]);
    assert_eq!(output.stdout.lines().count(), 2, "{output}");
    for line in output.stdout.lines() {
        let report: serde_json::Value = serde_json::from_str(line).unwrap();
        let command = format!("outboxd setup {}", report["origin"].as_str().unwrap());
        assert!(line.contains(&command), "{output}");
    }
}
