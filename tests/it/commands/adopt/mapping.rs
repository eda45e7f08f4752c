//! `adopt` with differences that the messages of the newest delivered rows do not show.

use super::{apply_printed_lines, delivered_outbox, run_worker};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::Proxy;
use crate::support::statement_filter::StatementFilter;
use crate::support::topic;

const WORKER: &str = "SELECT order_id, payload::text, type FROM outbox
    WHERE processed_at IS NOT NULL ORDER BY (payload->>'n')::int";
const INSERT: &str = "INSERT INTO outbox (type, order_id, payload) VALUES ('Paid', 'a', '{}')";

/// Changes the table, and has the worker send its delivered rows.
async fn outbox_after(change: &str) -> (TestDatabase, Setup) {
    let (database, mut setup) = delivered_outbox().await;
    database.execute(change).await;
    topic::create(&database.services.kafka, &database.name, 1).await;
    run_worker(&database, &database.name, WORKER).await;
    setup.set("outboxd.message.header.type", "type");
    setup.set("outboxd.message.header.id", "none");
    setup.set("outboxd.message.header.eventType", "none");
    (database, setup)
}

#[track_caller]
fn assert_refused(setup: &Setup, reasons: &[&str]) {
    setup.run_command("adopt", &[]).assert_exit(1, reasons);
}

#[track_caller]
fn assert_safe(setup: &Setup) {
    setup
        .run_command("adopt", &[])
        .assert_exit(0, &["Compared:", "Not compared:"]);
}

