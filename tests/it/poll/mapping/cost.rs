//! Polls and counts are paced by what they cost, and a refused count does not stop them.

use super::{MappedTable, Shape, sent};

/// Creates a table whose condition for pending rows runs this PL/pgSQL once for each search.
async fn create_table(body: &str) -> MappedTable {
    let mut table = MappedTable::create(Shape::Uuid, &[]).await;
    let sql = format!(
        "CREATE FUNCTION on_search() RETURNS bool STABLE LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN true; END $$"
    );
    table.database.execute(&sql).await;
    table.set(&[("pending", "status = 'NEW' AND (SELECT on_search())")]);
    table
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_polls_are_spaced_and_still_deliver() {
    let table = create_table("PERFORM pg_sleep(0.1)").await;
    let mut outboxd = table.setup.spawn();
    outboxd
        .wait_for_log("Polls of public.outbox are slow")
        .await;

    table.insert("a1 a2").await;
    table.wait_until("a2", "status = 'SENT'").await;
    assert_eq!((outboxd.stop().await, &*sent(&outboxd)), (0, "a1 a2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_count_is_unknown_and_does_not_stop_delivery() {
    // The second code could also be the fault of a row.
    for code in ["0A000", "22012"] {
        let body =
            format!("IF current_query() LIKE '%AS counted%' THEN RAISE SQLSTATE '{code}'; END IF");
        let table = create_table(&body).await;
        let mut outboxd = table.setup.spawn();
        outboxd.wait_for_cause("check_failing").await;

        table.insert("a1").await;
        table.wait_until("a1", "status = 'SENT'").await;
        let pending = outboxd.metric(r#"outboxd_pending_rows,table="public.outbox""#);
        assert!(pending.await.unwrap().is_nan());
        assert_eq!((outboxd.stop().await, &*sent(&outboxd)), (0, "a1"));
    }
}
