//! Missing topics are created before their first record is sent, as in Kafka Connect.

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Setup, State};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic;

fn insert_event_sql(aggregate: &str) -> String {
    format!("INSERT INTO outbox VALUES (gen_random_uuid(), '{aggregate}', 'k', 't', '{{}}');")
}

#[tokio::test(flavor = "multi_thread")]
async fn creation_uses_group_settings_and_leaves_existing_topics_unchanged() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let address = kafka.address();
    let [existing, plain, audit] =
        ["there", "plain", "audit"].map(|kind| format!("{}.{kind}.events", database.name));
    topic::create(&address, &existing, 2).await;
    let mut setup = Setup::new(&database);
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
    let events = ["there", "plain", "audit", "plain"]
        .map(insert_event_sql)
        .concat();
    database.execute(&events).await;
    database.wait_until_confirmed().await;
    for (topic, partitions, events) in [(&existing, 2, 1), (&plain, 3, 2), (&audit, 5, 1)] {
        assert_eq!(topic::partitions(&address, topic), partitions, "{topic}");
        assert_eq!(topic::count(&address, topic), events, "{topic}");
    }
    // The group's size limit was applied, so a larger event is rejected.
    let payload = "x".repeat(3000);
    let large = insert_event_sql("audit").replace("'{}'", &format!("'\"{payload}\"'"));
    database.execute(&large).await;
    outboxd.wait_for_state(State::Failed).await;
    let log = outboxd.log();
    assert!(
        log.contains(&format!("Created topic {audit} (5 partitions)")),
        "{log}"
    );
    assert!(!log.contains(&format!("Created topic {existing}")), "{log}");
    outboxd.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_creation_blocks_events_until_topic_exists() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let topic = format!("{}.claim.events", database.name);
    let mut setup = Setup::new(&database);
    setup.set("topic.creation.default.partitions", "3");
    setup.set("topic.creation.default.replication.factor", "2");
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    outboxd
        .wait_for_log("does not exist and could not be created with the topic.creation.* settings")
        .await;
    outboxd.wait_for_state(State::Failed).await;
    topic::create(&kafka.address(), &topic, 1).await;
    database.wait_until_confirmed().await;
    assert_eq!(topic::count(&kafka.address(), &topic), 1);
    assert_eq!(outboxd.stop().await, 0);
}
