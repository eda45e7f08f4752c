//! A server is neither held up nor taken for dead.

use std::path::PathBuf;
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnKafka, OwnPostgres, Services, dev, scratch};
use crate::support::topic;

/// Sets something for the whole server, as an administrator does.
async fn set(database: &TestDatabase, setting: &str, value: &str) {
    database
        .execute(&format!("ALTER SYSTEM SET {setting} = '{value}'"))
        .await;
    database.execute("SELECT pg_reload_conf()").await;
}

/// The server counts whoever reads its log by name, and every commit would wait for the broker.
#[tokio::test(flavor = "multi_thread")]
async fn commits_never_wait_for_the_broker() {
    const EVENTS: i64 = 40;
    let kafka = OwnKafka::start_to_halt();
    let postgres = OwnPostgres::start();
    postgres.stop("fast");
    let standby = Standby::copy_of(&postgres);
    postgres.start_again(&[]);
    let services = Services::shared()
        .with_kafka(&kafka)
        .with_postgres(&postgres);
    let database = TestDatabase::with_outbox(services).await;
    let mut setup = Setup::of(&database);
    // More events than fit, so that the stream is not even read.
    setup.set("max.queue.size", "8");
    let mut outboxd = setup.start().await;
    // Of several that match, the server takes the one that came first.
    standby.start();
    database.event("CLM-0", "{}").await;
    database.all_confirmed().await;
    kafka.halt();
    for number in 2..EVENTS {
        database.event(&format!("CLM-{number}"), "{}").await;
    }
    let readers = async || {
        let names = "SELECT string_agg(application_name, ' ' ORDER BY 1) FROM pg_stat_replication";
        database.ask(names).await.unwrap_or_default()
    };
    eventually("both are there", async || {
        (readers().await == "outboxd standby").then_some(())
    })
    .await;

    set(&database, "synchronous_standby_names", "*").await;
    // Each returns when a standby has it.
    database.event("CLM-1", "{}").await;
    eventually("outboxd is none of them", async || {
        (readers().await == "standby").then_some(())
    })
    .await;
    database.event("CLM-40", "{}").await;
    outboxd.says("commits of the whole database").await;

    set(&database, "synchronous_standby_names", "standby").await;
    kafka.go_on();
    database.all_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&kafka.address(), &topic), EVENTS + 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// A standby that speaks only when something new comes.
struct Standby {
    folder: PathBuf,
    primary: u16,
}

impl Standby {
    /// Of a server that stands still.
    fn copy_of(primary: &OwnPostgres) -> Self {
        let folder = scratch("standby").join("pg");
        let data = primary.data();
        let copied = Command::new("cp")
            .arg("-a")
            .arg(data.parent().expect("the folder it is in"))
            .arg(&folder)
            .status();
        assert!(copied.expect("cp runs").success());
        // It finds one of its own.
        std::fs::remove_file(folder.join("port")).expect("forget the port");
        std::fs::write(folder.join("data/standby.signal"), "").expect("write standby.signal");
        Self {
            folder,
            primary: primary.port(),
        }
    }

    fn start(&self) {
        let primary = format!(
            "primary_conninfo=host=localhost port={} user=postgres password=postgres application_name=standby",
            self.primary
        );
        let folder = self.folder.to_str().expect("a path in ASCII");
        let settings = ["-c", &primary, "-c", "wal_receiver_status_interval=0"];
        dev(
            "postgres",
            &[&["start", folder, "--"], &settings[..]].concat(),
        );
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        let folder = self.folder.to_str().expect("a path in ASCII");
        dev("postgres", &["stop", folder, "kill"]);
    }
}

/// A VACUUM FULL or an ALTER TABLE under way, for instance.
#[tokio::test(flavor = "multi_thread")]
async fn who_starts_while_the_outbox_is_locked_says_for_whom_that_waits() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let holder = database.session().await;
    holder
        .batch_execute("BEGIN; LOCK TABLE outbox")
        .await
        .expect("lock the table");
    let mut outboxd = Setup::of(&database).spawn();
    let waits = "Reading the outbox tables' columns waits for the server process";
    outboxd.says(waits).await;
    assert!(outboxd.ready_becomes(503).await.contains(waits));
    holder.batch_execute("ROLLBACK").await.expect("unlock it");
    outboxd.says("Streaming ").await;
    outboxd.ready_becomes(200).await;
}

/// What looks at the outbox from outside waits like everybody else for a long ALTER TABLE, and each
/// session that was given up would wait on.
#[tokio::test(flavor = "multi_thread")]
async fn looks_that_wait_for_a_lock_pile_up_no_sessions() {
    let postgres = OwnPostgres::start();
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut outboxd = Setup::of(&database).start().await;
    let holder = database.session().await;
    holder
        .batch_execute("BEGIN; LOCK TABLE outbox")
        .await
        .expect("lock the table");
    eventually("the server ends a look that waits", async || {
        let ended = postgres.log().matches("due to statement timeout").count();
        (ended > 0).then_some(())
    })
    .await;
    let sessions = database
        .ask("SELECT count(*)::text FROM pg_stat_activity WHERE application_name = 'outboxd'")
        .await;
    assert_eq!(sessions.as_deref(), Some("2"), "{}", outboxd.log());
    holder.batch_execute("ROLLBACK").await.expect("unlock it");
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
