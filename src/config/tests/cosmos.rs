//! Tests for Azure Cosmos DB, configured with the options of Microsoft's source connector.

use super::*;
use crate::source::cosmos::{CREATED_AT_COLUMN, CosmosCredentials, PARTITION_KEY};

pub(super) const V2_CONFIG: &str = "
connector.class=com.azure.cosmos.kafka.connect.CosmosSourceConnector
azure.cosmos.account.endpoint=https://shop.documents.azure.com:443/
azure.cosmos.account.key=aHVzaA==
azure.cosmos.source.database.name=shop
azure.cosmos.source.containers.includedList=[orders]
azure.cosmos.source.containers.topicMap=shop.events#orders
azure.cosmos.source.metadata.storage.type=Cosmos
outboxd.sink.type=stdout
";

const V1_CONFIG: &str = "
connector.class=com.azure.cosmos.kafka.connect.source.CosmosDBSourceConnector
connect.cosmos.connection.endpoint=https://shop.documents.azure.com:443/
connect.cosmos.master.key=aHVzaA==
connect.cosmos.databasename=shop
connect.cosmos.containers.topicmap=shop.events#orders
connect.cosmos.task.poll.interval=1000
outboxd.sink.type=stdout
";

pub(super) fn load_cosmos(text: &str) -> (CosmosSettings, Vec<ConfigFinding>) {
    let loaded = ConfigFixture::new_key("orders.properties", text)
        .load()
        .expect("the configuration is valid");
    match loaded.config {
        Connector::Cosmos(config) => (config, loaded.warnings),
        _ => panic!("expected a Cosmos DB configuration"),
    }
}

#[test]
fn both_generations_of_option_names_are_equivalent() {
    let endpoint_setting = "endpoint=https://shop.documents.azure.com:443/";
    let connection_string_setting =
        "endpoint=AccountEndpoint=https://shop.documents.azure.com:443/;AccountKey=aHVzaA==;";
    let connection_string = V2_CONFIG
        .replace("azure.cosmos.account.key=aHVzaA==", "")
        .replace(endpoint_setting, connection_string_setting);
    for text in [V2_CONFIG, V1_CONFIG, &connection_string] {
        let (config, warnings) = load_cosmos(text);
        let source = &config.source;
        assert_eq!(source.endpoint, "https://shop.documents.azure.com:443/");
        assert_eq!(
            (source.database.as_str(), source.container.as_str()),
            ("shop", "orders")
        );
        assert!(
            matches!(&source.login, CosmosCredentials::Key(key) if key.expose_secret() == "aHVzaA==")
        );
        assert_eq!(
            source.columns,
            [
                CREATED_AT_COLUMN,
                "id",
                PARTITION_KEY,
                "Payload",
                "Type",
                "EventType"
            ]
        );
        assert_eq!(source.outbox.keep, None);
        assert_eq!(config.common.name, "orders");
        assert_eq!(warnings, []);
        let settings = &config.common.settings;
        assert!(!format!("{settings:?}").contains("aHVzaA"), "{settings:?}");
    }
}

#[test]
fn identity_can_replace_the_account_key() {
    let config_without_key = V2_CONFIG.replace("azure.cosmos.account.key=aHVzaA==", "");
    for login in [
        "outboxd.cosmos.login=azure",
        "azure.cosmos.auth.type=ServicePrincipal
azure.cosmos.account.tenantId=t
azure.cosmos.auth.aad.clientId=c
azure.cosmos.auth.aad.clientSecret=s",
    ] {
        let (config, _) = load_cosmos(&format!("{config_without_key}{login}\n"));
        assert!(
            matches!(config.source.login, CosmosCredentials::Tokens(_)),
            "{login}"
        );
    }
}

#[test]
fn invalid_settings_are_reported_without_the_account_key() {
    for (old, new, expected) in [
        (
            "[orders]",
            "[orders,carts]",
            "2 containers are listed, but a connector can read only one",
        ),
        ("https://shop", "shop", "the value is not a valid URL"),
        (
            "azure.cosmos.account.key=aHVzaA==",
            "",
            "azure.cosmos.account.key: this option is required",
        ),
        (
            "name=shop",
            "name=",
            "azure.cosmos.source.database.name: this option is required",
        ),
        (
            "outboxd.sink.type",
            "outboxd.poll.instances=keys\noutboxd.sink.type",
            "only one instance can publish",
        ),
        (
            "outboxd.sink.type",
            "outboxd.source.mode=log\noutboxd.sink.type",
            "always polled",
        ),
        (
            "outboxd.sink.type",
            "outboxd.poll.pending=c.s = 0\noutboxd.sink.type",
            "outboxd.poll.on.delivered: this option is required",
        ),
        (
            "outboxd.sink.type",
            "outboxd.poll.on.delivered=c.s = 1\noutboxd.sink.type",
            "requires outboxd.poll.pending",
        ),
        (
            "outboxd.sink.type",
            "outboxd.poll.pending=c.s = 0\noutboxd.poll.on.delivered=c.S = 1\noutboxd.sink.type",
            "could still be pending",
        ),
        (
            "outboxd.sink.type",
            "outboxd.poll.order.by=a,b\noutboxd.sink.type",
            "only one property",
        ),
        (
            "outboxd.sink.type",
            "outboxd.cosmos.events=x\noutboxd.sink.type",
            "the value is not a property=value pair",
        ),
    ] {
        let errors =
            ConfigFixture::new_key("orders.properties", &V2_CONFIG.replace(old, new)).load();
        let errors = errors.expect_err(expected).to_string();
        assert!(errors.contains(expected), "{errors}");
        assert!(!errors.contains("aHVzaA"), "{errors}");
    }
}

/// An instance with the pair and one with the condition must not both publish.
#[test]
fn equivalent_event_selections_name_the_same_lease() {
    for (events, expected) in [
        ("Type=OutboxEvent", "OutboxEvent"),
        ("c.Type = 'OutboxEvent'", "OutboxEvent"),
        ("Type IN ('OutboxEvent')", "OutboxEvent"),
        ("Doc Type=O'Brien", "O'Brien"),
        ("c.kind IN (2, 1)", "1-2"),
        ("*", "all"),
    ] {
        let (config, _) = load_cosmos(&format!("{V2_CONFIG}outboxd.cosmos.events={events}\n"));
        assert_eq!(config.source.outbox.names.events, expected);
    }
}
