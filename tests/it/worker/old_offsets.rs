//! A worker's connectors share one search of an offsets topic that has grown for days.

use crate::log::holding_slot::{STRING_CONVERTER, insert_and_delete_sql, keys_until};
use crate::support::ageing::{DAY, age_offsets};
use crate::support::database::TestDatabase;
use crate::support::missing_events::open_gaps;
use crate::support::outboxd::Setup;
use crate::support::request_proxy::RequestProxy;
use crate::support::role::Role;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic;
use crate::support::worker::{WorkerSetup, registrable};

/// Has each connector deliver an event with this key.
async fn deliver(databases: &[TestDatabase], key: &str) {
    for database in databases {
        database.wait_until_slot_is_streamed().await;
        let sql = insert_and_delete_sql("outbox", key);
        database.execute(&sql).await;
        keys_until(database, key).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_is_read_once_at_a_start_and_not_at_a_reconnection() {
    let kafka = DedicatedKafka::borrow();
    let mut databases = Vec::new();
    for _ in 0..3 {
        databases.push(TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await);
    }
    let proxy = RequestProxy::start(&kafka, "unused".to_owned()).await;
    let setup = WorkerSetup::in_group(&proxy.address(), &databases[0].name);
    let offsets_topic = &setup.environment["OFFSET_STORAGE_TOPIC"];

    let mut worker = setup.start().await;
    for database in &databases {
        let mut file = Setup::new(database);
        file.set("name", &database.name);
        file.set("topic.prefix", &database.name);
        file.set("key.converter", STRING_CONVERTER);
        Role::WithTopic.configure(&mut file, database);
        Role::WithTopic.create(&file, database).await;
        let connector = registrable(&file);
        let (code, body) = worker.api.register(&database.name, &connector).await;
        assert_eq!(code, 201, "{body}");
    }
    deliver(&databases, "new").await;
    assert_eq!(worker.process.stop().await, 0);
    let aged = age_offsets(&kafka.address(), offsets_topic, DAY).await;
    assert_eq!(aged, databases.len());

    let mut counted = proxy.fetched_bytes().positions;
    let mut take_count = || {
        let before = std::mem::replace(&mut counted, proxy.fetched_bytes().positions);
        counted - before
    };
    topic::read_all(&proxy.address(), offsets_topic);
    let topic_bytes = take_count();

    let worker = setup.start().await;
    deliver(&databases, "old").await;
    let at_start = take_count();
    assert!(
        at_start < topic_bytes * 3 / 2,
        "{at_start} of {topic_bytes}"
    );

    for database in &databases {
        let sql = "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = current_database()";
        database.execute(sql).await;
    }
    deliver(&databases, "reconnected").await;
    let at_reconnection = take_count();
    assert!(
        at_reconnection < topic_bytes / 2,
        "{at_reconnection} of {topic_bytes}"
    );
    assert!(open_gaps(&worker.process).await.is_empty());
}
