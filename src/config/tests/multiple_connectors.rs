//! Tests for loading several connectors into one process.

use super::*;

/// Loads minimal connectors (`c0.json`, `c1.json`, …) with these changes, and formats the findings.
fn load_minimal(files: &[&[(&str, &str)]]) -> Result<(Vec<Connector>, Vec<String>), String> {
    let dir = tempfile::tempdir().unwrap();
    let write = |(number, changes): (usize, &&[(&str, &str)])| {
        let path = dir.path().join(format!("c{number}.json"));
        std::fs::copy(&ConfigFixture::minimal(changes).connector, &path).unwrap();
        path
    };
    let paths: Vec<PathBuf> = files.iter().enumerate().map(write).collect();
    let dir_prefix = format!("{}/", dir.path().display());
    match load_connectors(&paths, None, &[], &Environment::default()) {
        Ok((configs, warnings)) => {
            // Ignore the warnings about the missing worker file.
            let warnings = warnings.iter();
            let other_warnings =
                warnings.filter(|warning| !warning.remedy.contains("--worker FILE"));
            let messages =
                other_warnings.map(|warning| warning.to_string().replace(&dir_prefix, ""));
            Ok((configs, messages.collect()))
        }
        Err(errors) => Err(errors.to_string().replace(&dir_prefix, "")),
    }
}

#[test]
fn first_connector_determines_the_http_listener() {
    let first: &[_] = &[("slot.name", "a")];
    let second: &[_] = &[("slot.name", "b"), ("outboxd.http.port", "9090")];
    let (configs, warnings) = load_minimal(&[first, second]).unwrap();
    let names: Vec<&str> = configs.iter().map(|config| config.name.as_str()).collect();
    assert_eq!(names, ["c0", "c1"]);
    assert_eq!(
        warnings,
        [
            "c1.json: outboxd.http.port: metrics and health checks for all connectors are served at the address configured in c0.json; set this option only in that file"
        ]
    );
    assert!(load_minimal(&[first]).unwrap().1.is_empty());
}

#[test]
fn connectors_cannot_share_a_slot_on_one_server() {
    let a: &[_] = &[("slot.name", "a")];
    let message = load_minimal(&[a, a]).unwrap_err();
    assert!(
        message.contains("c1.json: slot.name: a is also used by c0.json"),
        "{message}"
    );
    // Slots belong to the server, not to the database.
    let other_database: &[_] = &[("slot.name", "a"), ("database.dbname", "other")];
    assert!(load_minimal(&[a, other_database]).is_err());
    let other_server: &[_] = &[("slot.name", "a"), ("database.hostname", "db2")];
    assert!(load_minimal(&[a, other_server]).is_ok());
}

#[test]
fn polling_connectors_have_no_slot_conflicts() {
    let log: &[_] = &[];
    let polling: &[_] = &[("outboxd.source.mode", "poll")];
    for files in [[polling, polling], [polling, log], [log, polling]] {
        let (configs, warnings) = load_minimal(&files).unwrap();
        assert_eq!((configs.len(), warnings), (2, Vec::new()));
    }
    let errors = load_minimal(&[log, polling, log]).unwrap_err();
    assert!(
        errors.contains("c2.json: slot.name: debezium is also used by c0.json"),
        "{errors}"
    );
}

#[test]
fn duplicate_connector_names_are_rejected() {
    let a: &[_] = &[("slot.name", "a"), ("name", "x")];
    let b: &[_] = &[("slot.name", "b"), ("name", "x")];
    let message = load_minimal(&[a, b]).unwrap_err();
    assert!(
        message.contains("c1.json: name: x is also used by c0.json"),
        "{message}"
    );
}

#[test]
fn problems_are_reported_for_every_connector() {
    let a: &[_] = &[("database.user", "")];
    let message = load_minimal(&[a, a]).unwrap_err();
    assert!(
        message.contains("c0.json") && message.contains("c1.json"),
        "{message}"
    );
}

