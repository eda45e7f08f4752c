use super::{READY, delivers, keys, setup};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::runbook::Runbook;
use crate::support::services::{OwnKafka, Services};
use crate::support::topic;

/// The position that the reason names.
fn position(said: &str) -> String {
    let (_, rest) = said.split_once("that commits at ").expect(said);
    let end = rest.find(|c: char| !c.is_ascii_hexdigit() && c != '/');
    rest[..end.unwrap_or(rest.len())].to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_cannot_be_sent() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = database.services.kafka.clone();
    topic::create_small(&kafka, &format!("{}.claim.events", database.name), "3000").await;
    let mut setup = setup(&database);
    let large = format!(r#"{{"text": "{}"}}"#, "x".repeat(5000));
    let mut outboxd = setup.start().await;
    let mut runbook = Runbook::open("poison-event", &database, &setup);
    runbook.about(&outboxd).await;
    let id = database.event("CLM-1", &large).await.to_string();
    outboxd.says("Failed.").await;
    runbook.with("ID", &id);
    runbook.follow_and_see("outboxd peek", &[&id, "xxxxx", "was not delivered"]);
    runbook.follow("max.message.bytes");
    delivers(&outboxd, &database).await;

    // One that no topic can take.
    let empty =
        "INSERT INTO outbox VALUES (gen_random_uuid(), '*', 'CLM-2', 't', '{}') RETURNING id::text";
    let id = database.ask(empty).await.expect("an id");
    let said = eventually("it is named", async || {
        let (_, said) = outboxd.get("/health/ready").await;
        said.contains(&id).then_some(said)
    })
    .await;
    runbook.with("LSN", &position(&said));
    runbook.with("ID", &id);
    runbook.follow_and_see("outboxd skip", &["Skipped the event", &id]);
    database.event("CLM-3", "{}").await;
    delivers(&outboxd, &database).await;
    assert_eq!(keys(&database), ["CLM-1", "CLM-3"]);
    assert_eq!(outboxd.stop().await, 0);

    let dead = format!("{}.dead", database.name);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead);
    let outboxd = setup.start().await;
    runbook.about(&outboxd).await;
    let id = database.ask(empty).await.expect("an id");
    delivers(&outboxd, &database).await;
    runbook.with("DEAD_LETTERS", &dead);
    runbook.follow_and_see("DEAD_LETTERS", &["__outboxd.error.reason", &id]);
    runbook.follow("outboxd health");
    runbook.ends();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_missing() {
    let kafka = OwnKafka::start_with(&[
        "--prop",
        "auto.create.topics.enable=false",
        "--prop",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--prop",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let setup = setup(&database);
    let outboxd = setup.start().await;
    let mut runbook = Runbook::open("topic-missing", &database, &setup);
    runbook.about(&outboxd).await;
    runbook.with("KAFKA_USER", "*");
    database.event("CLM-1", "{}").await;
    let topic = format!("{}.claim.events", database.name);
    eventually("the topic is named", async || {
        let (_, said) = outboxd.get("/health/ready").await;
        said.contains("create the topic").then_some(())
    })
    .await;
    runbook.follow_and_see("--list", &[&topic]);
    runbook.follow("--create");
    // Its rights were given to somebody else.
    let readers = ["--allow-principal", "User:*", "--operation", "Read"];
    kafka.tool(
        "acls",
        &[&["--add", "--topic", &topic][..], &readers].concat(),
    );
    runbook.follow("kafka-acls.sh");
    let streams = || outboxd.log().matches("Streaming ").count();
    let before = streams();
    runbook.follow("/restart");
    eventually("it starts again", async || {
        (streams() > before).then_some(())
    })
    .await;
    delivers(&outboxd, &database).await;
    runbook.follow("outboxd health");
    runbook.ends();
    assert_eq!(topic::partitions(&kafka.address(), &topic), 6);
    assert_eq!(keys(&database), ["CLM-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_throttles() {
    let kafka = OwnKafka::start();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = setup(&database);
    setup.set("producer.override.statistics.interval.ms", "500");
    let quota = ["--alter", "--add-config", "producer_byte_rate=20000"];
    let everybody = ["--entity-type", "clients", "--entity-default"];
    kafka.tool("configs", &[quota.as_slice(), &everybody].concat());
    let outboxd = setup.start().await;
    let mut runbook = Runbook::open("throttling", &database, &setup);
    runbook.about(&outboxd).await;
    let throttles = async || {
        let (_, metrics) = outboxd.get("/metrics").await;
        let mut values = metrics.lines().filter_map(|line| {
            let line = line.strip_prefix("outboxd_broker_throttle_seconds")?;
            line.rsplit(' ').next()?.parse::<f64>().ok()
        });
        values.any(|value| value > 0.0)
    };
    eventually("the broker throttles", async || {
        let payload = format!(r#"{{"text": "{}"}}"#, "x".repeat(20_000));
        database.event("CLM-1", &payload).await;
        throttles().await.then_some(())
    })
    .await;
    let seen = [
        "outboxd_broker_throttle_seconds",
        "producer_byte_rate=20000",
    ];
    runbook.follow_and_see("--describe", &seen);
    runbook.follow("--delete-config");
    delivers(&outboxd, &database).await;
    runbook.follow_and_see("outboxd status", &["0 events", READY]);
    runbook.ends();

    // And then it goes away.
    kafka.stop(true);
    database.event("CLM-2", "{}").await;
    let mut runbook = Runbook::open("broker-away", &database, &setup);
    runbook.about(&outboxd).await;
    let said = outboxd.ready_becomes(503).await;
    assert!(said.contains(r#""runbook":"broker-away""#), "{said}");
    runbook.follow_and_see("/health/ready", &["broker-away", "read by         outboxd"]);
    kafka.start_again();
    runbook.follow("--list");
    delivers(&outboxd, &database).await;
    runbook.follow_and_see("outboxd health", &["0 events"]);
    runbook.ends();
}
