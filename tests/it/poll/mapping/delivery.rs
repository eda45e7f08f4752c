//! Which rows are sent, and how they are marked and deleted.

use super::{MappedTable, Shape, sent};
use crate::support::eventually;

const DUE: (&str, &str) = ("due", "available_at IS NULL OR available_at <= now()");

#[tokio::test(flavor = "multi_thread")]
async fn only_pending_rows_that_are_due_are_sent_in_order() {
    for (shape, instances) in Shape::ALL.into_iter().zip(["keys", "single", "any"]) {
        let table = MappedTable::create(shape, &[DUE, ("instances", instances)]).await;
        table.insert("a1 a2 a3 a4 a5 a6").await;
        table.update("a1", "status = 'SENT'").await;
        table.update("a2", "status = 'FAILED'").await;
        table
            .update("a3", "available_at = now() + interval '1 day'")
            .await;
        // Moves the row in storage, and has an attempt count above outboxd's maximum.
        table.update("a4", "attempts = 12").await;
        let untouched = table.versions("payload < 'a4'").await;
        let mut outboxd = table.setup.spawn();
        table.wait_until("a6", "status = 'SENT'").await;
        assert_eq!(table.labels("sent_at IS NOT NULL").await, "a4 a5 a6");
        assert_eq!(table.versions("payload < 'a4'").await, untouched);
        let status = table.setup.run_command("status", &[]);
        status.assert_exit(0, &["pending         0 rows"]);
        table.update("a3", "available_at = now()").await;
        table.wait_until("a3", "status = 'SENT'").await;
        assert_eq!(outboxd.stop().await, 0);
        assert_eq!(sent(&outboxd), "a4 a5 a6 a3", "{shape:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_condition_keeps_a_key_behind_its_postponed_row() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/sources/polling.md");
    let page = std::fs::read_to_string(page).unwrap().replace("\\\n", "");
    let mut lines = page.lines().filter(|line| line.contains("NOT EXISTS"));
    let due = lines.find_map(|line| line.strip_prefix("outboxd.poll.due="));
    let table = MappedTable::create(Shape::Sequence, &[("due", due.unwrap())]).await;
    table.insert("a1 a2 a3 b1").await;
    let sql = "UPDATE outbox SET available_at = now() + (payload = 'a1')::int * interval '1 day'";
    table.database.execute(sql).await;
    let mut outboxd = table.setup.spawn();
    table.wait_until("b1", "status = 'SENT'").await;
    assert_eq!(table.labels("status = 'NEW'").await, "a1 a2 a3");
    table.update("a1", "available_at = now()").await;
    table.wait_until("a3", "status = 'SENT'").await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(sent(&outboxd), "b1 a1 a2 a3");
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_with_equal_and_missing_times_is_sent_once_in_order() {
    // The index has the order of the times, but not of the few or many rows that share one.
    for (shape, ties) in [
        (Shape::Uuid, 7),
        (Shape::Uuid, 700),
        (Shape::Partitioned, 700),
    ] {
        let table = MappedTable::create(shape, &[("order.by", "available_at")]).await;
        let insert = format!(
            "INSERT INTO outbox (aggregate_id, payload, created_at, available_at)
             SELECT 'a', n, now(), now() - nullif(n / {ties}, 3) * interval '1 s' FROM generate_series(1, 5000) n"
        );
        table.database.execute(&insert).await;
        let expected =
            "SELECT string_agg(payload, ' ' ORDER BY available_at, payload::int) FROM outbox";
        let expected = table.database.query_text(expected).await.unwrap();
        let mut outboxd = table.setup.spawn();
        eventually("every row is marked", async || {
            table
                .labels("status = 'NEW'")
                .await
                .is_empty()
                .then_some(())
        })
        .await;
        assert_eq!(outboxd.stop().await, 0);
        assert!(sent(&outboxd) == expected, "{shape:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_that_was_rejected_stays_ahead_of_the_rest_of_its_statement() {
    let on_failure = ("on.failure", "attempts = attempts + 1");
    let table = MappedTable::create(Shape::Uuid, &[on_failure]).await;
    let default = "ALTER TABLE outbox ALTER created_at SET DEFAULT now()";
    table.database.execute(default).await;
    table.insert("a1 a2 a3 a4 a5 a6").await;
    table.update("a1", "attempts = 1").await;

    let mut outboxd = table.setup.spawn();
    table.wait_until("a6", "status = 'SENT'").await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(sent(&outboxd), "a1 a2 a3 a4 a5 a6");
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_on_delivery_spares_rows_that_are_not_pending() {
    let options = [("keep.days", "0"), ("instances", "any")];
    let table = MappedTable::create(Shape::Uuid, &options).await;
    table.insert("a1 a2").await;
    table.update("a1", "status = 'FAILED'").await;
    let mut outboxd = table.setup.spawn();
    eventually("the row is deleted", async || {
        (table.labels("true").await == "a1").then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(sent(&outboxd), "a2");
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_deletes_only_rows_that_were_delivered_long_ago() {
    for shape in Shape::ALL {
        let table = MappedTable::create(shape, &[("keep.days", "7")]).await;
        let insert = "INSERT INTO outbox (payload, status, created_at, sent_at)
            SELECT status, status, now() - interval '60 days', now() - interval '30 days'
            FROM unnest(ARRAY['FAILED', 'SENT']) status, generate_series(1, 1200) ORDER BY status;
            INSERT INTO outbox (payload, status, created_at, sent_at) VALUES ('recent', 'SENT', now() - interval '60 days', now())";
        table.database.execute(insert).await;
        let check = table.setup.run_command("check", &[]);
        check.assert_exit(0, &["will delete 1200 delivered rows"]);
        let mut outboxd = table.setup.spawn();
        eventually("the old rows are deleted", async || {
            (table.labels("status = 'SENT'").await == "recent").then_some(())
        })
        .await;
        assert_eq!(outboxd.stop().await, 0);
        let remaining = table
            .database
            .query_text("SELECT count(*)::text FROM outbox")
            .await;
        assert_eq!(remaining.as_deref(), Some("1201"), "{shape:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mark_that_leaves_a_row_pending_stops_delivery() {
    let table =
        MappedTable::create(Shape::Uuid, &[("on.delivered", "status = upper('new')")]).await;
    // Without a pending row, the mark cannot be evaluated at startup.
    let mut outboxd = table.setup.spawn();
    outboxd.wait_until_publishing().await;
    table.insert("a1").await;
    outboxd
        .wait_for_problem("other", "still pending after it is marked")
        .await;
    outboxd.wait_for_ready_status(503).await;
    outboxd.kill();
    assert_eq!(sent(&outboxd), "a1");
    let (code, log) = table.setup.run_until_exit();
    assert!(
        code == 3 && log.contains("still pending after it is marked"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn trigger_that_defeats_the_mark_stops_delivery_without_duplicates() {
    let undo = "UPDATE outbox SET status = 'NEW' WHERE id = NEW.id AND status = 'SENT';";
    for (shape, timing, body) in [
        (Shape::Uuid, "AFTER", undo),
        (Shape::Sequence, "BEFORE", ""),
    ] {
        let table = MappedTable::create(shape, &[]).await;
        let trigger = format!(
            "CREATE FUNCTION defeat() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body} RETURN NULL; END $$;
             CREATE TRIGGER defeat {timing} UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION defeat()"
        );
        table.database.execute(&trigger).await;
        table.insert("a1").await;
        let mut outboxd = table.setup.spawn();
        outboxd
            .wait_for_problem("other", "no trigger or rule undoes")
            .await;
        table
            .database
            .execute("DROP TRIGGER defeat ON outbox")
            .await;
        table.wait_until("a1", "status = 'SENT'").await;
        assert_eq!(outboxd.stop().await, 0);
        assert_eq!(sent(&outboxd), "a1", "{timing}");
    }
}
