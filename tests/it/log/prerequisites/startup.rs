//! Slot and publication problems that are detected at startup.

use super::{exceed_wal_keep_size, lost_slot_message, replication_state};
use crate::log::holding_slot::slots;
use crate::support::competing_reader::CompetingReader;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Setup, State};
use crate::support::services::{DedicatedPostgres, Services};

/// Runs the statements, then asserts that `run` exits with code 3, prints the expected text and
/// changes nothing. `$N` is replaced with the name of the database, slot and publication.
async fn assert_rejected_after(statements: &[&str], expected: &[&str]) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    for sql in statements {
        database.execute(&sql.replace("$N", &database.name)).await;
    }

    let before = replication_state(&database).await;
    assert_startup_fails(&database, &Setup::new(&database), expected).await;
    assert_eq!(replication_state(&database).await, before);
}

async fn assert_startup_fails(database: &TestDatabase, setup: &Setup, expected: &[&str]) {
    let before = database.slot_column("confirmed_flush_lsn").await;
    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    for fragment in expected {
        let fragment = fragment.replace("$N", &database.name);
        assert!(
            output.contains(&fragment),
            "{fragment} is missing from {output}"
        );
    }
    assert_eq!(database.slot_column("confirmed_flush_lsn").await, before);
}

const CREATE_SLOT: &str = "SELECT pg_create_logical_replication_slot('$N', 'pgoutput')";