const MIB: usize = 1024 * 1024;
const BUDGET: &str = "outboxd.memory.budget.bytes";
const QUEUE_BYTES: &str = "max.queue.size.in.bytes";
const POLLING: (&str, &str) = ("outboxd.source.mode", "poll");

/// Returns each connector's limit on bytes in flight in MiB, and the warnings.
fn load_queue_limits(files: &[&[(&str, &str)]]) -> (Vec<usize>, Vec<String>) {
    let (configs, warnings) = load_minimal(files).unwrap();
    let limit = |config: &Connector| config.delivery.max_queue_bytes / MIB;
    (configs.iter().map(limit).collect(), warnings)
}

#[test]
fn only_the_default_window_from_a_log_to_kafka_can_grow() {
    use crate::model::SourceKind::*;

    let exactly_once = [("name", "shop"), ("exactly.once.support", "required")];
    for (source, changes, can_grow) in [
        (PostgresLog, &[][..], true),
        (MySqlBinlog, &[], true),
        (SqlServerCdc, &[], true),
        (PostgresLog, &[(QUEUE_BYTES, "1000000")], true),
        (PostgresLog, &[("max.queue.size", "8192")], false),
        (
            PostgresLog,
            &[("outboxd.resume.transactions", "10000")],
            false,
        ),
        (PostgresLog, &exactly_once, false),
        (PostgresLog, &[("outboxd.sink.type", "stdout")], false),
        (PostgresPoll, &[], false),
        (Cosmos, &[], false),
    ] {
        let fixture = super::sources::connector(source, changes);
        let config = fixture.load().unwrap().config;
        assert_eq!(config.can_grow_window, can_grow, "{source:?} {changes:?}");
    }
}

#[test]
fn default_budget_is_divided_equally() {
    for (connectors, events) in [(1, 8192), (2, 8192), (8, 4096), (32, 1024)] {
        let (configs, warnings) = load_minimal(&vec![&[POLLING][..]; connectors]).unwrap();
        assert_eq!(warnings, [""; 0]);
        for config in configs {
            let limits = config.delivery;
            assert_eq!(limits.max_queue_bytes, 64 * MIB / connectors);
            assert_eq!(limits.max_read_bytes(), 8 * MIB / connectors);
            assert_eq!(limits.max_queue_size, events);
        }
    }
}

#[test]
fn explicit_queue_limit_overrides_only_the_default_budget() {
    let large: &[_] = &[POLLING, (QUEUE_BYTES, "104857600")];
    assert_eq!(load_queue_limits(&[large]), (vec![100], Vec::new()));
    let warning = "c0.json: max.queue.size.in.bytes: the value is more than this connector's share of the memory budget \
                   (32.0 MiB in flight), so the process can exceed the default budget; \
                   remove this option, or set a larger outboxd.memory.budget.bytes";
    assert_eq!(
        load_queue_limits(&[large, &[POLLING]]),
        (vec![100, 32], vec![warning.to_owned()])
    );
    assert_eq!(
        load_queue_limits(&[large, &[POLLING, (BUDGET, "301989888")]]),
        (vec![100, 64], Vec::new())
    );
    let (limits, warnings) = load_queue_limits(&[large, &[POLLING, (BUDGET, "18874368")]]);
    assert_eq!((limits, warnings.len()), (vec![8, 8], 1));
    assert!(
        warnings[0].contains("the share applies instead"),
        "{warnings:?}"
    );
}

#[test]
fn lowest_budget_applies_and_smaller_queue_limit_is_kept() {
    let first: &[_] = &[POLLING, (BUDGET, "301989888"), (QUEUE_BYTES, "1048576")];
    let second: &[_] = &[POLLING, (BUDGET, "18874368")];
    assert_eq!(
        load_queue_limits(&[first, second]),
        (vec![1, 8], Vec::new())
    );
    let error = load_minimal(&[&[(BUDGET, "72")]]).unwrap_err();
    assert!(error.contains("specify an integer from 1048576"), "{error}");
}
