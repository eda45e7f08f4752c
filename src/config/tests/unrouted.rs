//! Tests for connectors without the event router.

use super::sources::{connector, explain_property};
use super::*;
use crate::config::options::{Effect, OptionRow, ROWS};
use crate::model::{DebeziumVersion, Operations, SnapshotNarrowing, SourceKind, TableKind};

const VERSION: &str = DebeziumVersion::OPTION;
const NO_ROUTER: [(&str, &str); 2] = [("transforms", ""), ("transforms.outbox.type", "")];
const UNWRAP: [(&str, &str); 2] = [
    ("transforms", "flat"),
    (
        "transforms.flat.type",
        "io.debezium.transforms.ExtractNewRecordState",
    ),
];

/// The beginnings of the ignored options that change no record of a table, whatever the transforms.
const UNRELATED: &str = "connector.plugin. tasks. predicates. config.action. transaction.boundary
    debezium. application. quarkus. errors. record.processing. task.management. schema.history.
    database. connection. query.fetch. driver. slot. xmin. lsn. flush. offset. internal.
    table.filter. table.ignore.builtin snapshot.isolation. snapshot.locking. snapshot.* incremental. read.only
    legacy.snapshot. streaming.delay. include.schema.changes schema.refresh. memory. queue.
    max.batch. poll. retriable. custom. event. executor. statistics. guardrail. signal.
    notification. openlineage. consumer. admin.";

/// The options that are refused wherever a converter writes schemas.
const SCHEMA_OPTIONS: [&str; 3] = [
    "column.propagate.source.type",
    "datatype.propagate.source.type",
    "include.schema.comments",
];

/// The beginnings of the options for which a start refuses a snapshot, with or without the router.
const SNAPSHOT_OPTIONS: [&str; 3] = [
    SnapshotNarrowing::TABLES,
    SnapshotNarrowing::QUERIES,
    SnapshotNarrowing::QUERY_MODE,
];

fn envelope(changes: &[(&str, &str)]) -> ConfigFixture {
    ConfigFixture::minimal(&[&NO_ROUTER[..], changes].concat())
}

fn flat(changes: &[(&str, &str)]) -> ConfigFixture {
    envelope(&[&UNWRAP[..], changes].concat())
}

fn table(name: &str) -> TableName {
    TableName {
        schema: "public".to_owned(),
        name: name.to_owned(),
    }
}

#[track_caller]
fn assert_refused(fixture: &ConfigFixture, key: &str) -> String {
    let problems = fixture.problems();
    let is_named = problems.len() == 1 && problems[0].contains(&format!(" {key}: "));
    assert!(is_named, "{key}: {problems:#?}");
    problems[0].clone()
}

#[test]
fn every_ignored_option_is_judged_without_the_router() {
    let is_unjudged = |row: &&OptionRow| {
        let Effect::Status(
            Status::NoEffect(reason)
            | Status::Better(reason)
            | Status::Overruled(reason)
            | Status::Instead(reason, _),
        ) = row.effect(SourceKind::PostgresLog)
        else {
            return false;
        };
        let is_unrelated = match row.section {
            Section::Connector => UNRELATED
                .split_whitespace()
                .any(|start| row.key.starts_with(start)),
            Section::Router => true,
            _ => !reason.contains("router"),
        };
        let is_refused_elsewhere = SCHEMA_OPTIONS.contains(&row.key)
            || SNAPSHOT_OPTIONS
                .iter()
                .any(|start| row.key.starts_with(start));
        !is_unrelated && row.status_without_router.is_none() && !is_refused_elsewhere
    };

    let unjudged = ROWS.iter().filter(is_unjudged).map(|row| row.key);
    assert_eq!(Vec::from_iter(unjudged), [""; 0]);
}

