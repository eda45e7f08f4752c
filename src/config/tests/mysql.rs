//! Tests for the options of MySQL and MariaDB.

use super::sources::{connector, explain_fixture};
use super::upstream::UpstreamOption;
use super::*;
use crate::convert::TimeMode;
use crate::model::SourceKind::{MySqlBinlog, MySqlPoll, PostgresLog};
use crate::source::mysql::binlog::source::BinlogStart;
use crate::source::mysql::options::{JsonDoubles, TlsMode};

const URL: &str = "outboxd.database.connection.string";
/// The changes that leave the address, the user and the database to a URL.
const ONLY_URL: [(&str, &str); 3] = [
    ("database.hostname", ""),
    ("database.user", ""),
    ("database.dbname", ""),
];
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n";
const KEY: &str = "-----BEGIN PRIVATE KEY-----\nAA==\n-----END PRIVATE KEY-----\n";

const DEBEZIUM: [(&str, &str); 15] = [
    ("name", "shop"),
    (
        "connector.class",
        "io.debezium.connector.mysql.MySqlConnector",
    ),
    ("database.hostname", "mysql"),
    ("database.user", "debezium"),
    ("database.password", "dbz"),
    ("database.server.id", "184054"),
    ("database.allowPublicKeyRetrieval", "true"),
    ("topic.prefix", "shop"),
    ("database.include.list", "shop"),
    ("table.include.list", "shop.outbox"),
    ("schema.history.internal.kafka.topic", "history"),
    ("include.schema.changes", "false"),
    ("snapshot.locking.mode", "none"),
    ("transforms", "outbox"),
    (
        "transforms.outbox.type",
        "io.debezium.transforms.outbox.EventRouter",
    ),
];

fn binlog(changes: &[(&str, &str)]) -> ConfigFixture {
    connector(MySqlBinlog, changes)
}

/// Returns the settings, and asserts that there are no warnings.
#[track_caller]
fn settings(fixture: &ConfigFixture) -> MySqlSettings {
    let loaded = fixture.load().unwrap();
    assert_eq!(loaded.warnings, []);
    into_mysql(loaded.config)
}

fn into_mysql(config: Connector) -> MySqlSettings {
    config.into_mysql().expect("a MySQL connector")
}

fn includes(config: &MySqlSettings, schema: &str, name: &str) -> bool {
    let (schema, name) = (schema.to_owned(), name.to_owned());
    let tables = &config.source.tables;
    tables.includes(&TableName { schema, name }).unwrap()
}

fn refused_keys(fixture: &ConfigFixture) -> Vec<String> {
    let errors = fixture.load().err();
    let problems = errors.iter().flat_map(ConfigErrors::problems);
    problems.map(|problem| problem.key.clone()).collect()
}

fn warned_keys(fixture: &ConfigFixture) -> Vec<String> {
    let warnings = fixture.load().unwrap().warnings.into_iter();
    warnings.map(|warning| warning.key).collect()
}

#[test]
fn debezium_connector_loads_unchanged_in_every_form() {
    let lines = |format: fn(&str, &str) -> String| {
        (DEBEZIUM.map(|(key, value)| format(key, value))).join("\n")
    };
    let server = lines(|key, value| match key.starts_with("transforms") {
        true => format!("debezium.{key}={value}"),
        false => format!("debezium.source.{key}={value}"),
    });
    let strimzi = lines(|key, value| match key {
        "name" | "connector.class" => String::new(),
        _ => format!("    {key}: {value}"),
    });
    let json = serde_json::json!({"name": "shop", "config": BTreeMap::from(DEBEZIUM)});
    for (file, text) in [
        ("c.json", json.to_string()),
        ("c.properties", lines(|key, value| format!("{key}={value}"))),
        (
            "application.properties",
            format!("debezium.sink.type=kafka\n{server}"),
        ),
        (
            "c.yaml",
            format!(
                "apiVersion: kafka.strimzi.io/v1\nkind: KafkaConnector\nmetadata:\n  name: shop\n\
                 spec:\n  class: {}\n  config:\n{strimzi}\n",
                DEBEZIUM[1].1
            ),
        ),
    ] {
        let config = settings(&ConfigFixture::new_key(file, &text));
        let source = config.binlog_source();
        assert_eq!(
            (source.options.port, source.server_id, source.start),
            (3306, Some(184_054), BinlogStart::Snapshot),
            "{file}"
        );
        assert_eq!(source.options.password.expose_secret(), "dbz");
        assert_eq!(source.options.database.as_deref(), Some("shop"));
        assert_eq!(source.position_table, None);
        let time_mode = config.convert.modes.time;
        assert_eq!(time_mode, TimeMode::AdaptiveTimeMicroseconds);
    }
}

