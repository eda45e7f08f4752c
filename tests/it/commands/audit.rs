//! Tests of `outboxd audit` and `outboxd find`.
//!
//! `audit` lists the events that are in the outbox table but not in a topic, `audit --send` sends
//! only those events, and `find` traces one event.

use std::collections::BTreeSet;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{CommandOutput, Outboxd, Setup};
use crate::support::services::Services;
use crate::support::topic;

/// Returns the event IDs in the topic, in order.
fn topic_event_ids(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    records.iter().map(topic::Record::id).collect()
}

/// Inserts the given number of events in one statement.
async fn insert_events(database: &TestDatabase, count: usize) {
    database
        .execute(&format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), 'claim', 'CLM-' || n % 100, 'ClaimSubmitted', '{{}}' FROM generate_series(1, {count}) n"
        ))
        .await;
}

/// Asserts that `audit --send` lists `missing` events and sends no others.
async fn assert_sends_only_missing(database: &TestDatabase, setup: &Setup, missing: usize) {
    let before = topic_event_ids(database);
    let in_topic: BTreeSet<&String> = before.iter().collect();
    let sql = "SELECT string_agg(id::text, ' ' ORDER BY created_at, ctid) FROM outbox";
    let written = database.query_text(sql).await.unwrap();
    let written = written.split(' ').map(str::to_owned);
    let expected: Vec<String> = written.filter(|id| !in_topic.contains(id)).collect();
    assert_eq!(expected.len(), missing);

    let ids_file = std::env::temp_dir().join(&database.name);
    let arguments = ["--all", "--send", "--ids-to", ids_file.to_str().unwrap()];
    let count_line = format!("missing        {missing}\n");
    let output = setup.run_command("audit", &arguments);
    output.assert_exit(0, &[&count_line, &expected[0], "acknowledged"]);
    let gaps = setup.run_subcommand(&["gaps", "list"], &[]);
    gaps.assert_exit(0, &[]);

    let listed = std::fs::read_to_string(&ids_file).unwrap();
    std::fs::remove_file(&ids_file).unwrap();
    assert_eq!(
        listed.lines().collect::<Vec<_>>(),
        expected,
        "the IDs are listed in order"
    );
    // The topic has one partition.
    assert_eq!(
        topic_event_ids(database).split_off(before.len()),
        expected,
        "each is sent once"
    );
}