#[test]
fn hidden_options_take_effect_or_are_refused_by_name() {
    let describe = |fixture: &ConfigFixture| {
        let config = fixture.config_ignoring_warnings();
        let rules = config.source.tables.unrouted().unwrap();
        format!("{:?} {}", config.changes, rules.publishes_via_root)
    };

    for row in ROWS {
        let Some(status) = row.status_without_router else {
            continue;
        };
        let value = match (row.key, row.default) {
            ("message.key.columns", _) => "public.outbox:claim",
            (_, "true") => "false",
            (_, "false") => "true",
            _ => "other",
        };
        let (key, version) = match row.key {
            "toasted.value.placeholder" | "sanitize.field.names" => (row.key.to_owned(), "1.9"),
            key if key.starts_with('.') => (format!("value.converter{key}"), "3.6"),
            key => (key.to_owned(), "3.6"),
        };
        let base = [
            (VERSION, version),
            ("value.converter", "io.confluent.connect.avro.AvroConverter"),
            ("value.converter.schema.registry.url", "http://registry"),
        ];
        let base = &base[..if row.key.starts_with('.') { 3 } else { 1 }];
        let changes = [base, &[(key.as_str(), value)]].concat();

        ConfigFixture::minimal(&changes).load().expect(&key);
        let fixture = envelope(&changes);
        match status {
            Status::Honoured => {
                assert_ne!(describe(&fixture), describe(&envelope(base)), "{key}");
                assert_eq!(
                    explain_property(&fixture, &key).status,
                    PropertyStatus::Honoured
                );
            }
            Status::OnlyDefault(_) => drop(assert_refused(&fixture, &key)),
            _ => drop(fixture.config()),
        }
    }

    for (key, value) in SCHEMA_OPTIONS.map(|key| (key, "true")).into_iter().chain([
        ("table.include.list", ""),
        ("message.key.columns", "claim"),
        ("message.prefix.include.list", "("),
        ("unavailable.value.placeholder", "hex:00"),
        ("outboxd.tracing.context", "trace"),
        (VERSION, "2"),
    ]) {
        assert_refused(&envelope(&[(key, value)]), key);
    }
}

#[test]
fn other_sources_are_refused_with_the_reason() {
    for source in [SourceKind::MySqlBinlog, SourceKind::SqlServerCdc] {
        for changes in [NO_ROUTER.to_vec(), [NO_ROUTER, UNWRAP].concat()] {
            let problem = assert_refused(&connector(source, &changes), "transforms");
            assert!(problem.contains("only from PostgreSQL's WAL"), "{problem}");
        }
    }
}

#[test]
fn truncates_cause_a_warning_where_debezium_sends_them() {
    const KEY: &str = "skipped.operations";
    for (value, corrected) in [("none", "t"), ("u, d", "u,d,t")] {
        let warnings = envelope(&[(KEY, value), (VERSION, "3.6")]).warnings();
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].ends_with(&format!("\"{corrected}\"")));

        envelope(&[(KEY, corrected), (VERSION, "3.6")]).config();
        envelope(&[(KEY, value), (VERSION, "1.9")]).config();
        flat(&[(KEY, value), (VERSION, "3.6")]).config();
        ConfigFixture::minimal(&[(KEY, value)]).config();
    }
}

#[test]
fn unlisted_router_is_ignored_with_a_warning() {
    let fixture = ConfigFixture::minimal(&[("transforms", ""), (VERSION, "3.6")]);
    assert!(!fixture.config_ignoring_warnings().transforms.has_router());
    let warnings = fixture.warnings();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("transforms.outbox.type: has no effect"));
}

#[test]
fn newest_version_is_accepted_but_is_not_the_default() {
    let config = envelope(&[(VERSION, "3.8.0.Final")]).config();
    assert_eq!(config.changes.version, DebeziumVersion::new(3, 8));
    assert_eq!(envelope(&[(VERSION, "3.9")]).warnings().len(), 1);

    let config = envelope(&[]).config_ignoring_warnings();
    assert_eq!(config.changes.version, DebeziumVersion::new(3, 6));
}

