//! Missing topics are made before their first record, as Kafka Connect makes them.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{OwnKafka, Services};
use crate::support::topic;

fn event(aggregate: &str) -> String {
    format!("INSERT INTO outbox VALUES (gen_random_uuid(), '{aggregate}', 'k', 't', '{{}}');")
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_and_the_default_say_how_and_what_is_there_is_left_as_it_is() {
    let kafka = OwnKafka::start_with(&["--prop", "auto.create.topics.enable=false"]);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let address = kafka.address();
    let [there, plain, audit] =
        ["there", "plain", "audit"].map(|kind| format!("{}.{kind}.events", database.name));
    topic::create(&address, &there, 2).await;
    let mut setup = Setup::of(&database);
    for (key, value) in [
        ("topic.creation.groups", "audit"),
        ("topic.creation.default.partitions", "3"),
        ("topic.creation.default.replication.factor", "1"),
        (
            "topic.creation.audit.include",
            "nothing, .*[.]audit[.]events",
        ),
        ("topic.creation.audit.partitions", "5"),
        ("topic.creation.audit.max.message.bytes", "2000"),
    ] {
        setup.set(key, value);
    }
    let mut outboxd = setup.start().await;
    let events = ["there", "plain", "audit", "plain"].map(event).concat();
    database.execute(&events).await;
    database.all_confirmed().await;
    for (topic, partitions, events) in [(&there, 2, 1), (&plain, 3, 2), (&audit, 5, 1)] {
        assert_eq!(topic::partitions(&address, topic), partitions, "{topic}");
        assert_eq!(topic::count(&address, topic), events, "{topic}");
    }
    // The setting holds: a larger event is refused for it.
    let payload = "x".repeat(3000);
    let large = event("audit").replace("'{}'", &format!("'\"{payload}\"'"));
    database.execute(&large).await;
    outboxd.says("Failed.").await;
    let log = outboxd.log();
    assert!(
        log.contains(&format!("Created topic {audit} (5 partitions)")),
        "{log}"
    );
    assert!(!log.contains(&format!("Created topic {there}")), "{log}");
    outboxd.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_cannot_be_made_holds_its_events_up_until_it_is_there() {
    let kafka = OwnKafka::start_with(&["--prop", "auto.create.topics.enable=false"]);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let topic = format!("{}.claim.events", database.name);
    let mut setup = Setup::of(&database);
    setup.set("topic.creation.default.partitions", "3");
    setup.set("topic.creation.default.replication.factor", "2");
    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    outboxd
        .says("is missing and cannot be created as topic.creation.* says")
        .await;
    outboxd.says("Failed.").await;
    topic::create(&kafka.address(), &topic, 1).await;
    database.all_confirmed().await;
    assert_eq!(topic::count(&kafka.address(), &topic), 1);
    assert_eq!(outboxd.stop().await, 0);
}
