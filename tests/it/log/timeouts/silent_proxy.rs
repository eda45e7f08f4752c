//! A proxy stops forwarding, and closes nothing. The connector recovers by itself, blocks no insert for
//! more than 30 s, and leaves no session behind (rules R10 and R11).
//!
//! The cases mostly wait for timeouts, so those of one test run side by side.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::database::{TestDatabase, execute};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::{Fault, Proxy};
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::statement_filter::{Loss, StatementFilter};
use crate::support::{eventually, topic};

/// A waiting migration delays every new slot on its server, so other tests must not share that.
fn start_postgres() -> DedicatedPostgres {
    DedicatedPostgres::start_with(&["max_replication_slots=60", "max_wal_senders=60"])
}

/// A database with existing rows, behind a proxy.
struct Site {
    proxy: Proxy,
    filter: StatementFilter,
    setup: Setup,
    events: Vec<String>,
    database: TestDatabase,
}

impl Site {
    async fn new(postgres: &DedicatedPostgres) -> Self {
        let database = TestDatabase::with_outbox(Services::shared().with_postgres(postgres)).await;
        let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
        let filter = StatementFilter::default();
        proxy.set_filter(filter.clone());

        let mut setup = Setup::new(&database);
        setup.set("snapshot.mode", "initial");
        setup.use_database_proxy(&proxy);

        let mut site = Self {
            proxy,
            filter,
            setup,
            events: Vec::new(),
            database,
        };
        site.write().await;
        site
    }

    /// Like [`Self::new`], with more bytes than the server is asked to hold, and than fit into a socket.
    async fn with_large_table(postgres: &DedicatedPostgres) -> Self {
        let mut site = Self::new(postgres).await;
        site.setup.use_small_limits();
        let rows = "INSERT INTO outbox
                    SELECT gen_random_uuid(), 'claim', 'k', 't', jsonb_build_object('text', repeat('x', 1500))
                    FROM generate_series(1, 8000)";
        site.database.execute(rows).await;
        site
    }

    async fn write(&mut self) {
        let id = self.database.insert_unchecked_event("CLM-1", "{}").await;
        self.events.push(id.to_string());
    }

    /// Starts the connector, and waits until the proxy has gone silent at this statement.
    async fn start_until_silent(&self, loss: Loss, fragment: &'static str) -> Outboxd {
        let rule = move |statement: &str| statement.contains(fragment);
        self.filter.silence_once(loss, rule);
        let outboxd = self.setup.spawn();
        eventually(fragment, async || self.has_gone_silent().then_some(())).await;
        outboxd
    }

    fn has_gone_silent(&self) -> bool {
        !self.proxy.silent_links().is_empty()
    }

    /// Runs a migration, behind which all inserts wait, and then writes an event.
    async fn migrate(&mut self) {
        let sql = "SET LOCAL lock_timeout = '30s'; ALTER TABLE outbox ADD note text";
        self.database.execute(sql).await;
        self.write().await;
    }

    async fn assert_recovers(&self, mut outboxd: Outboxd) {
        outboxd.wait_until_reading().await;
        self.database.wait_for_confirmed_lsn().await;

        let kafka = self.database.services.kafka.clone();
        let prefix = self.database.name.clone();
        let events = self.events.clone();
        let search = move || topic::find_missing_ids(&kafka, &prefix, events);
        let missing = tokio::task::spawn_blocking(search).await.unwrap();
        assert!(missing.is_empty(), "{missing:?}\n{}", outboxd.log());

        eventually("both sides have ended the silent sessions", async || {
            (!self.has_leaked_session().await).then_some(())
        })
        .await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }

    async fn has_leaked_session(&self) -> bool {
        for link in self.proxy.silent_links() {
            let port = link.port;
            let sql =
                format!("SELECT count(*)::text FROM pg_stat_activity WHERE client_port = {port}");
            let count = self.database.query_text(&sql).await;
            if !link.is_closed_by_client || count.as_deref() != Some("0") {
                return true;
            }
        }
        false
    }
}

async fn recover_from_silence_at(postgres: &DedicatedPostgres, loss: Loss, fragment: &'static str) {
    let mut site = Site::new(postgres).await;
    let outboxd = site.start_until_silent(loss, fragment).await;
    site.migrate().await;
    site.assert_recovers(outboxd).await;
}

