//! Follows docs/start/replace-worker.md from a running worker to outboxd and back.

use rdkafka::producer::BaseRecord;

use crate::support::database::TestDatabase;
use crate::support::guide::{Guide, Shell};
use crate::support::services::Services;
use crate::support::{eventually, topic};

const TABLE: &str = "CREATE TABLE outbox_events (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), order_id int NOT NULL,
    payload text NOT NULL, status text NOT NULL DEFAULT 'NEW', last_error text, sent_at timestamptz,
    created_at timestamptz NOT NULL DEFAULT clock_timestamp())";

async fn write_events(database: &TestDatabase, first: u32, last: u32) {
    let sql = format!(
        "INSERT INTO outbox_events (order_id, payload) SELECT n % 2, json_build_object('n', n, 'shop', current_database()) FROM generate_series({first}, {last}) AS n"
    );
    database.execute(&sql).await;
}

/// Runs one batch of the application's own worker.
async fn run_worker(database: &TestDatabase, topic: &str) {
    let sql = "WITH sent AS (UPDATE outbox_events SET status = 'SENT', sent_at = now() WHERE status = 'NEW' RETURNING *)
               SELECT payload, order_id::text FROM sent ORDER BY created_at";
    for row in database
        .client
        .query(sql, &[])
        .await
        .expect("the worker's query")
    {
        let record = BaseRecord::to(topic).payload(row.get::<_, &str>(0));
        topic::write_record(&database.services.kafka, record.key(row.get::<_, &str>(1)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_is_replaced_and_restored_without_loss_or_duplicates() {
    let database = TestDatabase::empty(Services::shared()).await;
    let (name, services) = (&database.name, &database.services);
    let topic = format!("{name}.orders");
    topic::create(&services.kafka, &topic, 1).await;
    database.execute(TABLE).await;
    write_events(&database, 1, 3).await;
    run_worker(&database, &topic).await;
    write_events(&database, 4, 5).await;

    let url = format!("postgres://postgres@localhost:{}/{name}", services.pg_port);
    let mut shell = Shell::open(&[
        ("PGPASSWORD", "postgres"),
        ("DATABASE_URL", &url),
        ("BROKERS", &services.kafka),
    ]);
    let mut guide = Guide::open("docs/start/replace-worker.md", &[], &mut shell);
    let init = guide.run_through("outboxd init").await;
    let evidence = format!("topic  evidence  {topic}\n");
    for expected in ["pending          2", "delivered        3", &evidence] {
        assert!(init.contains(expected), "{init}");
    }
    guide.run_through("outboxd adopt").await;

    // The record of this row has expired.
    let history = "INSERT INTO outbox_events (order_id, payload, status, created_at)
                   VALUES (0, '{}', 'SENT', now() - interval '1 year')";
    database.execute(history).await;
    guide.run_through("SWITCHED_AT=").await;
    run_worker(&database, &topic).await;
    write_events(&database, 6, 8).await;
    guide.run_through("outboxd run").await;
    let marked =
        "SELECT count(*)::text FROM outbox_events WHERE status = 'SENT' AND sent_at IS NOT NULL";
    eventually("outboxd delivers the backlog", async || {
        database
            .query_text(marked)
            .await
            .filter(|count| count == "8")
    })
    .await;
    guide.run_through("outboxd audit").await;

    guide.finish().await;
    write_events(&database, 9, 10).await;
    run_worker(&database, &topic).await;
    let records = topic::read_all(&services.kafka, &topic);
    let describe = |record: &topic::Record| {
        let value: serde_json::Value = serde_json::from_str(&record.value_text()).expect("JSON");
        format!("{}:{}", record.key_text(), value["n"])
    };
    assert_eq!(
        Vec::from_iter(records.iter().map(describe)).join(" "),
        "1:1 0:2 1:3 0:4 1:5 0:6 1:7 0:8 1:9 0:10"
    );
}
