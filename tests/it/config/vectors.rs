//! What java.util.regex makes of patterns, the Kafka client of keys, and Debezium's connector for SQL Server of
//! values: `tests/vectors` holds what they were seen to do. `make vectors` asks the first two anew.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use outboxd::convert::{Column, Converter, DecimalFormat, Modes, TimeMode};
use outboxd::model::{Case, ColumnType, JavaPattern, JavaReplacement};
use outboxd::source::sqlserver::type_of;
use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

fn folder() -> PathBuf {
    let fresh = std::env::var_os("OUTBOXD_VECTORS").map(PathBuf::from);
    fresh.unwrap_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/vectors"))
}

/// A pattern that is taken never gives another answer; what is refused here and not there is
/// listed, and rare.
#[test]
fn patterns_mean_what_they_mean_in_java_or_are_refused() {
    let lines = std::fs::read_to_string(folder().join("regex.jsonl")).expect("the vectors");
    let (mut equal, mut refused_by_both, mut different) = (0, 0, Vec::new());
    let mut refused_here: BTreeMap<String, usize> = BTreeMap::new();
    for line in lines.lines() {
        let vector: Value = serde_json::from_str(line).expect("JSON");
        let text = |name: &str| vector[name].as_str().expect("text");
        let (pattern, replacement, input) = (text("pattern"), text("replacement"), text("input"));
        let refused = vector["refused"] == true;
        let found = JavaPattern::new(pattern, Case::Sensitive)
            .map_err(|error| error.to_string())
            .and_then(|pattern| {
                let replacement = JavaReplacement::parse(replacement, &pattern)
                    .map_err(|error| error.to_string())?;
                pattern
                    .replace_whole(input, &replacement)
                    .map_err(|error| error.to_string())
            });
        match found {
            Err(_) if refused => refused_by_both += 1,
            Err(why) => {
                let what = format!("{pattern} with {replacement}: {why}");
                *refused_here.entry(what).or_default() += 1;
            }
            // Java tells a bad replacement only when something matches; here it is told at once.
            Ok(found) => match (found.as_deref(), vector["replaced"].as_str()) {
                (found, expected) if found == expected && !refused => equal += 1,
                (found, expected) => different.push(format!(
                    "{pattern:?} with {replacement:?} on {input:?}: {found:?} instead of {expected:?} (refused: {refused})"
                )),
            },
        }
    }
    println!(
        "patterns: {equal} equal, {refused_by_both} refused by both, {} refused only here",
        refused_here.values().sum::<usize>()
    );
    for (what, count) in &refused_here {
        println!("refused only here ({count}): {what}");
    }
    assert!(
        different.is_empty(),
        "{} different:\n{}",
        different.len(),
        different.join("\n")
    );
    assert!(equal > 200, "{equal}");
}

/// Keys of any bytes come to the partitions where the Java client puts them.
#[tokio::test(flavor = "multi_thread")]
async fn keys_come_to_the_partitions_of_the_java_client() {
    let lines = std::fs::read_to_string(folder().join("keys.csv")).expect("the vectors");
    let vectors: Vec<(Vec<u8>, [i32; 2])> = lines
        .lines()
        .map(|line| {
            let mut parts = line.split(',');
            let key = STANDARD.decode(parts.next().unwrap()).expect("base64");
            let mut partition = || parts.next().unwrap().parse().expect("a number");
            (key, [partition(), partition()])
        })
        .collect();

    let database = TestDatabase::empty(Services::shared()).await;
    database
        .execute("CREATE TABLE outbox (id bigint, aggregate_type text, aggregate_id bytea, payload text)")
        .await;
    let kafka = &database.services.kafka;
    let topics = [("seven", 7), ("many", 64)]
        .map(|(route, partitions)| (format!("{}.{route}.events", database.name), partitions));
    for (name, partitions) in &topics {
        topic::create(kafka, name, *partitions).await;
    }
    let mut setup = Setup::of(&database);
    setup
        .connector
        .remove("transforms.outbox.table.fields.additional.placement");
    let mut outboxd = setup.start().await;
    for (index, chunk) in vectors.chunks(1000).enumerate() {
        let rows: Vec<String> = chunk
            .iter()
            .enumerate()
            .map(|(within, (key, _))| {
                let hex: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
                format!("({}, '\\x{hex}'::bytea)", index * 1000 + within)
            })
            .collect();
        database
            .execute(&format!(
                "INSERT INTO outbox SELECT n, route, key, '' FROM (VALUES {}) AS keys (n, key), (VALUES ('seven'), ('many')) AS routes (route)",
                rows.join(", ")
            ))
            .await;
    }
    database.all_confirmed().await;
    for (of, (name, _)) in topics.iter().enumerate() {
        let found: HashMap<usize, (Option<Vec<u8>>, i32)> = topic::read_all(kafka, name)
            .into_iter()
            .map(|record| (record.id().parse().unwrap(), (record.key, record.partition)))
            .collect();
        assert_eq!(found.len(), vectors.len());
        let mut elsewhere = BTreeSet::new();
        for (index, (key, partitions)) in vectors.iter().enumerate() {
            let (found_key, partition) = &found[&index];
            assert_eq!(found_key.as_ref(), Some(key));
            if *partition != partitions[of] {
                elsewhere.insert((key.len(), index));
            }
        }
        assert_eq!(
            elsewhere,
            BTreeSet::new(),
            "(length, number) of keys in other partitions of {name}"
        );
    }
    println!(
        "keys: {} in two topics, all where the Java client puts them",
        vectors.len()
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// What the source makes of a value is a text, and from there on it is one of a column as in PostgreSQL.
#[test]
fn values_of_sql_server_are_those_of_debeziums_connector() {
    let stored = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/sqlserver.jsonl");
    let lines = std::fs::read_to_string(stored).expect("the vectors");
    assert!(lines.lines().count() > 100);
    for line in lines.lines() {
        let vector: Value = serde_json::from_str(line).expect("JSON");
        let text = |name: &str| vector[name].as_str().expect("text");
        let digits = |name: &str| u8::try_from(vector[name].as_u64().expect("a number")).unwrap();
        let modes = Modes {
            time: match text("mode") {
                "adaptive" => TimeMode::Adaptive,
                "adaptive_time_microseconds" => TimeMode::AdaptiveTimeMicroseconds,
                "isostring" => TimeMode::IsoString,
                "connect" => TimeMode::Connect,
                "microseconds" => TimeMode::Microseconds,
                "nanoseconds" => TimeMode::Nanoseconds,
                other => panic!("another mode: {other}"),
            },
            ..Modes::default()
        };
        let (oid, modifier) = type_of(text("type"), digits("precision"), digits("scale"), None);
        let column = Column::new(&ColumnType::of(oid, modifier), false, None, &modes).unwrap();
        let data = column.read(text("text").as_bytes());
        let data = data.unwrap_or_else(|error| panic!("{error}: {line}"));
        let converter = Converter::Json {
            schemas: true,
            decimal: DecimalFormat::Base64,
            replace_nulls: true,
        };
        let mut record = Vec::new();
        let is_written = converter.write(Some(column.schema()), &data, &mut record);
        assert!(is_written.unwrap());
        let record: Value = serde_json::from_slice(&record).expect("JSON");
        assert_eq!(record, vector["record"], "{line}");
    }
}
