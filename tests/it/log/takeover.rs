//! A standby instance takes over the slot once the server detects that the active one has stopped.
//!
//! `OUTBOXD_TEST_ROUNDS=20` repeats each kind of takeover 20 times and prints the downtime.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio_util::sync::CancellationToken;

use crate::support::backlog::BacklogLimit;
use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::proxy::{Direction, Fault, Proxy};
use crate::support::services::Services;
use crate::support::topic::{self, Record};
use crate::support::{deduplicate, eventually};

/// The way in which the active instance is stopped.
#[derive(Debug, Clone, Copy)]
enum StopMode {
    Stopped,
    Killed,
    /// All traffic between the instance and the database is blocked.
    CutOff,
}

/// The timeout after which the server detects an unreachable host.
const WAL_SENDER_TIMEOUT: &str = "2s";
/// The interval between events.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);

/// The start and end of a takeover, as Unix time in milliseconds.
struct Takeover {
    from: i64,
    to: i64,
}

/// Statistics for one takeover, derived from the topic.
struct TakeoverStats {
    downtime_ms: i64,
    duplicates: usize,
}

struct Instance {
    proxy: Proxy,
    outboxd: Outboxd,
}

impl Instance {
    async fn start(database: &TestDatabase, role: &str) -> Self {
        let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
        let mut setup = Setup::new(database);
        setup.use_database_proxy(&proxy);
        setup.set("database.user", role);
        // Under load, the stalls can follow each other for longer than `WAL_SENDER_TIMEOUT`.
        let no_stalls = ("OUTBOXD_TEST_STALLS".to_owned(), "0".to_owned());
        setup.environment.push(no_stalls);
        let outboxd = setup.spawn();
        Self { proxy, outboxd }
    }

    async fn wait_for_gauge(&self, metric: &str) {
        eventually(&format!("{metric} is 1"), async || {
            (self.outboxd.metric(metric).await == Some(1.0)).then_some(())
        })
        .await;
    }
}

fn now_millis() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(elapsed.expect("the clock should be after 1970").as_millis())
        .expect("the timestamp should fit in an i64")
}

/// Writes events with a single key until cancelled. Returns their IDs.
async fn write_until_cancelled(database: &TestDatabase, cancel: CancellationToken) -> Vec<String> {
    let mut written = Vec::new();
    let mut ticker = tokio::time::interval(WRITE_INTERVAL);
    let mut backlog = BacklogLimit::default();
    while !cancel.is_cancelled() {
        if !backlog.has_room(&database.client).await {
            continue;
        }
        ticker.tick().await;
        written.push(database.insert_event("CLM-1", "{}").await.to_string());
    }
    written
}

async fn take_over(
    database: &TestDatabase,
    role: &str,
    active: &mut Instance,
    mode: StopMode,
) -> Takeover {
    let mut next = Instance::start(database, role).await;
    next.wait_for_gauge("outboxd_standby").await;
    let from = now_millis();
    match mode {
        StopMode::Stopped => assert_eq!(active.outboxd.stop().await, 0),
        StopMode::Killed => active.outboxd.kill(),
        StopMode::CutOff => active.proxy.set_fault(Fault::Stalled(Direction::Both)),
    }
    next.wait_for_gauge("outboxd_ready").await;
    database.wait_for_confirmed_lsn().await;
    let takeover = Takeover {
        from,
        to: now_millis(),
    };
    // A takeover is routine and must not log anything that would trigger an alert.
    assert_eq!(next.outboxd.warnings_except_timeouts(), [""; 0]);
    std::mem::swap(active, &mut next);
    next.outboxd.kill();
    takeover
}

