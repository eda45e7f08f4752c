//! Creation of the publication and slot on first start, and the conditions that prevent it.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Setup, State};
use crate::support::services::Services;
use crate::support::topic;

async fn publication_flags(database: &TestDatabase) -> Option<String> {
    database
        .query_text(&format!(
            "SELECT (SELECT concat_ws(' ', pubinsert, pubupdate, pubdelete, pubtruncate, puballtables)
                     FROM pg_publication WHERE pubname = '{}')",
            database.name
        ))
        .await
}

/// Waits until the server shows a slot, which is not complete while an earlier transaction is open.
async fn wait_for_slot_creation(database: &TestDatabase) {
    eventually("the slot is being created", async || {
        let slots =
            "SELECT max(1)::text FROM pg_replication_slots WHERE database = current_database()";
        database.query_text(slots).await
    })
    .await;
}

/// Returns a statement that inserts `count` claim events in one transaction.
fn insert_claims_sql(count: usize) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), 'claim', n::text, 'ClaimSubmitted', '{{}}' FROM generate_series(1, {count}) AS n"
    )
}

/// Returns the key of each delivered claim record.
fn delivered_keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    records.iter().map(|record| record.key_text()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn minimal_publication_is_created_before_slot() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    // The snapshot finds no rows.
    setup.set("snapshot.mode", "initial");
    let mut outboxd = setup.start().await;
    assert_eq!(
        publication_flags(&database).await.as_deref(),
        Some("t t f f f")
    );
    let log = outboxd.log();
    let position_of = |text: &str| {
        log.find(text)
            .unwrap_or_else(|| panic!("{text} is not in {log}"))
    };
    assert!(position_of("Created publication") < position_of("Created replication slot"));
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn table_without_primary_key_still_allows_updates_and_deletes() {
    let database = TestDatabase::empty(Services::shared()).await;
    database
        .execute("CREATE TABLE outbox (id uuid, aggregate_type text, aggregate_id text, type text, payload jsonb)")
        .await;
    let _outboxd = Setup::new(&database).start().await;
    database.insert_event("CLM-1", "{}").await;
    database
        .execute("UPDATE outbox SET type = 'changed'; DELETE FROM outbox; TRUNCATE outbox")
        .await;
    assert_eq!(
        publication_flags(&database).await.as_deref(),
        Some("t f f f f")
    );
    database.wait_until_confirmed().await;
    assert_eq!(
        topic::count(
            &database.services.kafka,
            &format!("{}.claim.events", database.name)
        ),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_mode_no_data_counts_and_skips_existing_rows() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.insert_event("CLM-1", "{}").await;
    database.insert_event("CLM-2", "{}").await;
    let mut setup = Setup::new(&database);
    let outboxd = setup.start().await;
    assert!(
        outboxd
            .log()
            .contains("2 rows in public.outbox existed before the slot"),
        "{}",
        outboxd.log()
    );
    drop(outboxd);
    // Once the slot exists, streaming resumes from it regardless of the snapshot mode.
    setup.connector.remove("snapshot.mode");
    setup.start().await;
}

/// Slot creation waits for open transactions, and the slot does not stream commits from that time.
#[tokio::test(flavor = "multi_thread")]
async fn table_created_while_the_snapshot_waits_is_part_of_it() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    database
        .execute(&format!("CREATE PUBLICATION {name} FOR ALL TABLES"))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    setup.set("table.include.list", "public.outbox,public.late_outbox");

    let migration = database.open_session().await;
    let create = "BEGIN; CREATE TABLE late_outbox (LIKE outbox INCLUDING ALL);
                  GRANT SELECT ON late_outbox TO PUBLIC;
                  INSERT INTO late_outbox (id, aggregate_type, aggregate_id, type, payload)
                  VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'T', '{}')";
    migration.batch_execute(create).await.unwrap();
    let outboxd = setup.spawn();
    wait_for_slot_creation(&database).await;
    migration.batch_execute("COMMIT").await.unwrap();

    outboxd.wait_until_reading().await;
    assert_eq!(delivered_keys(&database), ["CLM-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_slot_name_keeps_the_events_and_the_known_outboxes_of_the_old_one() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    database
        .execute(&format!(
            "CREATE PUBLICATION {name} FOR ALL TABLES;
             CREATE TABLE other_outbox (LIKE outbox INCLUDING ALL);
             GRANT SELECT ON other_outbox TO PUBLIC;
             INSERT INTO other_outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'T', '{{}}')"
        ))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    assert_eq!(setup.start().await.stop().await, 0);
    database.insert_event("CLM-2", "{}").await;

    setup.set("slot.name", &format!("{name}_new"));
    setup.set("table.include.list", "public.outbox,public.other_outbox");
    let outboxd = setup.start().await;
    outboxd.wait_for_problem("gap_open", "other_outbox").await;
    assert_eq!(delivered_keys(&database), ["CLM-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_autocreate_modes_match_debezium() {
    // `disabled` never creates the publication.
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("publication.autocreate.mode", "disabled");
    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    assert!(output.contains("outboxd setup"), "{output}");
    assert_eq!(publication_flags(&database).await, None);

    // An existing FOR ALL TABLES publication is used unchanged in every mode.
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
            publication_flags(&database).await.as_deref(),
            Some("t t t t t"),
            "{mode}"
        );
    }

    // `filtered` adds missing tables before the slot exists. It never removes tables, because they
    // may belong to another connector.
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    database
        .execute(&format!(
            "CREATE TABLE other (n int PRIMARY KEY); CREATE PUBLICATION {} FOR TABLE other",
            database.name
        ))
        .await;
    drop(setup.start().await);
    let tables = database
        .query_text(&format!(
            "SELECT string_agg(tablename, ',' ORDER BY tablename) FROM pg_publication_tables WHERE pubname = '{}'",
            database.name
        ))
        .await;
    assert_eq!(tables.as_deref(), Some("other,outbox"));
}

/// Two processes share a slot, like two replicas of a deployment.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_first_starts_send_each_row_once() {
    const ROWS: usize = 2_000;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(&insert_claims_sql(ROWS)).await;
    let replica = || {
        let mut setup = Setup::new(&database);
        setup.set("snapshot.mode", "initial");
        setup
    };
    let setups = [replica(), replica()];
    let [mut first, mut second] = [setups[0].spawn(), setups[1].spawn()];
    eventually("one instance streams and the other stands by", async || {
        let states = [first.state().await?, second.state().await?];
        (states.contains(&State::Streaming) && states.contains(&State::Standby)).then_some(())
    })
    .await;
    database.wait_until_confirmed().await;
    assert_eq!(delivered_keys(&database).len(), ROWS);
    assert_eq!(first.stop().await, 0, "{}", first.log());
    assert_eq!(second.stop().await, 0, "{}", second.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn second_instance_takes_over_interrupted_snapshot() {
    const ROWS: usize = 30_000;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(&insert_claims_sql(ROWS)).await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    let mut first = setup.spawn();
    first.wait_for_log("Snapshot: sending").await;
    // Suspend the first instance so that it cannot finish before the second starts.
    first.signal("STOP");
    let mut second = setup.spawn();
    second.wait_for_cause("standby").await;
    first.kill();
    second.wait_until_reading().await;
    let sent: std::collections::BTreeSet<String> = delivered_keys(&database).into_iter().collect();
    assert_eq!(sent.len(), ROWS);
    assert_eq!(second.stop().await, 0, "{}", second.log());
}

/// Each connector adds a marker to the publication comment and preserves the existing text.
#[tokio::test(flavor = "multi_thread")]
async fn concurrently_started_connectors_share_publication() {
    const CONNECTORS: usize = 4;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup_for_slot = |number: usize| {
        let mut setup = Setup::new(&database);
        setup.set("slot.name", &format!("{}_{number}", database.name));
        setup
    };
    let setups: Vec<Setup> = (0..CONNECTORS).map(setup_for_slot).collect();
    let mut connectors: Vec<_> = setups.iter().map(Setup::spawn).collect();
    for outboxd in &mut connectors {
        outboxd.wait_until_reading().await;
    }
    let comment = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
    // Returns the parts of the comment, apart from positions, gaps, origins and connectors.
    let read_parts = async || {
        let comment = database.query_text(comment).await?;
        let is_state = |part: &&str| {
            [
                "outboxd gaps",
                "outboxd origin",
                "outboxd connector",
                " xid=",
            ]
            .iter()
            .any(|text| part.contains(text))
        };
        let parts = comment.split("; ").filter(|part| !is_state(part));
        Some(parts.map(str::to_owned).collect::<Vec<_>>())
    };
    let expected: Vec<String> = (0..CONNECTORS)
        .map(|number| format!("outboxd slot={}_{number}", database.name))
        .collect();
    // A connector that times out waiting for the others writes its marker later.
    eventually("all connectors have written their markers", async || {
        let mut markers = read_parts().await?;
        markers.sort_unstable();
        (markers == expected).then_some(())
    })
    .await;
    for outboxd in &mut connectors {
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }

    // An erased marker is rewritten after the next start, once the publication is known to predate
    // the slot. That takes time, because a new slot inherits the horizon of older slots.
    let erase = format!(
        "COMMENT ON PUBLICATION {} IS 'of the claims team'",
        database.name
    );
    database.execute(&erase).await;
    let _outboxd = setups[0].start().await;
    // A checkpoint logs the running transactions, which lets the slot advance its own horizon.
    database.execute("CHECKPOINT").await;
    let expected = ["of the claims team", &expected[0]];
    eventually("the marker is rewritten", async || {
        (read_parts().await? == expected).then_some(())
    })
    .await;
}
