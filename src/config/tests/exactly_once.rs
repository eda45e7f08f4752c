//! Tests for the options of exactly-once delivery.

use super::sources::{connector, explain_property};
use super::*;
use crate::model::SourceKind::{self, PostgresLog, PostgresPoll};
use crate::sink::TransactionOptions;

const REQUIRED: (&str, &str) = ("exactly.once.support", "required");
const ENABLED: &str = "exactly.once.source.support=enabled\n";

fn named(source: SourceKind, changes: &[(&str, &str)]) -> ConfigFixture {
    connector(source, &[&[("name", "shop")], changes].concat())
}

fn transactions(fixture: &ConfigFixture) -> Option<TransactionOptions> {
    fixture.load().unwrap().config.transactions.clone()
}

fn with_worker_file(name: &str, text: &str) -> ConfigFixture {
    let mut fixture = named(PostgresLog, &[]);
    let path = fixture.dir.path().join(name);
    std::fs::write(&path, text).unwrap();
    fixture.worker = Some(path);
    fixture
}

#[test]
fn either_switch_enables_transactions() {
    for source in [PostgresLog, PostgresPoll] {
        for (support, worker, id) in [
            ("", "group.id=g", None),
            ("requested", "exactly.once.source.support=preparing", None),
            ("requested", "exactly.once.source.support=DISABLED", None),
            ("REQUIRED", "", Some("outboxd-shop-0")),
            ("required", "group.id=g", Some("g-shop-0")),
            ("", ENABLED, Some("outboxd-shop-0")),
            ("requested", ENABLED, Some("outboxd-shop-0")),
        ] {
            let fixture = named(source, &[(REQUIRED.0, support)]).worker(worker);
            assert_eq!(fixture.warnings(), [""; 0], "{support} {worker}");
            let expected = id.map(|id| TransactionOptions {
                id: id.to_owned(),
                commit_interval: Duration::ZERO,
                is_event_hubs: false,
                timeout: Duration::from_secs(60),
            });
            assert_eq!(transactions(&fixture), expected, "{support} {worker}");
        }
    }
}

#[test]
fn former_fallback_option_is_ignored() {
    for value in ["none", "at-least-once"] {
        let fixture = named(
            PostgresLog,
            &[REQUIRED, ("outboxd.exactly.once.fallback", value)],
        );
        assert!(transactions(&fixture).is_some());
        assert!(fixture.warnings()[0].contains("has no effect"));
    }
}

#[test]
fn commit_interval_is_limited_so_that_readiness_does_not_fail() {
    for (millis, ready, expected, warnings) in [
        ("5000", "10000", 5, 0),
        ("30000", "10000", 5, 1),
        ("30000", "60000", 30, 0),
    ] {
        let interval = (TransactionOptions::COMMIT_INTERVAL, millis);
        let ready = ("outboxd.ready.max.unacknowledged.ms", ready);
        let fixture = named(PostgresLog, &[REQUIRED, interval, ready]);
        let interval = transactions(&fixture).unwrap().commit_interval;
        assert_eq!(
            (interval.as_secs(), fixture.warnings().len()),
            (expected, warnings)
        );
    }
    let unused = named(PostgresLog, &[(TransactionOptions::COMMIT_INTERVAL, "1")]);
    assert_eq!(unused.warnings().len(), 1);
}