/// The reader has a lock and the claim on the slot, and all other sessions go silent while they are idle.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_begins_again_after_all_its_connections_go_silent() {
    let postgres = &start_postgres();
    let mut site = Site::new(postgres).await;
    let outboxd = site
        .start_until_silent(Loss::Response, "DECLARE outboxd_rows")
        .await;
    for link in site.proxy.links() {
        link.set_fault(Fault::Silent);
    }

    site.migrate().await;
    site.assert_recovers(outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn start_and_snapshot_recover_from_a_silent_statement() {
    let postgres = &start_postgres();
    tokio::join!(
        Box::pin(recover_from_silence_at(
            postgres,
            Loss::Request,
            "SET DateStyle"
        )),
        Box::pin(recover_from_silence_at(
            postgres,
            Loss::Response,
            "START_REPLICATION"
        )),
        Box::pin(recover_from_silence_at(
            postgres,
            Loss::Request,
            "FROM outboxd_rows"
        )),
        Box::pin(server_ends_the_reader_of_an_unreachable_connector(postgres)),
    );
}

/// The watchdog cannot connect, so only the server can release the lock.
async fn server_ends_the_reader_of_an_unreachable_connector(postgres: &DedicatedPostgres) {
    let mut site = Site::with_large_table(postgres).await;
    let outboxd = site
        .start_until_silent(Loss::Response, "FROM outboxd_rows")
        .await;
    site.proxy.set_fault_for_new_connections(Fault::Cut);

    site.migrate().await;
    site.proxy.set_fault_for_new_connections(Fault::None);
    site.assert_recovers(outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn statement_that_waits_for_a_transaction_has_no_deadline() {
    let postgres = &start_postgres();
    let site = Site::new(postgres).await;
    let application = site.database.open_session().await;
    execute(&application, "BEGIN; SELECT pg_current_xact_id()").await;

    let outboxd = site.setup.spawn();
    let has_waited = "SELECT (count(*) > 0)::text FROM pg_stat_activity
                      WHERE datname = current_database() AND wait_event_type = 'Lock'
                        AND query_start < clock_timestamp() - interval '16 s'";
    eventually("one statement has outlasted three checks", async || {
        (site.database.query_text(has_waited).await? == "true").then_some(())
    })
    .await;
    assert!(!outboxd.log().contains("no response"), "{}", outboxd.log());

    execute(&application, "ROLLBACK").await;
    site.assert_recovers(outboxd).await;
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    FirstStart,
    Reconnection,
}

/// Returns a statement's first words, without the numbers and names that differ between runs.
fn shape(statement: &str) -> String {
    let words = statement.split(|letter: char| !letter.is_ascii_alphanumeric());
    let is_constant = |word: &&str| !word.chars().all(|letter| letter.is_ascii_hexdigit());
    let words = words.filter(|word| !word.contains(|letter: char| letter.is_ascii_digit()));
    Vec::from_iter(words.filter(is_constant).take(16)).join(" ")
}

/// Begins the phase, with `prepare` just before it.
async fn begin(site: &Site, phase: Phase, prepare: impl FnOnce()) -> Outboxd {
    match phase {
        Phase::FirstStart => {
            prepare();
            site.setup.spawn()
        }
        Phase::Reconnection => {
            let outboxd = site.setup.start().await;
            prepare();
            site.proxy.cut();
            outboxd
        }
    }
}

async fn has_ended(outboxd: &Outboxd, phase: Phase) -> bool {
    outboxd.is_reading().await
        && (matches!(phase, Phase::FirstStart) || outboxd.reconnects().await > 0)
}

/// Returns each statement of the phase, with the number of earlier ones of its shape.
async fn list_statements(postgres: &DedicatedPostgres, phase: Phase) -> Vec<(String, usize)> {
    /// This covers the set-up of every session, and limits the repetitions of the periodic checks.
    const MAX_REPETITIONS: usize = 6;

    let site = Site::new(postgres).await;
    let outboxd = begin(&site, phase, || drop(site.filter.reset())).await;
    eventually("the stream starts", async || {
        has_ended(&outboxd, phase).await.then_some(())
    })
    .await;

    let mut counts = BTreeMap::<String, usize>::new();
    for statement in site.filter.reset() {
        *counts.entry(shape(&statement)).or_default() += 1;
    }
    let repetitions = |(shape, count): (String, usize)| {
        (0..count.min(MAX_REPETITIONS)).map(move |earlier| (shape.clone(), earlier))
    };
    counts.into_iter().flat_map(repetitions).collect()
}

/// Returns whether the statement came, which can depend on timing.
async fn try_silence(
    postgres: &DedicatedPostgres,
    phase: Phase,
    loss: Loss,
    target: &str,
    mut earlier: usize,
) -> bool {
    let mut site = Site::new(postgres).await;
    let description = format!("{phase:?}, {loss:?} {earlier} of {target}");
    let target = target.to_owned();
    let rule = move |statement: &str| {
        if shape(statement) != target {
            return false;
        }
        let is_due = earlier == 0;
        earlier = earlier.saturating_sub(1);
        is_due
    };

    let outboxd = begin(&site, phase, || site.filter.silence_once(loss, rule)).await;
    eventually(&description, async || {
        (site.has_gone_silent() || has_ended(&outboxd, phase).await).then_some(())
    })
    .await;

    println!("{}: {description}", site.database.name);
    site.migrate().await;
    site.assert_recovers(outboxd).await;
    site.has_gone_silent()
}

async fn silence_each_statement(phase: Phase, loss: Loss) {
    const PARALLEL_TRIALS: usize = 12;

    let postgres = &start_postgres();
    let statements = list_statements(postgres, phase).await;

    // Trials need threads of their own, because dropping a database blocks until all logins have ended.
    let runtime = tokio::runtime::Handle::current();
    let next = AtomicUsize::new(0);
    let silenced = AtomicUsize::new(0);
    let run_trials = || {
        while let Some((shape, earlier)) = statements.get(next.fetch_add(1, Ordering::Relaxed)) {
            let trial = Box::pin(try_silence(postgres, phase, loss, shape, *earlier));
            let has_come = runtime.block_on(trial);
            silenced.fetch_add(usize::from(has_come), Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..PARALLEL_TRIALS {
            scope.spawn(run_trials);
        }
    });

    let silenced = silenced.load(Ordering::Relaxed);
    println!(
        "{silenced} of {} statements were silenced",
        statements.len()
    );
    assert!(silenced * 4 >= statements.len() * 3);
}

mod each_statement {
    use super::{Loss, Phase, silence_each_statement};

    #[tokio::test(flavor = "multi_thread")]
    async fn first_start_survives_a_lost_request() {
        silence_each_statement(Phase::FirstStart, Loss::Request).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn first_start_survives_a_lost_response() {
        silence_each_statement(Phase::FirstStart, Loss::Response).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn reconnection_survives_a_lost_request() {
        silence_each_statement(Phase::Reconnection, Loss::Request).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn reconnection_survives_a_lost_response() {
        silence_each_statement(Phase::Reconnection, Loss::Response).await;
    }
}
