//! `outboxd peek --follow` prints new events without a broker, and disturbs nothing.

use std::fs::File;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::sqlserver::cdc::CdcFixture;
use crate::support::cosmos::MockCosmos;
use crate::support::database::{TestDatabase, execute};
use crate::support::mysql::Outbox;
use crate::support::outboxd::{CommandOutput, Outboxd, Setup};
use crate::support::polled::PolledOutbox;
use crate::support::services::{DedicatedPostgres, Services, scratch_dir};
use crate::support::{eventually, free_port, topic};

const LISTENING: &str = "outboxd: listening";

/// Starts a follower that prints JSON, and waits until it listens.
async fn follow(setup: &Setup, arguments: &[&str]) -> Outboxd {
    let follower = setup.spawn_command("peek", &[&["--follow", "--json"], arguments].concat());
    follower.wait_for_log(LISTENING).await;
    follower
}

fn printed(follower: &Outboxd) -> Vec<Value> {
    let output = follower.stdout();
    let lines = output.lines();
    Vec::from_iter(lines.map(|line| serde_json::from_str::<Value>(line).unwrap()))
}

fn printed_keys(follower: &Outboxd) -> Vec<String> {
    let key = |event: &Value| event["key"].as_str().unwrap().trim_matches('"').to_owned();
    printed(follower).iter().map(key).collect()
}

async fn wait_for_lines(follower: &Outboxd, count: usize) {
    eventually("the events are printed", async || {
        (follower.stdout().matches('\n').count() >= count).then_some(())
    })
    .await;
}

async fn assert_ends(follower: &mut Outboxd, code: i32, fragment: &str) {
    assert_eq!(follower.wait_for_exit().await, code, "{}", follower.log());
    assert!(follower.log().contains(fragment), "{}", follower.log());
}

fn assert_fails(setup: &Setup, arguments: &[&str], fragment: &str) {
    let output = setup.run_command("peek", &[&["--follow"], arguments].concat());
    assert_eq!(output.code, 1, "{output}");
    assert!(output.stderr.contains(fragment), "{output}");
}

