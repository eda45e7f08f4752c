//! What the first start makes, and when it refuses.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

async fn publication(database: &TestDatabase) -> Option<String> {
    database
        .ask(&format!(
            "SELECT (SELECT concat_ws(' ', pubinsert, pubupdate, pubdelete, pubtruncate, puballtables)
                     FROM pg_publication WHERE pubname = '{}')",
            database.name
        ))
        .await
}

/// Events of so many claims, in one transaction.
fn claims(count: usize) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), 'claim', n::text, 'ClaimSubmitted', '{{}}' FROM generate_series(1, {count}) AS n"
    )
}

/// The claim of each record.
fn claims_sent(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    records.iter().map(|record| record.key_text()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_and_slot_are_made_in_this_order_and_nothing_more_is_published_than_needed() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut outboxd = Setup::of(&database).start().await;
    assert_eq!(publication(&database).await.as_deref(), Some("t t f f f"));
    let log = outboxd.log();
    let at = |text: &str| {
        log.find(text)
            .unwrap_or_else(|| panic!("{text} is not in {log}"))
    };
    assert!(at("Created publication") < at("Created replication slot"));
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_application_can_still_change_a_table_without_a_key() {
    let database = TestDatabase::empty(Services::shared()).await;
    database
        .execute("CREATE TABLE outbox (id uuid, aggregate_type text, aggregate_id text, type text, payload jsonb)")
        .await;
    let _outboxd = Setup::of(&database).start().await;
    database.event("CLM-1", "{}").await;
    database
        .execute("UPDATE outbox SET type = 'changed'; DELETE FROM outbox; TRUNCATE outbox")
        .await;
    assert_eq!(publication(&database).await.as_deref(), Some("t f f f f"));
    database.all_confirmed().await;
    assert_eq!(
        topic::count(
            &database.services.kafka,
            &format!("{}.claim.events", database.name)
        ),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn with_snapshot_mode_no_data_existing_rows_are_counted_and_not_sent() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.event("CLM-1", "{}").await;
    database.event("CLM-2", "{}").await;
    let mut setup = Setup::of(&database);
    let outboxd = setup.start().await;
    assert!(
        outboxd
            .log()
            .contains("2 rows of public.outbox were there before it"),
        "{}",
        outboxd.log()
    );
    drop(outboxd);
    // From now on the slot knows where to go on, and the mode does not matter.
    setup.connector.remove("snapshot.mode");
    setup.start().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_outbox_starts_with_snapshot_mode_initial() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("snapshot.mode", "initial");
    setup.start().await;
}

/// Making a slot waits for open transactions, and does not see what is committed meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_committed_while_the_slot_is_made_is_sent() {
    const INSERT: &str = "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
                          VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'T', '{}')";
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("snapshot.mode", "initial");
    let open = database.session().await;
    open.batch_execute(&format!("BEGIN; {INSERT}"))
        .await
        .expect("an open transaction");
    let mut outboxd = setup.spawn();
    eventually("the slot is being made", async || {
        let slots =
            "SELECT max(1)::text FROM pg_replication_slots WHERE database = current_database()";
        database.ask(slots).await
    })
    .await;
    database.event("CLM-2", "{}").await;
    open.batch_execute("COMMIT").await.expect("it ends");
    outboxd.says("Streaming ").await;
    database.event("CLM-3", "{}").await;
    database.all_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    let mut keys: Vec<String> = records.iter().map(|record| record.key_text()).collect();
    keys.sort_unstable();
    assert_eq!(keys, ["CLM-1", "CLM-2", "CLM-3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_outboxd_waits_until_the_slot_is_free() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database);
    let mut first = setup.start().await;
    let mut second = setup.spawn();
    second.says("waiting until it is free").await;
    database.event("CLM-1", "{}").await;
    first.kill();
    second.says("Streaming ").await;
    database.event("CLM-2", "{}").await;
    database.all_confirmed().await;
    let records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    let keys: std::collections::BTreeSet<String> =
        records.iter().map(|record| record.key_text()).collect();
    assert_eq!(keys.into_iter().collect::<Vec<_>>(), ["CLM-1", "CLM-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn autocreate_modes_mean_what_they_mean_in_debezium() {
    // disabled: never made.
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("publication.autocreate.mode", "disabled");
    let (code, said) = setup.fails();
    assert_eq!(code, 3, "{said}");
    assert!(said.contains("CREATE PUBLICATION"), "{said}");
    assert_eq!(publication(&database).await, None);

    // One for all tables is used as it is, in every mode.
    database
        .execute(&format!(
            "CREATE PUBLICATION {} FOR ALL TABLES",
            database.name
        ))
        .await;
    for mode in ["disabled", "all_tables", "filtered"] {
        setup.set("publication.autocreate.mode", mode);
        assert_eq!(setup.start().await.stop().await, 0);
        assert_eq!(
            publication(&database).await.as_deref(),
            Some("t t t t t"),
            "{mode}"
        );
    }

    // filtered: what lacks is added before there is a slot, and nothing is taken away, which
    // may be another connector's.
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database);
    database
        .execute(&format!(
            "CREATE TABLE other (n int PRIMARY KEY); CREATE PUBLICATION {} FOR TABLE other",
            database.name
        ))
        .await;
    drop(setup.start().await);
    let tables = database
        .ask(&format!(
            "SELECT string_agg(tablename, ',' ORDER BY tablename) FROM pg_publication_tables WHERE pubname = '{}'",
            database.name
        ))
        .await;
    assert_eq!(tables.as_deref(), Some("other,outbox"));
}

/// One slot for two processes, as two replicas of a deployment have it.
#[tokio::test(flavor = "multi_thread")]
async fn two_that_start_first_together_send_each_row_once() {
    const ROWS: usize = 2_000;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(&claims(ROWS)).await;
    let replica = || {
        let mut setup = Setup::of(&database);
        setup.set("snapshot.mode", "initial");
        setup
    };
    let setups = [replica(), replica()];
    let [mut one, mut other] = [setups[0].spawn(), setups[1].spawn()];
    eventually("one of them streams", async || {
        let streams = [&one, &other].map(|outboxd| outboxd.log().contains("Streaming "));
        streams.contains(&true).then_some(())
    })
    .await;
    eventually("the other waits until the slot is free", async || {
        let waits =
            [&one, &other].map(|outboxd| outboxd.log().contains("waiting until it is free"));
        waits.contains(&true).then_some(())
    })
    .await;
    database.all_confirmed().await;
    assert_eq!(claims_sent(&database).len(), ROWS);
    assert_eq!(one.stop().await, 0, "{}", one.log());
    assert_eq!(other.stop().await, 0, "{}", other.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_start_that_dies_half_way_is_followed_by_the_second() {
    const ROWS: usize = 30_000;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(&claims(ROWS)).await;
    let mut setup = Setup::of(&database);
    setup.set("snapshot.mode", "initial");
    let mut first = setup.spawn();
    first.says("Snapshot: sending").await;
    // Else it could be done before the other one comes.
    first.signal("STOP");
    let mut second = setup.spawn();
    second.says("waiting until that is done").await;
    first.kill();
    second.says("Streaming ").await;
    let sent: std::collections::BTreeSet<String> = claims_sent(&database).into_iter().collect();
    assert_eq!(sent.len(), ROWS);
    assert_eq!(second.stop().await, 0, "{}", second.log());
}

/// Each leaves its mark in the publication's comment, beside what the team wrote there.
#[tokio::test(flavor = "multi_thread")]
async fn connectors_that_start_together_share_a_publication() {
    const CONNECTORS: usize = 4;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let of_slot = |number: usize| {
        let mut setup = Setup::of(&database);
        setup.set("slot.name", &format!("{}_{number}", database.name));
        setup
    };
    let setups: Vec<Setup> = (0..CONNECTORS).map(of_slot).collect();
    let mut connectors: Vec<_> = setups.iter().map(Setup::spawn).collect();
    for outboxd in &mut connectors {
        outboxd.says("Streaming ").await;
    }
    let comment = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
    let expected: Vec<String> = (0..CONNECTORS)
        .map(|number| format!("outboxd slot={}_{number}", database.name))
        .collect();
    // One that waits too long for the others leaves it for later.
    eventually("all have left their marks", async || {
        let comment = database.ask(comment).await?;
        let mut marks: Vec<&str> = comment.split("; ").collect();
        marks.sort_unstable();
        (marks == expected).then_some(())
    })
    .await;
    for outboxd in &mut connectors {
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }

    // Should it ever be erased, the next start writes it again, as soon as it is certain that the
    // publication is older than the slot: a slot made beside older ones begins with what they need.
    let erase = format!(
        "COMMENT ON PUBLICATION {} IS 'of the claims team'",
        database.name
    );
    database.execute(&erase).await;
    let _one = setups[0].start().await;
    // The log says then which transactions run, by which the slot learns what it needs itself.
    database.execute("CHECKPOINT").await;
    let expected = format!("of the claims team; {}", expected[0]);
    eventually("the mark is written again", async || {
        (database.ask(comment).await.as_ref() == Some(&expected)).then_some(())
    })
    .await;
}
