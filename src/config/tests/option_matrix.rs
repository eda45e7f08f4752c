//! Tests every option with every source.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::sources::{connector, explain_fixture};
use super::*;
use crate::config::options::{Effect, OptionRow, ROWS};
use crate::config::raw::old_names::COSMOS_V1_KEYS;
use crate::model::{DatabaseKind, SourceKind};

thread_local! {
    static READS: RefCell<BTreeSet<String>> = const { RefCell::new(BTreeSet::new()) };
}

/// Records a lookup. The reader calls this for each key whose value it reads.
pub(in crate::config) fn record_read(key: &str) {
    READS.with_borrow_mut(|reads| reads.insert(key.to_owned()));
}

const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
const LOGIN_KEYS: [&str; 4] = [
    "outboxd.database.login",
    "outboxd.cosmos.login",
    "outboxd.kafka.login",
    "outboxd.servicebus.login",
];

/// Settings that cause the resolver to read additional keys.
const SCENARIOS: &[&[(&str, &str)]] = &[
    &[
        ("value.converter", JSON),
        ("heartbeat.interval.ms", "1000"),
        ("snapshot.mode", "configuration_based"),
        ("outboxd.poison.policy", "dead-letter"),
        ("topic.creation.default.partitions", "1"),
        ("transforms", "decode,outbox"),
        (
            "transforms.decode.type",
            "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent",
        ),
    ],
    &[(
        "value.converter",
        "org.apache.kafka.connect.storage.StringConverter",
    )],
    &[
        (
            "value.converter",
            "io.debezium.converters.BinaryDataConverter",
        ),
        ("value.converter.delegate.converter.type", JSON),
    ],
    &[
        ("value.converter", "io.confluent.connect.avro.AvroConverter"),
        ("value.converter.schema.registry.url", "http://r"),
        ("value.converter.request.header.default.partitions", "1"),
    ],
    &[
        (
            "value.converter",
            "io.apicurio.registry.utils.converter.AvroConverter",
        ),
        (
            "value.converter.apicurio.registry.url",
            "http://r/apis/registry/v2",
        ),
        (
            "value.converter.apicurio.registry.request.headers.default.partitions",
            "1",
        ),
    ],
    &[("exactly.once.support", "required")],
    &[("azure.cosmos.auth.type", "ServicePrincipal")],
    &[("outboxd.sink.type", "eventhubs")],
    &[
        ("outboxd.sink.type", "rabbitmq"),
        ("outboxd.rabbitmq.url", "amqps://broker"),
    ],
    &[
        ("outboxd.kafka.login", "azure"),
        ("outboxd.kafka.login.scope", "s"),
        ("outboxd.azure.client.secret", "s"),
    ],
    &[
        ("outboxd.kafka.login", "aws"),
        ("outboxd.aws.region", "eu-central-1"),
    ],
];

/// Returns the key as it appears in a connector's file. A wildcard is replaced with a sample key.
fn full_key(row: &OptionRow) -> String {
    let prefix = match row.section {
        Section::Router => "transforms.outbox.",
        Section::Converter => "value.converter",
        Section::Client => "producer.override.",
        Section::Connector | Section::SqlServer | Section::Worker | Section::Own => "",
    };
    format!("{prefix}{}", row.key.replace('*', "default.partitions"))
}

/// Returns the minimal connector as a Debezium Server file.
fn as_debezium_server(source: SourceKind, sink: &str) -> ConfigFixture {
    let config = connector(source, &[]).load().unwrap().config;
    let mut text = format!("debezium.sink.type={sink}\n");
    for (key, value) in &config.settings {
        let prefix = if key.starts_with("transforms") {
            "debezium"
        } else {
            "debezium.source"
        };
        text.push_str(&format!("{prefix}.{key}={value}\n"));
    }
    ConfigFixture::new_key("application.properties", &text)
}

/// Returns the keys that the resolver reads for this source in any scenario.
fn keys_read(source: SourceKind) -> BTreeSet<String> {
    READS.take();
    // Many of these configurations are incomplete; only their reads matter.
    let resolve = |fixture: ConfigFixture| drop(fixture.load());
    for scenario in SCENARIOS {
        resolve(connector(source, scenario));
    }
    let aws = connector(
        source,
        &[
            ("outboxd.kafka.login", "aws"),
            ("outboxd.aws.region", "eu-central-1"),
        ],
    );
    resolve(
        aws.variable("AWS_WEB_IDENTITY_TOKEN_FILE", "token")
            .variable("AWS_ROLE_ARN", "role"),
    );
    for sink in ["kafka", "servicebus"] {
        for method in ["azure", "command", "file"] {
            let mut changes = Vec::from(LOGIN_KEYS.map(|key| (key, method)));
            changes.extend([
                ("outboxd.sink.type", sink),
                ("outboxd.servicebus.namespace", "shop"),
            ]);
            resolve(connector(source, &changes));
        }
    }
    resolve(as_debezium_server(source, "eventhubs"));
    let tls = "DEBEZIUM_SINK_RABBITMQ_CONNECTION_SSL_ENABLED";
    resolve(as_debezium_server(source, "rabbitmq").variable(tls, "true"));
    // The resolver finds these options by iterating over the configured keys.
    let is_passthrough =
        |row: &&OptionRow| row.section == Section::Client || row.key.starts_with("driver.");
    let keys: Vec<String> = ROWS.iter().filter(is_passthrough).map(full_key).collect();
    let changes: Vec<_> = keys.iter().map(|key| (key.as_str(), "1")).collect();
    resolve(connector(source, &changes));
    READS.take()
}

