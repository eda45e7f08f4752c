//! `outboxd peek` shows what would be sent, and neither the slot nor its reader notices.

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

fn peeked(setup: &Setup, arguments: &[&str]) -> Vec<Value> {
    let said = setup.tell("peek", &[&["--json"], arguments].concat());
    assert_eq!(said.code, 0, "{said}");
    let lines = said.output.lines();
    lines
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_shown_is_what_is_then_sent_and_the_slot_stays_where_it_is() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = database.services.kafka.clone();
    let topic = format!("{}.claim.events", database.name);
    topic::create(&kafka, &topic, 5).await;
    let mut setup = Setup::of(&database);
    setup.set("outboxd.position.headers", "true");
    let said = setup.tell("peek", &[]);
    assert_eq!(said.code, 1, "{said}");
    assert!(said.error.contains("does not exist"), "{said}");

    assert_eq!(setup.start().await.stop().await, 0);
    for number in 0..20 {
        let payload = format!("{{\"n\": {number}, \"text\": \"Zoë\"}}");
        database.event(&format!("CLM-{number}"), &payload).await;
    }
    database
        .execute("INSERT INTO outbox VALUES (gen_random_uuid(), 'no topic', 'k', 't', '{}')")
        .await;
    let before = database.slot("confirmed_flush_lsn").await;
    let shown = peeked(&setup, &["-n", "100"]);
    assert_eq!(shown.len(), 21);
    let problem = shown[20]["problem"].as_str().unwrap();
    assert!(problem.contains("which Kafka refuses"), "{problem}");
    assert_eq!(peeked(&setup, &["-n", "3"]), shown[..3]);
    setup
        .tell("peek", &["-n", "1"])
        .expect(0, &["1. ", &topic, "CLM-0", "when it is sent"]);
    assert_eq!(database.slot("confirmed_flush_lsn").await, before);

    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &format!("{}.dead", database.name));
    let mut outboxd = setup.start().await;
    database.all_confirmed().await;
    let mut records = topic::read_all(&kafka, &topic);
    records.sort_by_key(|record| {
        let value: Value = serde_json::from_str(&record.value_text()).unwrap();
        value["n"].as_u64()
    });
    assert_eq!(records.len(), 20);
    for (record, shown) in records.iter().zip(&shown) {
        assert_eq!(shown["topic"], record.topic.as_str());
        assert_eq!(shown["partition"], i64::from(record.partition));
        assert_eq!(shown["key"], record.key_text());
        assert_eq!(shown["value"], record.value_text());
        assert_eq!(shown["headers"][0]["value"], record.id());
        let headers = shown["headers"].as_array().unwrap();
        let headers = headers.iter().map(|header| {
            let value = header["value"]
                .as_str()
                .map(|text| text.as_bytes().to_vec());
            (header["name"].as_str().unwrap().to_owned(), value)
        });
        assert_eq!(headers.collect::<Vec<_>>(), record.headers);
    }
    // A slot that is being read can be looked into as well.
    let pid = database.slot("active_pid").await;
    assert!(pid.is_some());
    setup.tell("peek", &[]).expect(0, &[]);
    assert_eq!(database.slot("active_pid").await, pid);
    database.event("CLM-20", "{}").await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let copies = "SELECT count(*)::text FROM pg_replication_slots WHERE temporary AND database = current_database()";
    assert_eq!(database.ask(copies).await.as_deref(), Some("0"));
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_numbered_as_they_are_sent() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("outboxd.position.headers", "true");
    // A hub takes no event without a value.
    let hub = format!("{}.hub", database.name);
    topic::create(&database.services.kafka, &hub, 1).await;
    for (key, value) in [
        ("outboxd.sink.type", "eventhubs"),
        ("debezium.sink.eventhubs.hubname", &hub),
        (
            "debezium.sink.eventhubs.connectionstring",
            "Endpoint=sb://127.0.0.1/;SharedAccessKeyName=a;SharedAccessKey=b=;UseDevelopmentEmulator=true",
        ),
        ("producer.override.security.protocol", "PLAINTEXT"),
    ] {
        setup.set(key, value);
    }
    assert_eq!(setup.start().await.stop().await, 0);
    database
        .execute(
            "ALTER TABLE outbox ALTER payload DROP NOT NULL;
             BEGIN;
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '1', 't', '{}');
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '2', 't', NULL);
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '3', 't', '{}');
             COMMIT;",
        )
        .await;
    let shown = peeked(&setup, &[]);
    let mut outboxd = setup.start().await;
    database.all_confirmed().await;
    let sent = topic::read_all(&database.services.kafka, &hub);
    let name = "__outboxd.position.sequence";
    let sent: Vec<_> = sent.iter().map(|record| record.header(name)).collect();
    assert_eq!(sent, [Some("0".to_owned()), Some("2".to_owned())]);
    let number = |shown: &Value| {
        let mut headers = shown["headers"].as_array()?.iter();
        let header = headers.find(|header| header["name"] == name)?;
        header["value"].as_str().map(str::to_owned)
    };
    assert_eq!(shown.iter().map(number).collect::<Vec<_>>(), sent);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
