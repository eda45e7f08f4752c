//! Tests for options that apply only to some sources.

use super::*;
use crate::model::SourceKind::{
    self, Cosmos, MySqlBinlog, MySqlPoll, PostgresLog, PostgresPoll, SqlServerCdc, SqlServerPoll,
};

/// Returns a minimal connector for the source, with changes.
pub(super) fn connector(source: SourceKind, changes: &[(&str, &str)]) -> ConfigFixture {
    const POLL: &[(&str, &str)] = &[("outboxd.source.mode", "poll")];
    const SQL_SERVER: &[(&str, &str)] = &[
        ("connector.class", "SqlServerConnector"),
        ("database.password", "secret"),
    ];
    const MYSQL: &[(&str, &str)] = &[("connector.class", "MySqlConnector")];
    const COSMOS: &[(&str, &str)] = &[
        ("connector.class", "CosmosSourceConnector"),
        ("azure.cosmos.account.endpoint", "https://shop.example/"),
        ("azure.cosmos.account.key", "a2V5"),
        ("azure.cosmos.source.database.name", "shop"),
        ("azure.cosmos.source.containers.includedList", "orders"),
        ("database.dbname", ""),
        ("database.hostname", ""),
        ("database.user", ""),
        ("table.include.list", ""),
    ];
    let base = match source {
        PostgresLog => Vec::new(),
        PostgresPoll => POLL.to_vec(),
        SqlServerCdc => SQL_SERVER.to_vec(),
        SqlServerPoll => [SQL_SERVER, POLL].concat(),
        MySqlBinlog => MYSQL.to_vec(),
        MySqlPoll => [MYSQL, POLL].concat(),
        Cosmos => COSMOS.to_vec(),
    };
    ConfigFixture::minimal(&[&base, changes].concat())
}

pub(super) fn explain_fixture(fixture: &ConfigFixture) -> Explanation {
    explain(
        &fixture.connector,
        fixture.worker.as_deref(),
        &fixture.overrides,
        &Environment::default(),
    )
}

pub(super) fn explain_property(fixture: &ConfigFixture, key: &str) -> ExplainedProperty {
    let mut properties = explain_fixture(fixture).properties.into_iter();
    properties.find(|property| property.key == key).expect(key)
}

/// Asserts that the key has no effect and causes exactly one warning. Returns the warning.
#[track_caller]
fn expect_one_warning(source: SourceKind, key: &str, value: &str) -> String {
    let fixture = connector(source, &[(key, value)]);
    let status = explain_property(&fixture, key).status;
    assert_eq!(status, PropertyStatus::NoEffect, "{source:?}: {key}");
    let mut warnings = fixture.warnings();
    assert_eq!(warnings.len(), 1, "{source:?}: {key}: {warnings:?}");
    let warning = warnings.remove(0);
    let expected = format!("{key}: has no effect because");
    assert!(warning.contains(&expected), "{source:?}: {warning}");
    warning
}

#[test]
fn keys_of_another_source_have_no_effect_and_warn_once() {
    for (source, key, value) in [
        (PostgresLog, "outboxd.poll.instances", "keys"),
        (PostgresLog, "outboxd.position.table", "dbo.position"),
        (
            PostgresLog,
            "outboxd.database.connection.string",
            "Server=a",
        ),
        (PostgresPoll, "slot.drop.on.stop", "true"),
        (PostgresPoll, "snapshot.mode", "always"),
        (PostgresPoll, "outboxd.position.headers", "true"),
        (PostgresPoll, "outboxd.resume.transactions", "0"),
        (PostgresPoll, "lsn.flush.mode", "manual"),
        (SqlServerCdc, "heartbeat.interval.ms", "1000"),
        (SqlServerCdc, "heartbeat.action.query", "SELECT 1"),
        (SqlServerCdc, "outboxd.poll.interval.ms", "100"),
        (SqlServerPoll, "poll.interval.ms", "100"),
        (SqlServerPoll, "outboxd.position.table", "dbo.position"),
        (Cosmos, "database.hostname", "db"),
        (Cosmos, "table.include.list", "shop.orders"),
        (Cosmos, "heartbeat.action.query", "SELECT 1"),
        (Cosmos, "outboxd.poll.column.order", "id"),
        (Cosmos, "decimal.handling.mode", "string"),
    ] {
        expect_one_warning(source, key, value);
    }
}

#[test]
fn no_data_snapshot_mode_warns_when_polling() {
    for source in [PostgresPoll, SqlServerPoll, MySqlPoll, Cosmos] {
        let warning = expect_one_warning(source, "snapshot.mode", "no_data");
        assert!(warning.contains("before the first startup"), "{warning}");
        assert!(warning.contains("mark them as delivered"), "{warning}");
    }
    let warning = expect_one_warning(PostgresPoll, "snapshot.mode", "never");
    assert!(warning.contains("mark them as delivered"), "{warning}");
}

#[test]
fn keep_days_warns_for_log_based_sources() {
    // The default is also misleading, because it suggests that rows are deleted after a week.
    for days in ["3", "7"] {
        for (source, has_cleanup) in [
            (PostgresLog, true),
            (SqlServerCdc, false),
            (MySqlBinlog, false),
        ] {
            let warning = expect_one_warning(source, "outboxd.poll.keep.days", days);
            assert!(warning.contains("deletes no rows"), "{warning}");
            let mentions_cleanup = warning.contains("outboxd.cleanup.after");
            assert_eq!(mentions_cleanup, has_cleanup, "{warning}");
        }
    }
}

#[test]
fn slot_and_publication_warnings_mention_setup_when_polling() {
    for key in ["slot.name", "publication.name"] {
        let warning = expect_one_warning(PostgresPoll, key, "claims");
        assert!(
            warning.contains("`outboxd setup` reads this option"),
            "{warning}"
        );
    }
}

#[test]
fn default_value_for_another_source_is_silently_ignored() {
    for (key, value) in [
        ("snapshot.mode", "initial"),
        ("plugin.name", "pgoutput"),
        ("lsn.flush.mode", "connector"),
    ] {
        let fixture = connector(PostgresPoll, &[(key, value)]);
        assert_eq!(
            explain_property(&fixture, key).status,
            PropertyStatus::NoEffect,
            "{key}"
        );
        assert_eq!(fixture.warnings(), [""; 0]);
    }
}

#[test]
fn message_decoder_applies_only_to_wal_source() {
    const KEY: &str = "transforms.decode.type";
    let class = "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent";
    for source in SourceKind::ALL {
        let fixture = connector(source, &[("transforms", "decode,outbox"), (KEY, class)]);
        let expected = match source {
            PostgresLog => (PropertyStatus::Honoured, 0),
            _ => (PropertyStatus::NoEffect, 1),
        };
        let actual = (
            explain_property(&fixture, KEY).status,
            fixture.warnings().len(),
        );
        assert_eq!(actual, expected, "{source:?}");
    }
}

#[test]
fn explain_describes_no_slot_or_publication_when_polling() {
    let changes = [
        ("heartbeat.interval.ms", "1000"),
        ("offsets.storage.topic", "offsets"),
    ];
    for source in [PostgresPoll, SqlServerPoll, MySqlPoll, Cosmos] {
        let text = format!("{:?}", explain_fixture(&connector(source, &changes)));
        for word in ["slot", "publication"] {
            assert!(!text.contains(word), "{source:?}: {text}");
        }
    }
}