/// Returns a valid value other than the default.
fn non_default_value(row: &OptionRow) -> String {
    let value = match (row.key, row.default) {
        // Its other values have the same effect.
        ("plugin.name", default) => default,
        ("snapshot.mode", _) => "no_data",
        ("publication.autocreate.mode", _) => "filtered",
        ("skipped.operations", _) => "u",
        ("table.op.invalid.behavior", _) => "fatal",
        ("outboxd.poll.instances", _) => "keys",
        ("outboxd.poll.refused", _) => "skip",
        ("outboxd.position.table" | "outboxd.poll.lease.table", _) => "dbo.position",
        ("outboxd.cleanup.after", _) => "2 days",
        ("time.precision.mode", _) => "connect",
        ("decimal.handling.mode" | "interval.handling.mode", _) => "string",
        ("binary.handling.mode", _) => "hex",
        ("hstore.handling.mode", _) => "map",
        (".decimal.format", _) => "NUMERIC",
        (_, "true") => "false",
        (_, "false") => "true",
        (_, default) => match default.parse::<u64>() {
            Ok(number) => return (number + 1).to_string(),
            Err(_) => "other",
        },
    };
    value.to_owned()
}

/// Checks how a key that does not apply to the source is explained and loaded.
fn check_ignored(row: &OptionRow, source: SourceKind) -> Result<(), String> {
    let (key, value) = (full_key(row), non_default_value(row));
    // PostgreSQL and MySQL honour the TLS options of other databases too.
    if matches!(
        source.database(),
        DatabaseKind::Postgres | DatabaseKind::MySql
    ) && let Some(("database" | "driver", name)) = key.split_once('.')
        && crate::tls::TlsSign::parse(name, &value).is_some()
    {
        return Ok(());
    }

    let result = explain_fixture(&connector(
        source,
        &[("value.converter", JSON), (&key, &value)],
    ));
    let property = result
        .properties
        .iter()
        .find(|item| item.key == key)
        .expect(&key);
    let expected = match (row.key, source) {
        ("outboxd.cleanup.after", SourceKind::PostgresPoll) => (PropertyStatus::Refused, 1, 0),
        _ => {
            let expects_warning =
                matches!(row.effect(source), Effect::Ignored { .. }) && !row.is_default(&value);
            (PropertyStatus::NoEffect, 0, usize::from(expects_warning))
        }
    };
    let key_label = format!(" {key}: ");
    let warnings = result
        .warnings
        .iter()
        .filter(|item| item.contains(&key_label));
    let actual = (property.status, result.problems.len(), warnings.count());
    match actual == expected && !property.why.is_empty() {
        true => Ok(()),
        false => Err(format!("{actual:?}, {:?}", result.problems)),
    }
}

#[test]
fn honoured_keys_are_read_and_keys_of_other_sources_have_no_effect() {
    let mut failures = Vec::new();
    for source in SourceKind::ALL {
        let loaded = connector(source, &[]).load().unwrap();
        assert_eq!(loaded.config.source().kind(), source);
        let reads = keys_read(source);
        for row in ROWS {
            let key = full_key(row);
            let mut fail = |message: &str| failures.push(format!("{source:?}: {key}: {message}"));
            if !row.applies_to(source) {
                if let Err(message) = check_ignored(row, source) {
                    fail(&message);
                }
                continue;
            }
            // Aliases and config provider settings are consumed before the resolver runs.
            let alias = COSMOS_V1_KEYS.iter().find(|(old, _)| *old == key);
            let is_read = reads.contains(alias.map_or(key.as_str(), |(_, new)| new))
                || row.key == "config.providers.*"
// These are read under the producer's keys.
|| row.key.starts_with("admin.")
                // Only a worker reads it.
                || row.key == "outboxd.sharing.topic"
                // Only the headers that a file names are read.
                || row.key == "outboxd.message.header.*";
            if matches!(row.effect(source), Effect::Status(Status::Honoured)) && !is_read {
                fail("honoured, but never read");
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
