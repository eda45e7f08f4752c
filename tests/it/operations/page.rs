//! The status page, as a browser shows it.

mod states;

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::Polled;
use crate::support::services::{OwnKafka, OwnPostgres, Services, scratch};
use crate::support::{eventually, topic};

/// What a headless Chromium makes of the page; a picture of it too, where that is asked for.
fn browse(address: &str, more: &[&str]) -> String {
    let profile = scratch("chromium");
    let mut command = Command::new("chromium");
    // Root has to do without Chromium's sandbox, and nobody else should.
    if std::fs::metadata("/proc/self").expect("/proc").uid() == 0 {
        command.arg("--no-sandbox");
    }
    let output = command
        .args(["--headless=new", "--disable-gpu", "--hide-scrollbars"])
        .args(["--disable-dev-shm-usage", "--virtual-time-budget=3000"])
        // Nothing but our page is asked for.
        .args(["--no-first-run", "--disable-background-networking"])
        .args(["--disable-component-update", "--disable-sync"])
        .arg(format!("--user-data-dir={}", profile.display()))
        .args(more)
        .arg(format!("http://{address}"))
        .output()
        .expect("Chromium runs; dev/install brings it");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    String::from_utf8(output.stdout).expect("text")
}

/// The page's own text of a fact.
fn fact(dom: &str, name: &str) -> String {
    let (_, rest) = dom
        .split_once(&format!("data-fact=\"{name}\">"))
        .unwrap_or_else(|| panic!("{name} is not on the page: {dom}"));
    rest.split('<').next().unwrap().to_owned()
}

/// Pictures of how it looks, which are kept where `OUTBOXD_TEST_PICTURES` says.
fn picture(outboxd_address: &str, name: &str) {
    let Ok(folder) = std::env::var("OUTBOXD_TEST_PICTURES") else {
        return;
    };
    for (scheme, setting) in [("light", "1"), ("dark", "0")] {
        for (size, window) in [("desk", "1280,1100"), ("phone", "390,2200")] {
            let file = PathBuf::from(&folder).join(format!("{name}-{scheme}-{size}.png"));
            browse(
                outboxd_address,
                &[
                    &format!("--screenshot={}", file.display()),
                    &format!("--window-size={window}"),
                    &format!("--blink-settings=preferredColorScheme={setting}"),
                ],
            );
        }
    }
}

async fn metric(outboxd: &Outboxd, series: &str) -> u64 {
    outboxd.metric(series).await.expect(series) as u64
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_shows_what_the_metrics_say_and_why_it_failed() {
    let kafka = OwnKafka::start_with(&["--prop", "auto.create.topics.enable=false"]);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let events = format!("{}.claim.events", database.name);
    topic::create(&kafka.address(), &events, 1).await;
    let outboxd = Setup::of(&database).start().await;
    let address = outboxd.http_address().expect("it listens");
    let event = database.event("CLM-0", "{}").await;
    for number in 1..1234 {
        database.event(&format!("CLM-{number}"), "{}").await;
    }
    database.all_confirmed().await;
    // The first points of the trend.
    eventually("a point is drawn", async || {
        let (_, overview) = outboxd.get("/overview").await;
        let overview: serde_json::Value = serde_json::from_str(&overview).expect("JSON");
        let trend = overview["connectors"][0]["trend"].as_array().cloned()?;
        (trend.len() >= 2).then_some(())
    })
    .await;
    // A link to an event.
    let dom = browse(&format!("{address}/#{event}"), &["--dump-dom"]);
    let place = format!("{events}, partition 0, offset 0");
    assert!(dom.contains(&place), "{dom}");
    let delivered = format!(r#"outboxd_events_delivered_total,topic="{events}""#);
    assert_eq!(metric(&outboxd, &delivered).await, 1234);
    assert_eq!(fact(&dom, "events"), "1,234");
    assert_eq!(fact(&dom, "in-flight"), "0 of 8,192");
    assert_eq!(metric(&outboxd, "outboxd_slot_active").await, 1);
    assert_eq!(fact(&dom, "slot"), "active, reserved");
    assert!(
        dom.contains(&events) && dom.contains(">delivering<"),
        "{dom}"
    );
    assert!(dom.contains("✓ outboxd"), "the title says it too");
    // Drawn, and nothing from elsewhere.
    assert_eq!(dom.matches("<figure").count(), 3, "{dom}");
    assert!(!dom.contains("https://"), "{dom}");
    picture(&address, "healthy");

    database
        .execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), '<b>x', 'CLM-1', 'T', '{}')",
        )
        .await;
    outboxd.ready_becomes(503).await;
    let dom = eventually("the page shows the failure", async || {
        let dom = browse(&address, &["--dump-dom"]);
        dom.contains(">failed<").then_some(dom)
    })
    .await;
    assert!(dom.contains("✗ outboxd"), "{dom}");
    assert!(dom.contains("outboxd skip"), "the remedy is shown: {dom}");
    assert!(
        !dom.contains("<b>x"),
        "what comes from outside is text: {dom}"
    );
    assert_eq!(metric(&outboxd, "outboxd_ready").await, 0);
    picture(&address, "failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_polled_table_has_rows_instead_of_a_slot() {
    let polled = Polled::outbox(Services::shared()).await;
    let outboxd = polled.instance("single").spawn();
    let address = outboxd.listens_at().await;
    let dom = eventually("the table was looked at", async || {
        let dom = browse(&address, &["--dump-dom"]);
        dom.contains("public.outbox: waiting").then_some(dom)
    })
    .await;
    assert_eq!(fact(&dom, "pending"), "none");
    assert_eq!(fact(&dom, "dead"), "none");
    assert!(!dom.contains("data-fact=\"slot\""), "{dom}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_polled_table_that_is_locked_or_paused_is_not_delivered() {
    // Nobody can make a slot on a server while a table is locked there.
    let postgres = OwnPostgres::start();
    let polled = Polled::outbox(Services::shared().with_postgres(&postgres)).await;
    let outboxd = polled.instance("single").spawn();
    outboxd.ready_becomes(200).await;
    polled.database.execute("BEGIN; LOCK outbox").await;
    let said = outboxd.ready_becomes(503).await;
    assert!(
        said.contains("locked") && said.contains("polling-behind"),
        "{said}"
    );
    polled.database.execute("COMMIT").await;
    outboxd.ready_becomes(200).await;
    outboxd.order("pause").await;
    eventually("it is paused", async || {
        let (_, said) = outboxd.get("/health/ready").await;
        said.contains("polling-behind").then_some(())
    })
    .await;
    let lag = outboxd
        .metric(r#"outbox_lag_seconds,table="public.outbox""#)
        .await;
    assert!(lag.is_some_and(f64::is_nan), "{lag:?}");
}
