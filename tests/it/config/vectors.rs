//! Compares the partitions of keys with those that the Java Kafka client chooses.
//!
//! `make vectors` repeats the comparison with random keys.

use std::collections::{BTreeSet, HashMap};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::{topic, vector_files};

/// Arbitrary binary keys are assigned to the same partitions as by the Java client.
#[tokio::test(flavor = "multi_thread")]
async fn key_partitioning_matches_java_client() {
    let lines = vector_files::read("keys.csv");
    let vectors: Vec<(Vec<u8>, [i32; 2])> = lines
        .lines()
        .map(|line| {
            let mut parts = line.split(',');
            let key = STANDARD
                .decode(parts.next().unwrap())
                .expect("decode base64");
            let mut partition = || {
                parts
                    .next()
                    .unwrap()
                    .parse()
                    .expect("value should be an integer")
            };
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
    let mut setup = Setup::new(&database);
    setup
        .connector
        .remove("transforms.outbox.table.fields.additional.placement");
    let mut outboxd = setup.start().await;
    for (index, chunk) in vectors.chunks(1000).enumerate() {
        let rows: Vec<String> = chunk
            .iter()
            .enumerate()
            .map(|(offset, (key, _))| {
                let hex: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
                format!("({}, '\\x{hex}'::bytea)", index * 1000 + offset)
            })
            .collect();
        database
            .execute(&format!(
                "INSERT INTO outbox SELECT n, route, key, '' FROM (VALUES {}) AS keys (n, key), (VALUES ('seven'), ('many')) AS routes (route)",
                rows.join(", ")
            ))
            .await;
    }
    database.wait_until_confirmed().await;
    for (topic_index, (name, _)) in topics.iter().enumerate() {
        let actual: HashMap<usize, (Option<Vec<u8>>, i32)> = topic::read_all(kafka, name)
            .into_iter()
            .map(|record| (record.id().parse().unwrap(), (record.key, record.partition)))
            .collect();
        assert_eq!(actual.len(), vectors.len());
        let mut misplaced = BTreeSet::new();
        for (index, (key, partitions)) in vectors.iter().enumerate() {
            let (actual_key, partition) = &actual[&index];
            assert_eq!(actual_key.as_ref(), Some(key));
            if *partition != partitions[topic_index] {
                misplaced.insert((key.len(), index));
            }
        }
        assert_eq!(
            misplaced,
            BTreeSet::new(),
            "(length, index) of keys in the wrong partition of {name}"
        );
    }
    println!(
        "keys: {} in two topics, all in the partitions chosen by the Java client",
        vectors.len()
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
