//! The page in the states in which somebody looks at it: each brought about on real servers, and what
//! outboxd answered in it shown by one browser at the end.
//!
//! `OUTBOXD_TEST_PICTURES=FOLDER` takes a picture of each as it comes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse as _};
use axum::routing::get;
use serde_json::{Value, json};

use super::{browse, picture};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{OwnKafka, OwnPostgres, Services};

const PAGE: &str = include_str!("../../../../src/ops/page.html");

async fn overview(outboxd: &Outboxd) -> Value {
    let (_, overview) = outboxd.get("/overview").await;
    serde_json::from_str(&overview).expect("JSON")
}

/// Serves the page with what `answer` gives for its data, which is told how often this page has asked
/// before; where.
async fn serve(answer: impl Fn(usize) -> Option<Value> + Clone + Send + Sync + 'static) -> String {
    let asked = Arc::new(AtomicUsize::new(0));
    let opened = Arc::clone(&asked);
    let page = async move || {
        opened.store(0, Ordering::Relaxed);
        Html(PAGE)
    };
    let answered = async move || match answer(asked.fetch_add(1, Ordering::Relaxed)) {
        Some(overview) => {
            let kind = [(header::CONTENT_TYPE, "application/json")];
            (kind, overview.to_string()).into_response()
        }
        // As a proxy says it whose server is gone.
        None => (StatusCode::BAD_GATEWAY, "Bad Gateway").into_response(),
    };
    let router = Router::new()
        .route("/", get(page))
        .route("/overview", get(answered));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("a free port");
    let address = listener.local_addr().expect("its number").to_string();
    tokio::spawn(async move { axum::serve(listener, router).await });
    address
}

/// What outboxd answered in each state, as a connector of that name.
#[derive(Default)]
struct Album {
    connectors: Vec<Value>,
    /// Words that the page has to show of each.
    words: Vec<(&'static str, Vec<String>)>,
}

impl Album {
    /// Waits until the first connector is as `is_there` says, and keeps it.
    async fn take(
        &mut self,
        state: &'static str,
        outboxd: &Outboxd,
        words: &[&str],
        is_there: impl Fn(&Value) -> bool,
    ) {
        let mut last = Value::Null;
        let mut connector = eventually(&format!("{state}: {words:?}"), async || {
            let connector = overview(outboxd).await["connectors"][0].take();
            if connector["headline"] != last {
                last = connector["headline"].clone();
                println!("{state}: {last} {}", connector["reason"]);
            }
            is_there(&connector).then_some(connector)
        })
        .await;
        connector["connector"] = json!(state);
        self.connectors.push(connector);
        let words = words.iter().map(|word| (*word).to_owned());
        self.words.push((state, words.collect()));
        picture(&outboxd.listens_at().await, state);
    }