#[test]
fn debezium_1_names_select_the_same_tables() {
    let fixture = binlog(&[
        ("topic.prefix", ""),
        ("table.include.list", ""),
        ("database.server.name", "old"),
        ("database.whitelist", "a,b"),
        ("table.whitelist", ".*[.]outbox"),
        ("database.history.kafka.topic", "history"),
    ]);
    let config = into_mysql(fixture.load().unwrap().config);
    assert_eq!(config.topic_prefix, "old");
    let tables = [("a", "outbox"), ("c", "outbox"), ("b", "orders")];
    let included = tables.map(|(schema, name)| includes(&config, schema, name));
    assert_eq!(included, [true, false, false]);
}

#[test]
fn schema_list_selects_nothing_as_in_debezium() {
    let fixture = binlog(&[("schema.include.list", "other")]);
    assert_eq!(warned_keys(&fixture), ["schema.include.list"]);
    let config = into_mysql(fixture.load().unwrap().config);
    assert!(includes(&config, "public", "outbox"));
}

#[test]
fn every_upstream_default_loads_without_a_warning() {
    let options = UpstreamOption::for_components(&["mysql"]);
    let defaults = Vec::from_iter(options.map(|it| (it.key, it.default)));
    let defaults = Vec::from_iter(defaults.iter().map(|(key, it)| (&**key, &**it)));
    assert!(defaults.len() > 40);
    settings(&binlog(&defaults));
}

#[test]
fn snapshot_modes_select_the_start() {
    for (mode, start) in [
        ("always", BinlogStart::Snapshot),
        ("when_needed", BinlogStart::SnapshotWhenNeeded),
        ("no_data", BinlogStart::End),
        ("SCHEMA_ONLY", BinlogStart::End),
        ("schema_only_recovery", BinlogStart::Refused),
        ("recovery", BinlogStart::Refused),
        ("never", BinlogStart::Oldest),
    ] {
        let config = binlog(&[("snapshot.mode", mode)]).load().unwrap().config;
        assert_eq!(into_mysql(config).capture.start, start, "{mode}");
    }
}

#[test]
fn options_that_would_select_other_events_are_refused_by_name() {
    for (key, value) in [
        ("connector.class", "MariaDbConnector"),
        ("gtid.source.includes", "3e11fa47-.*"),
        ("gtid.source.excludes", "3e11fa47-.*"),
        ("snapshot.mode", "initial_only"),
        ("skipped.operations", "c"),
        ("converters", "boolean"),
        ("database.server.id", "0"),
        ("database.hostname", "a,b"),
        ("outboxd.position.table", "shop."),
    ] {
        assert_eq!(refused_keys(&binlog(&[(key, value)])), [key]);
    }
    assert_eq!(
        warned_keys(&binlog(&[("gtid.source.includes", ".*")])),
        [""; 0]
    );
}

#[test]
fn ignored_options_that_could_matter_warn() {
    for (key, value) in [
        ("database.useSSL", "true"),
        ("database.connectionTimeZone", "Asia/Tokyo"),
        ("driver.sslMode", "VERIFY_IDENTITY"),
        ("database.tinyInt1isBit", "false"),
        ("database.ssl.mode", "verify_ca"),
        ("database.allowPublicKeyRetrieval", "false"),
        ("outboxd.database.login", "aws"),
        ("topic.naming.strategy", "com.example.Naming"),
        ("heartbeat.interval.ms", "1000"),
    ] {
        assert_eq!(warned_keys(&binlog(&[(key, value)])), [key]);
    }
}

