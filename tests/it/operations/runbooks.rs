//! Every command of the runbooks, run as it stands there in the trouble it is for.

mod brokers;
mod slots;
mod tables;

use crate::support::connect::Connect;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::runbook::Runbook;
use crate::support::services::{OwnKafka, Services, scratch};
use crate::support::topic::{self, Record};

const READY: &str = r#"{"ok":true,"connectors""#;

/// A connector whose file names its broker too, as the runbooks take for granted.
fn setup(database: &TestDatabase) -> Setup {
    Setup::of(database).with_own_kafka()
}

fn keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    records.iter().map(Record::key_text).collect()
}

/// Waits until it delivers, as whoever follows a runbook does before looking whether it worked.
async fn delivers(outboxd: &Outboxd, database: &TestDatabase) {
    outboxd.ready_becomes(200).await;
    database.all_confirmed().await;
}

/// Waits until it reads for the second time, after `/restart`.
async fn takes_up_anew(outboxd: &Outboxd) {
    eventually("it starts again", async || {
        (outboxd.log().matches("Streaming ").count() >= 2).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_minute_and_a_restart() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    delivers(&outboxd, &database).await;
    let mut first = Runbook::open("README", &database, &setup);
    first.about(&outboxd).await;
    let seen = [READY, "read by         outboxd", "errors: 0"];
    first.follow_and_see("/health/ready", &seen);
    first.ends();

    let mut runbook = Runbook::open("restart", &database, &setup);
    runbook.about(&outboxd).await;
    runbook.follow_and_see("outboxd check", &["errors: 0"]);
    let (code, page) = outboxd.get("/runbooks/restart?connector=test").await;
    let address = outboxd.listens_at().await;
    let filled = format!("http://{address}/connectors/test/restart");
    assert!(code == 200 && page.contains(&filled), "{page}");
    runbook.follow("kill -TERM");
    assert_eq!(outboxd.exit_code().await, 0);
    let outboxd = setup.start().await;
    runbook.about(&outboxd).await;
    runbook.follow("/restart");
    takes_up_anew(&outboxd).await;
    database.event("CLM-2", "{}").await;
    delivers(&outboxd, &database).await;
    runbook.follow_and_see("outboxd health", &["read by         outboxd"]);
    runbook.ends();
    assert_eq!(keys(&database), ["CLM-1", "CLM-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn late_events() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    delivers(&outboxd, &database).await;
    let mut runbook = Runbook::open("behind", &database, &setup);
    runbook.about(&outboxd).await;
    let parts = ["commit_to_decoded", "enqueued_to_acknowledged", "in_flight"];
    runbook.follow_and_see("decoded_to_enqueued", &parts);
    runbook.follow_and_see("pg_stat_replication", &["unsent", "spill_bytes"]);
    runbook.follow("/report");
    takes_up_anew(&outboxd).await;
    delivers(&outboxd, &database).await;
    runbook.follow_and_see("outboxd status", &["0 events"]);
    runbook.ends();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_is_changed() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let role = format!("{}_role", database.name);
    let secret = scratch("secret").join("db.properties");
    std::fs::write(&secret, "password=S3cr3t-1\n").expect("write the password");
    database
        .execute(&format!(
            "CREATE ROLE {role} SUPERUSER LOGIN PASSWORD 'S3cr3t-1'"
        ))
        .await;
    let mut setup = setup(&database);
    setup.set("database.user", &role);
    let password = format!("${{file:{}:password}}", secret.display());
    setup.set("database.password", &password);
    let outboxd = setup.start().await;
    outboxd.ready_becomes(200).await;
    let mut runbook = Runbook::open("credentials", &database, &setup);
    runbook.about(&outboxd).await;
    runbook.with("ROLE", &role);
    runbook.with("SECRET", secret.to_str().expect("a path"));
    runbook.follow_and_see("slot_observed", &[READY, "slot_observed", "errors: 0"]);
    // Who forgets to set the new one keeps the old one.
    runbook.refuses("ALTER ROLE");
    let kept = std::fs::read_to_string(&secret).expect("the file");
    assert_eq!(kept, "password=S3cr3t-1\n");
    runbook.with("NEW_PASSWORD", "S3cr3t-2'");
    runbook.follow("ALTER ROLE");
    runbook.follow("/restart");
    takes_up_anew(&outboxd).await;
    database.event("CLM-1", "{}").await;
    delivers(&outboxd, &database).await;
    runbook.follow_and_see("outboxd health", &["errors: 0"]);
    runbook.ends();
    assert!(!outboxd.log().contains("S3cr3t"), "{}", outboxd.log());
    drop(outboxd);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_published_again() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    let mut ids = Vec::new();
    for key in ["CLM-1", "CLM-2", "CLM-3"] {
        ids.push(database.event(key, "{}").await.to_string());
    }
    delivers(&outboxd, &database).await;
    let mut runbook = Runbook::open("publish-again", &database, &setup);
    runbook.with("SINCE", "yesterday");
    runbook.with("AGGREGATE", "CLM-2");
    runbook.with("ID", &ids[2]);
    runbook.follow("count(*)");
    runbook.follow("outboxd check");
    runbook.follow_and_see("outboxd audit", &["delivered      3\n"]);
    let seen = ["3 events would be", "1 event would be", &ids[1], &ids[2]];
    runbook.follow_and_see("--time-column", &seen);
    assert_eq!(keys(&database).len(), 3, "only shown");
    runbook.follow_and_see("--apply", &["1 event sent again", "3 events sent again"]);
    runbook.ends();
    assert_eq!(keys(&database), ["CLM-1", "CLM-2", "CLM-3", "CLM-2"]);
    let other = format!("{}.claim.events.again", database.name);
    assert_eq!(topic::count(&database.services.kafka, &other), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn from_debezium_and_back() {
    let kafka = OwnKafka::start();
    let connect = Connect::start(&kafka);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = setup(&database);
    for part in ["key", "value"] {
        let converter = "org.apache.kafka.connect.storage.StringConverter";
        setup.set(&format!("{part}.converter"), converter);
    }
    connect.run(&setup.connector).await;
    let mut runbook = Runbook::open("debezium", &database, &setup);
    runbook.with("CONNECT", &format!("http://{}", connect.address()));
    let arrived = async |count: usize| {
        eventually("events arrive", async || {
            (keys(&database).len() >= count).then_some(())
        })
        .await;
    };
    database.event("CLM-1", "{}").await;
    arrived(1).await;
    runbook.follow("outboxd explain");
    runbook.follow("/stop");
    eventually("Debezium has let go of the slot", async || {
        (database.slot("active").await.as_deref() == Some("false")).then_some(())
    })
    .await;
    runbook.follow_and_see("outboxd adopt", &["Taking over is safe", "errors: 0"]);
    let mut outboxd = setup.start().await;
    runbook.about(&outboxd).await;
    database.event("CLM-2", "{}").await;
    delivers(&outboxd, &database).await;
    runbook.follow_and_see("outboxd health", &["read by         outboxd"]);
    let by_outboxd = keys(&database).len();
    runbook.follow("kill -TERM");
    assert_eq!(outboxd.exit_code().await, 0);
    let said = runbook.follow("outboxd adopt");
    let (_, body) = said.split_once("-d '").expect("a request");
    let (body, _) = body.split_once('\'').expect("its end");
    runbook.with("OFFSETS", body);
    runbook.follow("/offsets");
    connect.is_running().await;
    database.event("CLM-3", "{}").await;
    arrived(by_outboxd + 1).await;
    runbook.follow_and_see("/status", &["RUNNING"]);
    runbook.ends();
    assert_eq!(keys(&database).last().map(String::as_str), Some("CLM-3"));
    connect.stop_connector().await;
}