/// Inserts three events between the two `sql` statements, where they are not streamed, then starts
/// outboxd and inserts two events that are streamed.
async fn lose_events(database: &TestDatabase, setup: &Setup, sql: [&str; 2]) -> Outboxd {
    let [before, after] = sql.map(|sql| sql.replace("$N", &database.name));
    database.execute(&before).await;
    insert_events(database, 3).await;
    database.execute(&after).await;
    let outboxd = setup.start().await;
    insert_events(database, 2).await;
    database.wait_until_confirmed().await;
    outboxd
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_sends_exactly_the_missing_events() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    insert_events(&database, 10).await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);

    // The table is temporarily removed from the publication.
    let publication = [
        "ALTER PUBLICATION $N DROP TABLE outbox",
        "ALTER PUBLICATION $N ADD TABLE outbox",
    ];
    let mut outboxd = lose_events(&database, &setup, publication).await;
    assert_sends_only_missing(&database, &setup, 3).await;
    assert_eq!(outboxd.stop().await, 0);

    // The table is recreated with its rows, and the publication does not include the new table.
    let table = [
        "ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL);
         INSERT INTO outbox SELECT * FROM old; DROP TABLE old",
        "ALTER PUBLICATION $N ADD TABLE outbox",
    ];
    let mut outboxd = lose_events(&database, &setup, table).await;
    assert_sends_only_missing(&database, &setup, 3).await;
    assert_eq!(outboxd.stop().await, 0);

    // The slot is dropped while it has pending events.
    let slot = [
        "",
        "SELECT pg_drop_replication_slot('$N'); SELECT pg_create_logical_replication_slot('$N', 'pgoutput')",
    ];
    let mut outboxd = lose_events(&database, &setup, slot).await;
    assert_sends_only_missing(&database, &setup, 3).await;
    assert_eq!(outboxd.stop().await, 0);

    // Events that are still pending in the slot are not reported as missing.
    insert_events(&database, 5).await;
    setup
        .run_command("audit", &["--all"])
        .assert_exit(0, &["pending        5\n", "missing        0\n"]);

    // Many scattered events are withheld. This comes last, because every audit reads all rows.
    let withhold = (
        "FAILPOINTS".to_owned(),
        "withhold-event=10%1000*return".to_owned(),
    );
    setup.environment.push(withhold);
    let mut outboxd = setup.start().await;
    setup.environment.clear();
    insert_events(&database, 20_000).await;
    database.wait_until_confirmed().await;
    assert_sends_only_missing(&database, &setup, 1000).await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn find_traces_event_from_row_to_topic_offset() {
    let (database, setup, mut outboxd) = Setup::start_with_one_event().await;
    let deleted = database.insert_event("CLM-1", "{}").await.to_string();
    database.wait_until_confirmed().await;
    for query in ["", &format!("?id={deleted}"), "?aggregate=CLM-1"] {
        let (code, body) = outboxd
            .get(&format!("/connectors/test/events{query}"))
            .await;
        assert_eq!(code, 200, "{body}");
        let body: serde_json::Value = serde_json::from_str(&body).unwrap();
        let event = &body["events"][0];
        assert_eq!(event["id"], deleted.as_str(), "{query}: {body}");
        assert_eq!(
            (&event["state"], &event["offset"]),
            (&"delivered".into(), &1.into())
        );
    }
    assert_eq!(outboxd.stop().await, 0);
    let sql = format!("DELETE FROM outbox WHERE id = '{deleted}'");
    database.execute(&sql).await;
    let pending = database.insert_event("CLM-1", "{}").await.to_string();
    let topic = format!("{}.claim.events, partition 0, offset 1, 20", database.name);
    setup
        .run_command("find", &[&deleted])
        .assert_exit(0, &["(row deleted)", &topic]);
    setup
        .run_command("find", &["--aggregate", "CLM-1"])
        .assert_exit(
            0,
            &[
                &deleted,
                &topic,
                &format!("{pending} in public.outbox, written 20"),
                "is pending",
            ],
        );
    // A UUID is found in either case, with or without its row.
    for (id, expected) in [(&deleted, topic.as_str()), (&pending, "is pending")] {
        let output = setup.run_command("find", &[&id.to_uppercase()]);
        output.assert_exit(0, &[id, expected]);
    }
    let unknown = "00000000-0000-0000-0000-000000000000";
    assert_eq!(setup.run_command("find", &[unknown]).code, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn emptied_topic_leaves_old_rows_unknown_and_young_ones_missing() {
    let (database, setup, mut outboxd) = Setup::start_with_one_event().await;
    assert_eq!(outboxd.stop().await, 0);
    let backdate = "UPDATE outbox SET created_at = now() - interval '30 days' RETURNING id::text";
    let old = database.query_text(backdate).await.expect("an id");
    topic::delete_all_records(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    )
    .await;
    insert_events(&database, 3).await;
    database.wait_until_slot_is_free().await;
    database
        .execute(&format!(
            "SELECT pg_drop_replication_slot('{}')",
            database.name
        ))
        .await;
    setup
        .run_command("find", &[&old])
        .assert_exit(1, &["its delivery is unknown"]);

    let topic = format!("{}.claim.events", database.name);
    for (size_limit, missing, unknown) in [("1048576", 0, 4), ("-1", 3, 1)] {
        let kafka = &database.services.kafka;
        topic::set_config(kafka, &topic, "retention.bytes", size_limit).await;

        setup.run_command("audit", &["--all"]).assert_exit(
            1,
            &[
                &format!("missing        {missing}\n"),
                &format!("unknown        {unknown}: their records may"),
            ],
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_handles_local_timestamps_and_reports_duplicate_ids() {
    let (database, setup, mut outboxd) = Setup::start_with_one_event().await;
    let use_local_time = "ALTER TABLE outbox ALTER created_at TYPE timestamp USING created_at AT TIME ZONE INTERVAL '9 hours'";
    database.execute(use_local_time).await;
    setup
        .run_command("audit", &["--all"])
        .assert_exit(0, &["delivered      1\n"]);
    // The copy is not streamed, so two rows have one record.
    let duplicate_rows = "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey; ALTER PUBLICATION $N DROP TABLE outbox;
                          INSERT INTO outbox SELECT * FROM outbox; ALTER PUBLICATION $N ADD TABLE outbox";
    database
        .execute(&duplicate_rows.replace("$N", &database.name))
        .await;
    database.wait_until_confirmed().await;
    setup
        .run_command("audit", &["--all"])
        .assert_exit(1, &["unknown        2: identical rows share an id"]);
    // The events endpoint still finds the topics when the table is empty.
    database.execute("TRUNCATE outbox").await;
    let (_, body) = outboxd.get("/connectors/test/events?aggregate=CLM-0").await;
    assert!(body.contains(r#""state":"delivered""#), "{body}");
    // So does a process that has sent nothing.
    assert_eq!(outboxd.stop().await, 0);
    let outboxd = setup.start().await;
    let (_, body) = outboxd.get("/connectors/test/events").await;
    assert!(body.contains(r#""state":"delivered""#), "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_without_matching_rows_fails() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    let output = setup.run_command("audit", &["--all"]);
    output.assert_exit(1, &[]);
    assert!(output.stderr.contains("nothing is proven"), "{output}");
    // No table matches `table.include.list`.
    database.insert_event("CLM-1", "{}").await;
    database
        .execute("ALTER TABLE outbox RENAME TO renamed")
        .await;
    setup.run_command("audit", &["--all"]).assert_exit(1, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn find_since_shows_only_the_events_of_its_period() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let _outboxd = setup.start().await;
    let write = async || {
        let id = database.insert_event("CLM-1", "{}").await.to_string();
        database.wait_until_confirmed().await;
        id
    };
    let old_deleted = write().await;
    let backdated = write().await;
    let recent_deleted = write().await;
    let recent = write().await;

    // The row of `recent` is dated after its record, as in a zone that is ahead.
    database
        .execute(&format!(
            "DELETE FROM outbox WHERE id IN ('{old_deleted}', '{recent_deleted}');
             UPDATE outbox SET created_at = now() - interval '1 day' WHERE id = '{backdated}';
             UPDATE outbox SET created_at = now() + interval '1 day' WHERE id = '{recent}'"
        ))
        .await;
    let find = |since| setup.run_command("find", &["--aggregate", "CLM-1", "--since", since]);

    let output = find("1h");
    output.assert_exit(0, &[&recent, &recent_deleted, &old_deleted]);
    assert!(!output.stdout.contains(&backdated), "{output}");

    let later = database.query_text("SELECT (now() + interval '1 hour')::text");
    let later = later.await.unwrap();
    let output = find(&later);
    output.assert_exit(0, &[&recent, "offset 3"]);
    assert!(!output.stdout.contains("row deleted"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_of_a_past_period_stops_at_its_last_record_unless_one_is_missing() {
    let (database, setup, _outboxd) = Setup::start_with_one_event().await;
    setup
        .run_command("replay", &["--all", "--apply"])
        .assert_exit(0, &[]);
    let audit = |arguments: &[&str]| setup.run_command("audit", arguments);
    let period = ["--until", "2999-01-01", "--json"];
    let counts = |output: CommandOutput| {
        let report: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        ["delivered", "repeated", "missing"].map(|name| report[name].as_u64())
    };
    assert_eq!(counts(audit(&["--all", "--json"])), [1, 1, 0].map(Some));
    assert_eq!(counts(audit(&period)), [1, 0, 0].map(Some));

    let name = &database.name;
    database
        .execute(&format!(
            "ALTER PUBLICATION {name} DROP TABLE outbox;
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'lost', 'T', '1');
             ALTER PUBLICATION {name} ADD TABLE outbox"
        ))
        .await;
    assert_eq!(counts(audit(&period)), [1, 1, 1].map(Some));
}
