//! The partition recipe of docs/sources/postgresql.md, run as the page prints it.

use std::process::Command;

use serde_json::Map;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Setup, State};
use crate::support::polled::{Sequences, assert_sequences_eq, delivered_sequences};
use crate::support::runbook::create_bin_dir;
use crate::support::services::{Services, scratch_dir};
use crate::support::{eventually, topic};

const PAGE: &str = include_str!("../../../docs/sources/postgresql.md");
const KEYS: usize = 20;

/// Returns the page's code blocks in this language.
fn blocks<'p, const N: usize>(page: &'p str, language: &str) -> [&'p str; N] {
    let fence = format!("```{language}\n");
    let blocks = page.split(&fence).skip(1);
    let blocks: Vec<&str> = blocks.filter_map(|rest| rest.split("```").next()).collect();
    blocks.try_into().expect("the page has other blocks")
}

/// Writes transactions that have one event for each key, and therefore span the partitions.
async fn write_events(database: &TestDatabase, transactions: usize, written: &mut Sequences) {
    let sql = format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), 'claim', 'CLM-' || n, 'Changed', '{{}}' FROM generate_series(10, 9 + {KEYS}) AS n
         RETURNING aggregate_id, id::text"
    );
    for _ in 0..transactions {
        for row in database
            .client
            .query(&sql, &[])
            .await
            .expect("insert events")
        {
            written.entry(row.get(0)).or_default().push(row.get(1));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_recipe_delivers_each_event_once_in_key_order() {
    let database = TestDatabase::empty(Services::shared()).await;
    let (services, name) = (&database.services, &database.name);
    // Only the addresses are changed, and the names that tests must not share.
    let page = PAGE
        .replace("5432", &services.pg_port.to_string())
        .replace("localhost:9092", &services.kafka)
        .replace("claims", name);
    let (start, recipe) = page.split_once("## Scaling").expect("the section");
    let (introduction, _) = start.split_once("\n## ").expect("a section");
    let ([connector], [table]) = (blocks(introduction, "properties"), blocks(recipe, "sql"));
    let [commands] = blocks(recipe, "sh");
    let (set_up, files) = commands.split_once("outboxd run ").expect("the command");
    let topic = format!("{name}.claim.events");
    topic::create(&services.kafka, &topic, 3).await;

    database.execute(table).await;
    let mut written = Sequences::new();
    write_events(&database, 2, &mut written).await;
    let directory = scratch_dir("scaling");
    std::fs::write(directory.join("outbox.properties"), connector).expect("write the file");
    let path = std::env::var("PATH").expect("PATH");
    let output = Command::new("bash")
        .args(["-euo", "pipefail", "-c", set_up])
        .current_dir(&directory)
        .env(
            "PATH",
            format!("{}:{path}", create_bin_dir(&directory).display()),
        )
        .envs([("PGPASSWORD", "postgres"), ("RELAY_PASSWORD", "secret")])
        .output()
        .expect("run bash");
    assert!(output.status.success(), "{output:?}");

    let mut files = files.split_whitespace().map(|file| directory.join(file));
    let mut setup = Setup::from_connector(Map::new(), services.clone());
    setup.file = files.next();
    setup.environment = [("RELAY_PASSWORD", "secret"), ("OUTBOXD_HTTP_PORT", "0")]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    setup.arguments = files.map(|file| file.display().to_string()).collect();
    let mut outboxd = setup.spawn();
    write_events(&database, 10, &mut written).await;
    let partitions = ["outbox_0", "outbox_1"].map(|table| (table, format!("{name}-{table}")));
    for (_, connector) in &partitions {
        outboxd
            .wait_for_connector_state(connector, State::Streaming)
            .await;
    }
    write_events(&database, 10, &mut written).await;

    for (partition, connector) in &partitions {
        let sql = format!("SELECT count(*)::text FROM {partition}");
        let rows: f64 = database.query_text(&sql).await.unwrap().parse().unwrap();
        assert!(rows > 0.0, "{partition} is empty");
        let series = format!("outboxd_events_delivered_total,topic=\"{topic}\"");
        eventually("the connector delivers its partition", async || {
            (outboxd.connector_metric(connector, &series).await? >= rows).then_some(())
        })
        .await;
    }
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let records = topic::read_all(&services.kafka, &topic);
    assert_eq!(records.len(), 22 * KEYS);
    assert_sequences_eq(&delivered_sequences(&records), &written);
}