#[test]
fn every_worker_form_gives_the_id_and_topic_that_connect_uses() {
    const SWITCH: &str = "CONNECT_EXACTLY_ONCE_SOURCE_SUPPORT";
    let compose = |image: &str, variables: &str| {
        format!(
            "services:\n  w:\n    image: {image}\n    environment: [{SWITCH}=enabled, {variables}]\n"
        )
    };
    let strimzi = |fields: &str, config: &str| {
        format!(
            "apiVersion: kafka.strimzi.io/v1\nkind: KafkaConnect\nmetadata: {{name: w}}\n\
             spec: {{bootstrapServers: 'k:1', {fields} config: {{{config} exactly.once.source.support: enabled}}}}\n"
        )
    };
    let debezium = "BOOTSTRAP_SERVERS=k:1, OFFSET_STORAGE_TOPIC=o";
    let confluent = "CONNECT_BOOTSTRAP_SERVERS=k:1, CONNECT_GROUP_ID=g, CONNECT_OFFSET_STORAGE_TOPIC=o, \
                     CONNECT_KEY_CONVERTER=StringConverter, CONNECT_VALUE_CONVERTER=StringConverter";
    let deployment = format!(
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: w}}\nspec: {{template: {{spec: {{containers: \
         [{{name: w, image: debezium/connect, env: [{{name: {SWITCH}, value: enabled}}, {{name: GROUP_ID, value: g}}, \
         {{name: BOOTSTRAP_SERVERS, value: 'k:1'}}, {{name: OFFSET_STORAGE_TOPIC, value: o}}]}}]}}}}}}\n"
    );
    let env_file = format!(
        "{SWITCH}=enabled\nGROUP_ID=g\n{}",
        debezium.replace(", ", "\n")
    );
    let with_group = format!("{debezium}, GROUP_ID=g");
    for (name, text, group, topic) in [
        (
            "w.properties",
            format!("{ENABLED}group.id=g\noffset.storage.topic=o"),
            "g",
            "o",
        ),
        ("w.env", env_file, "g", "o"),
        ("w.yml", compose("debezium/connect", &with_group), "g", "o"),
        ("w.yml", compose("debezium/connect", debezium), "1", "o"),
        (
            "w.yml",
            compose("confluentinc/cp-kafka-connect", confluent),
            "g",
            "o",
        ),
        ("w.yml", deployment, "g", "o"),
        (
            "w.yml",
            strimzi("", "group.id: g, offset.storage.topic: o,"),
            "g",
            "o",
        ),
        (
            "w.yml",
            strimzi("groupId: g, offsetStorageTopic: o,", ""),
            "g",
            "o",
        ),
        (
            "w.yml",
            strimzi("", ""),
            "connect-cluster",
            "connect-cluster-offsets",
        ),
    ] {
        let config = with_worker_file(name, &text).load().expect(&text).config;
        let id = config.transactions.clone().expect(&text).id;
        assert_eq!(id, format!("{group}-shop-0"), "{text}");
        assert_eq!(config.offsets.position_topic(), topic, "{text}");
    }
}

#[test]
fn impossible_request_is_refused_unless_it_is_the_workers_and_unsupported() {
    let service_bus = [
        ("outboxd.sink.type", "servicebus"),
        ("outboxd.servicebus.namespace", "shop"),
    ];
    let cases: [(SourceKind, &[_], &str); 11] = [
        (SourceKind::SqlServerCdc, &[], "only PostgreSQL"),
        (SourceKind::SqlServerPoll, &[], "only PostgreSQL"),
        (SourceKind::Cosmos, &[], "only PostgreSQL"),
        (PostgresLog, &service_bus, "ignore duplicates"),
        (PostgresLog, &[("outboxd.sink.type", "stdout")], ": \"kafka"),
        (
            PostgresPoll,
            &[("outboxd.poll.instances", "keys")],
            ": \"single",
        ),
        (
            PostgresPoll,
            &[("outboxd.poll.instances", "any")],
            ": \"single",
        ),
        (
            PostgresLog,
            &[("offsets.storage.topic", "a b")],
            "topic name",
        ),
        (
            PostgresLog,
            &[("group.id", "${env:ABSENT}")],
            "group.id cannot",
        ),
        (PostgresLog, &[("group.id", "${ABSENT}")], "group.id cannot"),
        (
            PostgresLog,
            &[("offsets.storage.topic", "${file:/absent:a}")],
            "topic cannot",
        ),
    ];
    let is_reported = |findings: &[String], text: &str| {
        let mut findings = findings.iter();
        findings.any(|it| it.contains("delivered at least once") && it.contains(text))
    };
    for (source, changes, text) in cases {
        for worker in ["", ENABLED] {
            let own = named(source, &[changes, &[REQUIRED]].concat()).worker(worker);
            assert!(is_reported(&own.problems(), text), "{changes:?}");
        }

        let of_worker = named(source, changes).worker(ENABLED);
        let is_supported = matches!(changes, [("group.id" | "offsets.storage.topic", _)]);
        if is_supported {
            assert!(is_reported(&of_worker.problems(), text), "{changes:?}");
        } else {
            assert!(is_reported(&of_worker.warnings(), text), "{changes:?}");
            assert_eq!(transactions(&of_worker), None);
        }

        let warnings = named(source, changes).warnings();
        assert!(!is_reported(&warnings, ""), "{warnings:?}");
    }
}

#[test]
fn misspelt_request_is_refused() {
    let problems = named(PostgresLog, &[(REQUIRED.0, "requierd")]).problems();
    assert!(problems[0].contains("use one of: required"), "{problems:?}");
}

#[test]
fn unusable_switch_of_the_worker_warns_unless_the_other_one_is_on() {
    let worker = |value: &str| {
        format!(
            "  {{image: debezium/connect, environment: {{BOOTSTRAP_SERVERS: 'k:1', CONNECT_EXACTLY_ONCE_SOURCE_SUPPORT: {value}}}}}\n"
        )
    };
    let disagreeing = format!(
        "services:\n  a:{}  b:{}",
        worker("disabled"),
        worker("enabled")
    );
    for fixture in [
        with_worker_file("w.properties", "exactly.once.source.support=true"),
        with_worker_file("w.properties", "exactly.once.source.support=${env:ABSENT}"),
        with_worker_file("w.yml", &disagreeing),
    ] {
        let warnings = fixture.warnings().join("\n");
        assert!(warnings.contains("delivered at least once"), "{warnings}");
        assert_eq!(transactions(&fixture), None);
        assert!(transactions(&fixture.set("exactly.once.support=required")).is_some());
    }
}

