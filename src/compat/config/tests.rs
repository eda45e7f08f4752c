//! Checks that no setting is lost on the way through the released types.

use std::path::{Path, PathBuf};

use super::conversion::to_released;
use crate::config::{Connector, Environment, load_connector};

/// Settings that no released struct has a field for, by the sample that they are added to.
const NEWER_SETTINGS: [(&str, &[&str]); 4] = [
    (
        "claims-outbox.json",
        &[
            "value.converter=io.confluent.connect.avro.AvroConverter",
            "value.converter.schema.registry.url=http://registry:8081",
            "exactly.once.support=required",
            "outboxd.snapshot.filter=type <> 'old'",
            "outboxd.gaps.audit.max.bytes=1000",
        ],
    ),
    (
        "claims-polling.properties",
        &[
            "outboxd.poll.lease.table=public.leases",
            "outboxd.message.key=none",
        ],
    ),
    (
        "claims-polling-sqlserver.properties",
        &["outboxd.poll.due=Priority > 0"],
    ),
    (
        "orders-cosmos.properties",
        &["outboxd.cosmos.lease.container=leases"],
    ),
];

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

fn load(file: &Path, overrides: &[&str]) -> Result<Connector, String> {
    let environment = Environment::from([
        ("DATABASE_PASSWORD", "x"),
        ("MSSQL_PASSWORD", "x"),
        ("COSMOS_ENDPOINT", "https://shop.documents.azure.com:443/"),
        ("COSMOS_KEY", "a2V5"),
        (
            "SERVICEBUS_CONNECTION",
            "Endpoint=sb://shop.servicebus.windows.net/;SharedAccessKeyName=send;SharedAccessKey=a2V5",
        ),
    ]);
    let mut overrides = Vec::from_iter(overrides.iter().map(ToString::to_string));
    // Secret files exist only where the connector is deployed.
    if std::fs::read_to_string(file).is_ok_and(|text| text.contains("${file:")) {
        overrides.push("database.password=x".to_owned());
    }
    let worker = file.with_file_name("worker.properties");
    let has_worker = worker.exists() && file.extension().is_some_and(|it| it == "json");
    let loaded = load_connector(
        file,
        has_worker.then_some(&worker),
        &overrides,
        &environment,
    );
    loaded.map(|it| it.config).map_err(|it| it.to_string())
}

/// Describes the settings that the released types must carry.
fn describe(connector: &Connector) -> String {
    let source = match connector {
        Connector::Postgres(it) => format!(
            "{:?}",
            (
                &it.source.mapping,
                &it.capture.snapshot_filter,
                it.gap_audit
            )
        ),
        Connector::SqlServer(it) => format!("{:?}", it.source.mapping),
        Connector::Cosmos(it) => format!("{:?}", (&it.source.mapping, &it.source.client)),
        #[allow(
            unreachable_patterns,
            reason = "the released types refuse later sources"
        )]
        _ => String::new(),
    };
    let (message, sink) = (connector.router.message(), &connector.sink);
    let common = (message, sink, &connector.avro, &connector.transactions);
    format!("{source} {common:?} {}", connector.destination_signature())
}

/// Returns `false` if the released types refuse the connector.
fn survives_round_trip(connector: Connector, file: &Path) -> bool {
    let before = describe(&connector);
    let Ok(released) = to_released(connector) else {
        return false;
    };
    assert_eq!(describe(&(&released).into()), before, "{}", file.display());
    true
}

#[test]
fn every_sample_survives_the_round_trip() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/config");
    let mut samples = files(&root);
    samples.retain(|file| !file.starts_with(root.join("forms/recorded")));
    let survives = |file: &&PathBuf| load(file, &[]).is_ok_and(|it| survives_round_trip(it, file));
    let count = samples.iter().filter(survives).count();
    assert!(count >= 50, "only {count} samples were loaded");
}

#[test]
fn newer_settings_survive_the_round_trip() {
    for (name, settings) in NEWER_SETTINGS {
        let file = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("connectors")
            .join(name);
        let plain = describe(&load(&file, &[]).unwrap());
        let connector = load(&file, settings).unwrap();
        assert_ne!(describe(&connector), plain, "{name}");
        assert!(survives_round_trip(connector, &file), "{name}");
    }
}

#[test]
fn mysql_connector_is_refused_by_name() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("connectors/mysql-outbox.json");
    let Err(errors) = to_released(load(&file, &["database.password=x"]).unwrap()) else {
        panic!("the released types cannot represent MySQL");
    };
    assert_eq!(errors.problems()[0].key, "connector.class");
}
