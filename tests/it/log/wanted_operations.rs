//! Without the event router, a publication gets the wanted operations, unless that would make one of
//! the application's statements fail.

use serde_json::Value;

use crate::guarantee::advice::fix_below;
use crate::support::database::{TestDatabase, execute};
use crate::support::missing_events::open_gaps;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedKafka, Services, postgres_version};
use crate::support::{eventually, topic};

const TABLE: &str = "CREATE TABLE events (id int PRIMARY KEY, body text)";
const PARTITIONED: &str = "
    CREATE TABLE events (id int PRIMARY KEY, body text) PARTITION BY RANGE (id);
    CREATE TABLE events_1 PARTITION OF events DEFAULT";
const WRITES: &str =
    "INSERT INTO events VALUES (1, 'a'); UPDATE events SET body = 'b'; DELETE FROM events";

/// Returns a database in which the application has run `sql`, and a connector with Debezium's defaults.
async fn prepare(sql: &str) -> (TestDatabase, Setup) {
    prepare_on(Services::shared(), sql).await
}

async fn prepare_on(services: Services, sql: &str) -> (TestDatabase, Setup) {
    let database = TestDatabase::empty(services).await;
    database.create_application_role().await;
    run_as_application(&database, sql).await;

    let mut setup = Setup::minimal(&database);
    setup.connector.remove("publication.autocreate.mode");
    setup.set("topic.prefix", &database.name);
    setup.set("table.include.list", "public.events");
    for key in ["key.converter", "value.converter"] {
        setup.set(key, "org.apache.kafka.connect.json.JsonConverter");
    }
    (database, setup)
}

async fn run_as_application(database: &TestDatabase, sql: &str) {
    let session = database.open_application_session().await;
    execute(&session, &sql.replace("$N", &database.name)).await;
}

