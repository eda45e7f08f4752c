//! What `check` and `run` say about a mapping.

use super::{MappedTable, Shape, sent};

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_invalid_sql_without_changing_data() {
    let mut table = MappedTable::create(Shape::Uuid, &[]).await;
    table.insert("a1").await;
    let before = table.versions("true").await;
    table
        .setup
        .run_command("check", &[])
        .assert_exit(0, &["can be polled"]);
    for (option, sql, expected) in [
        ("due", "nosuch < now()", "outboxd.poll.due is not valid"),
        ("delivered", "status", "must be type boolean"),
        (
            "on.failure",
            "attempts = 'many'",
            "outboxd.poll.on.failure is not valid",
        ),
        (
            "on.failure",
            "attempts = NULL",
            "column attempts is NOT NULL",
        ),
        ("on.dead", "last_error = :error", "UPDATE (\"last_error\")"),
        (
            "on.delivered",
            "sent_at = now()",
            "still pending after it is marked",
        ),
    ] {
        let setting = format!("outboxd.poll.{option}={sql}");
        let output = table.setup.run_command("check", &["--set", &setting]);
        output.assert_exit(3, &[expected]);
    }
    table.set(&[("delivered", "status = 'DONE'")]);
    let output = table.setup.run_command("check", &[]);
    output.assert_exit(0, &["does not count as delivered"]);
    assert_eq!(table.versions("true").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_a_constraint_that_the_mark_violates() {
    const VIOLATION: &str = "would violate constraint no_leftover";
    let mut table = MappedTable::create(Shape::Uuid, &[]).await;
    let sql = "ALTER TABLE outbox ADD CONSTRAINT harmless CHECK (attempts >= 0),
        ADD CONSTRAINT no_leftover CHECK (status <> 'SENT' OR available_at IS NULL)";
    table.database.execute(sql).await;
    table.insert("a1 a2").await;
    table.update("a2", "available_at = now()").await;
    // A row lock would set xmax.
    let versions = "SELECT string_agg(xmin || '/' || xmax, ' ' ORDER BY payload) FROM outbox";
    let before = table.database.query_text(versions).await;
    let output = table.setup.run_command("check", &[]);
    output.assert_exit(0, &[VIOLATION]);
    assert_eq!(table.database.query_text(versions).await, before);
    table.set(&[("on.delivered", "status = 'SENT', available_at = NULL")]);
    let output = table.setup.run_command("check", &[]);
    assert!(!output.stdout.contains("would violate"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn recommended_index_fits_the_predicate() {
    const MISSING: &str = "has no index that fits";
    for shape in Shape::ALL {
        let mut table = MappedTable::create(shape, &[]).await;
        let check = |table: &MappedTable| table.setup.run_command("check", &[]);
        assert!(
            !check(&table).stdout.contains(MISSING),
            "setup creates the index"
        );
        table.set(&[
            ("pending", "status = 'QUEUED' AND available_at < now()"),
            ("dead", "status = 'DEAD'"),
        ]);
        let output = check(&table);
        output.assert_exit(0, &["query for pending rows", "query for dead rows"]);
        for statement in output.suggested_sql().lines() {
            table.database.execute(statement).await;
        }
        assert!(!check(&table).stdout.contains(MISSING), "{shape:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_index_is_recognised_only_if_it_is_selective_and_ordered() {
    let mut table = MappedTable::create(Shape::Uuid, &[]).await;
    table.set(&[("pending", "status = 'QUEUED'")]);
    for (index, is_selective, is_ordered) in [
        ("(status, created_at)", true, true),
        (
            "(created_at) WHERE status IN ('QUEUED', 'OTHER')",
            true,
            true,
        ),
        ("(created_at)", false, true),
        ("(status)", true, false),
    ] {
        let sql = format!("DROP INDEX IF EXISTS tried; CREATE INDEX tried ON outbox {index}");
        table.database.execute(&sql).await;
        let output = table.setup.run_command("check", &[]);
        assert_eq!(
            ["has no index", "each poll sorts"].map(|text| !output.stdout.contains(text)),
            [is_selective, is_ordered],
            "{index}: {output}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clock_without_a_zone_is_reported_on_a_server_in_another_zone() {
    let mut table = MappedTable::create(Shape::Uuid, &[("due", "available_at < now()")]).await;
    let alter = format!(
        "ALTER TABLE outbox ALTER available_at TYPE timestamp; ALTER DATABASE {} SET timezone = 'Asia/Tokyo'",
        table.database.name
    );
    table.database.execute(&alter).await;
    table.insert("a1").await;
    table
        .update("a1", "available_at = now() AT TIME ZONE 'Asia/Tokyo'")
        .await;
    let fix = "now() AT TIME ZONE 'Asia/Tokyo'";
    table
        .setup
        .run_command("check", &[])
        .assert_exit(0, &[fix, "no pending rows"]);
    table.set(&[("due", &format!("available_at < {fix}"))]);
    let output = table.setup.run_command("check", &[]);
    assert!(
        output.stdout.contains("1 pending row") && !output.stdout.contains(fix),
        "{output}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn mark_found_by_name_beside_a_status_is_used_with_a_warning() {
    let mut table = MappedTable::create(
        Shape::Sequence,
        &[("on.failure", "attempts = 0, last_error = NULL")],
    )
    .await;
    table.set(&[
        ("pending", ""),
        ("on.delivered", ""),
        ("on.failure", ""),
        ("keep.days", "forever"),
    ]);
    table.insert("a1").await;
    let outboxd = table.setup.spawn();
    outboxd
        .wait_for_log("does not use: status, available_at")
        .await;
    table.wait_until("a1", "sent_at IS NOT NULL").await;
    assert_eq!(sent(&outboxd), "a1");
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_adds_no_second_mark_to_a_table_that_has_its_own() {
    let mut table = MappedTable::create(Shape::Uuid, &[]).await;
    table
        .database
        .execute("ALTER TABLE outbox DROP sent_at")
        .await;
    table.set(&[("pending", ""), ("on.delivered", "")]);
    for command in ["setup", "check"] {
        let output = table.setup.run_command(command, &[]).to_string();
        assert!(
            output.contains("outboxd.poll.pending") && !output.contains("ADD COLUMN"),
            "{output}"
        );
    }
}