#[test]
fn changed_deletes_are_recognised_from_the_image_or_an_option() {
    const MODE: (&str, &str) = ("transforms.flat.delete.tombstone.handling.mode", "rewrite");
    const LEGACY: &str = "transforms.flat.delete.handling.mode";
    const KEEPS_TOMBSTONES: (&str, &str) = ("transforms.flat.drop.tombstones", "false");
    const NO_TOMBSTONES: (&str, &str) = ("tombstones.on.delete", "false");
    let with_image = |mut fixture: ConfigFixture, tag: &str| {
        let worker = fixture.dir.path().join("compose.yaml");
        let text = format!(
            "services:\n  connect:\n    image: debezium/connect:{tag}\n    environment:\n      \
             BOOTSTRAP_SERVERS: kafka:9092\n"
        );
        std::fs::write(&worker, text).unwrap();
        fixture.worker = Some(worker);
        fixture
    };

    for (tag, changes, expected) in [
        ("2.7.3.Final", &[][..], Some("2.7")),
        ("2.4", &[MODE], Some("2.4")),
        ("latest", &[(LEGACY, "rewrite")], Some("3.1")),
        ("latest", &[KEEPS_TOMBSTONES], Some("3.1")),
        ("latest", &[(LEGACY, "none"), KEEPS_TOMBSTONES], Some("3.1")),
        // Both versions send the same records for a delete.
        ("2.7", &[MODE], None),
        ("2.7", &[(LEGACY, "none")], None),
        (
            "2.7",
            &[(LEGACY, "none"), KEEPS_TOMBSTONES, NO_TOMBSTONES],
            None,
        ),
        ("2.7", &[("skipped.operations", "d,t")], None),
        ("3.2", &[(LEGACY, "rewrite")], None),
        ("latest", &[MODE, (LEGACY, "drop")], None),
        // Nothing shows the version, or the user has chosen one.
        ("latest", &[], None),
        ("2.7", &[(VERSION, "3.6")], None),
    ] {
        let loaded = with_image(flat(changes), tag).load().unwrap();
        assert_eq!(loaded.config.changes.version, DebeziumVersion::DEFAULT);
        let warning = loaded.config.changed_deletes.as_deref();
        assert_eq!(warning.is_some(), expected.is_some(), "{tag} {changes:?}");

        if let Some((warning, version)) = warning.zip(expected) {
            let line = format!("set \"{VERSION}\": \"{version}\"");
            assert!(warning.remedy.starts_with(&line), "{warning}");
            assert!(loaded.warnings.contains(warning));
        }
    }

    let resource = "apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaConnect
spec: {bootstrapServers: 'k:1'}
status:
  connectorPlugins:
    - {class: org.example.Other, version: 3.9.0}
    - {class: io.debezium.connector.postgresql.PostgresConnector, version: 2.5.4.Final}
";
    let config = flat(&[]).worker(resource).config_ignoring_warnings();
    assert!(
        config
            .changed_deletes
            .as_ref()
            .unwrap()
            .remedy
            .contains("2.5")
    );

    for fixture in [envelope(&[]), ConfigFixture::minimal(&[])] {
        let config = with_image(fixture, "2.7").config_ignoring_warnings();
        assert_eq!(config.changed_deletes, None);
    }
}

#[test]
fn version_is_asked_for_only_where_it_matters() {
    assert!(envelope(&[]).warnings()[0].contains(VERSION));
    assert!(flat(&[]).warnings()[0].contains("drops deletes"));
    assert!(
        ConfigFixture::minimal(&[])
            .config()
            .context_headers
            .is_some()
    );

    assert!(
        envelope(&[(VERSION, "3.2")])
            .config()
            .context_headers
            .is_some()
    );
    assert!(
        envelope(&[(VERSION, "2.7.3.Final")])
            .config()
            .context_headers
            .is_none()
    );

    let old_names = [("topic.prefix", ""), ("database.server.name", "claims")];
    let version = |fixture: ConfigFixture| fixture.config_ignoring_warnings().changes.version;
    assert_eq!(version(envelope(&old_names)), DebeziumVersion::OLDEST);
    assert_eq!(
        version(ConfigFixture::minimal(&old_names)),
        DebeziumVersion::DEFAULT
    );

    let own_mapping = envelope(&old_names).set("outboxd.message.topic=orders");
    assert_eq!(version(own_mapping), DebeziumVersion::DEFAULT);
    assert!(!version(envelope(&[(VERSION, "3.3")])).has_run_id());
}