#[test]
fn mysql_option_does_not_stop_another_connector() {
    let fixture = connector(PostgresLog, &[("connect.timeuot.ms", "1")]);
    assert_eq!(warned_keys(&fixture), ["connect.timeuot.ms"]);
    let fixture = connector(PostgresLog, &[("database.ssl.mode", "require")]);
    assert_eq!(warned_keys(&fixture), ["database.ssl.mode"]);
}

#[test]
fn mariadb_can_be_polled_through_a_url() {
    for url in [
        "mariadb://relay:p%40ss@db:3307/shop?ssl-mode=REQUIRED",
        "jdbc:mariadb://db:3307/shop?user=relay&password=p@ss&sslMode=trust",
        "JDBC:mysql://relay:p@ss@db:3307/shop?sslMode=required",
        "mysql://relay:p@ss@db:3307/shop?useSSL=true",
    ] {
        let changes = [("connector.class", "MariaDbConnector"), (URL, url)];
        let fixture = connector(MySqlPoll, &[&ONLY_URL[..], &changes].concat());
        let options = settings(&fixture).source.options;
        assert_eq!(
            (&*options.host, options.port, &*options.user),
            ("db", 3307, "relay")
        );
        assert_eq!(options.password.expose_secret(), "p@ss");
        assert_eq!(options.tls.mode, TlsMode::Required);
        assert!(!format!("{:?}", explain_fixture(&fixture)).contains("p@ss"));
    }
    let overruled = [(URL, "mysql://a:b@c:1"), ("database.port", "2")];
    let options = settings(&binlog(&overruled)).source.options;
    assert_eq!((&*options.host, options.port), ("db", 2));
}

#[test]
fn another_drivers_mode_does_not_lower_that_of_the_url() {
    let fixture = binlog(&[
        (URL, "mysql://db/shop?sslMode=VERIFY_IDENTITY"),
        ("driver.sslMode", "REQUIRED"),
    ]);
    let options = into_mysql(fixture.load().unwrap().config).source.options;
    assert_eq!(options.tls.mode, TlsMode::VerifyIdentity);
}

#[test]
fn invalid_url_is_refused_without_showing_it() {
    for url in [
        "postgres://relay:hunter2@db/shop",
        "Server=db;Pwd=hunter2",
        "mysql://relay:hunter2/x@db/shop",
        "mysql://relay:1?hunter2@db/shop",
        "mysql://relay:hunter2@a,b/shop",
        "mysql://relay:hunter2@db:port/shop",
        "mysql://relay:hunter2@db/shop?sslMode=maybe",
    ] {
        let fixture = binlog(&[&ONLY_URL[..], &[(URL, url)]].concat());
        assert_eq!(refused_keys(&fixture), [URL], "{url}");
        assert!(!fixture.problems().concat().contains("hunter2"));
    }
}

#[test]
fn key_stores_are_read_and_need_a_key() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, content: &[u8]| {
        std::fs::write(dir.path().join(name), content).unwrap();
        dir.path().join(name).display().to_string()
    };
    let ca = write("ca.pem", CERTIFICATE.as_bytes());
    let client = write("client.pem", [KEY, CERTIFICATE].concat().as_bytes());
    let with_key_store = |path: &str| {
        binlog(&[
            ("database.ssl.mode", "VERIFY_CA"),
            ("database.ssl.truststore", &ca),
            ("database.ssl.keystore", path),
        ])
    };
    let tls = settings(&with_key_store(&client)).source.options.tls;
    assert!(tls.mode == TlsMode::VerifyCa && tls.ca.is_some() && tls.identity.is_some());
    for store in [&ca, &write("client.jks", &[0xfe, 0xed, 0xfe, 0xed])] {
        let keys = refused_keys(&with_key_store(store));
        assert_eq!(keys, ["database.ssl.keystore"]);
    }
}

