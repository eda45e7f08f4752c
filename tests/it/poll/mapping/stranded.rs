//! Rows that are neither pending, delivered nor dead.

use serde_json::{Value, json};

use super::{MappedTable, Shape, sent};
use crate::support::database::execute;
use crate::support::eventually;
use crate::support::outboxd::Outboxd;

/// Returns the exit code of `status`, and the stranded rows in total and by state.
fn status(table: &MappedTable) -> Value {
    let output = table.setup.run_command("status", &["--json"]);
    let status: Value = serde_json::from_str(&output.stdout).unwrap();
    let rows = &status["tables"][0];
    json!([
        output.code,
        rows["stranded_rows"],
        rows["stranded_rows_by_state"]
    ])
}

async fn wait_for_state(outboxd: &Outboxd, state: &str, rows: f64) {
    let series = format!(r#"outboxd_stranded_rows_by_state,table="public.outbox",state="{state}""#);
    eventually(&series, async || {
        (outboxd.metric(&series).await == Some(rows)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_in_every_page_are_reported_until_they_are_settled() {
    for shape in [Shape::Sequence, Shape::Partitioned] {
        let mut table = MappedTable::create(shape, &[]).await;
        let sql = "ALTER TABLE outbox ALTER status DROP NOT NULL;
            INSERT INTO outbox (payload, status) VALUES ('a1', 'sending'), ('b1', NULL);
            INSERT INTO outbox (payload, status) SELECT repeat('x', 1500), (ARRAY['SENT', 'CANCELLED'])[n % 2 + 1]
            FROM generate_series(1, 3000) n";
        table.database.execute(sql).await;
        assert_eq!(
            status(&table),
            json!([1, 1502, {"sending": 1, "NULL": 1, "CANCELLED": 1500}])
        );
        let check = table.setup.run_command("check", &[]);
        check.assert_exit(0, &["warning: Stranded rows", "'sending': 1"]);

        table.set(&[("pending", "status IN ('NEW', 'sending') OR status IS NULL")]);
        assert_eq!(status(&table), json!([0, 1500, {"CANCELLED": 1500}]));
        table.set(&[("ignored", "status = 'CANCELLED'")]);
        assert_eq!(status(&table), json!([0, 0, {}]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_instance_reports_a_state_that_appears_later() {
    let table = MappedTable::create(Shape::Uuid, &[]).await;
    let mut outboxd = table.setup.spawn();
    wait_for_state(&outboxd, "(other)", 0.0).await;
    let sql = "INSERT INTO outbox (payload, status) VALUES ('a1', 'failed')";
    table.database.execute(sql).await;
    wait_for_state(&outboxd, "failed", 1.0).await;
    outboxd.wait_for_log("'failed': 1").await;
    outboxd.wait_for_ready_status(200).await;
    table.update("a1", "status = 'NEW'").await;
    wait_for_state(&outboxd, "failed", 0.0).await;
    table.wait_until("a1", "status = 'SENT'").await;
    assert_eq!((outboxd.stop().await, &*sent(&outboxd)), (0, "a1"));
}

/// Returns a statement that adds about this many blocks of delivered rows.
fn add_history(blocks: u32) -> String {
    format!(
        "ALTER TABLE outbox SET (fillfactor = 10, autovacuum_enabled = false);
         INSERT INTO outbox (payload, status) SELECT repeat('x', 500), 'SENT' FROM generate_series(1, {blocks})"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn old_rows_are_searched_only_as_new_ones_arrive() {
    let table = MappedTable::create(Shape::Uuid, &[]).await;
    let database = &table.database;
    // A session reports its statistics when it ends.
    let insert = async |payload: &str, state: &str| {
        let sql = format!(
            "INSERT INTO outbox (payload, status) VALUES ('{payload}' || repeat('x', 500), '{state}')"
        );
        execute(&database.open_session().await, &sql).await;
    };
    insert("first", "old").await;
    // The first search covers 17 pages of 128 blocks.
    execute(&database.open_session().await, &add_history(2200)).await;
    insert("1", "SENT").await;
    insert("2", "SENT").await;
    let counted = "SELECT max(1)::text FROM pg_stat_user_tables WHERE n_tup_ins = 2203";
    eventually("the rows are counted", async || {
        database.query_text(counted).await
    })
    .await;
    let outboxd = table.setup.spawn();

    for count in 1..=2 {
        let strand = format!("UPDATE outbox SET status = 'new' WHERE payload LIKE '{count}x%'");
        database.execute(&strand).await;
        wait_for_state(&outboxd, "new", count.into()).await;
    }
    let old = r#"outboxd_stranded_rows_by_state,table="public.outbox",state="old""#;
    assert_eq!(outboxd.metric(old).await, None);

    // Nothing marks this row, which could as well be in an older page.
    insert("last", "new").await;
    wait_for_state(&outboxd, "old", 1.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn row_is_reported_until_it_is_settled_although_many_follow() {
    let table = MappedTable::create(Shape::Uuid, &[]).await;
    let database = &table.database;
    let sql = "INSERT INTO outbox (payload, status) VALUES ('a1', 'failed')";
    database.execute(sql).await;
    let outboxd = table.setup.spawn();
    wait_for_state(&outboxd, "failed", 1.0).await;

    let newer = "INSERT INTO outbox (payload, status) VALUES (repeat('x', 500), 'newer')";
    let sql = format!("{}; {newer}", add_history(400));
    database.execute(&sql).await;
    wait_for_state(&outboxd, "newer", 1.0).await;
    wait_for_state(&outboxd, "failed", 1.0).await;

    table.update("a1", "status = 'SENT'").await;
    wait_for_state(&outboxd, "failed", 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn search_covers_partitions_that_are_larger_than_the_newest() {
    let table = MappedTable::create(Shape::Partitioned, &[]).await;
    let sql = "ALTER TABLE even SET (fillfactor = 10);
        INSERT INTO outbox (payload, status) SELECT repeat('x', 500), 'failed' FROM generate_series(1, 600)";
    table.database.execute(sql).await;

    assert_eq!(status(&table)[1], 600);
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_row_is_stranded_only_if_it_never_becomes_due() {
    for option in ["pending", "due"] {
        let options = [(option, "status = 'NEW' AND available_at <= now()")];
        let table = MappedTable::create(Shape::Uuid, &options).await;
        table.insert("a1").await;
        assert_eq!(status(&table), json!([0, 1, {"NEW": 1}]));
        table.update("a1", "available_at = '2999-01-01'").await;
        assert_eq!(status(&table), json!([0, 0, {}]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_search_is_unknown_and_does_not_stop_delivery() {
    let table = MappedTable::create(Shape::Uuid, &[("ignored", "1 / attempts = 1")]).await;
    table.insert("a1 a2").await;
    table.update("a1", "status = 'failed'").await;
    assert_eq!(status(&table), json!([0, null, {}]));
    let outboxd = table.setup.spawn();
    table.wait_until("a2", "status = 'SENT'").await;
    let rows = outboxd.metric(r#"outboxd_stranded_rows,table="public.outbox""#);
    assert!(rows.await.unwrap().is_nan());
}

#[tokio::test(flavor = "multi_thread")]
async fn index_on_the_status_spares_the_delivered_rows() {
    // This fails if a delivered row is examined.
    let delivered = "CASE WHEN status = 'SENT' THEN 1 / attempts = 1 END";
    let table = MappedTable::create(Shape::Partitioned, &[("delivered", delivered)]).await;
    let sql = "ALTER TABLE outbox ALTER status DROP NOT NULL;
        INSERT INTO outbox (payload, status) VALUES ('a1', 'FAILED'), ('b1', NULL), ('c1', 'WAITING'), ('d1', 'SENT')";
    table.database.execute(sql).await;
    assert_eq!(status(&table), json!([0, null, {}]));

    table
        .database
        .execute("CREATE INDEX ON outbox (status, created_at)")
        .await;
    assert_eq!(
        status(&table),
        json!([1, 3, {"FAILED": 1, "NULL": 1, "WAITING": 1}])
    );
}
