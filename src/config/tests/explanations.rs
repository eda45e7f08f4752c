//! Tests for `explain` and the generated option reference.

use super::*;

/// Reads a file from the repository.
fn read_project_file(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    std::fs::read_to_string(path).unwrap()
}

/// Explains a minimal file of the given kind with this property added.
fn explain_with_key(file_kind: &str, key: &str) -> Explanation {
    let dir = tempfile::tempdir().unwrap();
    let write_file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let router = "transforms=outbox,decode\ntransforms.outbox.type=io.debezium.transforms.outbox.EventRouter\n\
                  transforms.decode.type=io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent\n\
                  predicates=isOb\npredicates.isOb.type=org.apache.kafka.connect.transforms.predicates.RecordIsTombstone\n";
    let line = format!("{key}=x\n");
    let (connector, worker) = match file_kind {
        "worker" => (
            write_file("c.properties", ""),
            Some(write_file("w.properties", &line)),
        ),
        "server" => {
            let server = router.replace("transforms", "debezium.transforms");
            let server = server.replace("predicates", "debezium.predicates");
            let text = format!("debezium.sink.type=kafka\n{server}{line}");
            (write_file("s.properties", &text), None)
        }
        _ => (write_file("c.properties", &format!("{router}{line}")), None),
    };
    explain(&connector, worker.as_deref(), &[], &Environment::default())
}

#[test]
fn every_debezium_property_has_a_status() {
    let mut unknown_keys = Vec::new();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for kind in ["connector", "server", "worker"] {
        // The options that Debezium, Debezium Server or Kafka Connect define for this kind of file.
        for key in read_project_file(&format!("tests/data/config/{kind}.txt")).lines() {
            let explanation = explain_with_key(kind, key);
            let mut matches = explanation
                .properties
                .iter()
                .filter(|property| property.key == key);
            let last_match = matches.next_back();
            let status = last_match.map_or(PropertyStatus::Unknown, |last_property| {
                last_property.status
            });
            if status == PropertyStatus::Unknown {
                unknown_keys.push(format!("{kind}: {key}"));
            }
            *counts.entry(status.label()).or_default() += 1;
        }
    }
    assert_eq!(unknown_keys, [""; 0]);
    println!("properties by status: {counts:?}");
}

#[test]
fn option_reference_has_one_line_for_every_option() {
    let reference = reference();
    let is_option = |line: &&str| line.starts_with("| `") || line.starts_with("| (");
    let lines = reference.lines().filter(is_option);
    assert_eq!(lines.count(), crate::config::options::ROWS.len());
}

#[test]
fn explain_reports_ignored_and_overridden_properties() {
    let fixture = ConfigFixture::minimal(&[("poll.interval.ms", "10"), ("slot.name", "a")])
        .worker(
            "slot.name=b\nvalue.converter.schemas.enable=false\nvalue.converter=JsonConverter\n",
        )
        .set("slot.name=c");
    let explanation = explain(
        &fixture.connector,
        fixture.worker.as_deref(),
        &fixture.overrides,
        &Environment::default(),
    );
    let statuses = |key: &str| {
        let matches = explanation
            .properties
            .iter()
            .filter(|property| property.key == key);
        let matches = matches.map(|property| (property.value.as_str(), property.status));
        matches.collect::<Vec<_>>()
    };
    assert_eq!(
        statuses("slot.name"),
        [
            ("b", PropertyStatus::NoEffect),
            ("a", PropertyStatus::Overridden),
            ("c", PropertyStatus::Honoured)
        ]
    );
    assert_eq!(
        statuses("poll.interval.ms"),
        [("10", PropertyStatus::Better)]
    );
    assert_eq!(
        statuses("value.converter"),
        [("JsonConverter", PropertyStatus::Honoured)]
    );
}

#[test]
fn router_option_without_the_router_is_not_called_honoured() {
    let key = "transforms.outbox.table.expand.json.payload";
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!(
        "connector.class=Postgres\ndatabase.hostname=db\ndatabase.user=relay\ndatabase.dbname=shop\n\
         outboxd.source.mode=log\nbootstrap.servers=kafka:9092\n{key}=true\n"
    );
    std::fs::write(&file, text).unwrap();

    let explanation = explain(file.path(), None, &[], &Environment::default());
    let property = explanation.properties.iter().find(|row| row.key == key);
    assert_eq!(property.unwrap().status, PropertyStatus::NoEffect);
    assert_eq!(explanation.problems, [""; 0]);
    assert!(explanation.warnings.iter().any(|text| text.contains(key)));
}
