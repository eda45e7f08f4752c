//! Backlogs that the server cannot sort by time, and results that start with an empty page.

use serde_json::{Value, json};
use time::{Duration, OffsetDateTime};

use crate::support::cosmos::{MockCosmos, event_document, format_time};

/// A name, the paths without an index, the milliseconds between events, and the value of
/// `CreatedAt` for an event's number and time.
type Case = (
    &'static str,
    &'static [&'static str],
    i64,
    fn(usize, OffsetDateTime) -> Value,
);

const CASES: [Case; 8] = [
    ("trimmed", &[], 100, |_, time| format_time(time, 0)),
    ("dense", &[], 20, |_, time| format_time(time, 0)),
    ("summer", &[], 1000, |n, time| {
        format_time(time, if n < 40 { 2 } else { 1 })
    }),
    // As text, this event is neither the first nor the last.
    ("stray", &[], 600_000, |n, time| {
        format_time(time, i8::from(n == 30))
    }),
    ("mixed", &[], 1000, |n, time| match n % 2 {
        0 => format_time(time, 0),
        _ => json!(time.unix_timestamp()),
    }),
    ("unindexed", &["/CreatedAt"], 20, |_, time| {
        format_time(time, 0)
    }),
    ("equal", &[], 0, |_, time| format_time(time, 0)),
    ("untimed", &["/*"], 0, |_, _| Value::Null),
];

/// In each case, 80 events of one key exceed a page of 8 and a buffer of 20.
#[tokio::test(flavor = "multi_thread")]
async fn backlog_is_in_time_order_whatever_the_server_can_sort() {
    let cosmos = MockCosmos::start(1, &[]);
    let start = OffsetDateTime::from_unix_timestamp(1_765_965_600).unwrap();
    for (name, excluded, step, created) in CASES {
        let event = |number: usize| {
            let time = start + Duration::milliseconds(step * number as i64);
            let mut event = event_document("ORD-1", "OrderChanged", "{}");
            event["id"] = json!(format!("{name}-{number:02}."));
            (event["Type"], event["CreatedAt"]) = (json!(name), created(number, time));
            event
        };
        let mut events: Vec<Value> = (0..80).map(event).collect();
        let ids: Vec<String> = events
            .iter()
            .map(|it| it["id"].as_str().unwrap().to_owned())
            .collect();
        if step > 0 {
            fastrand::Rng::with_seed(1).shuffle(&mut events);
        }
        cosmos.insert_documents(&events).await;
        cosmos.send_control("clock", json!({"advance": 2})).await;
        let indexing = json!({"excluded": excluded, "empty_pages": true});
        cosmos.send_control("indexing", indexing).await;
        let mut setup = cosmos.connector_setup();
        setup.use_small_limits();
        setup.set("outboxd.sink.type", "stdout");
        setup.set("max.queue.size", "8");
        setup.set("outboxd.cosmos.events", &format!("Type={name}"));
        if name == "untimed" {
            setup.set("outboxd.poll.column.created", "_ts");
        }
        let mut outboxd = setup.spawn();
        cosmos.wait_until_published().await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        let replay = setup.run_command("replay", &["--aggregate", "ORD-1", "--apply"]);
        for output in [outboxd.stdout(), replay.stdout] {
            let sent = output.lines().filter(|line| line.contains("headers="));
            let sent = sent.filter_map(|line| ids.iter().find(|id| line.contains(*id)));
            assert_eq!(
                Vec::from_iter(sent),
                Vec::from_iter(&ids),
                "{name}: {output}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn age_of_backlog_is_found_after_empty_pages_and_dead_events() {
    let cosmos = MockCosmos::start(1, &[]);
    let event = |number| {
        let mut event = event_document(&format!("ORD-{number}"), "OrderChanged", "{}");
        let age = Duration::minutes(if number < 25 { 600 } else { 20 });
        event["CreatedAt"] = format_time(OffsetDateTime::now_utc() - age, 0);
        event["Attempts"] = json!(if number < 25 { 10 } else { 0 });
        event
    };
    cosmos
        .insert_documents(&Vec::from_iter((0..50).map(event)))
        .await;
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.sink.type", "stdout");
    for excluded in [&[][..], &["/CreatedAt"], &["/*"]] {
        let indexing = json!({"excluded": excluded, "empty_pages": true});
        cosmos.send_control("indexing", indexing).await;
        let output = setup.run_command("status", &["--json"]);
        let (_, rest) = output
            .stdout
            .split_once("\"oldest_pending_seconds\":")
            .expect("an age");
        let age = rest
            .split([',', '}'])
            .next()
            .unwrap()
            .trim()
            .parse::<f64>()
            .unwrap();
        assert!((1190.0..30_000.0).contains(&age), "{excluded:?}: {output}");
    }
}