#[test]
fn replaced_store_is_reloaded() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, CERTIFICATE).unwrap();
    let fixture = binlog(&[
        ("database.password", "constant"),
        ("database.ssl.mode", "verify_ca"),
        ("database.ssl.truststore", file.path().to_str().unwrap()),
    ]);
    let options = settings(&fixture).source;

    std::fs::write(
        &file,
        std::fs::read_to_string("tests/data/config/stores/authorities.pem").unwrap(),
    )
    .unwrap();
    let renewed = options.renewal.as_ref().unwrap().read(&options).unwrap();
    let Some(crate::tls::Pem::Text(trusted)) = renewed.tls.ca else {
        panic!("there is no trust store");
    };
    assert!(trusted.expose_secret().matches("BEGIN").count() > 1);
}

#[test]
fn password_from_a_file_is_reloaded() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "password=old").unwrap();
    let reference = format!("${{file:{}:password}}", file.path().display());
    let options = settings(&binlog(&[("database.password", &reference)])).source;
    std::fs::write(&file, "password=new").unwrap();
    let renewed = options.renewal.as_ref().unwrap().read(&options).unwrap();
    assert_eq!(renewed.password.expose_secret(), "new");
}

#[test]
fn sink_without_an_offsets_topic_gets_a_position_table() {
    const TABLE: &str = "outboxd.position.table";
    let table = |changes: &[(&str, &str)]| {
        let table = settings(&binlog(changes)).capture.position_table;
        table.unwrap().to_string()
    };
    let stdout = ("outboxd.sink.type", "stdout");
    assert_eq!(table(&[stdout]), "public.outboxd_position");
    assert_eq!(table(&[(TABLE, "relay")]), "public.relay");
    assert_eq!(table(&[(TABLE, "`ops`.`relay`")]), "ops.relay");
    let several = [
        stdout,
        ("database.dbname", ""),
        ("table.include.list", "a.outbox,b.outbox"),
    ];
    assert_eq!(refused_keys(&binlog(&several)), [TABLE]);
}

#[test]
fn connectors_of_one_server_need_distinct_server_ids() {
    let load = |other: &[(&str, &str)]| {
        let id = ("database.server.id", "184054");
        let first = binlog(&[id, ("name", "first")]);
        let second = binlog(&[&[id], other].concat());
        let files = [first.connector.clone(), second.connector.clone()];
        load_connectors(&files, None, &[], &Environment::default()).map(drop)
    };
    let errors = load(&[]).unwrap_err();
    assert_eq!(errors.problems()[0].key, "database.server.id");
    assert!(load(&[("database.hostname", "other")]).is_ok());
    assert!(load(&[("database.server.id", "2")]).is_ok());
}

#[test]
fn explain_names_the_topics_that_are_not_written() {
    let has_note =
        |changes, text| format!("{:?}", explain_fixture(&binlog(changes))).contains(text);
    assert!(has_note(&[], "snapshot.mode=recovery"));
    assert!(has_note(&[], "schema change topic claims-db"));
    let disabled = &[("include.schema.changes", "false")];
    assert!(!has_note(disabled, "schema change topic claims-db"));
}

#[test]
fn only_a_debezium_file_without_expansion_spells_out_doubles() {
    const VERSION: &str = "outboxd.debezium.version";
    const EXPANDS: &str = "transforms.outbox.table.expand.json.payload";

    for (change, expected) in [
        ((VERSION, "3.6"), JsonDoubles::Exact),
        ((VERSION, "3.8"), JsonDoubles::ExactIntegers),
        ((EXPANDS, "true"), JsonDoubles::Shortest),
        (("outboxd.message.value", "payload"), JsonDoubles::Shortest),
    ] {
        let json = serde_json::json!(BTreeMap::from_iter(DEBEZIUM.into_iter().chain([change])));
        let fixture = ConfigFixture::new_key("c.json", &json.to_string());
        let config = into_mysql(fixture.load().unwrap().config);
        assert_eq!(config.source.json_doubles, expected, "{change:?}");
    }
}
