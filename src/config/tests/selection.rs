//! Tests for Debezium configurations that capture other tables in addition to the outbox.

use super::*;
use crate::model::{IgnoreReason, TableKind, TableName};

const FILTER: &str = "org.apache.kafka.connect.transforms.Filter";
const UNWRAP: &str = "io.debezium.transforms.ExtractNewRecordState";
const MATCHES: &str = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches";

/// Configures the event router (`outbox`), a second transform and a predicate for outbox changes.
fn with_second_transform(transforms: &str, class: &str, extra: &[(&str, &str)]) -> ConfigFixture {
    let mut changes = vec![
        (
            "table.include.list",
            "public.outbox,public.orders,public.beats",
        ),
        ("heartbeat.interval.ms", "10000"),
        ("heartbeat.action.query", "UPDATE beats SET ts = now()"),
        ("transforms", transforms),
        ("transforms.other.type", class),
        ("predicates", "isOutbox"),
        ("predicates.isOutbox.type", MATCHES),
        ("predicates.isOutbox.pattern", r"claims-db\.public\.outbox"),
    ];
    changes.extend(extra);
    ConfigFixture::minimal(&changes)
}

fn table_kind(config: &PostgresSettings, name: &str) -> TableKind {
    let table = TableName {
        schema: "public".to_owned(),
        name: name.to_owned(),
    };
    let columns = match name {
        "outbox" => vec!["aggregatetype", "aggregateid", "payload"],
        _ => vec!["id"],
    };
    let tables = &config.source.tables;
    tables
        .kind(&table, |column| columns.contains(&column))
        .unwrap()
}

#[test]
fn transforms_for_other_tables_are_accepted() {
    const NON_OUTBOX_CONDITION: [(&str, &str); 2] = [
        ("transforms.other.predicate", "isOutbox"),
        ("transforms.other.negate", "true"),
    ];
    let routed_predicate = ("transforms.outbox.predicate", "isOutbox");
    let dropped_kind = TableKind::PassedOver(IgnoreReason::Dropped);
    for (transforms, class, expected_kind) in [
        ("other,outbox", UNWRAP, TableKind::Outbox),
        ("outbox,other", UNWRAP, TableKind::Outbox),
        ("other,outbox", "com.example.Other", TableKind::SentAsItIs),
        ("other,outbox", FILTER, dropped_kind),
    ] {
        let fixture = with_second_transform(
            transforms,
            class,
            &[
                NON_OUTBOX_CONDITION[0],
                NON_OUTBOX_CONDITION[1],
                routed_predicate,
            ],
        );
        let config = fixture.config_ignoring_warnings();
        assert_eq!(table_kind(&config, "outbox"), TableKind::Outbox, "{class}");
        assert_eq!(table_kind(&config, "orders"), expected_kind, "{class}");
        let beats_kind = table_kind(&config, "beats");
        assert!(
            matches!(beats_kind, TableKind::PassedOver(_)),
            "{class}: {beats_kind:?}"
        );
    }
}

#[test]
fn outbox_that_the_routers_predicate_excludes_is_not_routed() {
    for (pattern, negate, expected) in [
        ("outbox", "false", TableKind::Outbox),
        ("outbox", "true", TableKind::SentAsItIs),
        ("audit", "false", TableKind::SentAsItIs),
    ] {
        let fixture = ConfigFixture::minimal(&[
            ("table.include.list", "public.outbox,public.audit"),
            ("predicates", "isOutbox"),
            ("predicates.isOutbox.type", MATCHES),
            (
                "predicates.isOutbox.pattern",
                &format!("claims-db.public.{pattern}"),
            ),
            ("transforms.outbox.predicate", "isOutbox"),
            ("transforms.outbox.negate", negate),
        ]);
        let config = fixture.config_ignoring_warnings();
        assert_eq!(
            table_kind(&config, "outbox"),
            expected,
            "{pattern} {negate}"
        );
    }
}

#[test]
fn transforms_applied_to_events_must_be_supported() {
    let outbox_predicate = ("transforms.other.predicate", "isOutbox");
    let routed_predicate = ("transforms.other.predicate", "isRouted");
    let routed_settings = [
        ("predicates", "isRouted"),
        ("predicates.isRouted.type", MATCHES),
        ("predicates.isRouted.pattern", "outbox[.]event[.].*"),
        ("predicates.isOutbox.type", ""),
        ("predicates.isOutbox.pattern", ""),
        routed_predicate,
    ];
    for (transforms, class, extra, expected) in [
        ("outbox,other", FILTER, &[][..], "drops every record"),
        (
            "other,outbox",
            "x.Y",
            &[],
            "the transform \"x.Y\" is not supported",
        ),
        (
            "other,outbox",
            "x.Y",
            &[outbox_predicate],
            "its predicate matches outbox events",
        ),
        (
            "outbox,other",
            "x.Y",
            &routed_settings,
            "its predicate matches outbox events",
        ),
        (
            "other,outbox",
            "io.debezium.transforms.Filter",
            &[("transforms.other.topic.regex", ".*outbox")],
            "its predicate matches outbox events",
        ),
    ] {
        // With other tables listed, the result depends on their columns, which requires a database.
        let extra = [extra, &[("table.include.list", "public.outbox")]].concat();
        let problems = with_second_transform(transforms, class, &extra).problems();
        assert!(
            problems.len() == 1 && problems[0].contains(expected),
            "{class}: {problems:#?}"
        );
        assert!(
            problems[0].contains("transforms.other.type"),
            "{problems:?}"
        );
    }
    let orders_only = [("transforms.other.topic.regex", ".*orders")];
    let fixture = with_second_transform(
        "other,outbox",
        "io.debezium.transforms.Filter",
        &orders_only,
    );
    assert!(fixture.load().is_ok());
}

#[test]
fn only_outbox_tables_are_selected_without_include_list() {
    let config = ConfigFixture::minimal(&[("table.include.list", "")]).config();
    assert_eq!(table_kind(&config, "outbox"), TableKind::Outbox);
    assert_eq!(table_kind(&config, "orders"), TableKind::Foreign);
}

#[test]
fn explicitly_skipped_tables_are_ignored() {
    let ignore_list = ("outboxd.tables.ignored", "public.or.*");
    let config =
        ConfigFixture::minimal(&[("table.include.list", "public.*"), ignore_list]).config();
    let expected_kind = TableKind::PassedOver(IgnoreReason::AsSaid);
    assert_eq!(table_kind(&config, "orders"), expected_kind);
    let problems = ConfigFixture::minimal(&[("outboxd.tables.ignored", "public.(")]).problems();
    assert!(
        problems[0].contains("expected a comma-separated list of Java regular expressions"),
        "{problems:?}"
    );
}

#[test]
fn old_name_for_ignored_tables_is_refused_with_the_new_one() {
    let old_name = ("outboxd.tables.passed.over", "public.or.*");
    let problems = ConfigFixture::minimal(&[old_name]).problems();
    assert!(
        problems[0].contains("rename it to outboxd.tables.ignored"),
        "{problems:?}"
    );
}
