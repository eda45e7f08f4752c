//! A second instance stands by, and takes the slot over as soon as the server has noticed that the first
//! one is gone.
//!
//! `make take-over ROUNDS=20` lets them take turns so often, and prints the time without delivery.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio_util::sync::CancellationToken;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::{Direction, Fault, Proxy};
use crate::support::services::Services;
use crate::support::topic::{self, Record};
use crate::support::{eventually, first_copies};

/// How the instance ends that delivers.
#[derive(Debug, Clone, Copy)]
enum End {
    Stopped,
    Killed,
    /// Nothing passes any more between its host and the database.
    CutOff,
}

/// By which the server notices that a host is gone.
const WAL_SENDER_TIMEOUT: &str = "2s";
/// Between two events.
const PACE: Duration = Duration::from_millis(5);

/// Between these times, in milliseconds since 1970, one instance ended and another one took over.
struct HandOver {
    from: i64,
    to: i64,
}

/// What the topic shows of one.
struct Seen {
    without_delivery: i64,
    repeats: usize,
}

struct Instance {
    proxy: Proxy,
    outboxd: Outboxd,
}

impl Instance {
    async fn start(database: &TestDatabase, role: &str) -> Self {
        let proxy = Proxy::to_postgres(database.services.pg_port).await;
        let mut setup = Setup::of(database);
        setup.database_behind(&proxy);
        setup.set("database.user", role);
        let outboxd = setup.spawn();
        Self { proxy, outboxd }
    }

    async fn becomes(&self, metric: &str) {
        eventually(&format!("{metric} is 1"), async || {
            (self.outboxd.metric(metric).await == Some(1.0)).then_some(())
        })
        .await;
    }
}

fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(since.expect("after 1970").as_millis()).expect("before the end of time")
}

/// Writes events of one key until it is told to end; their ids.
async fn write(database: &TestDatabase, end: CancellationToken) -> Vec<String> {
    let mut written = Vec::new();
    let mut pace = tokio::time::interval(PACE);
    while !end.is_cancelled() {
        pace.tick().await;
        written.push(database.event("CLM-1", "{}").await.to_string());
    }
    written
}

async fn hand_over(
    database: &TestDatabase,
    role: &str,
    active: &mut Instance,
    end: End,
) -> HandOver {
    let mut next = Instance::start(database, role).await;
    next.becomes("outboxd_standby").await;
    let from = now();
    match end {
        End::Stopped => assert_eq!(active.outboxd.stop().await, 0),
        End::Killed => active.outboxd.kill(),
        End::CutOff => active.proxy.set(Fault::Stalled(Direction::Both)),
    }
    next.becomes("outboxd_ready").await;
    database.all_confirmed().await;
    let hand_over = HandOver { from, to: now() };
    // It had nothing to complain of, and nobody was to be woken for it.
    assert_eq!(next.outboxd.serious_complaints(), [""; 0]);
    std::mem::swap(active, &mut next);
    next.outboxd.kill();
    hand_over
}

/// What came of a hand-over, by the broker's clock.
fn seen(records: &[Record], hand_over: &HandOver) -> Seen {
    let at = |record: &Record| record.timestamp.expect("the broker's time");
    let within = |time: i64| (hand_over.from..=hand_over.to).contains(&time);
    let gaps = records.windows(2).filter_map(|pair| {
        let (before, after) = (at(&pair[0]), at(&pair[1]));
        (within(before) || within(after)).then_some(after - before)
    });
    let (before, during): (Vec<_>, Vec<_>) = records
        .iter()
        .filter(|record| at(record) <= hand_over.to)
        .partition(|record| at(record) < hand_over.from);
    let known = first_copies(before.iter().map(|record| record.id())).len();
    let all = before.iter().chain(&during).map(|record| record.id());
    Seen {
        without_delivery: gaps.max().unwrap_or_default(),
        repeats: during.len() - (first_copies(all).len() - known),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_one_that_stands_by_goes_on_however_the_other_ends() {
    let rounds = std::env::var("OUTBOXD_TEST_ROUNDS").ok();
    let rounds = rounds.map_or(1, |rounds| rounds.parse().expect("ROUNDS is a number"));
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
    let by_the_broker = [("message.timestamp.type", "LogAppendTime")];
    topic::create_set(kafka, &topic, 1, &by_the_broker).await;
    let mut active = Instance::start(&database, &role).await;
    active.becomes("outboxd_ready").await;

    let end = CancellationToken::new();
    let switching = async {
        let mut all = Vec::new();
        for kind in [End::Stopped, End::Killed, End::CutOff] {
            for _ in 0..rounds {
                all.push((kind, hand_over(&database, &role, &mut active, kind).await));
            }
        }
        end.cancel();
        all
    };
    let (written, hand_overs) = tokio::join!(write(&database, end.clone()), switching);
    database.all_confirmed().await;

    let records = topic::read_all(kafka, &topic);
    let delivered: Vec<String> = records.iter().map(Record::id).collect();
    assert!(first_copies(delivered) == written, "all of them, in order");
    for of_a_kind in hand_overs.chunks(rounds) {
        let kind = of_a_kind[0].0;
        let seen: Vec<Seen> = of_a_kind
            .iter()
            .map(|(_, hand_over)| seen(&records, hand_over))
            .collect();
        let mut gaps: Vec<i64> = seen.iter().map(|one| one.without_delivery).collect();
        gaps.sort_unstable();
        let repeats: usize = seen.iter().map(|one| one.repeats).sum();
        println!(
            "{kind:?}, {rounds} times: without delivery for {} ms (median), {} ms (worst); {repeats} events repeated",
            gaps[gaps.len() / 2],
            gaps[gaps.len() - 1],
        );
        if matches!(kind, End::Stopped) {
            assert_eq!(repeats, 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_shows_the_other_and_a_hangup_ends_neither() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let first = Setup::of(&database).start().await;
    let setup = Setup::of(&database);
    let mut second = setup.spawn();
    second.says("waiting until it is free").await;
    let overview = async |outboxd: &Outboxd| {
        let (_, overview) = outboxd.get("/overview").await;
        let overview: serde_json::Value = serde_json::from_str(&overview).expect("JSON");
        overview["connectors"][0].clone()
    };
    let notes = eventually("the first knows of the second", async || {
        let notes = overview(&first).await["notes"].to_string();
        notes.contains("stands by").then_some(notes)
    })
    .await;
    assert!(
        notes.contains("at 127.0.0.1") || notes.contains("at ::1"),
        "{notes}"
    );
    let standing = overview(&second).await;
    assert_eq!(standing["headline"], "stand-by", "{standing}");
    let reason = standing["reason"].as_str().expect("who reads");
    assert!(reason.contains("another outboxd at "), "{reason}");

    let asked = |path: &'static str| second.get(path);
    assert_eq!(asked("/health/ready").await.0, 503);
    assert_eq!(asked("/health/ready?standbyok=true").await.0, 200);
    assert_eq!(
        second.metric(r#"outboxd_errors_total,class="retry""#).await,
        Some(0.0)
    );
    // Whoever waits in the middle of a statement keeps vacuum from its work.
    let waits = "SELECT count(*)::text FROM pg_stat_activity
                 WHERE wait_event_type = 'Lock' AND datname = current_database()";
    assert_eq!(database.ask(waits).await.as_deref(), Some("0"));

    for outboxd in [&first, &second] {
        outboxd.signal("HUP");
        eventually("it says what that is for", async || {
            outboxd
                .log()
                .contains("SIGHUP changes nothing")
                .then_some(())
        })
        .await;
    }
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    assert_eq!(second.stop().await, 0, "{}", second.log());
}
