//! A lost slot's rows are sent before any later event: unasked after an accident, and otherwise on request.

pub(crate) mod site;

use super::gap_matrix::comment;
use super::holding_slot::slots;
use crate::support::database::execute;
use crate::support::missing_events::{open_gaps, wait_for_open_gap};
use crate::support::outboxd::Outboxd;
use crate::support::proxy::Fault;
use crate::support::role::Role;
use crate::support::{eventually, topic};
use site::{Site, write};

async fn wait_until_repaired(outboxd: &Outboxd) {
    let gap = wait_for_open_gap(outboxd, "unverified").await;
    assert!(gap.description.contains("is repaired"), "{gap:?}");
    assert_eq!(open_gaps(outboxd).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_needs_nobody_if_the_rows_are_kept() {
    let mut site = Site::new(Role::for_this_test(), &[]).await;
    let mut outboxd = site.start_and_deliver(&write(1)).await;

    site.fail_over(&write(2)).await;
    site.assert_ordered_up_to(3).await;
    wait_until_repaired(&outboxd).await;

    // A new process knows only what is stored.
    assert_eq!(outboxd.stop().await, 0);
    site.fail_over(&write(4)).await;
    let outboxd = site.setup.start().await;
    site.assert_ordered_up_to(5).await;
    wait_until_repaired(&outboxd).await;
}

/// One row of the outbox is left behind, and no row is written on the new server.
#[tokio::test(flavor = "multi_thread")]
async fn outbox_that_deletes_its_rows_resumes_and_pages() {
    let mut site = Site::new(Role::for_this_test(), &[]).await;
    let delete = "DELETE FROM outbox WHERE aggregate_id <> 'k10' OR payload <> '1'";
    let outboxd = site
        .start_and_deliver(&format!("{}; {delete}", write(1)))
        .await;

    site.proxy.set_fault(Fault::Cut);
    site.execute(&format!("{}; {delete}", write(2))).await;
    site.fail_over("").await;

    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    assert!(gap.description.contains("have been deleted"), "{gap:?}");
    site.execute(&write(3)).await;
    eventually("delivery has resumed", async || {
        site.read_versions()["k1"].contains(&3).then_some(())
    })
    .await;
}

/// The transaction is open at the last checkpoint, and commits after the invalidation.
#[tokio::test(flavor = "multi_thread")]
async fn invalidation_is_repaired_with_an_open_transaction_and_without_a_skipped_event() {
    let mut site = Site::new(Role::for_this_test(), &["max_slot_wal_keep_size=1MB"]).await;
    // The table exceeds the snapshot's limit, and no index has its order.
    site.setup.use_small_limits();
    site.execute(
        "ALTER TABLE outbox ALTER payload SET STORAGE EXTERNAL;
         INSERT INTO outbox SELECT gen_random_uuid(), 'old', 'old', 'T', to_jsonb(repeat('x', 100000))
         FROM generate_series(1, 150)",
    )
    .await;
    let mut outboxd = site.start_and_deliver(&write(1)).await;

    let open = site.database.open_session().await;
    execute(&open, &format!("BEGIN; {}", write(2))).await;
    let id = uuid::Uuid::new_v4().to_string();
    site.execute(&format!(
        "INSERT INTO outbox VALUES ('{id}', 'not a topic', 'k', 'T', '0')"
    ))
    .await;
    outboxd.wait_for_log(&id).await;
    assert_eq!(outboxd.stop().await, 0);
    let log = outboxd.log();
    let (_, skip) = log.rsplit_once("outboxd skip ").expect(&log);
    let lsn = skip
        .split_once("--lsn ")
        .unwrap()
        .1
        .split([' ', '`'])
        .next();
    let arguments = ["--lsn", lsn.unwrap(), "--event", &id, "--reason", "test"];
    site.setup
        .run_command("skip", &arguments)
        .assert_exit(0, &[]);

    eventually("the slot is invalidated", async || {
        site.execute("SELECT pg_logical_emit_message(false, 'x', ''), pg_switch_wal(); CHECKPOINT")
            .await;
        (site.database.slot_column("wal_status").await? == "lost").then_some(())
    })
    .await;
    site.execute("ALTER SYSTEM SET max_slot_wal_keep_size = -1")
        .await;
    execute(&open, "COMMIT").await;
    site.execute(&write(3)).await;

    let outboxd = site.setup.start().await;
    site.assert_ordered_up_to(4).await;
    wait_until_repaired(&outboxd).await;
    let log = outboxd.log();
    assert!(!log.contains("in one transaction"), "{log}");
    let old_topic = format!("{}.old.events", site.database.name);
    assert!(!topic::exists(&site.database.services.kafka, &old_topic));
}

/// The first transaction has the lower ID, but writes the later event.
#[tokio::test(flavor = "multi_thread")]
async fn key_ends_on_its_newest_event_if_an_older_transaction_wrote_it() {
    let mut site = Site::new(Role::Owner, &[]).await;
    let mut outboxd = site.start_and_deliver(&write(1)).await;

    let [first, second] = [
        site.database.open_session().await,
        site.database.open_session().await,
    ];
    for session in [&first, &second] {
        execute(session, "BEGIN; SELECT pg_current_xact_id()").await;
    }
    site.execute(&write(2)).await;
    execute(&first, &format!("{}; COMMIT", write(3))).await;
    let position = site.database.wal_end().await;
    site.database.wait_until_confirmed().await;

    // The new process takes its marks while only the second transaction is open.
    assert_eq!(outboxd.stop().await, 0);
    let mut outboxd = site.setup.start().await;
    let position = format!("SELECT ('{position}'::pg_lsn - '0/0')::text");
    let position = site.database.query_text(&position).await.unwrap();
    comment::wait_for_checkpoint(&site.database, position.parse().unwrap()).await;
    assert_eq!(outboxd.stop().await, 0);

    site.fail_over("").await;
    let outboxd = site.setup.start().await;
    wait_until_repaired(&outboxd).await;
    for versions in site.read_versions().values() {
        assert_eq!(*versions, [1, 2, 3, 2, 3]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_slot_waits_for_the_command() {
    let site = Site::new(Role::for_this_test(), &[]).await;
    site.run_once().await;
    site.execute("SELECT pg_drop_replication_slot(current_database())")
        .await;
    site.execute(&write(2)).await;

    site.assert_waits("holds every event");
    site.assert_command_repairs().await;
}

/// The clone has production's state and brokers, and a promotion in its history.
#[tokio::test(flavor = "multi_thread")]
async fn physical_clone_sends_nothing() {
    for role in Role::ALL {
        let mut site = Site::new(role, &[]).await;
        site.run_once().await;
        site.fail_over(&write(2)).await;

        let port = site.servers[1].port().to_string();
        site.setup.set("database.port", &port);
        site.assert_waits("holds every event");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rewritten_or_updated_table_and_the_option_wait_for_the_command() {
    for (sql, option, reason) in [
        (
            "ALTER TABLE outbox ADD COLUMN n float8 DEFAULT random()",
            "repair",
            "rewritten",
        ),
        (
            "UPDATE outbox SET created_at = now() - interval '2 days' WHERE payload = '1'",
            "repair",
            "dated before it",
        ),
        ("SELECT", "wait", "holds every event"),
    ] {
        let mut site = Site::new(Role::Owner, &[]).await;
        site.setup.set("outboxd.on.lost.slot", option);
        site.run_once().await;
        site.fail_over(&format!("{sql}; {}", write(2))).await;

        site.assert_waits(reason);
        site.assert_command_repairs().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_of_an_interrupted_teardown_sends_nothing() {
    let mut site = Site::new(Role::Owner, &[]).await;
    site.run_once().await;

    // The teardown drops the slot, but cannot remove the state or the publication.
    site.execute(
        "CREATE FUNCTION ban() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
           IF NOT EXISTS (SELECT FROM pg_replication_slots) THEN RAISE 'interrupted'; END IF; END $$;
         CREATE EVENT TRIGGER ban ON ddl_command_start EXECUTE FUNCTION ban()",
    )
    .await;
    let teardown = site.setup.run_command("teardown", &["--apply"]);
    assert_ne!(teardown.code, 0, "{teardown}");
    assert_eq!(slots(&site.database).await, None, "{teardown}");

    site.fail_over(&format!("DROP EVENT TRIGGER ban; {}", write(2)))
        .await;
    site.assert_waits("is missing");
    let slots = site.session.query("SELECT FROM pg_replication_slots", &[]);
    assert!(slots.await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn connector_without_a_store_recognises_its_events_in_the_topic() {
    let site = Site::new(Role::Owner, &[]).await;
    let name = &site.database.name;
    site.execute(&format!("ALTER PUBLICATION {name} OWNER TO postgres"))
        .await;
    site.execute(&format!("COMMENT ON PUBLICATION {name} IS NULL"))
        .await;

    let mut outboxd = site.setup.start().await;
    site.execute(&write(1)).await;
    site.database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    site.database.wait_until_slot_is_free().await;
    site.execute("SELECT pg_drop_replication_slot(current_database())")
        .await;
    site.execute(&write(2)).await;

    site.assert_waits("the topics have events of the outbox");
    site.assert_command_repairs().await;
}
