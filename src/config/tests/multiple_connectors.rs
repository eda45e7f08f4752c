//! Tests for loading several connectors into one process.

use super::*;

/// Loads minimal connectors (`c0.json`, `c1.json`, …) with these changes, and formats the findings.
fn load_connectors(files: &[&[(&str, &str)]]) -> Result<(Vec<AnyConfig>, Vec<String>), String> {
    let dir = tempfile::tempdir().unwrap();
    let write = |(number, changes): (usize, &&[(&str, &str)])| {
        let path = dir.path().join(format!("c{number}.json"));
        std::fs::copy(&ConfigFixture::minimal(changes).connector, &path).unwrap();
        path
    };
    let paths: Vec<PathBuf> = files.iter().enumerate().map(write).collect();
    let dir_prefix = format!("{}/", dir.path().display());
    match load_all(&paths, None, &[], &Environment::default()) {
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
    let (configs, warnings) = load_connectors(&[first, second]).unwrap();
    let names: Vec<&str> = configs.iter().map(|config| config.name.as_str()).collect();
    assert_eq!(names, ["c0", "c1"]);
    assert_eq!(
        warnings,
        [
            "c1.json: outboxd.http.port: metrics and health checks for all connectors are served at the address configured in c0.json; set this option only in that file"
        ]
    );
    assert!(load_connectors(&[first]).unwrap().1.is_empty());
}

#[test]
fn connectors_cannot_share_a_slot_on_one_server() {
    let a: &[_] = &[("slot.name", "a")];
    let message = load_connectors(&[a, a]).unwrap_err();
    assert!(
        message.contains("c1.json: slot.name: a is also used by c0.json"),
        "{message}"
    );
    // Slots belong to the server, not to the database.
    let other_database: &[_] = &[("slot.name", "a"), ("database.dbname", "other")];
    assert!(load_connectors(&[a, other_database]).is_err());
    let other_server: &[_] = &[("slot.name", "a"), ("database.hostname", "db2")];
    assert!(load_connectors(&[a, other_server]).is_ok());
}

#[test]
fn polling_connectors_have_no_slot_conflicts() {
    let log: &[_] = &[];
    let polling: &[_] = &[("outboxd.source.mode", "poll")];
    for files in [[polling, polling], [polling, log], [log, polling]] {
        let (configs, warnings) = load_connectors(&files).unwrap();
        assert_eq!((configs.len(), warnings), (2, Vec::new()));
    }
    let errors = load_connectors(&[log, polling, log]).unwrap_err();
    assert!(
        errors.contains("c2.json: slot.name: debezium is also used by c0.json"),
        "{errors}"
    );
}

#[test]
fn duplicate_connector_names_are_rejected() {
    let a: &[_] = &[("slot.name", "a"), ("name", "x")];
    let b: &[_] = &[("slot.name", "b"), ("name", "x")];
    let message = load_connectors(&[a, b]).unwrap_err();
    assert!(
        message.contains("c1.json: name: x is also used by c0.json"),
        "{message}"
    );
}

#[test]
fn problems_are_reported_for_every_connector() {
    let a: &[_] = &[("database.user", "")];
    let message = load_connectors(&[a, a]).unwrap_err();
    assert!(
        message.contains("c0.json") && message.contains("c1.json"),
        "{message}"
    );
}