#[test]
fn timeout_follows_client_precedence_and_survives_a_credential_reload() {
    const KEY: &str = "producer.override.transaction.timeout.ms";
    let worker = "producer.transaction.timeout.ms=5000";
    for (value, seconds, warnings) in [("", 5, 0), ("7000", 7, 0), ("1", 60, 1), ("x", 60, 1)] {
        let fixture = named(PostgresLog, &[REQUIRED, (KEY, value)]).worker(worker);
        assert_eq!(fixture.warnings().len(), warnings, "{value}");
        let timeout = transactions(&fixture).unwrap().timeout;
        assert_eq!(timeout.as_secs(), seconds);
        let unused = named(PostgresLog, &[(KEY, value)]).config();
        assert_eq!(kafka_settings(&unused).1, BTreeMap::new());
    }
}

#[test]
fn settings_that_are_not_followed_cause_a_warning() {
    let queue = ("max.queue.size", "9000");
    for (source, changes, warning, queue_size) in [
        (
            PostgresPoll,
            [REQUIRED, queue],
            Some("8192 will be used"),
            8192,
        ),
        (PostgresLog, [REQUIRED, queue], None, 9000),
        (
            PostgresPoll,
            [queue, (TransactionOptions::COMMIT_INTERVAL, "1")],
            Some("is not requested"),
            9000,
        ),
        (
            PostgresLog,
            [REQUIRED, ("transaction.boundary", "poll")],
            None,
            8192,
        ),
        (
            PostgresLog,
            [REQUIRED, ("transaction.boundary", "interval")],
            Some("no effect"),
            8192,
        ),
        (
            PostgresLog,
            [REQUIRED, ("producer.override.transactional.id", "x")],
            Some("no effect"),
            8192,
        ),
        (
            PostgresLog,
            [REQUIRED, ("name", "")],
            Some("outboxd-c-0"),
            8192,
        ),
    ] {
        let fixture = named(source, &changes);
        let warnings = fixture.warnings();
        assert_eq!(warnings.len(), warning.iter().len(), "{warnings:?}");
        assert!(
            warning.is_none_or(|it| warnings[0].contains(it)),
            "{warnings:?}"
        );
        let delivery = fixture.config_ignoring_warnings().delivery;
        assert_eq!(delivery.max_queue_size, queue_size, "{changes:?}");
    }
}

#[test]
fn offsets_topic_takes_effect_without_transactions_only_for_a_change_log() {
    use PropertyStatus::{Honoured, NoEffect};
    use SourceKind::{MySqlBinlog, MySqlPoll, SqlServerCdc};

    let in_table = ("outboxd.position.table", "shop.position");
    let to_stdout = ("outboxd.sink.type", "stdout");
    for (source, changes, expected) in [
        (MySqlBinlog, &[][..], Honoured),
        (MySqlBinlog, &[in_table], Honoured),
        (MySqlBinlog, &[in_table, to_stdout], NoEffect),
        (SqlServerCdc, &[], Honoured),
        (MySqlPoll, &[], NoEffect),
        (PostgresLog, &[], Honoured),
        (PostgresLog, &[to_stdout], NoEffect),
    ] {
        let of_worker = named(source, changes).worker("offset.storage.topic=shop-offsets");
        let own = named(
            source,
            &[changes, &[("offsets.storage.topic", "own")]].concat(),
        );
        for (fixture, key) in [
            (of_worker, "offset.storage.topic"),
            (own, "offsets.storage.topic"),
        ] {
            let status = explain_property(&fixture, key).status;
            assert_eq!(status, expected, "{source:?} {changes:?}: {key}");
        }
    }
}

#[test]
fn explain_tells_whether_the_options_take_effect() {
    let status = |fixture: &ConfigFixture, key| explain_property(fixture, key).status;
    let worker = format!("{ENABLED}group.id=g");
    let on = named(PostgresLog, &[]).worker(&worker);
    let impossible = named(SourceKind::SqlServerCdc, &[]).worker(&worker);
    for key in ["group.id", "exactly.once.source.support"] {
        assert_eq!(status(&on, key), PropertyStatus::Honoured);
        assert_eq!(status(&impossible, key), PropertyStatus::NoEffect);
    }
    let off = named(PostgresLog, &[(REQUIRED.0, "requested")]).worker("group.id=g");
    assert_eq!(status(&off, "group.id"), PropertyStatus::NoEffect);
    assert_eq!(status(&off, REQUIRED.0), PropertyStatus::Honoured);
}
