//! `outboxd audit` names the events that are in their table and in no topic, `--send` sends these alone, and
//! `outboxd find` follows an event.

use std::collections::BTreeSet;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::Services;
use crate::support::{eventually, topic};

/// The ids in the topic, in order.
fn ids(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    records.iter().map(topic::Record::id).collect()
}

/// Writes so many events in one statement.
async fn write(database: &TestDatabase, events: usize) {
    database
        .execute(&format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), 'claim', 'CLM-' || n % 100, 'ClaimSubmitted', '{{}}' FROM generate_series(1, {events}) n"
        ))
        .await;
}

/// Names so many events, and sends them and no others.
async fn sends_only_what_is_missing(database: &TestDatabase, setup: &Setup, missing: usize) {
    let before = ids(database);
    let in_topic: BTreeSet<&String> = before.iter().collect();
    let sql = "SELECT string_agg(id::text, ' ' ORDER BY created_at, ctid) FROM outbox";
    let written = database.ask(sql).await.unwrap();
    let written = written.split(' ').map(str::to_owned);
    let expected: Vec<String> = written.filter(|id| !in_topic.contains(id)).collect();
    assert_eq!(expected.len(), missing);

    let list = std::env::temp_dir().join(&database.name);
    let arguments = ["--all", "--send", "--ids-to", list.to_str().unwrap()];
    let counted = format!("missing        {missing}\n");
    let said = setup.tell("audit", &arguments);
    said.expect(0, &[&counted, &expected[0], "acknowledged"]);
    let named = std::fs::read_to_string(&list).unwrap();
    std::fs::remove_file(&list).unwrap();
    assert_eq!(named.lines().collect::<Vec<_>>(), expected, "in order");
    // The topic has one partition.
    assert_eq!(ids(database).split_off(before.len()), expected, "each once");
}

/// What is written now is not streamed, and what comes after it is.
async fn accident(database: &TestDatabase, setup: &Setup, sql: [&str; 2]) -> Outboxd {
    let [before, after] = sql.map(|sql| sql.replace("$N", &database.name));
    database.execute(&before).await;
    write(database, 3).await;
    database.execute(&after).await;
    let outboxd = setup.start().await;
    write(database, 2).await;
    database.all_confirmed().await;
    outboxd
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_what_an_accident_took_away_is_sent() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    let withhold = (
        "FAILPOINTS".to_owned(),
        "withhold-event=10%1000*return".to_owned(),
    );
    setup.environment.push(withhold);
    let mut outboxd = setup.start().await;
    setup.environment.clear();
    write(&database, 20_000).await;
    database.all_confirmed().await;
    sends_only_what_is_missing(&database, &setup, 1000).await;
    assert_eq!(outboxd.stop().await, 0);

    // The publication is without the table for a while.
    let publication = [
        "ALTER PUBLICATION $N DROP TABLE outbox",
        "ALTER PUBLICATION $N ADD TABLE outbox",
    ];
    let mut outboxd = accident(&database, &setup, publication).await;
    sends_only_what_is_missing(&database, &setup, 3).await;
    assert_eq!(outboxd.stop().await, 0);

    // The table is made anew, with its rows, and the publication has the old one.
    let table = [
        "ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL);
         INSERT INTO outbox SELECT * FROM old; DROP TABLE old",
        "ALTER PUBLICATION $N ADD TABLE outbox",
    ];
    let mut outboxd = accident(&database, &setup, table).await;
    sends_only_what_is_missing(&database, &setup, 3).await;
    assert_eq!(outboxd.stop().await, 0);

    // The slot is lost with what it had.
    let slot = [
        "",
        "SELECT pg_drop_replication_slot('$N'); SELECT pg_create_logical_replication_slot('$N', 'pgoutput')",
    ];
    let mut outboxd = accident(&database, &setup, slot).await;
    sends_only_what_is_missing(&database, &setup, 3).await;
    assert_eq!(outboxd.stop().await, 0);

    // What the slot still has is not missing, and neither is what nobody has sent yet.
    write(&database, 5).await;
    setup
        .tell("audit", &["--all"])
        .expect(0, &["waiting        5\n", "missing        0\n"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_is_followed_from_its_row_to_its_place() {
    let (database, setup, mut outboxd) = Setup::started_with_an_event().await;
    let deleted = database.event("CLM-1", "{}").await.to_string();
    database.all_confirmed().await;
    for query in ["", &format!("?id={deleted}"), "?aggregate=CLM-1"] {
        let (code, said) = outboxd
            .get(&format!("/connectors/test/events{query}"))
            .await;
        assert_eq!(code, 200, "{said}");
        let said: serde_json::Value = serde_json::from_str(&said).unwrap();
        let event = &said["events"][0];
        assert_eq!(event["id"], deleted.as_str(), "{query}: {said}");
        assert_eq!(
            (&event["state"], &event["offset"]),
            (&"delivered".into(), &1.into())
        );
    }
    assert_eq!(outboxd.stop().await, 0);
    let sql = format!("DELETE FROM outbox WHERE id = '{deleted}'");
    database.execute(&sql).await;
    let waiting = database.event("CLM-1", "{}").await.to_string();
    let topic = format!("{}.claim.events, partition 0, offset 1, 20", database.name);
    setup
        .tell("find", &[&deleted])
        .expect(0, &["whose row is deleted", &topic]);
    setup.tell("find", &["--aggregate", "CLM-1"]).expect(
        0,
        &[
            &deleted,
            &topic,
            &format!("{waiting} of public.outbox, written 20"),
            "waits to be",
        ],
    );
    let unknown = "00000000-0000-0000-0000-000000000000";
    assert_eq!(setup.tell("find", &[unknown]).code, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_topic_excuses_only_what_is_older_than_its_retention() {
    let (database, setup, mut outboxd) = Setup::started_with_an_event().await;
    assert_eq!(outboxd.stop().await, 0);
    let age = "UPDATE outbox SET created_at = now() - interval '30 days' RETURNING id::text";
    let old = database.ask(age).await.expect("an id");
    topic::empty(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    )
    .await;
    write(&database, 3).await;
    eventually("the slot is free", async || {
        (database.slot("active").await? == "false").then_some(())
    })
    .await;
    database
        .execute(&format!(
            "SELECT pg_drop_replication_slot('{}')",
            database.name
        ))
        .await;
    setup
        .tell("audit", &["--all"])
        .expect(1, &["missing        3\n", "not known      1"]);
    setup
        .tell("find", &[&old])
        .expect(1, &["may have removed it"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn local_time_misleads_nobody_and_a_shared_id_is_named() {
    let (database, setup, outboxd) = Setup::started_with_an_event().await;
    let local = "ALTER TABLE outbox ALTER created_at TYPE timestamp USING created_at AT TIME ZONE INTERVAL '9 hours'";
    database.execute(local).await;
    setup
        .tell("audit", &["--all"])
        .expect(0, &["delivered      1\n"]);
    let twice =
        "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey; INSERT INTO outbox SELECT * FROM outbox";
    database.execute(twice).await;
    setup
        .tell("audit", &["--all"])
        .expect(1, &["same id        1"]);
    // Without any row the page still knows the topics.
    database.execute("TRUNCATE outbox").await;
    let (_, said) = outboxd.get("/connectors/test/events?aggregate=CLM-0").await;
    assert!(said.contains(r#""state":"delivered""#), "{said}");
}
