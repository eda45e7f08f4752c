//! Missing topics are created for their first record, as in Kafka Connect.

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::restricted_kafka::login_options;
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::{eventually, topic};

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
async fn refused_creation_is_explained_and_not_left_to_the_brokers() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let [missing, existing] =
        ["claim", "there"].map(|kind| format!("{}.{kind}.events", database.name));
    topic::create(kafka, &existing, 1).await;
    let mut setup = Setup::new(&database);
    setup.set("topic.creation.default.partitions", "12");
    setup.set("topic.creation.default.replication.factor", "3");
    let mut outboxd = setup.start().await;

    // The broker's words, which differ between versions.
    let reason = "eplication factor";
    database
        .execute(&["claim", "there"].map(insert_event_sql).concat())
        .await;
    wait_for_refusal(&outboxd, reason).await;
    eventually("the other topic has its event", async || {
        (topic::count(kafka, &existing) > 0).then_some(())
    })
    .await;
    setup
        .run_command("check", &[])
        .assert_exit(1, &["cannot be created", reason]);
    assert!(!topic::exists(kafka, &missing));

    topic::create(kafka, &missing, 1).await;
    database.wait_until_confirmed().await;
    assert_eq!(topic::count(kafka, &missing), 1);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_login_creates_topics_with_its_current_password_and_the_printed_grant() {
    let kafka = DedicatedKafka::shared_restricted();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let events = format!("{}.claim.events", database.name);
    kafka.allow("writer", "Write", &format!("--topic {events}"));

    let mut setup = Setup::new(&database);
    setup.set_kafka_address(&kafka.restricted_address());
    setup.set("topic.creation.default.partitions", "3");
    setup.set("topic.creation.default.replication.factor", "1");
    for (key, value) in login_options("producer.override.", "writer") {
        setup.set(&key, &value);
    }
    let file = scratch_dir("admin").join("login");
    std::fs::write(&file, "password=outdated").unwrap();
    let reference = format!("${{file:{}:password}}", file.display());
    for (key, value) in login_options("admin.override.", "creator") {
        setup.set(&key, &value.replace("secret", &reference));
    }

    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    wait_for_refusal(&outboxd, "with the login of admin.*").await;

    std::fs::write(&file, "password=secret").unwrap();
    let detail = wait_for_refusal(&outboxd, "admin.* lacks the permission Create").await;
    let grant = detail[detail.find("--add ").unwrap()..].replace("YOUR_PRINCIPAL", "creator");
    let grant = grant.split_inclusive(&events).next().unwrap();
    kafka.run_tool("acls", &Vec::from_iter(grant.split(' ')));

    database.wait_until_confirmed().await;
    assert_eq!(topic::partitions(&kafka.address(), &events), 3);
    assert_eq!(outboxd.stop().await, 0);
}

async fn wait_for_refusal(outboxd: &Outboxd, reason: &str) -> String {
    eventually(&format!("the creation fails with '{reason}'"), async || {
        let detail = outboxd.find_problem("destination_unavailable").await;
        detail.filter(|detail| detail.contains(reason))
    })
    .await
}
