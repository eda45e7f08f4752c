//! The copies that maintenance tools make of an outbox are not sent as events.

use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services, dev_script_path, run_dev_script};
use crate::support::topic::{self, Record};

fn keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    records.iter().map(Record::key_text).collect()
}

/// Returns a connector that publishes all tables, and starts it once to create its slot.
async fn set_up_connector(database: &TestDatabase, include_list: Option<&str>) -> Setup {
    let mut setup = Setup::new(database);
    setup.set("publication.autocreate.mode", "all_tables");
    setup.connector.remove("table.include.list");
    if let Some(list) = include_list {
        setup.set("table.include.list", list);
    }
    assert_eq!(setup.start().await.stop().await, 0);
    setup
}

fn insert_sql(table: &str, key: &str) -> String {
    format!("INSERT INTO {table} VALUES (gen_random_uuid(), 'claim', '{key}', 'T', '{{}}');")
}

/// Rewrites the outbox. pg_repack limits some statements to 100 ms, so it can give up on a busy
/// machine and must then be run again.
async fn repack(postgres: &DedicatedPostgres, database: &TestDatabase) {
    const FILE: &str = "SELECT pg_relation_filenode('outbox')::text";
    let original_file = database.query_text(FILE).await;
    eventually("pg_repack rewrites the table", async || {
        let mut command = Command::new(dev_script_path("servers/repack"));
        command.args(["--host=localhost", "--username=postgres", "--table=outbox"]);
        command.args(["--no-kill-backend", "--port", &postgres.port().to_string()]);
        command.arg(&database.name).env("PGPASSWORD", "postgres");
        command.status().expect("run pg_repack");
        (database.query_text(FILE).await != original_file).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pg_repack_causes_no_duplicates() {
    let version = run_dev_script("servers/repack", &["major"])
        .parse()
        .unwrap();
    let postgres = DedicatedPostgres::start_version(version, &[]);
    for include_list in [None, Some("public.outbox")] {
        let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
        database.execute("CREATE EXTENSION pg_repack").await;
        let setup = set_up_connector(&database, include_list).await;
        database.insert_event("1", "{}").await;
        repack(&postgres, &database).await;
        let mut outboxd = setup.start().await;
        database.insert_event("2", "{}").await;
        repack(&postgres, &database).await;
        database.insert_event("3", "{}").await;
        database.wait_until_confirmed().await;
        assert_eq!(keys(&database), ["1", "2", "3"], "{include_list:?}");
        let is_reported = outboxd.log().contains("work table of pg_repack");
        assert_eq!(is_reported, include_list.is_none());
        assert_eq!(outboxd.stop().await, 0);
    }
}

/// Runs the statements with which pg-osc copies a table and swaps the copy in.
#[tokio::test(flavor = "multi_thread")]
async fn shadow_table_is_sent_only_once_it_is_the_outbox() {
    for include_list in [None, Some("public.outbox"), Some("public..*outbox.*")] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let setup = set_up_connector(&database, include_list).await;
        database.insert_event("1", "{}").await;
        database
            .execute(
                "CREATE TABLE pgosc_at_outbox_a1b2c3 (at_a1b2c3_id serial PRIMARY KEY, LIKE outbox);
                 CREATE TABLE pgosc_st_outbox_a1b2c3 (LIKE outbox INCLUDING ALL);
                 INSERT INTO pgosc_at_outbox_a1b2c3 SELECT 1, * FROM outbox;
                 INSERT INTO pgosc_st_outbox_a1b2c3 TABLE outbox",
            )
            .await;
        setup
            .run_command("replay", &["--all"])
            .assert_exit(0, &["1 event would"]);
        database
            .execute(
                "ALTER TABLE outbox RENAME TO pgosc_op_table_outbox;
                 ALTER TABLE pgosc_st_outbox_a1b2c3 RENAME TO outbox",
            )
            .await;
        database.insert_event("2", "{}").await;
        let _outboxd = setup.start().await;
        database.wait_until_confirmed().await;
        // The original table is known from the first event, so a late write to it is not lost.
        let late_write = insert_sql("pgosc_op_table_outbox", "3");
        database.execute(&late_write).await;
        database.wait_until_confirmed().await;
        assert_eq!(keys(&database), ["1", "2", "3"], "{include_list:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn outbox_with_work_table_name_is_reported_and_can_be_listed() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("CREATE TABLE tmp_20240101 (LIKE outbox INCLUDING ALL)")
        .await;
    let mut setup = set_up_connector(&database, None).await;
    let advice = "listed by name in table.include.list";
    setup
        .run_command("check", &[])
        .assert_exit(0, &["Ignoring table public.tmp_20240101", advice]);
    setup.set("table.include.list", "public.outbox,public.tmp_20240101");
    let _outboxd = setup.start().await;
    database.execute(&insert_sql("tmp_20240101", "1")).await;
    database.wait_until_confirmed().await;
    assert_eq!(keys(&database), ["1"]);
}
