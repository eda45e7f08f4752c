//! outboxd neither blocks the server nor mistakes a blocked query for a server failure.

use std::path::PathBuf;
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Setup, State};
use crate::support::services::{
    DedicatedKafka, DedicatedPostgres, Services, run_dev_script, scratch_dir,
};
use crate::support::topic;

/// Changes a server-wide setting and reloads the configuration.
async fn alter_system(database: &TestDatabase, setting: &str, value: &str) {
    database
        .execute(&format!("ALTER SYSTEM SET {setting} = '{value}'"))
        .await;
    database.execute("SELECT pg_reload_conf()").await;
}

/// If `synchronous_standby_names` matches outboxd, the server treats it as a synchronous standby,
/// and every commit would wait for the broker.
#[tokio::test(flavor = "multi_thread")]
async fn commits_never_wait_for_the_broker() {
    const EVENTS: i64 = 40;
    let kafka = DedicatedKafka::borrow();
    let postgres = DedicatedPostgres::start();
    postgres.stop("fast");
    let standby = Standby::from_primary(&postgres);
    postgres.restart(&[]);
    let services = Services::shared()
        .with_kafka(&kafka)
        .with_postgres(&postgres);
    let database = TestDatabase::with_outbox(services).await;
    let mut setup = Setup::new(&database);
    // Overflow the queue so that outboxd stops reading the stream.
    setup.set("max.queue.size", "8");
    let mut outboxd = setup.start().await;
    // If several standbys match, the server picks the one that connected first.
    standby.start();
    database.insert_event("CLM-0", "{}").await;
    database.wait_until_confirmed().await;
    kafka.suspend();
    for number in 2..EVENTS {
        database.insert_event(&format!("CLM-{number}"), "{}").await;
    }
    let readers = async || {
        let names = "SELECT string_agg(application_name, ' ' ORDER BY application_name) FROM pg_stat_replication";
        database.query_text(names).await.unwrap_or_default()
    };
    eventually("outboxd and the standby are connected", async || {
        (readers().await == "outboxd standby").then_some(())
    })
    .await;

    alter_system(&database, "synchronous_standby_names", "*").await;
    // Each commit now returns only after a standby has acknowledged it.
    database.insert_event("CLM-1", "{}").await;
    eventually("outboxd disconnects its replication session", async || {
        (readers().await == "standby").then_some(())
    })
    .await;
    database.insert_event("CLM-40", "{}").await;
    outboxd
        .wait_for_problem("requirement_unmet", "every commit in the database")
        .await;

    alter_system(&database, "synchronous_standby_names", "standby").await;
    kafka.resume();
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&kafka.address(), &topic), EVENTS + 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Patroni's strict synchronous mode sets this value for as long as it has no standby.
#[tokio::test(flavor = "multi_thread")]
async fn waiting_replica_outlasts_a_wildcard_for_synchronous_standbys() {
    let postgres = DedicatedPostgres::start_with(&["synchronous_commit=local"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setup = Setup::new(&database);
    let mut active = setup.start().await;
    let replica_setup = Setup::from_connector(setup.connector.clone(), database.services.clone());
    let replica = replica_setup.spawn();
    replica.wait_for_state(State::Standby).await;

    alter_system(&database, "synchronous_standby_names", "*").await;
    replica.wait_for_cause("requirement_unmet").await;
    assert_eq!(active.stop().await, 0);

    alter_system(&database, "synchronous_standby_names", "").await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 1);
}

/// A standby that sends feedback only when it receives new WAL.
struct Standby {
    dir: PathBuf,
    primary: u16,
}

impl Standby {
    /// Copies the data directory of a stopped server.
    fn from_primary(primary: &DedicatedPostgres) -> Self {
        let dir = scratch_dir("standby").join("pg");
        let data = primary.data_dir();
        let copied = Command::new("cp")
            .arg("-a")
            .arg(
                data.parent()
                    .expect("the data directory should have a parent"),
            )
            .arg(&dir)
            .status();
        assert!(copied.expect("failed to run cp").success());
        // The standby picks its own port.
        std::fs::remove_file(dir.join("port")).expect("remove the port file");
        std::fs::write(dir.join("data/standby.signal"), "").expect("write standby.signal");
        Self {
            dir,
            primary: primary.port(),
        }
    }

    fn start(&self) {
        let primary = format!(
            "primary_conninfo=host=localhost port={} user=postgres password=postgres application_name=standby",
            self.primary
        );
        let dir = self.dir.to_str().expect("the path should be valid UTF-8");
        let settings = ["-c", &primary, "-c", "wal_receiver_status_interval=0"];
        run_dev_script(
            "servers/postgres",
            &[&["start", dir, "--"], &settings[..]].concat(),
        );
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        let dir = self.dir.to_str().expect("the path should be valid UTF-8");
        run_dev_script("servers/postgres", &["stop", dir, "kill"]);
    }
}

/// The lock simulates a running VACUUM FULL or ALTER TABLE.
#[tokio::test(flavor = "multi_thread")]
async fn first_start_reports_process_that_locks_outbox() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let lock_holder = database.open_session().await;
    lock_holder
        .batch_execute("BEGIN; LOCK TABLE outbox")
        .await
        .expect("lock the table");
    let outboxd = Setup::new(&database).spawn();
    let expected = "is blocked by the server process";
    outboxd.wait_for_cause("start_blocked").await;
    assert!(outboxd.wait_for_ready_status(503).await.contains(expected));
    lock_holder
        .batch_execute("ROLLBACK")
        .await
        .expect("unlock the table");
    outboxd.wait_until_reading().await;
    outboxd.wait_for_ready_status(200).await;
}

/// Periodic checks block on a VACUUM FULL of a system catalog like any other query. If outboxd
/// simply abandoned those sessions, each of them would keep waiting on the server.
#[tokio::test(flavor = "multi_thread")]
async fn blocked_checks_do_not_accumulate_sessions() {
    let postgres = DedicatedPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut outboxd = Setup::new(&database).start().await;
    let lock_holder = database.open_session().await;
    lock_holder
        .batch_execute("BEGIN; LOCK TABLE pg_policy")
        .await
        .expect("lock the table");
    eventually("the server cancels a blocked check", async || {
        let cancelled = postgres.log().matches("due to statement timeout").count();
        (cancelled > 0).then_some(())
    })
    .await;
    // The search for unlisted tables has a third session from time to time.
    let count = "SELECT count(*)::text FROM pg_stat_activity WHERE application_name = 'outboxd'";
    eventually(
        "only the stream and the monitor have a session",
        async || {
            database
                .query_text(count)
                .await
                .filter(|count| count == "2")
        },
    )
    .await;
    lock_holder
        .batch_execute("ROLLBACK")
        .await
        .expect("unlock the table");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
