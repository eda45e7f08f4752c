//! A connector that is loaded, edited and run through the released library functions.

use outboxd::config::{self, Environment};
use outboxd::ops::{ConnectorInfo, Monitor};
use outboxd::relay::{self, ProcessMode, Stop};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::fixture::{Outbox, Source};
use crate::support::registry::SchemaRegistry;
use crate::support::services::Services;
use crate::support::topic::isolation;
use crate::support::{WAIT_TIMEOUT, eventually, exactly_once};

#[tokio::test(flavor = "multi_thread")]
async fn edited_configuration_keeps_avro_mapping_and_transactions() {
    let registry = SchemaRegistry::shared();
    let outbox = Outbox::create(Source::Polling, Services::shared()).await;
    outbox.create_topic("fixed").await;
    let mut setup = outbox.setup();
    let converters = ["key", "value"].map(|part| registry.confluent_settings(part));
    for (key, value) in converters.concat() {
        setup.set(&key, &value);
    }
    setup.set("outboxd.message.topic", &outbox.topic("fixed"));
    setup.set("outboxd.poll.due", "aggregate_id <> '2'");
    let overrides = [
        format!("bootstrap.servers={}", outbox.kafka()),
        format!("group.id={}", outbox.database.name),
    ];
    let file = setup.write_connector_file();
    let loaded = config::load(&file, None, &overrides, &Environment::default());
    let mut config = loaded.unwrap().config.into_postgres().unwrap();
    config.router.placements[0].name = "edited".to_owned();
    outbox.insert("claim", 2).await;

    let shutdown = CancellationToken::new();
    let stop = Stop::new(shutdown.clone(), WAIT_TIMEOUT);
    let status = Monitor::new("test").connector(ConnectorInfo::named("test"));
    let stop_once_marked = async {
        let sql = "SELECT min(aggregate_id) FROM outbox WHERE processed_on_utc IS NOT NULL";
        eventually("a row is marked", async || {
            outbox.database.query_text(sql).await
        })
        .await;
        shutdown.cancel();
    };
    let config = config.into();
    let run = Box::pin(relay::run(&config, &stop, &status, ProcessMode::Alone));
    tokio::join!(async { run.await.unwrap() }, stop_once_marked);

    let records = isolation::read_committed(outbox.kafka(), &outbox.topic("fixed"));
    let keys = registry.deserialize(&records).into_iter().map(|it| it.0);
    assert_eq!(Vec::from_iter(keys), [json!("1")]);
    assert_eq!(records[0].header("edited").as_deref(), Some("t"));
    let positions = exactly_once::position_topic(&outbox.database);
    assert!(!isolation::read_committed(outbox.kafka(), &positions).is_empty());
}