#[test]
fn cleanup_is_refused_if_its_deletes_would_be_sent() {
    const CLEANUP: (&str, &str) = ("outboxd.cleanup.after", "2 days");
    let keeps_tombstones = ("transforms.flat.drop.tombstones", "false");
    for fixture in [
        envelope(&[CLEANUP]),
        envelope(&[CLEANUP, ("table.include.list", "public.o.*")]),
        flat(&[CLEANUP]),
        flat(&[CLEANUP, (VERSION, "2.7"), keeps_tombstones]),
    ] {
        assert!(assert_refused(&fixture, CLEANUP.0).contains("\"d,t\""));
    }

    for fixture in [
        envelope(&[CLEANUP, ("skipped.operations", "d,t")]),
        flat(&[CLEANUP, (VERSION, "2.7")]),
    ] {
        let config = fixture.config_ignoring_warnings();
        assert!(config.source.tables.allows_cleanup(&table("outbox")));
    }
}

#[test]
fn cleanup_is_refused_unless_one_table_is_named() {
    for tables in ["public.outbox,public.orders", "public.o.*"] {
        let fixture = flat(&[
            ("outboxd.cleanup.after", "2 days"),
            (VERSION, "2.7"),
            ("table.include.list", tables),
        ]);
        let refusal = assert_refused(&fixture, "outboxd.cleanup.after");
        assert!(refusal.contains("application's own data"), "{refusal}");
    }
}

#[test]
fn table_beside_a_router_is_refused_alone_and_never_cleaned() {
    let tables_with = |option| {
        let fixture = ConfigFixture::minimal(&[
            ("table.include.list", "public.outbox,public.orders"),
            ("predicates", "outbox"),
            (
                "predicates.outbox.type",
                "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
            ),
            ("predicates.outbox.pattern", ".*outbox"),
            ("transforms.outbox.predicate", "outbox"),
            option,
        ]);
        fixture.config_ignoring_warnings().source.tables.clone()
    };
    let outbox = table("outbox");
    let orders = table("orders");

    let tables = tables_with(("skipped.operations", "d,t"));
    assert_eq!(tables.wanted_operations(&outbox), Operations::INSERTS);
    assert!(tables.wanted_operations(&orders).updates);
    assert!(tables.allows_cleanup(&outbox) && !tables.allows_cleanup(&orders));

    let tables = tables_with(("provide.transaction.metadata", "true"));
    assert_eq!(tables.kind_by_name(&orders), Ok(TableKind::SentAsItIs));
    assert_eq!(
        tables.unsupported_option(&orders).unwrap(),
        "provide.transaction.metadata"
    );
}

#[test]
fn messages_are_read_by_default_without_changing_the_identity() {
    let settings = |changes: &[(&str, &str)]| flat(changes).config_ignoring_warnings();
    let default = settings(&[]);
    let listed = settings(&[("message.prefix.include.list", "audit")]);
    let excluded = settings(&[("message.prefix.exclude.list", ".*")]);

    assert!(default.has_unrouted_messages() && !default.expects_messages());
    assert!(listed.has_unrouted_messages() && listed.expects_messages());
    assert!(excluded.source.messages.is_none());
    assert_eq!(default.identity(), excluded.identity());
}

#[test]
fn router_with_a_pattern_reads_messages_only_if_it_can_send_change_events() {
    for (converter, reads_messages) in [
        ("org.apache.kafka.connect.json.JsonConverter", true),
        (
            "org.apache.kafka.connect.converters.ByteArrayConverter",
            false,
        ),
    ] {
        let fixture = ConfigFixture::minimal(&[
            ("table.include.list", "public.o.*"),
            ("predicates", "outbox"),
            (
                "predicates.outbox.type",
                "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
            ),
            ("predicates.outbox.pattern", ".*outbox"),
            ("transforms.outbox.predicate", "outbox"),
            ("value.converter", converter),
        ]);
        let config = fixture.config_ignoring_warnings();
        assert_eq!(config.source.messages.is_some(), reads_messages);
    }
}
