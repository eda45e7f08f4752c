//! Debezium-compatible metrics and the Kafka Connect REST API identify the source type.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::sqlserver::cdc::CdcFixture;
use crate::support::cosmos::MockCosmos;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::http;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::Services;

const POSTGRES: &str = "io.debezium.connector.postgresql.PostgresConnector";
const SQL_SERVER: &str = "io.debezium.connector.sqlserver.SqlServerConnector";
const COSMOS: &str = "com.azure.cosmos.kafka.connect.CosmosSourceConnector";

async fn get_json(outboxd: &Outboxd, path: &str) -> Value {
    let (code, body) = outboxd.get(path).await;
    assert_eq!(code, 200, "{path}: {body}");
    serde_json::from_str(&body).expect(path)
}

/// Returns the sorted values of the `plugin` label in the Debezium-compatible metrics.
async fn plugin_labels(outboxd: &Outboxd) -> Vec<String> {
    let (_, metrics) = outboxd.get("/metrics").await;
    let label = |line: &str| {
        let (_, rest) = line.split_once("plugin=\"").expect(line);
        rest.split_once('"').expect(line).0.to_owned()
    };
    let lines = metrics.lines().filter(|line| line.starts_with("debezium_"));
    let labels: BTreeSet<String> = lines.map(label).collect();
    labels.into_iter().collect()
}

async fn task_class(outboxd: &Outboxd, connector: &str) -> Value {
    let tasks = get_json(outboxd, &format!("/connectors/{connector}/tasks")).await;
    tasks[0]["config"]["task.class"].clone()
}

async fn plugin_classes(outboxd: &Outboxd) -> Vec<Value> {
    let plugins = get_json(outboxd, "/connector-plugins").await;
    let plugins = plugins.as_array().expect("a list").iter();
    plugins.map(|plugin| plugin["class"].clone()).collect()
}

/// Returns the status code of the validate route: 405 for a known plugin, 404 for an unknown one.
async fn validate(outboxd: &Outboxd, plugin: &str) -> u16 {
    let path = format!("/connector-plugins/{plugin}/config/validate");
    let (code, _) = http::request(&outboxd.wait_for_http_address().await, "PUT", &path, "{}").await;
    code
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_server_source_uses_debezium_connector_names() {
    let mut captured = CdcFixture::with_changes();
    // Values from a config provider are redacted in the settings, so the names cannot be derived
    // from `connector.class` there.
    captured.setup.set("connector.class", "${env:CLASS}");
    let class = ("CLASS".to_owned(), SQL_SERVER.to_owned());
    captured.setup.environment.push(class);
    let outboxd = captured.setup.spawn();
    outboxd.wait_for_ready_status(200).await;

    assert_eq!(plugin_labels(&outboxd).await, ["sql_server"]);
    assert_eq!(
        task_class(&outboxd, "test").await,
        "io.debezium.connector.sqlserver.SqlServerConnectorTask"
    );
    assert_eq!(plugin_classes(&outboxd).await, [SQL_SERVER]);
    for name in [SQL_SERVER, "SqlServerConnector", "SqlServer"] {
        assert_eq!(validate(&outboxd, name).await, 405, "{name}");
    }
    assert_eq!(validate(&outboxd, POSTGRES).await, 404);

    captured.submit(0..1);
    eventually("the event is delivered", async || {
        let (_, metrics) = outboxd.get("/metrics").await;
        metrics
            .contains("outboxd_events_delivered_total{")
            .then_some(())
    })
    .await;
    let offsets = get_json(&outboxd, "/connectors/test/offsets").await;
    assert_eq!(offsets, json!({"offsets": []}), "no LSN is reported");
}

#[tokio::test(flavor = "multi_thread")]
async fn cosmos_and_postgres_in_one_process_report_distinct_names() {
    let cosmos = MockCosmos::start(1, &[]);
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = cosmos.connector_setup();
    setup.other_connectors = vec![("other".to_owned(), Setup::new(&database).connector)];
    let outboxd = setup.spawn();
    outboxd.wait_for_ready_status(200).await;

    assert_eq!(plugin_labels(&outboxd).await, ["cosmosdb", "postgres"]);
    assert_eq!(
        task_class(&outboxd, "test").await,
        "com.azure.cosmos.kafka.connect.implementation.source.CosmosSourceTask"
    );
    assert_eq!(
        task_class(&outboxd, "other").await,
        "io.debezium.connector.postgresql.PostgresConnectorTask"
    );
    assert_eq!(plugin_classes(&outboxd).await, [POSTGRES, COSMOS]);
    for class in [POSTGRES, COSMOS] {
        assert_eq!(validate(&outboxd, class).await, 405, "{class}");
    }
}
