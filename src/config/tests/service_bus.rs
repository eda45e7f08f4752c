//! Tests for the Azure Service Bus settings.

use super::*;
use crate::sink::{ServiceBusCredential, ServiceBusOptions};

const SINK: (&str, &str) = ("outboxd.sink.type", "servicebus");
const CONNECTION_KEY: &str = "outboxd.servicebus.connection.string";
const CONNECTION_STRING: &str =
    "Endpoint=sb://claims.servicebus.windows.net/;SharedAccessKeyName=send;SharedAccessKey=hush=";

fn service_bus(extra: &[(&str, &str)]) -> ServiceBusOptions {
    let config = ConfigFixture::minimal(&[&[SINK], extra].concat()).config();
    match config.common.sink {
        SinkOptions::ServiceBus(options) => options,
        other => panic!("{other}"),
    }
}

#[test]
fn connection_string_fully_configures_the_namespace() {
    let bus_options = service_bus(&[(CONNECTION_KEY, CONNECTION_STRING)]);
    assert_eq!(
        (bus_options.host.as_str(), bus_options.port, bus_options.tls),
        ("claims.servicebus.windows.net", 5671, true)
    );
    assert_eq!(bus_options.entity, None);
    assert!(
        matches!(bus_options.credential, ServiceBusCredential::Key { policy, .. } if policy == "send")
    );
    let with_entity_path = format!("{CONNECTION_STRING};EntityPath=events");
    assert_eq!(
        service_bus(&[(CONNECTION_KEY, &with_entity_path)])
            .entity
            .as_deref(),
        Some("events")
    );
    let emulator = "Endpoint=sb://localhost;SharedAccessKeyName=a;SharedAccessKey=b;UseDevelopmentEmulator=true;";
    let bus_options = service_bus(&[(CONNECTION_KEY, emulator)]);
    assert_eq!((bus_options.port, bus_options.tls), (5672, false));
}

#[test]
fn namespace_name_implies_token_authentication() {
    for name in [
        "claims",
        "claims.servicebus.windows.net",
        "sb://claims.servicebus.windows.net/",
    ] {
        let bus_options = service_bus(&[("outboxd.servicebus.namespace", name)]);
        assert_eq!(bus_options.host, "claims.servicebus.windows.net");
        assert!(matches!(
            bus_options.credential,
            ServiceBusCredential::Tokens(_)
        ));
    }
}

#[test]
fn errors_name_the_key_and_omit_the_connection_string() {
    let entity = "outboxd.servicebus.entity";
    let with_entity_path = format!("{CONNECTION_STRING};EntityPath=events");
    for (settings, key, expected) in [
        (vec![], CONNECTION_KEY, "this option is required"),
        (
            vec![(CONNECTION_KEY, "hush")],
            CONNECTION_KEY,
            "is not a key=value pair",
        ),
        (
            vec![(CONNECTION_KEY, CONNECTION_STRING), (entity, "a b")],
            entity,
            "letters, digits",
        ),
        (
            vec![
                (CONNECTION_KEY, with_entity_path.as_str()),
                (entity, "other"),
            ],
            entity,
            "EntityPath",
        ),
        (
            vec![("outboxd.servicebus.namespace", "a/b")],
            "outboxd.servicebus.namespace",
            "is not a valid namespace",
        ),
        (
            vec![
                ("outboxd.servicebus.namespace", "claims"),
                ("outboxd.servicebus.login", "none"),
            ],
            "outboxd.servicebus.login",
            "requires token authentication",
        ),
    ] {
        let problems = ConfigFixture::minimal(&[&[SINK], settings.as_slice()].concat()).problems();
        assert!(
            problems.len() == 1 && problems[0].contains(key) && problems[0].contains(expected),
            "{settings:?}: {problems:?}"
        );
        assert!(!problems[0].contains("hush"), "{problems:?}");
    }
    let warnings = ConfigFixture::minimal(&[(CONNECTION_KEY, CONNECTION_STRING)]).warnings();
    assert!(
        warnings.len() == 1 && warnings[0].contains("not servicebus"),
        "{warnings:?}"
    );
}