/// Waits until this many of the database's temporary slots meet the condition.
async fn wait_for_temporary_slots(database: &TestDatabase, condition: &str, count: usize) {
    let sql = format!(
        "SELECT count(*)::text FROM pg_replication_slots
         WHERE temporary AND database = current_database() AND {condition}"
    );
    eventually(&sql, async || {
        (database.query_text(&sql).await == Some(count.to_string())).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_commands_show_the_next_event_without_a_broker() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.insert_event("earlier", "{}").await;
    let no_broker = format!("127.0.0.1:{}", free_port());
    let url = format!(
        "postgres://postgres:postgres@localhost:{}/{}",
        database.services.pg_port, database.name
    );
    let file = scratch_dir("follow").join("connector.properties");

    let mut init = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    init.args(["init", "--database", &url, "--brokers", &no_broker]);
    let init = CommandOutput::from_output(init.arg(&file).output().unwrap());
    init.assert_exit(1, &["--apply", "--follow", "bootstrap.servers"]);

    let mut setup = Setup::minimal(&database);
    setup.file = Some(file);
    setup.set_kafka_address(&no_broker);
    for (name, value) in [("PGPASSWORD", "postgres"), ("OUTBOXD_HTTP_PORT", "0")] {
        setup.environment.push((name.to_owned(), value.to_owned()));
    }
    assert_fails(&setup, &[], "--apply` creates it");
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);

    let mut follower = follow(&setup, &["-n", "1"]).await;
    database.insert_event("CLM-1", "{}").await;
    assert_ends(&mut follower, 0, LISTENING).await;
    assert_eq!(printed_keys(&follower), ["CLM-1"]);
    wait_for_temporary_slots(&database, "true", 0).await;

    assert_fails(&setup, &["-n", "1", "--timeout", "1"], "after 0 of 1 event");
    let idle = setup.run_command("peek", &["-f", "--timeout", "1s"]);
    idle.assert_exit(0, &[]);
    let misused = setup.run_command("peek", &["--timeout", "1s"]);
    misused.assert_exit(2, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn following_beside_a_relay_changes_nothing_that_it_delivers() {
    const EVENTS: usize = 300;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = database.services.kafka.clone();
    let topic = format!("{}.claim.events", database.name);
    topic::create(&kafka, &topic, 1).await;
    let mut setup = Setup::new(&database);
    setup.use_role_from_setup(&database, &format!("{}_relay", database.name), "secret");
    let mut relay = setup.start().await;

    let mut follower = follow(&setup, &[]).await;
    let mut killed = follow(&Setup::new(&database), &[]).await;
    let mut written = Vec::new();
    for number in 0..EVENTS {
        let payload = format!("{{\"n\": {number}}}");
        let id = database.insert_event("CLM-1", &payload).await;
        written.push(id.to_string());
        if number == EVENTS / 2 {
            killed.kill();
        }
    }
    database.wait_until_confirmed().await;
    wait_for_lines(&follower, EVENTS).await;

    // The follower's slot also passes WAL without events.
    database.execute("CREATE TABLE unrelated ()").await;
    let end = database.query_text("SELECT pg_current_wal_lsn()::text");
    let has_passed = format!("confirmed_flush_lsn >= '{}'", end.await.unwrap());
    wait_for_temporary_slots(&database, &has_passed, 1).await;
    assert_eq!(follower.stop().await, 0);
    wait_for_temporary_slots(&database, "true", 0).await;

    let records = topic::read_all(&kafka, &topic);
    assert_eq!(
        Vec::from_iter(records.iter().map(topic::Record::id)),
        written
    );
    let shown = printed(&follower);
    assert_eq!(shown.len(), EVENTS);
    for (record, shown) in records.iter().zip(&shown) {
        assert_eq!(shown["topic"], topic.as_str());
        assert_eq!(shown["key"], record.key_text());
        assert_eq!(shown["value"], record.value_text());
        assert_eq!(shown["headers"][0]["value"], record.id());
    }
    let gaps = setup.run_subcommand(&["gaps", "list"], &[]);
    gaps.assert_exit(0, &["No gap is open"]);
    assert_eq!(relay.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn recreated_table_is_reported_after_its_last_event() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);

    let mut follower = follow(&setup, &[]).await;
    database.insert_unchecked_event("CLM-1", "{}").await;
    database
        .execute(
            "CREATE TABLE next (LIKE outbox INCLUDING ALL); DROP TABLE outbox;
             ALTER TABLE next RENAME TO outbox",
        )
        .await;

    assert_ends(&mut follower, 1, "can no longer be seen").await;
    assert_eq!(printed_keys(&follower), ["CLM-1"]);
    assert!(follower.log().contains("has no reader"));
    assert_fails(&setup, &[], "does not include public.outbox");
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_leaves_the_last_slot_and_gives_way_to_the_server() {
    let postgres =
        DedicatedPostgres::start_with(&["max_replication_slots=3", "synchronous_commit=local"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setup = Setup::new(&database);
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    let set_standbys = async |names: &str| {
        let sql = format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'");
        database.execute(&sql).await;
        database.execute("SELECT pg_reload_conf()").await;
        eventually("the setting applies", async || {
            let setting = database.query_text("SHOW synchronous_standby_names").await;
            (setting.as_deref() == Some(names)).then_some(())
        })
        .await;
    };

    let mut follower = follow(&setup, &[]).await;
    assert_fails(&setup, &[], "the last free one");
    // Nor does the search for a backlog take it.
    database.insert_event("CLM-1", "{}").await;
    let status = setup.run_command("status", &[]);
    status.assert_exit(1, &["no free replication slot to spare"]);

    set_standbys("*").await;
    assert_ends(&mut follower, 1, "synchronous standby").await;
    wait_for_temporary_slots(&database, "true", 0).await;
    set_standbys("").await;

    let mut follower = follow(&setup, &[]).await;
    postgres.stop("fast");
    assert_eq!(follower.wait_for_exit().await, 1);
    postgres.restart(&[]);
}

/// Starts a follower whose output is a pipe that nothing reads, and waits until it listens.
async fn follow_into_pipe(setup: &Setup) -> Child {
    let log = scratch_dir("follow").join("stderr");
    let child = Command::new(&setup.program)
        .args(["peek", "--follow", "--json"])
        .arg(setup.write_connector_file())
        .stdout(Stdio::piped())
        .stderr(File::create(&log).unwrap())
        .spawn()
        .unwrap();

    eventually("the follower listens", async || {
        let log = std::fs::read_to_string(&log).unwrap();
        log.contains(LISTENING).then_some(())
    })
    .await;
    child
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_or_blocked_output_ends_the_follower_and_its_slot() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database).with_bootstrap_override();
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);

    let mut closed = follow_into_pipe(&setup).await;
    drop(closed.stdout.take());
    let status = eventually("the follower ends", async || closed.try_wait().unwrap()).await;
    assert_eq!(status.code(), Some(0));

    let mut blocked = follow_into_pipe(&setup).await;
    database
        .execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), 'claim', 'CLM-1', 'Large', to_jsonb(repeat('x', 50000))
             FROM generate_series(1, 40)",
        )
        .await;
    let status = eventually("the follower ends", async || blocked.try_wait().unwrap()).await;
    assert_eq!(status.code(), Some(1));
    wait_for_temporary_slots(&database, "true", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_rows_are_printed_once_despite_a_backlog_and_late_commits() {
    let outbox = PolledOutbox::with_outbox(Services::shared()).await;
    let database = &outbox.database;
    let insert = |key: &str, rows: usize| {
        format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), 'claim', '{key}', 'Submitted', '{{}}' FROM generate_series(1, {rows})"
        )
    };
    database.execute(&insert("earlier", 2500)).await;

    let mut follower = follow(&outbox.instance_setup("single"), &[]).await;
    let slow = database.open_session().await;
    execute(&slow, &format!("BEGIN; {}", insert("late", 1))).await;
    database.execute(&insert("first", 1)).await;
    wait_for_lines(&follower, 1).await;
    execute(&slow, "COMMIT").await;
    wait_for_lines(&follower, 2).await;

    database.execute("UPDATE outbox SET attempts = 1").await;
    database.execute(&insert("last", 1)).await;
    wait_for_lines(&follower, 3).await;
    assert_eq!(outbox.count("processed_on_utc IS NULL").await, 2503);

    database.execute("DROP TABLE outbox").await;
    assert_ends(&mut follower, 1, "can no longer be seen").await;
    assert_eq!(printed_keys(&follower), ["first", "late", "last"]);
    assert!(follower.log().contains("relay can take rows first"));
}

#[tokio::test(flavor = "multi_thread")]
async fn binlog_is_followed_before_and_beside_a_relay() {
    let outbox = Outbox::new().await;
    outbox.insert("earlier", "{}").await;
    let mut first = follow(&outbox.setup, &[]).await;
    outbox.insert("A-1", "{}").await;
    wait_for_lines(&first, 1).await;

    let mut relay = outbox.start().await;
    let mut second = follow(&outbox.setup, &["-n", "1"]).await;
    let id = outbox.insert("A-2", "{}").await;
    assert_eq!(second.wait_for_exit().await, 0);
    assert_eq!(outbox.wait_for_id(id).await, [id]);
    assert_eq!(relay.stop().await, 0);

    // Both followers write to the same file.
    wait_for_lines(&first, 3).await;
    outbox.execute("DROP TABLE outbox").await;
    assert_ends(&mut first, 1, "can no longer be seen").await;
    assert_eq!(printed_keys(&first), ["A-1", "A-2", "A-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn change_table_is_followed_from_its_newest_change() {
    let mut captured = CdcFixture::with_changes();
    captured.submit(0..1);

    let mut follower = follow(&captured.setup, &["-n", "1"]).await;
    captured.submit(1..2);
    assert_ends(&mut follower, 0, LISTENING).await;
    assert!(follower.stdout().contains("CLM-1"), "{}", follower.stdout());
}

#[tokio::test(flavor = "multi_thread")]
async fn container_is_followed_without_its_pending_events() {
    let cosmos = MockCosmos::start(1, &[]);
    cosmos.write_orders(1, 1, 1);

    let mut follower = follow(&cosmos.connector_setup(), &["-n", "1"]).await;
    let (order, _) = cosmos.write_orders(2, 1, 1).remove(0);
    assert_ends(&mut follower, 0, "1 row already pending").await;
    assert!(follower.stdout().contains(&order), "{}", follower.stdout());
}
