//! Tests of the status page in the states in which an operator is likely to open it.
//!
//! Each state is produced on real servers. The responses are recorded and rendered in a single
//! browser run at the end. Set `OUTBOXD_TEST_PICTURES=FOLDER` to save screenshots of each state.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use serde_json::{Value, json};

use super::{browse, fact_text, save_screenshots};
use crate::operations::gaps::{lose_event, wait_for_gap, wait_until_no_gap};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::PolledOutbox;
use crate::support::services::{DedicatedKafka, DedicatedPostgres, Services};

const PAGE: &str = include_str!("../../../../src/ops/page/index.html");
const POISON_ID: &str = "00000000-0000-4000-8000-000000000001";

/// Serves a script or the style sheet of the page.
async fn page_file(Path(name): Path<String>) -> Response {
    let content_type = match name.ends_with(".css") {
        true => "text/css",
        false => "text/javascript",
    };
    let path = format!("{}/src/ops/page/{name}", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).expect("a file of the page");
    ([(header::CONTENT_TYPE, content_type)], text).into_response()
}

/// Answers a search with a failure for the connector `test`, and otherwise with two events.
async fn events(Path(name): Path<String>) -> (StatusCode, String) {
    if name == "test" {
        let failure = json!({"message": "<i>down"});
        return (StatusCode::INTERNAL_SERVER_ERROR, failure.to_string());
    }
    let events = json!([{"id": POISON_ID, "state": "pending"}, {"id": "7", "state": "unknown"}]);
    (StatusCode::OK, json!({"events": events}).to_string())
}

async fn overview(outboxd: &Outboxd) -> Value {
    let (_, overview) = outboxd.get("/overview").await;
    serde_json::from_str(&overview).expect("JSON")
}

/// Serves the page with overview data from a callback and returns the address. The callback
/// receives the number of earlier requests since the page was loaded.
async fn serve(respond: impl Fn(usize) -> Option<Value> + Clone + Send + Sync + 'static) -> String {
    let request_count = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&request_count);
    let page = async move || {
        counter.store(0, Ordering::Relaxed);
        Html(PAGE)
    };
    let overview_handler =
        async move || match respond(request_count.fetch_add(1, Ordering::Relaxed)) {
            Some(overview) => {
                let headers = [(header::CONTENT_TYPE, "application/json")];
                (headers, overview.to_string()).into_response()
            }
            // Respond like a proxy whose backend is unavailable.
            None => (StatusCode::BAD_GATEWAY, "Bad Gateway").into_response(),
        };
    let router = Router::new()
        .route("/", get(page))
        .route("/page/{name}", get(page_file))
        .route("/connectors/{name}/events", get(events))
        .route("/overview", get(overview_handler));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("a free port");
    let address = listener.local_addr().expect("a local address").to_string();
    tokio::spawn(async move { axum::serve(listener, router).await });
    address
}

/// The overview recorded in each state, stored as a connector named after that state.
#[derive(Default)]
struct StateSnapshots {
    connectors: Vec<Value>,
    /// The text fragments that the page must show for each state.
    fragments: Vec<(&'static str, Vec<String>)>,
}

impl StateSnapshots {
    /// Waits until the first connector satisfies the predicate, and records its overview.
    async fn capture(
        &mut self,
        state: &'static str,
        outboxd: &Outboxd,
        fragments: &[&str],
        is_reached: impl Fn(&Value) -> bool,
    ) {
        let mut last = Value::Null;
        let mut connector = eventually(&format!("{state}: {fragments:?}"), async || {
            let connector = overview(outboxd).await["connectors"][0].take();
            if connector["headline"] != last {
                last = connector["headline"].clone();
                println!("{state}: {last} {}", connector["reason"]);
            }
            is_reached(&connector).then_some(connector)
        })
        .await;
        connector["connector"] = json!(state);
        self.connectors.push(connector);
        let fragments = fragments.iter().map(|fragment| (*fragment).to_owned());
        self.fragments.push((state, fragments.collect()));
        save_screenshots(&outboxd.wait_for_http_address().await, state);
    }