    /// Shows all of them in one page.
    async fn show(self, now: Value) {
        let all =
            json!({"version": "", "now": now, "up_seconds": 1, "connectors": self.connectors});
        let address = serve(move |_| Some(all.clone())).await;
        let dom = browse(&address, &["--dump-dom"]);
        for (state, words) in &self.words {
            let begin = format!("data-connector=\"{state}\"");
            let (_, section) = dom.split_once(&begin).expect("it is on the page");
            let section = section.split("<section").next().expect("its part");
            for word in words {
                assert!(section.contains(word), "{state} lacks '{word}': {section}");
            }
            assert!(!section.contains(">-"), "a size below nothing: {section}");
        }
    }
}

fn says(key: &'static str, word: &'static str) -> impl Fn(&Value) -> bool {
    move |connector| connector[key].to_string().contains(word)
}

/// Five megabytes of log that no event is in.
async fn write_log(database: &TestDatabase) {
    for _ in 0..5 {
        let message = "SELECT pg_logical_emit_message(true, 'x', repeat('x', 1000000))";
        database.execute(message).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_state_is_called_what_it_is() {
    let kafka = OwnKafka::start_to_halt();
    let postgres = OwnPostgres::start_with(&[
        "max_wal_size=32MB",
        "min_wal_size=32MB",
        "max_slot_wal_keep_size=-1",
    ]);
    let services = Services::shared().with_postgres(&postgres);
    let mut database = TestDatabase::with_outbox(services.with_kafka(&kafka)).await;
    let mut album = Album::default();

    // Somebody has a transaction open when it starts for the first time.
    let open = database.session().await;
    let begin = "CREATE TABLE other (n int); BEGIN; INSERT INTO other VALUES (1)";
    open.batch_execute(begin).await.expect("it begins");
    database
        .execute("CREATE ROLE relay SUPERUSER LOGIN PASSWORD 'postgres'")
        .await;
    let mut setup = Setup::of(&database);
    setup.set("database.user", "relay");
    setup.set("outboxd.ready.max.unacknowledged.ms", "500");
    let mut outboxd = setup.spawn();
    let words = [">not delivering<", "waits for", "pg_terminate_backend"];
    album
        .take("first-start", &outboxd, &words, says("reason", "waits for"))
        .await;
    open.batch_execute("COMMIT").await.expect("it ends");
    outboxd.says("Streaming ").await;

    let mut second = setup.spawn();
    let stands_by = says("state", "standby");
    album
        .take("stand-by", &second, &[">stand-by<"], stands_by)
        .await;
    assert_eq!(second.stop().await, 0, "{}", second.log());

    // A transaction is open again, and much is written meanwhile.
    open.batch_execute("BEGIN; INSERT INTO other VALUES (2)")
        .await
        .expect("it begins");
    for _ in 0..14 {
        write_log(&database).await;
    }
    database.all_confirmed().await;
    let words = [">delivering<", "disk can fill", "xact_start", ">no limit<"];
    album
        .take(
            "disk-filling",
            &outboxd,
            &words,
            says("notes", "disk can fill"),
        )
        .await;
    open.batch_execute("COMMIT").await.expect("it ends");

    kafka.halt();
    database.event("CLM-1", "{}").await;
    let words = [">not delivering<", ", still<"];
    let is_long = |connector: &Value| {
        says("state", "degraded")(connector) && connector["interruptions"][0]["now"] == true
    };
    album.take("broker-down", &outboxd, &words, is_long).await;
    kafka.go_on();
    database.all_confirmed().await;

    let publication = &database.name;
    let change = |what: &str| format!("ALTER PUBLICATION {publication} {what} TABLE outbox");
    database.execute(&change("DROP")).await;
    let words = [">failed<", "public.outbox", "ADD TABLE"];
    album
        .take(
            "publication-without-table",
            &outboxd,
            &words,
            says("state", "failed"),
        )
        .await;
    database.execute(&change("ADD")).await;
    outboxd.ready_becomes(200).await;

    let sessions = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'";
    database
        .execute(&format!("ALTER ROLE relay PASSWORD 'changed'; {sessions}"))
        .await;
    let words = [">not delivering<", "database.password", "ago<", ">was "];
    let is_refused = |connector: &Value| {
        says("reason", "28P01")(connector) && connector["slot"]["is_old"] == true
    };
    album
        .take("wrong-password", &outboxd, &words, is_refused)
        .await;
    database
        .execute("ALTER ROLE relay PASSWORD 'postgres'")
        .await;
    outboxd.ready_becomes(200).await;

    postgres.stop("fast");
    let words = [">not delivering<", "has not said anything", "ago<", ">was "];
    album
        .take(
            "postgres-down",
            &outboxd,
            &words,
            says("notes", "has not said"),
        )
        .await;
    // Nobody may take that for a second reader.
    let active = outboxd.metric("outboxd_slot_active").await;
    assert!(active.is_some_and(f64::is_nan), "{active:?}");
    postgres.start_again(&["max_slot_wal_keep_size=64MB", "max_wal_size=32MB"]);
    database.reconnect().await;
    outboxd.ready_becomes(200).await;

    outboxd.order("pause").await;
    for _ in 0..6 {
        write_log(&database).await;
    }
    let words = [">paused<", "After ", "gives the slot up"];
    album
        .take("paused", &outboxd, &words, says("notes", "After "))
        .await;
    eventually("the slot is lost", async || {
        write_log(&database).await;
        database.execute("SELECT pg_switch_wal(); CHECKPOINT").await;
        (database.slot("wal_status").await.as_deref() == Some("lost")).then_some(())
    })
    .await;
    let words = [
        ">slot lost<",
        "may be missing",
        "it is paused",
        ">it is lost<",
    ];
    album
        .take(
            "lost-while-paused",
            &outboxd,
            &words,
            says("headline", "slot lost"),
        )
        .await;
    outboxd.order("resume").await;
    let words = [">slot lost<", "pg_drop_replication_slot", ">it is lost<"];
    album
        .take("slot-lost", &outboxd, &words, says("state", "failed"))
        .await;
    let now = overview(&outboxd).await["now"].take();
    album.show(now).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_three_fails_and_then_all_are_gone() {
    let databases = [
        TestDatabase::with_outbox(Services::shared()).await,
        TestDatabase::with_outbox(Services::shared()).await,
        TestDatabase::with_outbox(Services::shared()).await,
    ];
    let mut setup = Setup::of(&databases[0]);
    setup.others = vec![
        ("orders".to_owned(), Setup::of(&databases[1]).connector),
        ("payments".to_owned(), Setup::of(&databases[2]).connector),
    ];
    let outboxd = setup.spawn();
    outboxd.ready_becomes(200).await;
    let poison = "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-1', 't', '{}')";
    databases[1].execute(poison).await;
    outboxd.ready_becomes(503).await;
    let address = outboxd.listens_at().await;
    let dom = browse(&address, &["--dump-dom"]);
    assert!(dom.contains("1 of 3 connectors not delivering"), "{dom}");
    assert_eq!(dom.matches(">delivering<").count(), 2, "{dom}");
    assert!(dom.contains("outboxd skip"), "the remedy is shown: {dom}");
    picture(&address, "one-of-three-failed");

    // It answers an open page once, and is killed.
    let answer = overview(&outboxd).await;
    let process = Arc::new(Mutex::new(Some(outboxd)));
    let address = serve(move |before| {
        if before > 0 {
            process.lock().expect("nobody panics").take();
        }
        (before == 0).then(|| answer.clone())
    })
    .await;
    let dom = browse(&address, &["--dump-dom"]);
    assert_eq!(dom.matches("class=\"state gone\"").count(), 3, "{dom}");
    assert!(!dom.contains(">delivering<"), "{dom}");
    let said = dom.contains("no answer since") && dom.contains("✗ outboxd");
    assert!(said, "{dom}");
    picture(&address, "outboxd-gone");
}