#[track_caller]
fn assert_fixed_by_lines(setup: &mut Setup, reason: &str) {
    let output = setup.run_command("adopt", &[]);
    output.assert_exit(1, &[reason]);
    apply_printed_lines(setup, &output);
    assert_safe(setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn type_that_the_newest_rows_lack_is_compared() {
    let rows = |kind: &str, range: &str, age: &str| {
        format!(
            "INSERT INTO outbox (type, order_id, payload, created_at, processed_at)
             SELECT '{kind}', 'order-' || n, jsonb_build_object('n', n, 'shop', current_database()),
                 clock_timestamp() - interval '{age}', now() FROM generate_series({range}) AS n"
        )
    };
    let (database, mut setup) = outbox_after(&rows("Paid", "41, 2100", "0")).await;
    database.execute(&rows("Invoiced", "-9, -1", "1 day")).await;
    database.execute(&INSERT.replace("Paid", "Invoiced")).await;

    let billing = format!("{}.invoiced", database.name);
    topic::create(&database.services.kafka, &billing, 1).await;
    run_worker(&database, &billing, &format!("{WORKER} LIMIT 9")).await;
    assert_fixed_by_lines(&mut setup, "The topic differs for 5 of");
    setup
        .run_command("adopt", &[])
        .assert_exit(0, &["a new event type, is rejected"]);

    setup.set("outboxd.poll.due", "left(type, 3) <> 'Inv'");
    assert_refused(&setup, &["does not fit this part"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_destination_behind_a_backlog_is_not_safe() {
    let (database, setup) =
        outbox_after("ALTER TABLE outbox ADD destination_type text DEFAULT 'KAFKA'").await;
    let pending = "INSERT INTO outbox (type, order_id, payload, destination_type)
        SELECT 'Paid', n, '{}', CASE n WHEN 1 THEN 'EMAIL' ELSE 'KAFKA' END FROM generate_series(1, 2100) AS n";
    database.execute(pending).await;
    assert_refused(&setup, &[r#"with destination_type = "EMAIL"."#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn schedule_behind_a_backlog_is_found_by_its_values() {
    let (database, mut setup) = outbox_after(
        "ALTER TABLE outbox ADD release_at timestamptz, ADD wake bigint, ADD starts date;
         UPDATE outbox SET wake = (type = 'Paid')::int * 1577836800000, starts = current_date + 9",
    )
    .await;
    let pending = "INSERT INTO outbox (type, order_id, payload, starts, release_at, wake)
        SELECT 'Paid', n, '{}', current_date + 9, CASE n WHEN 1 THEN now() + interval '1 day' END,
            CASE n WHEN 2 THEN extract(epoch FROM now() + interval '1 day') * 1000 ELSE 0 END
        FROM generate_series(1, 2100) AS n";
    database.execute(pending).await;
    assert_refused(
        &setup,
        &["Cannot tell", "until their release_at", "until their wake"],
    );

    setup.set(
        "outboxd.poll.due",
        "(release_at IS NULL OR release_at <= now()) AND wake <= extract(epoch FROM now()) * 1000",
    );
    assert_safe(&setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn order_within_a_transaction_needs_no_column() {
    let (database, mut setup) = outbox_after(
        "UPDATE outbox SET order_id = (payload->>'n')::int / 4, id = md5(payload->>'n')::uuid,
         created_at = now() + (payload->>'n')::int / 4 * interval '1 ms'",
    )
    .await;
    assert_safe(&setup);

    setup.set("outboxd.poll.order.by", "created_at,id");
    assert_refused(&setup, &["NOT safe", "with the same key. No line"]);

    database
        .execute(
            "ALTER TABLE outbox ADD step int; UPDATE outbox SET step = (payload->>'n')::int % 4",
        )
        .await;
    assert_fixed_by_lines(&mut setup, "created_at,step");
}

#[tokio::test(flavor = "multi_thread")]
async fn mark_must_set_the_columns_by_which_the_worker_claims() {
    let (database, mut setup) = outbox_after(
        "ALTER TABLE outbox ADD batch_id uuid, ADD push_started_at timestamptz;
         UPDATE outbox SET batch_id = gen_random_uuid(), push_started_at = now()",
    )
    .await;
    assert_refused(
        &setup,
        &["seems to write batch_id, push_started_at", "No line"],
    );

    database
        .execute(&format!("ALTER TABLE outbox DROP batch_id; {INSERT}"))
        .await;
    assert_fixed_by_lines(&mut setup, "unlike the worker's in push_started_at");

    // The worker is busy with a row that this condition leaves out.
    setup.set(
        "outboxd.poll.pending",
        "processed_at IS NULL AND push_started_at IS NULL",
    );
    setup.set("outboxd.poll.delivered", "processed_at IS NOT NULL");
    database
        .execute("UPDATE outbox SET push_started_at = now()")
        .await;
    setup
        .run_command("adopt", &[])
        .assert_exit(0, &["has claimed 1 row"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_topic_is_not_safe() {
    let (database, setup) = outbox_after("").await;
    let second = format!("{}.paid", database.name);
    topic::create(&database.services.kafka, &second, 1).await;
    run_worker(&database, &second, WORKER).await;
    assert_refused(&setup, &[&format!("are also in {second}.")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn due_times_must_be_compared_in_the_applications_zone() {
    let (_database, mut setup) = outbox_after(
        "ALTER TABLE outbox ADD available_at timestamp;
         UPDATE outbox SET available_at = now() AT TIME ZONE 'America/Bogota'",
    )
    .await;
    setup.set(
        "outboxd.poll.due",
        "available_at <= now() AT TIME ZONE 'UTC'",
    );
    assert_refused(&setup, &["is about UTC-05:00"]);

    setup.set(
        "outboxd.poll.due",
        "available_at <= now() AT TIME ZONE 'America/Bogota'",
    );
    assert_safe(&setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn schedule_is_tested_although_no_row_is_postponed() {
    let (_database, mut setup) = outbox_after(&format!(
        "ALTER TABLE outbox ADD next_at timestamptz, ADD tries int DEFAULT 0; {INSERT}"
    ))
    .await;
    for (due, reason) in [
        ("next_at IS NULL OR next_at >= now()", "is long past"),
        ("tries = 0 OR next_at >= now()", "is long past"),
        ("next_at IS NULL", "is long past"),
        ("created_at > now() - interval '1 day'", "is long past"),
        (
            "tries = 0 OR next_at::date <= current_date + 2",
            "well before",
        ),
        ("next_at IS NULL OR next_at <> now()", "well before"),
    ] {
        setup.set("outboxd.poll.due", due);
        assert_refused(&setup, &[reason]);
    }

    setup.set(
        "outboxd.poll.due",
        "(tries = 0 OR next_at <= now()) AND created_at > now() - interval '1 day'",
    );
    setup.set(
        "outboxd.poll.ignored",
        "created_at <= now() - interval '1 day'",
    );
    assert_safe(&setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_lines_are_found_although_the_worker_leaves_nothing_pending() {
    let (_database, mut setup) = outbox_after(&format!(
        "ALTER TABLE outbox ADD status text NOT NULL DEFAULT 'NEW', ADD send_at timestamptz; {INSERT};
         UPDATE outbox SET status = CASE WHEN processed_at IS NULL THEN 'PROCESSING' ELSE 'SENT' END"
    ))
    .await;
    setup.set("outboxd.poll.pending", "status = 'NEW'");
    setup.set("outboxd.poll.delivered", "status = 'SENT'");
    setup.set(
        "outboxd.poll.on.delivered",
        "status = 'SENT', processed_at = now()",
    );
    setup
        .run_command("adopt", &[])
        .assert_exit(0, &["has claimed 1 row"]);

    for (edit, reason) in [
        ("pending=status = 'PENDING'", "defaults is not pending"),
        (
            "pending=status = 'NEW' AND type = 'Paid'",
            "does not fit this part",
        ),
        (
            "on.delivered=status = 'DONE', processed_at = now()",
            "unlike the worker's in status.",
        ),
        ("due=send_at <= now()", "would never be due"),
        ("due=send_at IS NOT NULL", "would never be due"),
        ("order.by=order_id", "in order of order_id"),
        ("time.zone=misspelt=UTC", "names column 'misspelt'"),
    ] {
        let output = setup.run_command("adopt", &["--set", &format!("outboxd.poll.{edit}")]);
        output.assert_exit(1, &[reason]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_row_is_an_obstacle_only_if_it_holds_back_others() {
    let (database, mut setup) = outbox_after(&format!(
        "ALTER TABLE outbox ADD attempts int NOT NULL DEFAULT 0; {INSERT};
         UPDATE outbox SET attempts = 10 WHERE processed_at IS NULL"
    ))
    .await;
    assert_safe(&setup);

    database.execute(INSERT).await;
    assert_fixed_by_lines(&mut setup, "would hold back pending rows");

    // These are the lines of `init` for a worker that never gives up.
    setup.set("outboxd.poll.pending", "processed_at IS NULL");
    setup.set("outboxd.poll.on.delivered", "processed_at = now()");
    setup.set(
        "outboxd.poll.ignored",
        "processed_at IS NULL AND NOT (processed_at IS NULL AND attempts < 10)",
    );
    assert_safe(&setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn default_mark_is_safe_only_if_the_application_overrides_it() {
    let (database, mut setup) =
        outbox_after("ALTER TABLE outbox ALTER processed_at SET DEFAULT now()").await;
    setup.set("outboxd.poll.pending", "processed_at IS NULL");
    setup.set("outboxd.poll.on.delivered", "processed_at = now()");
    assert_refused(&setup, &["looks delivered"]);

    database
        .execute(&format!(
            "{INSERT}; UPDATE outbox SET processed_at = NULL WHERE order_id = 'a'"
        ))
        .await;
    assert_safe(&setup);
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_column_gets_its_lines() {
    let (database, mut setup) = delivered_outbox().await;
    database
        .execute(
            "ALTER TABLE outbox ADD shard int; UPDATE outbox SET shard = (payload->>'n')::int % 3",
        )
        .await;
    topic::create(&database.services.kafka, &database.name, 3).await;
    run_worker(
        &database,
        &database.name,
        &WORKER.replace("type FROM", "type, shard FROM"),
    )
    .await;
    assert_fixed_by_lines(&mut setup, "shard:partition");
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_time_zone_query_is_a_doubt() {
    let change =
        "ALTER TABLE outbox ALTER created_at TYPE timestamp USING created_at AT TIME ZONE 'UTC'";
    let (database, mut setup) = outbox_after(change).await;
    setup.set("outboxd.poll.time.zone", "UTC");

    let filter = StatementFilter::default();
    filter.refuse(|statement| statement.contains("AS sampled (age)"));
    let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
    proxy.set_filter(filter);
    setup.use_database_proxy(&proxy);

    assert_refused(&setup, &["difference:\n- Could not check the time zones"]);
}