#[tokio::test(flavor = "multi_thread")]
async fn missing_publication_is_not_created_if_slot_exists() {
    assert_rejected_after(
        &[CREATE_SLOT],
        &["Publication $N does not exist, although replication slot $N does"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_startup_problems_are_reported_together() {
    assert_rejected_after(
        &[
            "CREATE PUBLICATION $N WITH (publish = 'delete')",
            "SELECT pg_create_logical_replication_slot('$N', 'test_decoding')",
        ],
        &[
            "slot $N uses the plugin test_decoding",
            "does not include table public.outbox",
            "does not publish inserts",
        ],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_slot_is_recreated_only_in_when_needed_mode() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    // Existing text in the publication comment is preserved.
    database
        .execute(&format!(
            "CREATE PUBLICATION {0} FOR TABLE outbox; COMMENT ON PUBLICATION {0} IS 'of the claims team'",
            database.name
        ))
        .await;
    assert_eq!(setup.start().await.stop().await, 0);
    let comment = database.query_text("SELECT obj_description(oid) FROM pg_publication");
    let comment = comment
        .await
        .expect("the publication should have a comment");
    let parts: Vec<&str> = comment.split("; ").collect();
    let marker = format!("outboxd slot={}", database.name);
    assert!(
        parts[0] == "of the claims team" && parts.contains(&&*marker),
        "{comment}"
    );
    eventually("the slot is released and dropped", async || {
        let drop_slot = format!("SELECT pg_drop_replication_slot('{}')", database.name);
        database.client.batch_execute(&drop_slot).await.ok()
    })
    .await;
    for mode in ["no_data", "initial"] {
        setup.set("snapshot.mode", mode);
        assert_startup_fails(
            &database,
            &setup,
            &["slot $N is missing, although it was in use"],
        )
        .await;
    }
    database.insert_event("CLM-1", "{}").await;
    let check = setup.run_command("check", &[]);
    assert!(!check.stdout.contains("send those rows first"), "{check}");
    setup.set("snapshot.mode", "when_needed");
    let mut outboxd = setup.start().await;
    assert!(
        outboxd.log().contains("although it was in use"),
        "{}",
        outboxd.log()
    );
    assert_eq!(outboxd.stop().await, 0);
}

/// The slot was created by Debezium or an administrator.
#[tokio::test(flavor = "multi_thread")]
async fn dropped_adopted_slot_is_reported_as_missing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let publication = format!("CREATE PUBLICATION {name} FOR TABLE outbox");
    database.execute(&publication).await;
    database.execute(&CREATE_SLOT.replace("$N", name)).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    eventually("the slot is recorded as in use", async || {
        // Write events so that the slot advances past the creation of the publication.
        database.insert_event("CLM-1", "{}").await;
        let sql = format!("SELECT 'marked' FROM pg_publication WHERE obj_description(oid) ~ 'outboxd slot={name}(;|$)'");
        database.query_text(&sql).await
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    eventually("the slot is released and dropped", async || {
        let drop_slot = format!("SELECT pg_drop_replication_slot('{name}')");
        database.client.batch_execute(&drop_slot).await.ok()
    })
    .await;
    let missing = ["slot $N is missing, although it was in use"];
    assert_startup_fails(&database, &setup, &missing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_slot_is_reported_with_gap_and_not_recreated() {
    let postgres = DedicatedPostgres::start_with(&["max_slot_wal_keep_size=1MB"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    database.insert_event("CLM-2", "{}").await;
    exceed_wal_keep_size(&database).await;
    eventually("the slot is lost", async || {
        (database.slot_column("wal_status").await? == "lost").then_some(())
    })
    .await;
    setup.set("snapshot.mode", "initial");
    setup.set("outboxd.on.lost.slot", "wait");
    assert_startup_fails(
        &database,
        &setup,
        &[
            lost_slot_message(),
            "max_slot_wal_keep_size",
            "bytes may be missing",
            "holds every event",
        ],
    )
    .await;

    setup.run_command("check", &[]).assert_exit(
        3,
        &[
            &format!("Replication slot {} is lost", database.name),
            "The slot was confirmed up to",
            "bytes may be missing",
            "--apply --resume",
        ],
    );
    let status = setup.run_command("status", &[]);
    status.assert_exit(1, &["wal_status      lost", "is lost"]);

    // The recovery slot is subject to the same limit.
    exceed_wal_keep_size(&database).await;
    assert_startup_fails(&database, &setup, &["was invalidated too"]).await;
    let resume = setup.run_command("setup", &["--apply", "--resume"]);
    resume.assert_exit(0, &["at the held position"]);
    assert_eq!(slots(&database).await.as_ref(), Some(&database.name));
}

/// PostgreSQL 17 and earlier return an error; 18 and later skip the rows with a warning.
#[tokio::test(flavor = "multi_thread")]
async fn publication_created_after_slot_is_detected() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    database.execute(&CREATE_SLOT.replace("$N", name)).await;
    database.insert_unchecked_event("CLM-1", "{}").await;
    database
        .execute(&format!("CREATE PUBLICATION {name} FOR TABLE outbox"))
        .await;
    let before = replication_state(&database).await;
    let outboxd = Setup::new(&database).spawn();
    outboxd.wait_for_state(State::Failed).await;
    outboxd
        .wait_for_log("which was created or recreated later")
        .await;
    let (code, body) = outboxd.get("/health/ready").await;
    assert_eq!(code, 503);
    assert!(body.contains("pg_replication_slot_advance"), "{body}");
    assert_eq!(outboxd.get("/health/live").await.0, 200);
    let fatal = outboxd.metric("outboxd_errors_total,class=\"fatal\"").await;
    assert_eq!(fatal, Some(1.0));
    // Only the comment has changed, because it stores the gap.
    let without_comment = |state: Option<String>| {
        let mut state: serde_json::Value = serde_json::from_str(&state.unwrap()).unwrap();
        state["publications"][0]["comment"].take();
        state
    };
    let after = replication_state(&database).await;
    assert_eq!(without_comment(after), without_comment(before));

    // The suggested fix works without a restart.
    eventually("the slot is released and advanced", async || {
        let advance = format!("SELECT pg_replication_slot_advance('{name}', pg_current_wal_lsn())");
        database.client.batch_execute(&advance).await.ok()
    })
    .await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.get("/health/ready").await.0, 200);
}

/// A slot that is still being created has no position.
#[tokio::test(flavor = "multi_thread")]
async fn startup_waits_for_slot_creation_in_progress() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    database
        .execute(&format!("CREATE PUBLICATION {name} FOR TABLE outbox"))
        .await;
    // Slot creation waits for open transactions.
    let blocker = database.open_session().await;
    blocker
        .batch_execute("BEGIN; SELECT pg_current_xact_id()")
        .await
        .unwrap();
    let session = database.open_session().await;
    let creation = tokio::spawn({
        let sql = CREATE_SLOT.replace("$N", name);
        async move { session.batch_execute(&sql).await }
    });
    eventually("the slot is being created", async || {
        database.slot_column("slot_name").await
    })
    .await;
    assert_eq!(database.slot_column("confirmed_flush_lsn").await, None);
    let mut outboxd = Setup::new(&database).spawn();
    outboxd
        .wait_for_problem("source_in_use", "is not ready")
        .await;
    outboxd.wait_for_ready_status(503).await;
    blocker.batch_execute("COMMIT").await.unwrap();
    creation.await.unwrap().unwrap();
    outboxd.wait_until_reading().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Events are written, then the publication is recreated.
#[tokio::test(flavor = "multi_thread")]
async fn publication_recreated_during_downtime_is_detected() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    database.insert_event("CLM-1", "{}").await;
    database.execute(&format!("DROP PUBLICATION {name}")).await;
    database.insert_event("CLM-2", "{}").await;
    database
        .execute(&format!("CREATE PUBLICATION {name} FOR TABLE outbox"))
        .await;
    let outboxd = setup.spawn();
    outboxd
        .wait_for_log("which was created or recreated later")
        .await;
    let body = outboxd.wait_for_ready_status(503).await;
    assert!(body.contains("pg_replication_slot_advance"), "{body}");
    assert!(!database.is_confirmed(&database.wal_end().await).await);
}

/// The slot is held by a different client. `log::takeover` covers waiting for another outboxd.
#[tokio::test(flavor = "multi_thread")]
async fn startup_waits_for_slot_held_by_another_client() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    let reader = CompetingReader::start(&database).await;
    let before = replication_state(&database).await;
    let outboxd = setup.spawn();
    outboxd
        .wait_for_problem("source_in_use", "application pg_recvlogical")
        .await;
    let (code, body) = outboxd.get("/health/ready").await;
    assert_eq!(code, 503);
    assert!(body.contains("stop that client"), "{body}");
    assert!(outboxd.metric("outboxd_errors_total,class=\"retry\"").await > Some(0.0));
    assert_eq!(replication_state(&database).await, before);
    drop(reader);
    outboxd.wait_until_reading().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
}
