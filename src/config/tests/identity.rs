//! Tests of which settings are part of a connector's identity.

use super::*;
use crate::model::ConnectorIdentity;

fn identity(changes: &[(&str, &str)]) -> ConnectorIdentity {
    let brokers = [("producer.override.bootstrap.servers", "a:1,b:1")];
    let fixture = ConfigFixture::minimal(&[&brokers, changes].concat());
    let loaded = load_connector(&fixture.connector, None, &[], &Environment::default());
    let config = loaded.unwrap().config;
    match config.source().polled() {
        Some(polled) => polled.identity(),
        None => config.wal().unwrap().identity(),
    }
}

#[test]
fn only_settings_that_select_or_route_events_count() {
    for (key, value, expected) in [
        ("database.hostname", "pooler", ""),
        ("database.user", "rotated", ""),
        ("max.queue.size", "10", ""),
        ("table.include.list", r"Public\.outbox", ""),
        ("producer.override.bootstrap.servers", "b:1, a:1", ""),
        ("name", "billing", "name"),
        ("table.include.list", "billing.outbox", "tables"),
        ("schema.include.list", "public", "tables"),
        ("publication.name", "shard_2", "selection of rows"),
        ("producer.override.bootstrap.servers", "c:1", "destination"),
        ("transforms.outbox.route.by.field", "type", "destination"),
        (
            "transforms.outbox.route.topic.replacement",
            "x",
            "destination",
        ),
        ("outboxd.message.topic", "x", "destination"),
        ("outboxd.topic.map", "*=x", "destination"),
    ] {
        let difference = identity(&[]).compare(&identity(&[(key, value)]));
        assert_eq!(difference.to_string(), expected, "{key}");
    }
}

/// A change would make the instances of two releases differ, and the stored record with them.
#[test]
fn stored_form_is_stable() {
    let changes = [
        ("transforms", "outbox,r"),
        (
            "transforms.r.type",
            "org.apache.kafka.connect.transforms.RegexRouter",
        ),
        ("transforms.r.regex", "(.*)"),
        ("transforms.r.replacement", "$1.v2"),
        ("outboxd.topic.map", "b=y,a=x"),
    ];
    let destination = "a:1,b:1\naggregatetype (?<routedByValue>.*) outbox.event.${routedByValue}\n(.*) $1.v2\na=x,b=y";
    let expected = |rows| ConnectorIdentity::new("c", "*\n+public.outbox\n", rows, destination);
    assert_eq!(identity(&changes), expected("dbz_publication\n"));
    let polling = [
        ("outboxd.source.mode", "poll"),
        ("outboxd.poll.column.processed", "sent"),
    ];
    assert_eq!(
        identity(&[&changes[..], &polling].concat()),
        expected("sent\n\n\n\n")
    );
    assert!(expected("").to_string().starts_with("c#2e7d2c03"));
}