/// Measures a takeover using the broker's timestamps.
fn measure_takeover(records: &[Record], takeover: &Takeover) -> TakeoverStats {
    let timestamp = |record: &Record| record.timestamp.expect("missing broker timestamp");
    let within = |time: i64| (takeover.from..=takeover.to).contains(&time);
    let gaps = records.windows(2).filter_map(|pair| {
        let (before, after) = (timestamp(&pair[0]), timestamp(&pair[1]));
        (within(before) || within(after)).then_some(after - before)
    });
    let (before, during): (Vec<_>, Vec<_>) = records
        .iter()
        .filter(|record| timestamp(record) <= takeover.to)
        .partition(|record| timestamp(record) < takeover.from);
    let known = deduplicate(before.iter().map(|record| record.id())).len();
    let ids = before.iter().chain(&during).map(|record| record.id());
    TakeoverStats {
        downtime_ms: gaps.max().unwrap_or_default(),
        duplicates: during.len() - (deduplicate(ids).len() - known),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_takes_over_after_stop_kill_or_network_partition() {
    let rounds = std::env::var("OUTBOXD_TEST_ROUNDS").ok();
    let rounds = rounds.map_or(1, |rounds| rounds.parse().expect("ROUNDS must be a number"));
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let role = format!("{}_role", database.name);
    database
        .execute(&format!(
            "CREATE ROLE {role} SUPERUSER LOGIN PASSWORD 'postgres';
             ALTER ROLE {role} SET wal_sender_timeout = '{WAL_SENDER_TIMEOUT}'"
        ))
        .await;
    let (kafka, topic) = (
        &database.services.kafka,
        format!("{}.claim.events", database.name),
    );
    let topic_config = [("message.timestamp.type", "LogAppendTime")];
    topic::create_with_config(kafka, &topic, 1, &topic_config).await;
    let mut active = Instance::start(&database, &role).await;
    active.wait_for_gauge("outboxd_ready").await;

    let cancel = CancellationToken::new();
    let run_takeovers = async {
        let mut results = Vec::new();
        for kind in [StopMode::Stopped, StopMode::Killed, StopMode::CutOff] {
            for _ in 0..rounds {
                results.push((kind, take_over(&database, &role, &mut active, kind).await));
            }
        }
        cancel.cancel();
        results
    };
    let (written, takeovers) = tokio::join!(
        write_until_cancelled(&database, cancel.clone()),
        run_takeovers
    );
    database.wait_until_confirmed().await;

    let records = topic::read_all(kafka, &topic);
    let delivered: Vec<String> = records.iter().map(Record::id).collect();
    assert!(
        deduplicate(delivered) == written,
        "all events should be delivered in order"
    );
    for group in takeovers.chunks(rounds) {
        let kind = group[0].0;
        let stats: Vec<TakeoverStats> = group
            .iter()
            .map(|(_, takeover)| measure_takeover(&records, takeover))
            .collect();
        let mut gaps: Vec<i64> = stats.iter().map(|entry| entry.downtime_ms).collect();
        gaps.sort_unstable();
        let duplicates: usize = stats.iter().map(|entry| entry.duplicates).sum();
        println!(
            "{kind:?}, {rounds} rounds: downtime {} ms (median), {} ms (max); {duplicates} duplicates",
            gaps[gaps.len() / 2],
            gaps[gaps.len() - 1],
        );
        if matches!(kind, StopMode::Stopped) {
            assert_eq!(duplicates, 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_report_each_other_and_ignore_sighup() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let first = Setup::new(&database).start().await;
    let setup = Setup::new(&database);
    let mut second = setup.spawn();
    second.wait_for_state(State::Standby).await;
    let notes = eventually("the active instance reports the standby", async || {
        let notes = first.overview().await["notes"].to_string();
        notes.contains("is on standby").then_some(notes)
    })
    .await;
    assert!(
        notes.contains("at 127.0.0.1") || notes.contains("at ::1"),
        "{notes}"
    );
    let standby = second.overview().await;
    assert_eq!(standby["headline"], "stand-by", "{standby}");
    let reason = standby["reason"]
        .as_str()
        .expect("the standby should report a reason");
    assert!(reason.contains("another outboxd instance at "), "{reason}");

    let get = |path: &'static str| second.get(path);
    assert_eq!(get("/health/ready").await.0, 503);
    assert_eq!(get("/health/ready?standbyok=true").await.0, 200);
    assert_eq!(
        second.metric(r#"outboxd_errors_total,class="retry""#).await,
        Some(0.0)
    );
    // Waiting inside a statement would hold back vacuum.
    let lock_waits = "SELECT count(*)::text FROM pg_stat_activity
                 WHERE wait_event_type = 'Lock' AND datname = current_database()";
    assert_eq!(database.query_text(lock_waits).await.as_deref(), Some("0"));

    for outboxd in [&first, &second] {
        outboxd.signal("HUP");
        eventually("outboxd logs that SIGHUP has no effect", async || {
            outboxd.log().contains("Ignoring SIGHUP").then_some(())
        })
        .await;
    }
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(second.stop().await, 0, "{}", second.log());
}
