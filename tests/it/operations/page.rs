//! Tests of the status page as rendered by a browser.

mod states;

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::PolledOutbox;
use crate::support::services::{
    DedicatedKafka, DedicatedPostgres, Services, scratch_dir, tool_path,
};
use crate::support::{eventually, topic};

/// Loads the page in headless Chromium with extra arguments and returns Chromium's stdout.
fn browse(address: &str, arguments: &[&str]) -> String {
    let profile = scratch_dir("chromium");
    let mut command = Command::new(tool_path("chromium"));
    // Chromium's sandbox does not work as root. Keep it enabled for other users.
    if std::fs::metadata("/proc/self").expect("/proc").uid() == 0 {
        command.arg("--no-sandbox");
    }
    let output = command
        .args(["--headless=new", "--disable-gpu", "--hide-scrollbars"])
        .args(["--disable-dev-shm-usage", "--virtual-time-budget=3000"])
        // Suppress all requests other than those for the page.
        .args(["--no-first-run", "--disable-background-networking"])
        .args(["--disable-component-update", "--disable-sync"])
        .arg(format!("--user-data-dir={}", profile.display()))
        .args(arguments)
        .arg(format!("http://{address}"))
        .output()
        .expect("run Chromium");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

/// Returns the text of the element with the given `data-fact` attribute.
fn fact_text(dom: &str, name: &str) -> String {
    let (_, rest) = dom
        .split_once(&format!("data-fact=\"{name}\">"))
        .unwrap_or_else(|| panic!("{name} is not on the page: {dom}"));
    rest.split('<').next().unwrap().to_owned()
}

/// Saves screenshots to the directory in `OUTBOXD_TEST_PICTURES`, if that variable is set.
fn save_screenshots(outboxd_address: &str, name: &str) {
    let Ok(directory) = std::env::var("OUTBOXD_TEST_PICTURES") else {
        return;
    };
    for (scheme, setting) in [("light", "1"), ("dark", "0")] {
        for (size, window) in [("desk", "1280,1100"), ("phone", "390,2200")] {
            let file = PathBuf::from(&directory).join(format!("{name}-{scheme}-{size}.png"));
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
async fn page_matches_metrics_and_shows_failure_reason() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let events = format!("{}.claim.events", database.name);
    topic::create(&kafka.address(), &events, 1).await;
    let outboxd = Setup::new(&database).start().await;
    let address = outboxd
        .http_address()
        .expect("the HTTP server is listening");
    let event = database.insert_event("CLM-0", "{}").await;
    database
        .execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), 'claim', n, 'T', '{}' FROM generate_series(1, 1233) n",
        )
        .await;
    database.wait_until_confirmed().await;
    // Wait for the first data points of the trend.
    eventually("the trend has two points", async || {
        let (_, overview) = outboxd.get("/overview").await;
        let overview: serde_json::Value = serde_json::from_str(&overview).expect("JSON");
        let trend = overview["connectors"][0]["trend"].as_array().cloned()?;
        (trend.len() >= 2).then_some(())
    })
    .await;
    // Open a link to an event.
    let dom = browse(&format!("{address}/#{event}"), &["--dump-dom"]);
    let location = format!("{events}, partition 0, offset 0");
    assert!(dom.contains(&location), "{dom}");
    let delivered = format!(r#"outboxd_events_delivered_total,topic="{events}""#);
    assert_eq!(metric(&outboxd, &delivered).await, 1234);
    assert_eq!(fact_text(&dom, "events"), "1,234");
    assert_eq!(fact_text(&dom, "in-flight"), "0 of 8,192");
    assert_eq!(metric(&outboxd, "outboxd_slot_active").await, 1);
    assert_eq!(fact_text(&dom, "slot"), "active, reserved");
    assert!(
        dom.contains(&events) && dom.contains(">delivering<"),
        "{dom}"
    );
    assert!(
        dom.contains("<title>✓ outboxd</title>"),
        "the title shows the status"
    );
    // The charts are drawn, and no external resources are referenced.
    assert_eq!(dom.matches("<figure").count(), 3, "{dom}");
    assert!(dom.contains(">0 ms<") && dom.contains(">now<"), "{dom}");
    assert!(!dom.contains("https://"), "{dom}");
    save_screenshots(&address, "healthy");

    database
        .execute(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), '<b>x', 'CLM-1', 'T', '{}')",
        )
        .await;
    outboxd.wait_for_ready_status(503).await;
    let dom = eventually("the page shows the failure", async || {
        let dom = browse(&address, &["--dump-dom"]);
        dom.contains(">failed<").then_some(dom)
    })
    .await;
    assert!(dom.contains("<title>✗ outboxd</title>"), "{dom}");
    let fixes = dom.matches("outboxd skip").count();
    assert_eq!(fixes, 1, "the fix is shown once: {dom}");
    assert!(!dom.contains("<b>x"), "untrusted input is escaped: {dom}");
    assert_eq!(metric(&outboxd, "outboxd_ready").await, 0);
    save_screenshots(&address, "failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_or_paused_polled_table_is_not_ready() {
    // Use a separate server, because the table lock would block slot creation in other tests.
    let postgres = DedicatedPostgres::start();
    let polled = PolledOutbox::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let outboxd = polled.instance_setup("single").spawn();
    outboxd.wait_for_ready_status(200).await;
    polled.database.execute("BEGIN; LOCK outbox").await;
    let body = outboxd.wait_for_ready_status(503).await;
    assert!(
        body.contains("locked") && body.contains("behind#polling-is-lagging"),
        "{body}"
    );
    polled.database.execute("COMMIT").await;
    outboxd.wait_for_ready_status(200).await;
    outboxd.send_control("pause").await;
    eventually("the instance is paused", async || {
        let (_, body) = outboxd.get("/health/ready").await;
        body.contains("behind#polling-is-lagging").then_some(())
    })
    .await;
    let lag = outboxd
        .metric(r#"outbox_lag_seconds,table="public.outbox""#)
        .await;
    assert!(lag.is_some_and(f64::is_nan), "{lag:?}");
}