    /// Renders all snapshots on one page and asserts that each shows its expected text.
    async fn assert_rendered(self, now: Value) {
        let all =
            json!({"version": "", "now": now, "up_seconds": 1, "connectors": self.connectors});
        let address = serve(move |_| Some(all.clone())).await;
        let dom = browse(&address, &["--dump-dom"]);
        for (state, fragments) in &self.fragments {
            let marker = format!("data-connector=\"{state}\"");
            let (_, section) = dom
                .split_once(&marker)
                .expect("the connector is on the page");
            let section = section
                .split("<section")
                .next()
                .expect("the connector's section");
            for fragment in fragments {
                assert!(
                    section.contains(fragment),
                    "{state} lacks '{fragment}': {section}"
                );
            }
            // A hyphen between two spans is part of a long name.
            let values = section.replace("</span>-<span>", "");
            assert!(!values.contains(">-"), "negative size: {section}");
        }
    }
}

fn field_contains(key: &'static str, fragment: &'static str) -> impl Fn(&Value) -> bool {
    move |connector| connector[key].to_string().contains(fragment)
}

/// Writes 5 MB of WAL without events.
async fn write_wal(database: &TestDatabase) {
    for _ in 0..5 {
        let message = "SELECT pg_logical_emit_message(true, 'x', repeat('x', 1000000))";
        database.execute(message).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn page_labels_every_state_correctly() {
    let kafka = DedicatedKafka::borrow();
    let postgres = DedicatedPostgres::start_with(&[
        "max_wal_size=32MB",
        "min_wal_size=32MB",
        "max_slot_wal_keep_size=-1",
    ]);
    let services = Services::shared().with_postgres(&postgres);
    let mut database = TestDatabase::with_outbox(services.with_kafka(&kafka)).await;
    let mut snapshots = StateSnapshots::default();

    // Another session has an open transaction during the first startup.
    let open = database.open_session().await;
    let begin = "CREATE TABLE other (n int); BEGIN; INSERT INTO other VALUES (1)";
    open.batch_execute(begin).await.expect("BEGIN succeeds");
    database
        .execute("CREATE ROLE relay SUPERUSER LOGIN PASSWORD 'postgres'")
        .await;
    let mut setup = Setup::new(&database);
    setup.set("database.user", "relay");
    setup.set("outboxd.ready.max.unacknowledged.ms", "500");
    setup.set("outboxd.on.lost.slot", "wait");
    let outboxd = setup.spawn();
    let fragments = [">not delivering<", "is blocked by", "pg_terminate_backend"];
    snapshots
        .capture(
            "first-start",
            &outboxd,
            &fragments,
            field_contains("reason", "is blocked by"),
        )
        .await;
    open.batch_execute("COMMIT").await.expect("COMMIT succeeds");
    outboxd.wait_until_reading().await;

    let mut second = setup.spawn();
    let is_standby = field_contains("state", "standby");
    snapshots
        .capture("stand-by", &second, &[">stand-by<"], is_standby)
        .await;
    assert_eq!(second.stop().await, 0, "{}", second.log());

    // A lot of WAL is written while another transaction is open.
    open.batch_execute("BEGIN; INSERT INTO other VALUES (2)")
        .await
        .expect("BEGIN succeeds");
    for _ in 0..14 {
        write_wal(&database).await;
    }
    database.wait_until_confirmed().await;
    let fragments = [
        ">retaining WAL<",
        "disk may fill up",
        "xact_start",
        ">no limit<",
    ];
    snapshots
        .capture(
            "disk-filling",
            &outboxd,
            &fragments,
            field_contains("notes", "disk may fill up"),
        )
        .await;
    open.batch_execute("COMMIT").await.expect("COMMIT succeeds");

    kafka.suspend();
    database.insert_event("CLM-1", "{}").await;
    let fragments = [">not delivering<", ", ongoing<"];
    let is_ongoing_outage = |connector: &Value| {
        field_contains("state", "degraded")(connector)
            && connector["interruptions"][0]["now"] == true
    };
    snapshots
        .capture("broker-down", &outboxd, &fragments, is_ongoing_outage)
        .await;
    kafka.resume();
    // Otherwise the slot would be lost as soon as it gets a limit below.
    eventually("the slot has released the WAL", async || {
        database.execute("CHECKPOINT").await;
        database.wait_until_confirmed().await;
        let is_small = "(pg_current_wal_lsn() - restart_lsn < 1000000)";
        (database.slot_column(is_small).await.as_deref() == Some("true")).then_some(())
    })
    .await;

    let publication = &database.name;
    let change = |action: &str| format!("ALTER PUBLICATION {publication} {action} TABLE outbox");
    database.execute(&change("DROP")).await;
    let fragments = [">failed<", "public.outbox", "ADD TABLE"];
    snapshots
        .capture(
            "publication-without-table",
            &outboxd,
            &fragments,
            field_contains("state", "failed"),
        )
        .await;
    database.execute(&change("ADD")).await;
    outboxd.wait_for_ready_status(200).await;

    let sessions = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'";
    database
        .execute(&format!("ALTER ROLE relay PASSWORD 'changed'; {sessions}"))
        .await;
    let fragments = [">not delivering<", "database.password", "ago<", ">was "];
    let is_rejected = |connector: &Value| {
        field_contains("reason", "28P01")(connector) && connector["slot"]["is_old"] == true
    };
    snapshots
        .capture("wrong-password", &outboxd, &fragments, is_rejected)
        .await;
    database
        .execute("ALTER ROLE relay PASSWORD 'postgres'")
        .await;
    outboxd.wait_for_ready_status(200).await;

    postgres.stop("fast");
    let fragments = [
        ">not delivering<",
        "has not reported the slot's state",
        "runbooks/database-unavailable?",
        "ago<",
        ">was ",
    ];
    snapshots
        .capture(
            "postgres-down",
            &outboxd,
            &fragments,
            field_contains("notes", "has not reported"),
        )
        .await;
    // A stale value must not be mistaken for a second reader.
    let active = outboxd.metric("outboxd_slot_active").await;
    assert!(active.is_some_and(f64::is_nan), "{active:?}");
    postgres.restart(&["max_slot_wal_keep_size=64MB", "max_wal_size=32MB"]);
    database.reconnect().await;
    outboxd.wait_for_ready_status(200).await;

    outboxd.send_control("pause").await;
    for _ in 0..6 {
        write_wal(&database).await;
    }
    let fragments = [">paused<", "If another ", "will invalidate the slot"];
    snapshots
        .capture(
            "paused",
            &outboxd,
            &fragments,
            field_contains("notes", "If another "),
        )
        .await;
    eventually("the slot is lost", async || {
        write_wal(&database).await;
        database.execute("SELECT pg_switch_wal(); CHECKPOINT").await;
        (database.slot_column("wal_status").await.as_deref() == Some("lost")).then_some(())
    })
    .await;
    let fragments = [
        ">slot lost<",
        "may be missing",
        "paused; resume with",
        ">invalidated<",
    ];
    snapshots
        .capture(
            "lost-while-paused",
            &outboxd,
            &fragments,
            field_contains("headline", "slot lost"),
        )
        .await;
    outboxd.send_control("resume").await;
    let fragments = [">slot lost<", "--apply --resume", ">invalidated<"];
    snapshots
        .capture(
            "slot-lost",
            &outboxd,
            &fragments,
            field_contains("state", "failed"),
        )
        .await;
    let now = overview(&outboxd).await["now"].take();
    snapshots.assert_rendered(now).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn page_shows_open_gap_as_text_and_row_counts_of_a_polled_table() {
    let (database, _setup, outboxd) = Setup::start_with_one_event().await;
    wait_until_no_gap(&outboxd).await;
    lose_event(&database, "CLM-2").await;
    wait_for_gap(&outboxd, "missing").await;
    let mut response = overview(&outboxd).await;
    // A description can contain names from the database.
    let notes = response["connectors"][0]["notes"].as_array_mut();
    notes.expect("a list of notes").push(json!("<b>x"));
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let polling = polled.instance_setup("single").spawn();
    polling.wait_for_ready_status(200).await;
    let mut polled_connector = eventually("the table has been polled", async || {
        let connector = overview(&polling).await["connectors"][0].take();
        let is_counted = connector["tables"][0]["seen_seconds_ago"].is_number();
        is_counted.then_some(connector)
    })
    .await;
    polled_connector["connector"] = json!("polled");
    let connectors = response["connectors"].as_array_mut();
    connectors.expect("a list").push(polled_connector);
    let address = serve(move |_| Some(response.clone())).await;
    let dom = browse(&address, &["--dump-dom"]);
    let (_, section) = dom.split_once("data-connector=\"polled\"").expect(&dom);
    let section = section.split("<section").next().expect("a section");
    assert!(section.contains("public.<wbr>outbox"), "{section}");
    assert_eq!(fact_text(section, "pending"), "none");
    assert_eq!(fact_text(section, "dead"), "none");
    assert!(!section.contains("data-fact=\"slot\""), "{section}");
    for fragment in [
        "class=\"state bad\">events missing<",
        "<title>✗ outboxd</title>",
        "outboxd audit",
        "href=\"runbooks/gap?connector=test\"",
        "&lt;b&gt;x",
    ] {
        assert!(dom.contains(fragment), "{fragment}: {dom}");
    }
    save_screenshots(&address, "events-missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn page_shows_failed_connector_and_then_unreachable_instance() {
    let databases = [
        TestDatabase::with_outbox(Services::shared()).await,
        TestDatabase::with_outbox(Services::shared()).await,
        TestDatabase::with_outbox(Services::shared()).await,
    ];
    let mut setup = Setup::new(&databases[0]);
    setup.other_connectors = vec![
        ("orders".to_owned(), Setup::new(&databases[1]).connector),
        ("payments".to_owned(), Setup::new(&databases[2]).connector),
    ];
    let outboxd = setup.spawn();
    outboxd.wait_for_ready_status(200).await;
    let poison = format!("INSERT INTO outbox VALUES ('{POISON_ID}', '*', 'CLM-1', 't', '{{}}')");
    databases[1].execute(&poison).await;
    outboxd.wait_for_ready_status(503).await;
    let address = outboxd.wait_for_http_address().await;
    let dom = browse(&address, &["--dump-dom"]);
    assert!(dom.contains("1 of 3 connectors not delivering"), "{dom}");
    assert_eq!(dom.matches(">delivering<").count(), 2, "{dom}");
    assert!(dom.contains("outboxd skip"), "the fix is shown: {dom}");
    assert!(dom.contains(&format!(" · event {POISON_ID}<")), "{dom}");
    assert_eq!(dom.matches(" · backlog ").count(), 3, "{dom}");
    save_screenshots(&address, "one-of-three-failed");

    // A link searches all connectors, although the first one fails.
    let response = overview(&outboxd).await;
    let address = serve(move |_| Some(response.clone())).await;
    let dom = browse(&format!("{address}/#{POISON_ID}"), &["--dump-dom"]);
    for fragment in [
        format!(">orders</td><td>{POISON_ID}</td><td><b>blocking<").as_str(),
        format!(">payments</td><td>{POISON_ID}</td><td><b>pending<").as_str(),
        ">unknown<",
        "Could not search test: &lt;i&gt;down",
    ] {
        assert!(dom.contains(fragment), "{fragment}: {dom}");
    }

    // The instance serves one request from an open page and is then killed.
    let response = overview(&outboxd).await;
    let process = Arc::new(Mutex::new(Some(outboxd)));
    let address = serve(move |earlier_requests| {
        if earlier_requests > 0 {
            process.lock().expect("the mutex is not poisoned").take();
        }
        (earlier_requests == 0).then(|| response.clone())
    })
    .await;
    let dom = browse(&address, &["--dump-dom"]);
    assert_eq!(dom.matches("class=\"state gone\"").count(), 3, "{dom}");
    assert!(!dom.contains(">delivering<"), "{dom}");
    let badge = "class=\"state gone\">no response since ";
    assert_eq!(dom.matches(badge).count(), 3, "{dom}");
    assert!(dom.contains("<title>✗ outboxd</title>"), "{dom}");
    save_screenshots(&address, "outboxd-gone");
}
