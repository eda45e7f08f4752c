//! The first start is held up neither by a slow cluster nor by a migration.

use std::time::Duration;

use super::fixture::{Outbox, Source};
use crate::support::database::execute;
use crate::support::exactly_once::{find_fallback, position_topic};
use crate::support::request_proxy::RequestProxy;
use crate::support::services::{DedicatedKafka, Services};

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_lists_its_topics_slowly_is_waited_for() {
    let kafka = DedicatedKafka::borrow();
    let outbox = Outbox::create(Source::Wal, Services::shared().with_kafka(&kafka)).await;
    outbox.create_topic("claim").await;
    let proxy = RequestProxy::start(&kafka, position_topic(&outbox.database)).await;
    proxy.delay_metadata(Duration::from_millis(1500), &outbox.database.name);
    let mut setup = outbox.setup();
    setup.set_kafka_address(&proxy.address());
    let outboxd = setup.spawn();
    outbox.insert("claim", 5).await;
    outbox.assert_delivered_once("claim").await;
    assert_eq!(find_fallback(&outboxd.log()), None);
    let check = setup.run_command("check", &[]);
    check.assert_exit(0, &["Events will be delivered exactly once"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_publication_does_not_delay_delivery() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    let (database, setup) = (&outbox.database, outbox.setup());
    database
        .execute("CREATE TABLE other (id int PRIMARY KEY)")
        .await;
    let migration = database.open_session().await;
    let sql = format!("BEGIN; ALTER PUBLICATION {} ADD TABLE other", database.name);
    execute(&migration, &sql).await;
    let _outboxd = setup.spawn();
    outbox.insert("claim", 5).await;
    outbox.assert_delivered_once("claim").await;
    execute(&migration, "ROLLBACK").await;
}
