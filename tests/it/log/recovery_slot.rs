//! The slot that holds a new position after a loss: when it is created, and how it is reported.
//!
//! `guarantee::advice` follows each way to resume while the application writes.

use super::holding_slot::{
    STRING_CONVERTER, holding_slot_of, insert_and_delete_sql, keys_until, slots,
};
use crate::support::database::{OUTBOX_DDL, TestDatabase, connect, execute};
use crate::support::missing_events::{open_gaps, run_as_printed};
use crate::support::outboxd::{CommandOutput, Outboxd, Setup, State};
use crate::support::proxy::{Fault, Proxy};
use crate::support::services::{
    DedicatedKafka, DedicatedPostgres, Services, postgres_version, skip_before_postgres,
};
use crate::support::worker::{WorkerSetup, example_connector};
use crate::support::{eventually, free_port};

/// Returns the recovery slot's name, by the rule that the manual gives.
async fn recovery_slot_of(database: &TestDatabase) -> String {
    let slot = &database.name;
    let name = format!(
        "SELECT left('{slot}', 45) || '_recovery_' || left(encode(sha256('{slot}'), 'hex'), 8)"
    );
    database.query_text(&name).await.unwrap()
}

async fn drop_slot(database: &TestDatabase, slot: &str) {
    let sql = format!(
        "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{slot}' AND active;
         SELECT pg_drop_replication_slot('{slot}')"
    );
    eventually("the slot is dropped", async || {
        database.client.batch_execute(&sql).await.ok()
    })
    .await;
}

/// Runs the connector once, and drops its slot.
async fn lose_slot(database: &TestDatabase) -> Setup {
    let mut setup = Setup::new(database);
    setup.set("slot.failover", "true");
    assert_eq!(setup.start().await.stop().await, 0);
    drop_slot(database, &database.name).await;
    setup
}

fn assert_refused(setup: &Setup, text: &str) {
    let (code, log) = setup.run_until_exit();
    assert!(code == 3 && log.contains(text), "{code}: {log}");
}

fn resume(setup: &Setup) -> CommandOutput {
    setup.run_command("setup", &["--apply", "--resume"])
}

fn assert_resume_fails(setup: &Setup, code: i32, text: &str) {
    let output = resume(setup);
    assert!(
        output.code == code && output.stderr.contains(text),
        "{output}"
    );
}

/// Waits for one of the successive details of a problem.
async fn wait_for_detail(outboxd: &Outboxd, cause: &str, text: &str) {
    eventually(&format!("{cause} says '{text}'"), async || {
        outboxd
            .find_problem(cause)
            .await
            .filter(|detail| detail.contains(text))
    })
    .await;
}

pub(super) async fn assert_only_failover_slot(database: &TestDatabase, slot: &str) {
    assert_eq!(slots(database).await.as_deref(), Some(slot));
    if postgres_version() >= 17 {
        let sql =
            format!("SELECT failover::text FROM pg_replication_slots WHERE slot_name = '{slot}'");
        assert_eq!(database.query_text(&sql).await.as_deref(), Some("true"));
    }
}