/// Waits for a table's records, and compares their operations. A tombstone is `-`.
fn assert_operations(database: &TestDatabase, table: &str, expected: &str) {
    let name = format!("{}.public.{table}", database.name);
    let records = topic::read_until(&database.services.kafka, &name, |all| {
        all.len() >= expected.len()
    });

    let operations = records.iter().map(|record| match &record.value {
        None => "-".to_owned(),
        Some(value) => {
            let value: Value = serde_json::from_slice(value).unwrap();
            value["payload"]["op"].as_str().unwrap().to_owned()
        }
    });
    assert_eq!(String::from_iter(operations), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn awaited_table_is_published_alone_with_every_operation() {
    let (database, mut setup) = prepare("CREATE TABLE keyless AS SELECT 1 AS n").await;
    setup.set("publication.autocreate.mode", "all_tables");
    setup.set("snapshot.mode", "no_data");

    let mut outboxd = setup.spawn();
    outboxd.wait_for_cause("table_awaited").await;
    run_as_application(&database, TABLE).await;
    eventually("the slot is read", async || {
        let is_active = database.slot_column("active").await?;
        is_active.starts_with('t').then_some(())
    })
    .await;
    assert!(open_gaps(&outboxd).await.is_empty());

    let writes = format!("{WRITES}; DELETE FROM keyless");
    run_as_application(&database, &writes).await;
    assert_operations(&database, "events", "cud-");
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_since_the_wait_began_are_owed_after_a_restart() {
    let (database, mut setup) = prepare(&format!("{TABLE}; INSERT INTO events VALUES (1)")).await;
    setup.set("publication.autocreate.mode", "all_tables");
    setup.set("snapshot.mode", "no_data");
    setup.set("table.include.list", "public.evnts");

    let mut outboxd = setup.spawn();
    outboxd.wait_for_cause("table_awaited").await;
    outboxd.kill();
    let writes = "INSERT INTO events VALUES (2), (3), (4); DELETE FROM events WHERE id = 4";
    run_as_application(&database, writes).await;

    setup.set("table.include.list", "public.events");
    let port = database.services.pg_port;
    let admin = format!("postgres://postgres:postgres@localhost:{port}");
    let output = setup.run_command("setup", &["--apply", "--as", &admin]);
    output.assert_exit(0, &[]);

    let outboxd = setup.start().await;
    outboxd.wait_for_cause("gap_open").await;
    run_as_application(&database, "INSERT INTO events VALUES (5)").await;
    assert_operations(&database, "events", "rrc");

    let publications = "SELECT count(*)::text FROM pg_publication";
    assert_eq!(database.query_text(publications).await.unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_that_waits_for_the_broker_ends_with_its_session() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let services = Services::shared().with_kafka(&kafka);
    let sql = format!("{TABLE}; INSERT INTO events VALUES (1)");
    let (database, mut setup) = prepare_on(services, &sql).await;
    setup.set("producer.override.topic.metadata.propagation.max.ms", "300");
    let outboxd = setup.spawn();
    outboxd.wait_for_cause("destination_unavailable").await;

    // The test stands in for a replica that takes the claim over.
    let key = format!("hashtextextended('outboxd slot={}', 0)", database.name);
    let take_over = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_locks
         WHERE locktype = 'advisory' AND (classid::bigint << 32) | objid::bigint = {key};
         SELECT pg_advisory_lock({key})"
    );
    let rival = database.open_session().await;
    execute(&rival, &take_over).await;
    eventually("the snapshot ends", async || {
        let overview = outboxd.overview().await.to_string();
        overview
            .contains("is preparing replication slot")
            .then_some(())
    })
    .await;

    let name = format!("{}.public.events", database.name);
    topic::create(&database.services.kafka, &name, 1).await;
    run_as_application(&database, "UPDATE events SET body = 'new'").await;
    drop(rival);
    assert_operations(&database, "events", "ru");
    let records = topic::read_all(&database.services.kafka, &name);
    assert!(records[0].value_text().contains(r#""body":"new""#));
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_waits_for_the_identity_of_every_partition() {
    let sql = format!("{PARTITIONED}; ALTER TABLE events_1 REPLICA IDENTITY NOTHING");
    let (database, mut setup) = prepare(&sql).await;
    setup.set("table.include.list", "public.events.*");

    assert_eq!(setup.run_until_exit().0, 3);
    setup.run_command("setup", &["--apply"]).assert_exit(3, &[]);
    run_as_application(&database, WRITES).await;

    let check = setup.run_command("check", &[]);
    check.assert_exit(3, &["without a fitting replica identity for public.events"]);
    database
        .execute(&fix_below(&check.stdout, "fitting replica identity"))
        .await;

    setup.use_role_from_setup(&database, &database.name, "relay-password");
    let mut outboxd = setup.start().await;
    run_as_application(&database, WRITES).await;
    assert_operations(&database, "events_1", "cud-");
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_with_its_own_topic_is_not_read_through_its_root() {
    const FINDING: &str = "have topics of their own";
    let (database, mut setup) =
        prepare(&format!("{PARTITIONED}; INSERT INTO events VALUES (1)")).await;
    setup.set("table.include.list", "public.events.*");
    setup.run_command("check", &[]).assert_exit(0, &[FINDING]);
    let audit = setup.run_command("audit", &["--all"]);
    assert!(audit.to_string().contains(FINDING), "{audit}");
    assert_ne!(setup.spawn().wait_for_exit().await, 0);
    assert_eq!(database.slot_column("slot_name").await, None);

    setup.set("table.include.list", "public.events_.*");
    let mut outboxd = setup.start().await;
    assert_operations(&database, "events_1", "r");
    assert_eq!(outboxd.stop().await, 0);
    setup.run_command("audit", &["--all"]).assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn omitted_operations_are_reported_until_they_are_published() {
    const FINDING: &str = "does not publish deletes";
    let (database, setup) = prepare(TABLE).await;
    let mut outboxd = setup.start().await;
    run_as_application(&database, WRITES).await;

    let name = &database.name;
    let narrowing = format!("ALTER PUBLICATION {name} SET (publish = 'insert, update')");
    database.execute(&narrowing).await;
    outboxd.wait_for_problem("table_at_risk", FINDING).await;
    run_as_application(&database, WRITES).await;
    assert_operations(&database, "events", "cud-cu");

    let status = setup.run_command("status", &[]);
    assert!(status.stdout.contains(FINDING), "{status}");
    let check = setup.run_command("check", &[]);
    database.execute(&fix_below(&check.stdout, FINDING)).await;

    run_as_application(&database, WRITES).await;
    assert_operations(&database, "events", "cud-cucud-");
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_is_not_widened_where_a_statement_could_fail() {
    const COVERING_KEY: &str =
        "CREATE TABLE events (id int, body text, PRIMARY KEY (id) INCLUDE (body))";
    let full_partition = format!("{PARTITIONED}; ALTER TABLE events_1 REPLICA IDENTITY FULL");
    let (database, mut setup) = prepare("").await;
    setup.set("outboxd.sink.type", "null");

    for (version, table, members, obstacle) in [
        (14, TABLE, "ALL TABLES", "other tables"),
        (
            14,
            "CREATE TABLE events (id int)",
            "TABLE events",
            "a primary key",
        ),
        (15, TABLE, "TABLES IN SCHEMA public", "other tables"),
        (
            15,
            COVERING_KEY,
            "TABLE events WHERE (body <> '')",
            "row filter",
        ),
        (
            15,
            full_partition.as_str(),
            "TABLE events (id)",
            "column list",
        ),
    ] {
        if postgres_version() < version {
            continue;
        }
        let name = &database.name;
        let sql = format!(
            "DROP PUBLICATION IF EXISTS {name}; DROP TABLE IF EXISTS events; {table};
             CREATE PUBLICATION {name} FOR {members} WITH (publish = 'insert', publish_via_partition_root)"
        );
        database.execute(&sql).await;

        let check = setup.run_command("check", &[]);
        let fix = fix_below(&check.stdout, "does not publish updates and deletes");
        assert!(fix.contains(obstacle), "{members}: {check}");
        assert!(!check.stdout.contains("publish = "), "{members}: {check}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_of_all_tables_is_replaced_as_advised() {
    let (database, mut setup) = prepare(TABLE).await;
    setup.set("publication.autocreate.mode", "all_tables");
    setup.set("skipped.operations", "u,d,t");
    let mut outboxd = setup.start().await;

    let new_name = [
        "--set",
        "skipped.operations=t",
        "--set",
        "publication.name=own",
    ];
    let check = setup.run_command("check", &new_name);
    database
        .execute(&fix_below(&check.stdout, "Publication own"))
        .await;
    run_as_application(&database, WRITES).await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);

    run_as_application(&database, WRITES).await;
    setup.set("skipped.operations", "t");
    setup.set("publication.name", "own");
    let mut outboxd = setup.start().await;
    assert_operations(&database, "events", "ccud-");
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn partitioned_table_joins_a_publication_only_with_a_primary_key() {
    let (database, mut setup) = prepare(&PARTITIONED.replace(" PRIMARY KEY", "")).await;
    setup.set("outboxd.sink.type", "null");
    let publication = format!("CREATE PUBLICATION {}", database.name);
    database.execute(&publication).await;

    let check = setup.run_command("check", &[]);
    check.assert_exit(3, &["fail in each new partition"]);
    setup.run_command("setup", &["--apply"]).assert_exit(3, &[]);

    run_as_application(&database, "ALTER TABLE events ADD PRIMARY KEY (id)").await;
    setup
        .run_command("check", &[])
        .assert_exit(3, &["ADD TABLE"]);
}
