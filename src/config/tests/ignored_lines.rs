//! Tests for the lines that Debezium ignores.

use super::sources::connector;
use super::*;
use crate::model::SourceKind;

#[track_caller]
fn assert_warning(fixture: &ConfigFixture, fragment: &str) {
    let warnings = fixture.warnings();
    let matching = warnings.iter().filter(|text| text.contains(fragment));
    assert_eq!(matching.count(), 1, "{fragment}: {warnings:#?}");
}

#[track_caller]
fn assert_refused(fixture: &ConfigFixture, key: &str, intended: &str) {
    let problems = fixture.problems();
    let expected = format!("{key}: unknown option; did you mean {intended}?");
    let is_reported = problems.iter().any(|text| text.ends_with(&expected));
    assert!(is_reported, "{expected}: {problems:#?}");
}

#[test]
fn misspelt_option_of_debezium_is_a_warning_for_every_source() {
    for source in SourceKind::ALL {
        for key in [
            "slot.drop_on_stop",
            "publication.autocreate.mod",
            "topic.prefix'",
            "max.queue.sise",
            "transforms.outbox.route.topic.replacment",
            "producer.override.liger.ms",
            "debezium.source.max.queue.size",
            "debezium.source.no.such.option",
        ] {
            assert_warning(&connector(source, &[(key, "1")]), &format!(" {key}: "));
        }
    }
}

#[test]
fn warning_does_not_advise_enabling_an_option_that_never_applied() {
    let fixture = ConfigFixture::minimal(&[("slot.drop_on_stop", "true")]);
    assert!(!fixture.config_ignoring_warnings().source.drop_on_stop);
    assert_warning(
        &fixture,
        "slot.drop.on.stop? If the connector has run without it, remove this option",
    );
}

#[test]
fn misspelling_is_a_warning_in_a_worker_file_and_for_debezium_server() {
    let worker = ConfigFixture::minimal(&[]).worker("bootstrap.servers=k:1\nproducer.liger.ms=1\n");
    assert_warning(&worker, " producer.liger.ms: ");

    let mut text = "debezium.sink.type=kafka\n".to_owned();
    for (key, value) in MINIMAL_SETTINGS {
        text += &format!("debezium.source.{key}={value}\n");
    }
    let server = ConfigFixture::new_key("application.properties", &text)
        .variable("DEBEZIUM_SOURCE_SLOT_DROP_ON_STPO", "true");
    assert_warning(&server, "has run without it");
}

#[test]
fn misspelt_option_that_selects_events_is_refused_unless_it_is_set_too() {
    for (key, intended, value) in [
        ("slotname", "slot.name", "a"),
        ("slot.name'", "slot.name", "a"),
        ("debezium.source.slot.name", "slot.name", "a"),
        ("publication_name", "publication.name", "a"),
        ("publication.names", "publication.name", "a"),
        ("snapshot_mode", "snapshot.mode", "no_data"),
        ("snapshot.mdoe", "snapshot.mode", "no_data"),
        ("tabel.include.list", "table.include.list", "a.b"),
        ("table.exclude.lsit", "table.exclude.list", "a.b"),
    ] {
        let changes = [("table.include.list", ""), (key, value), (intended, value)];
        assert_refused(&ConfigFixture::minimal(&changes[..2]), key, intended);
        assert_warning(&ConfigFixture::minimal(&changes), "is set already");
    }

    let without_slots = connector(SourceKind::MySqlBinlog, &[("slotname", "a")]);
    assert_warning(&without_slots, " slotname: ");
}

#[test]
fn own_option_and_one_that_protects_a_connection_must_be_exact() {
    use SourceKind::{MySqlBinlog, PostgresLog, SqlServerCdc};
    for (source, intended) in [
        (PostgresLog, "outboxd.http.port"),
        (PostgresLog, "producer.override.security.protocol"),
        (PostgresLog, "outboxd.poll.interval.ms"),
        (PostgresLog, "database.sslmode"),
        (PostgresLog, "database.sslrootcert"),
        (MySqlBinlog, "database.ssl.mode"),
        (SqlServerCdc, "database.encrypt"),
        (SqlServerCdc, "database.hostNameInCertificate"),
    ] {
        let key = format!("{intended}s");
        assert_refused(&connector(source, &[(&key, "1")]), &key, intended);
    }
}

#[test]
fn misspelt_argument_is_refused() {
    let fixture = ConfigFixture::minimal(&[]).set("slot.drop_on_stop=true");
    assert_refused(&fixture, "slot.drop_on_stop", "slot.drop.on.stop");
}

#[test]
fn misspelling_is_shown_beside_the_required_option_that_it_leaves_out() {
    let fixture = ConfigFixture::minimal(&[("database.user", ""), ("database.usr", "relay")]);
    assert_refused(&fixture, "database.usr", "database.user");
}

#[test]
fn misspelt_snapshot_mode_with_the_default_value_is_a_warning() {
    let fixture = ConfigFixture::minimal(&[("snapshot.mdoe", "initial")]);
    assert_warning(&fixture, "did you mean snapshot.mode?");
}

#[test]
fn stream_parameters_are_refused_only_if_debezium_applies_them() {
    const KEY: &str = "slot.stream.params";
    for value in [
        "proto.version=1,publication_names=dbz_publication",
        "proto_version=1;publication_names=other",
        "origin=any",
    ] {
        assert_warning(&ConfigFixture::minimal(&[(KEY, value)]), KEY);
    }

    for value in ["origin=none", "proto_version=1;add-tables=public.outbox"] {
        let problems = ConfigFixture::minimal(&[(KEY, value)]).problems();
        assert!(problems[0].contains(KEY), "{problems:?}");
        assert_warning(&connector(SourceKind::PostgresPoll, &[(KEY, value)]), KEY);
    }
}