/// Returns a connector whose role has only REPLICATION and SELECT.
async fn without_ownership(database: &TestDatabase) -> Setup {
    let name = &database.name;
    let sql = format!(
        "CREATE ROLE {name} LOGIN REPLICATION PASSWORD 'relay'; GRANT SELECT ON outbox TO {name};
         CREATE PUBLICATION {name} FOR TABLE outbox"
    );
    database.execute(&sql).await;

    let mut setup = Setup::new(database);
    setup.set("database.user", name);
    setup.set("database.password", "relay");
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_hold_one_position_and_resume_from_it() {
    for store in ["comment", "topic", "none"] {
        println!("store: {store}");
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let name = &database.name;
        let mut setup = match store {
            "comment" => Setup::new(&database),
            _ => without_ownership(&database).await,
        };
        if store == "topic" {
            setup.set("offsets.storage.topic", &format!("{name}-offsets"));
        }
        setup.set("slot.failover", "true");
        let replicas = [setup.start().await, setup.spawn()];
        replicas[1].wait_for_cause("standby").await;

        drop_slot(&database, name).await;
        let recovery_slot = recovery_slot_of(&database).await;
        let held = format!("{recovery_slot} holds every event");
        for replica in &replicas {
            wait_for_detail(replica, "position_lost", &held).await;
        }
        assert_only_failover_slot(&database, &recovery_slot).await;
        database
            .execute(&insert_and_delete_sql("outbox", "held"))
            .await;

        eventually(
            "the metrics show the loss and the retained WAL",
            async || {
                let missing = replicas[1].metric("outboxd_slot_missing").await?;
                let retained = replicas[1]
                    .metric("outboxd_slot_retained_wal_bytes")
                    .await?;
                (missing > 0.0 && retained > 0.0).then_some(())
            },
        )
        .await;
        setup.run_command("check", &[]).assert_exit(3, &[&held]);
        setup
            .run_command("status", &[])
            .assert_exit(1, &[&format!("{recovery_slot}, retains")]);
        if store != "none" {
            let gaps = setup.run_subcommand(&["gaps", "list"], &[]);
            assert_eq!(gaps.stdout.matches("was lost between").count(), 1, "{gaps}");
        }
        assert_refused(&setup, &held);

        resume(&setup).assert_exit(0, &["at the held position"]);
        assert_eq!(keys_until(&database, "held").await, ["held"]);
        assert_only_failover_slot(&database, name).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_recovery_slot_is_not_created_again() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = lose_slot(&database).await;
    assert_refused(&setup, "holds every event");

    let drop_all = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
                    WHERE database = current_database()";
    database.execute(drop_all).await;
    assert_refused(&setup, "is missing too");
    assert_eq!(slots(&database).await, None);

    resume(&setup).assert_exit(0, &["at the held position"]);
    assert_only_failover_slot(&database, &database.name).await;
    assert_eq!(setup.start().await.stop().await, 0);

    // The next loss is a new incident.
    drop_slot(&database, &database.name).await;
    assert_refused(&setup, "holds every event");

    let teardown = setup.run_command("teardown", &["--apply", "--discard-pending"]);
    teardown.assert_exit(0, &[]);
    assert_eq!(slots(&database).await, None);
    let comment = "SELECT obj_description(oid) FROM pg_publication";
    assert_eq!(database.query_text(comment).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_position_is_held_on_another_system() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = lose_slot(&database).await;
    let relabel = "SELECT format('COMMENT ON PUBLICATION %I IS %L', pubname,
                                 replace(obj_description(oid), 'system=', 'system=1')) FROM pg_publication";
    database
        .execute(&database.query_text(relabel).await.unwrap())
        .await;

    assert_refused(&setup, "is missing, although it was in use");
    assert_eq!(slots(&database).await, None);

    let check = setup.run_command("check", &[]);
    let mut spans = check.stdout.split('`');
    let resume = spans.find_map(|code| code.strip_prefix("outboxd setup "));
    run_as_printed(&format!("setup {}", resume.expect(&check.stdout))).assert_exit(0, &[]);
    assert_only_failover_slot(&database, &database.name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_position_is_held_after_a_teardown() {
    let (database, setup, outboxd) = Setup::start_with_one_event().await;
    let name = &database.name;
    outboxd.send_control("pause").await;
    outboxd.wait_for_state(State::Paused).await;
    database.execute(&format!("DROP PUBLICATION {name}")).await;
    drop_slot(&database, name).await;
    outboxd.send_control("resume").await;
    outboxd.wait_for_state(State::Failed).await;
    assert_resume_fails(&setup, 3, "does not exist");
    assert_eq!(slots(&database).await, None);

    // The command cancels no first snapshot either.
    database
        .execute(&format!("CREATE PUBLICATION {name}_new FOR TABLE outbox"))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("publication.name", &format!("{name}_new"));
    assert_resume_fails(&setup, 3, "the next start of outboxd creates");
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_that_another_client_has_read_goes_back_only_on_request() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let setup = lose_slot(&database).await;
    assert_refused(&setup, "holds every event");
    database
        .execute(&insert_and_delete_sql("outbox", "held"))
        .await;

    database
        .execute(&format!(
            "SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')"
        ))
        .await;
    database
        .execute(&insert_and_delete_sql("outbox", "read"))
        .await;
    let read = format!(
        "SELECT FROM pg_logical_slot_get_binary_changes('{name}', NULL, NULL, 'proto_version', '1', 'publication_names', '{name}');"
    );
    let was_read =
        format!("SELECT nullif(total_txns, 0)::text FROM pg_stat_get_replication_slot('{name}')");
    eventually("the slot has been read", async || {
        database.execute(&read).await;
        database.query_text(&was_read).await
    })
    .await;

    let mut outboxd = setup.start().await;
    outboxd
        .wait_for_problem("holding_slot_left", "_recovery_")
        .await;
    assert_eq!(outboxd.stop().await, 0);
    database.wait_until_slot_is_free().await;

    let check = setup.run_command("check", &[]);
    let is_step = |line: &&str| line.trim().starts_with("SELECT pg_") && line.contains(name);
    for step in check.stdout.lines().filter(is_step) {
        database.execute(step).await;
    }
    let _outboxd = setup.start().await;
    assert_eq!(keys_until(&database, "read").await, ["held", "read"]);
    assert_only_failover_slot(&database, name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_command_and_lack_of_slots_keep_the_held_events() {
    let postgres = DedicatedPostgres::start_with(&["max_replication_slots=2"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let name = &database.name;
    let setup = lose_slot(&database).await;
    database
        .execute(
            "SELECT pg_create_physical_replication_slot(name) FROM unnest('{a,b}'::name[]) name",
        )
        .await;
    assert_refused(&setup, "cannot be created, so the loss is growing");

    drop_slot(&database, "a").await;
    assert_refused(&setup, "holds every event");
    database
        .execute(&insert_and_delete_sql("outbox", "held"))
        .await;
    assert_resume_fails(&setup, 1, "max_replication_slots");

    // This is the command's first step.
    drop_slot(&database, "b").await;
    let recovery_slot = recovery_slot_of(&database).await;
    database
        .execute(&format!(
            "SELECT pg_copy_logical_replication_slot('{recovery_slot}', '{name}')"
        ))
        .await;
    resume(&setup).assert_exit(0, &[]);
    assert_only_failover_slot(&database, name).await;

    let _outboxd = setup.start().await;
    assert_eq!(keys_until(&database, "held").await, ["held"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn position_is_held_after_a_failover_and_on_a_primary_that_has_moved() {
    let postgres = DedicatedPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let proxy = Proxy::with_postgres_target(postgres.port()).await;
    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&proxy);
    setup.set("outboxd.on.lost.slot", "wait");
    let mut outboxd = setup.start().await;

    postgres.fail_over_to_standby(&[], &[]).await;
    database.reconnect().await;
    wait_for_detail(&outboxd, "position_lost", "holds every event").await;
    database
        .execute(&insert_and_delete_sql("outbox", "first"))
        .await;
    resume(&setup).assert_exit(0, &[]);
    keys_until(&database, "first").await;

    // This time, the former primary keeps running.
    let promoted = postgres.start_standby().await;
    let session = connect(promoted.port(), &database.name).await;
    execute(&session, "SELECT pg_promote()").await;
    proxy.set_target(&format!("127.0.0.1:{}", promoted.port()));
    database
        .execute("ALTER SYSTEM SET default_transaction_read_only = on")
        .await;
    database.execute("SELECT pg_reload_conf()").await;
    wait_for_detail(&outboxd, "primary_moved", "_recovery_").await;
    execute(&session, &insert_and_delete_sql("outbox", "second")).await;

    assert_eq!(outboxd.stop().await, 0);
    resume(&setup).assert_exit(0, &["at the held position"]);
    let _outboxd = setup.start().await;
    assert_eq!(keys_until(&database, "second").await, ["first", "second"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn promotion_before_a_standby_has_followed_the_slot_back_opens_a_gap() {
    // Slot synchronisation requires PostgreSQL 17.
    if skip_before_postgres(17) {
        return;
    }
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let name = &database.name;
    let standby = postgres.start_standby().await;
    let on_standby = connect(standby.port(), name).await;
    database
        .execute("SELECT pg_create_physical_replication_slot('standby', true)")
        .await;
    for sql in [
        "ALTER SYSTEM SET primary_slot_name = 'standby'",
        "ALTER SYSTEM SET hot_standby_feedback = on",
        "SELECT pg_reload_conf()",
    ] {
        execute(&on_standby, sql).await;
    }

    let mut setup = lose_slot(&database).await;
    assert_refused(&setup, "holds every event");
    database
        .execute(&insert_and_delete_sql("outbox", "held"))
        .await;
    let create = format!(
        "SELECT pg_create_logical_replication_slot('{name}', 'pgoutput', failover => true)"
    );
    database.execute(&create).await;
    let advance = format!(
        "SELECT pg_log_standby_snapshot(); SELECT pg_replication_slot_advance('{name}', pg_current_wal_lsn())"
    );
    let is_synchronised = "SELECT FROM pg_replication_slots WHERE slot_name = $1 AND NOT temporary";
    // From PostgreSQL 19, the function waits for every slot, also for the recovery slot, which does
    // not advance. The slots that it has synchronised before the timeout remain.
    let sync = "SET LOCAL statement_timeout = '1s'; SELECT pg_sync_replication_slots()";
    eventually("the standby has the new slot", async || {
        database.execute(&advance).await;
        let _ = on_standby.batch_execute(sync).await;
        on_standby.query_one(is_synchronised, &[name]).await.ok()
    })
    .await;

    // The slot goes back, but its events cannot be delivered.
    setup.set_kafka_address(&format!("127.0.0.1:{}", free_port()));
    let mut outboxd = setup.spawn();
    outboxd.wait_until_reading().await;
    outboxd.kill();
    postgres.stop("fast");
    execute(&on_standby, "SELECT pg_promote()").await;

    setup.set_kafka_address(&database.services.kafka);
    setup.set("database.port", &standby.port().to_string());
    let outboxd = setup.start().await;
    let gaps = open_gaps(&outboxd).await;
    assert_eq!(gaps.len(), 2, "{gaps:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn registered_connector_holds_a_position() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = WorkerSetup::new(&database);
    let worker = setup.start().await;
    let mut connector = example_connector(&database);
    connector.insert("key.converter".to_owned(), STRING_CONVERTER.into());
    let response = worker.api.register("shop", &connector).await;
    assert_eq!(response.0, 201, "{response:?}");
    eventually("the slot is streamed", async || {
        let streaming = "SELECT max(slot_name::text) FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid
                         WHERE slot_name = current_database() AND state = 'streaming'";
        database.query_text(streaming).await
    })
    .await;

    drop_slot(&database, &database.name).await;
    // The task is reported as failed while the slot is still being created. An event that is
    // written before the position is held would be in the gap.
    wait_for_detail(&worker.process, "position_lost", "holds every event").await;
    let status = worker.api.wait_for_state("shop", "FAILED").await;
    let trace = status["tasks"][0]["trace"].as_str().expect("a trace");
    assert!(trace.contains("holds every event"), "{trace}");
    database
        .execute(&insert_and_delete_sql("outbox", "held"))
        .await;

    let resume = setup.run_command(&["setup", "connector:shop", "--apply", "--resume"]);
    resume.assert_exit(0, &["at the held position"]);
    assert_eq!(keys_until(&database, "held").await, ["held"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn position_is_held_while_the_store_is_unavailable() {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let name = &database.name;
    let mut setup = without_ownership(&database).await;
    setup.set("offsets.storage.topic", &format!("{name}-offsets"));
    setup.use_kafka_proxy(&proxy);
    let outboxd = setup.start().await;

    proxy.set_fault(Fault::Cut);
    drop_slot(&database, name).await;
    let held = format!(
        "SELECT max(confirmed_flush_lsn)::text FROM pg_replication_slots WHERE slot_name = '{}'",
        recovery_slot_of(&database).await
    );
    eventually("a position is held", async || {
        database.query_text(&held).await
    })
    .await;
    database
        .execute(&insert_and_delete_sql("outbox", "held"))
        .await;

    proxy.set_fault(Fault::None);
    wait_for_detail(&outboxd, "position_lost", "holds every event").await;
    resume(&setup).assert_exit(0, &["at the held position"]);
    assert_eq!(keys_until(&database, "held").await, ["held"]);
    let gaps = setup.run_subcommand(&["gaps", "list"], &[]);
    assert!(gaps.stdout.contains("was lost between"), "{gaps}");
}

/// After the crash, the new slot looks like one that the killed process has read. The recovery slot is
/// that of a process which could not store its gap.
#[tokio::test(flavor = "multi_thread")]
async fn resumed_slot_gets_its_gap_after_a_kill_and_a_crash_of_the_server() {
    let postgres = DedicatedPostgres::start();
    for is_held in [false, true] {
        let mut database =
            TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
        let setup = Setup::new(&database);
        setup.start().await.kill();
        drop_slot(&database, &database.name).await;
        database
            .execute(&insert_and_delete_sql("outbox", "lost"))
            .await;
        if is_held {
            let slot = recovery_slot_of(&database).await;
            let sql = format!("SELECT pg_create_logical_replication_slot('{slot}', 'pgoutput')");
            database.execute(&sql).await;
        }

        resume(&setup).assert_exit(0, &[]);
        database
            .execute(&insert_and_delete_sql("outbox", "next"))
            .await;
        postgres.stop("immediate");
        postgres.restart(&[]);
        database.reconnect().await;

        let outboxd = setup.start().await;
        assert_eq!(open_gaps(&outboxd).await.len(), 1, "held: {is_held}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn command_resumes_with_a_warning_if_it_cannot_record_the_loss() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = lose_slot(&database).await;
    database
        .execute(&insert_and_delete_sql("outbox", "lost"))
        .await;
    let ban_ddl = "CREATE FUNCTION ban() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''no DDL''; END';
                   CREATE EVENT TRIGGER ban ON ddl_command_start EXECUTE FUNCTION ban()";
    database.execute(ban_ddl).await;

    let output = resume(&setup);
    output.assert_exit(0, &["done: replication slot"]);
    assert!(output.stderr.contains("could not be recorded"), "{output}");

    database.execute("DROP EVENT TRIGGER ban").await;
    let _outboxd = setup.start().await;
    setup
        .run_subcommand(&["gaps", "list"], &[])
        .assert_exit(1, &["was moved or recreated"]);
}

/// A start that cannot read its store leaves such a holding slot.
#[tokio::test(flavor = "multi_thread")]
async fn position_of_a_supposed_first_start_is_taken_over() {
    for is_resumed_by_hand in [false, true] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let setup = lose_slot(&database).await;
        let holding_slot = holding_slot_of(&database, &database.name).await;
        database
            .execute(&format!(
                "SELECT pg_create_logical_replication_slot('{holding_slot}', 'pgoutput')"
            ))
            .await;
        database
            .execute(&insert_and_delete_sql("outbox", "held"))
            .await;

        if is_resumed_by_hand {
            database
                .execute(
                    "SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')",
                )
                .await;
        } else {
            assert_refused(&setup, "holds every event");
            resume(&setup).assert_exit(0, &["at the held position"]);
        }
        let _outboxd = setup.start().await;
        assert_eq!(keys_until(&database, "held").await, ["held"]);
        assert_only_failover_slot(&database, &database.name).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn state_in_a_topic_allows_the_command_and_a_rebuilt_database() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let mut setup = without_ownership(&database).await;
    setup.set("offsets.storage.topic", &format!("{name}-offsets"));
    assert_eq!(setup.start().await.stop().await, 0);
    drop_slot(&database, name).await;
    resume(&setup).assert_exit(0, &["at the held position"]);

    let mut outboxd = setup.start().await;
    drop_slot(&database, name).await;
    wait_for_detail(&outboxd, "position_lost", "holds every event").await;
    assert_eq!(outboxd.stop().await, 0);

    drop_slot(&database, &recovery_slot_of(&database).await).await;
    let rebuild = format!(
        "DROP PUBLICATION {name}; DROP TABLE outbox; {OUTBOX_DDL}
         GRANT SELECT ON outbox TO {name}; CREATE PUBLICATION {name} FOR TABLE outbox"
    );
    database.execute(&rebuild).await;
    setup.start().await;
}
