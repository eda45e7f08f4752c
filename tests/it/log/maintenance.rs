//! Planned work on the server: a restart, a switchover and a major upgrade.

use crate::support::database::{OUTBOX_DDL, TestDatabase, connect, execute};
use crate::support::outboxd::Setup;
use crate::support::proxy::Proxy;
use crate::support::role::Role;
use crate::support::services::{DedicatedPostgres, Services, skip_test};
use crate::support::{eventually, topic};

async fn deliver(database: &TestDatabase, key: &str) {
    database.insert_event(key, "{}").await;
    database.wait_until_confirmed().await;
}

fn delivered_keys(database: &TestDatabase) -> Vec<String> {
    let records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    let mut keys = Vec::from_iter(records.iter().map(topic::Record::key_text));
    keys.sort();
    keys
}

/// Replaces the slot by a copy of an earlier state, as a restart does with the one that was last saved.
async fn move_slot_back(database: &TestDatabase, copy: &str) {
    let name = &database.name;
    database.wait_until_slot_is_free().await;
    database
        .execute(&format!("SELECT pg_drop_replication_slot('{name}')"))
        .await;
    copy_slot(database, copy, name).await;
}

async fn copy_slot(database: &TestDatabase, from: &str, to: &str) {
    database
        .execute(&format!(
            "SELECT pg_copy_logical_replication_slot('{from}', '{to}')"
        ))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slot_that_falls_back_repeats_its_events_and_skips_none() {
    let server = DedicatedPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&server)).await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "no_data");
    let run = async |database: &TestDatabase, key| {
        let mut outboxd = setup.start().await;
        deliver(database, key).await;
        assert_eq!(outboxd.stop().await, 0);
    };

    database
        .execute(&format!(
            "CREATE PUBLICATION {} FOR TABLE outbox",
            database.name
        ))
        .await;
    database
        .execute("SELECT pg_create_logical_replication_slot('unread', 'pgoutput')")
        .await;
    database.insert_event("0", "{}").await;
    run(&database, "1").await;
    copy_slot(&database, &database.name, "saved").await;
    run(&database, "2").await;

    for (copy, restarts, key, expected) in [
        ("saved", true, "3", "1223"),
        ("saved", false, "4", "1222334"),
        ("unread", true, "5", "0112222333445"),
    ] {
        move_slot_back(&database, copy).await;
        if restarts {
            server.stop("fast");
            server.restart(&[]);
            database.reconnect().await;
        }
        run(&database, key).await;
        assert_eq!(delivered_keys(&database).concat(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_server_is_left_only_for_one_that_has_the_slot() {
    let (old, new) = (DedicatedPostgres::start(), DedicatedPostgres::start());
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&old)).await;
    let (name, proxy) = (
        &database.name,
        Proxy::with_postgres_target(old.port()).await,
    );
    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&proxy);
    let outboxd = setup.start().await;

    let session = connect(new.port(), "postgres").await;
    execute(&session, &format!("CREATE DATABASE {name}")).await;
    proxy.set_target(&format!("127.0.0.1:{}", new.port()));
    database
        .execute("ALTER SYSTEM SET default_transaction_read_only = on")
        .await;
    database.execute("SELECT pg_reload_conf()").await;
    outboxd
        .wait_for_problem("primary_moved", "lacks replication slot")
        .await;
    assert_eq!(
        database.slot_column("active").await.as_deref(),
        Some("true")
    );

    let session = connect(new.port(), name).await;
    let create = format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
    execute(&session, &create).await;
    database.wait_until_slot_is_free().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn polling_leaves_a_read_only_server_for_the_new_primary() {
    let (old, new) = (DedicatedPostgres::start(), DedicatedPostgres::start());
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&old)).await;
    let proxy = Proxy::with_postgres_target(old.port()).await;
    let mut setup = Setup::new(&database);
    setup.use_polling();
    setup.set("outboxd.poll.keep.days", "0");
    setup.use_database_proxy(&proxy);
    let _outboxd = setup.start().await;

    let session = connect(new.port(), "postgres").await;
    execute(&session, &format!("CREATE DATABASE {}", database.name)).await;
    let new_primary = connect(new.port(), &database.name).await;
    let old_primary = std::mem::replace(&mut database.client, new_primary);
    database.execute(OUTBOX_DDL).await;
    database.insert_event("CLM-1", "{}").await;

    proxy.set_target(&format!("127.0.0.1:{}", new.port()));
    execute(
        &old_primary,
        "ALTER SYSTEM SET default_transaction_read_only = on",
    )
    .await;
    execute(&old_primary, "SELECT pg_reload_conf()").await;
    eventually("the row is delivered", async || {
        let pending = database
            .query_text("SELECT count(*)::text FROM outbox")
            .await?;
        (pending == "0").then_some(())
    })
    .await;
    assert_eq!(delivered_keys(&database), ["CLM-1"]);
}

/// Follows the printed steps. The application deletes its rows, so no audit can prove anything.
async fn upgrade(preserves_slot: bool, role: Role) {
    if cfg!(not(target_arch = "x86_64")) {
        skip_test("pg_upgrade is installed only on x86-64");
    }
    let server = DedicatedPostgres::start_version(17, &[]);
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&server)).await;
    let mut setup = Setup::new(&database);
    role.configure(&mut setup, &database);
    role.create(&setup, &database).await;
    let mut outboxd = setup.start().await;
    deliver(&database, "CLM-1").await;
    database.execute("DELETE FROM outbox").await;
    assert_eq!(outboxd.stop().await, 0);
    database.wait_until_slot_is_free().await;

    let status = setup.run_command("status", &["--for-upgrade"]);
    status.assert_exit(0, &["Safe to upgrade"]);
    let paragraphs = status.stdout.split("\n\n");
    let statements =
        paragraphs.filter(|text| text.starts_with("DO ") || text.starts_with("SELECT "));
    let [prepare, drop_slot, create_slot] = Vec::from_iter(statements)[..] else {
        panic!("{status}")
    };

    database.execute(prepare).await;
    if !preserves_slot {
        database.execute(drop_slot).await;
    }
    server.upgrade();
    database.reconnect().await;
    if !preserves_slot {
        database.execute(create_slot).await;
    }

    database.insert_event("CLM-2", "{}").await;
    database.execute("DELETE FROM outbox").await;
    let outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    assert_eq!(delivered_keys(&database), ["CLM-1", "CLM-2"]);

    let gaps = eventually("the audit has ended", async || {
        let overview = outboxd.get("/overview").await.1;
        (!overview.contains(r#""checking""#)).then_some(overview)
    });
    assert!(!gaps.await.contains("gap_open"));
    setup.run_command("status", &[]).assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_with_a_preserved_slot_does_not_page() {
    upgrade(true, Role::Owner).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_with_a_new_slot_does_not_page() {
    upgrade(false, Role::WithTopic).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn switch_to_polling_names_the_slot_that_it_leaves() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    database.wait_until_slot_is_free().await;

    setup.use_polling();
    setup.set("slot.name", &database.name);
    setup.set("outboxd.poll.keep.days", "0");
    let drop_slot = format!("SELECT pg_drop_replication_slot('{}');", database.name);
    setup
        .run_command("check", &[])
        .assert_exit(0, &[&drop_slot]);

    database.execute(&drop_slot).await;
    assert!(!setup.run_command("check", &[]).stdout.contains(&drop_slot));
}
