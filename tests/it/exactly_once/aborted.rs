//! `audit`, `find`, gaps and cleanup on topics with aborted records and transaction markers.

use outboxd::internals::LoadedFile;
use outboxd::internals::config::Environment;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, Producer};

use super::fixture::{Outbox, Source, crash_after_commit};
use crate::support::missing_events::{wait_for_open_gap, wait_until_gaps_close};
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::isolation::{self, Isolation};
use crate::support::{WAIT_TIMEOUT, eventually, exactly_once, topic};

const COMMITTED: usize = 5;

async fn insert(outbox: &Outbox, key: &str, rows: usize) {
    let sql = format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), 'claim', '{key}', 'T', '{{}}' FROM generate_series(1, {rows})"
    );
    outbox.database.execute(&sql).await;
}

/// Delivers some events, each in its own transaction, and then has a crash abort the records of
/// further rows with the key `aborted`. Returns the IDs in the aborted records.
async fn abort_events(setup: &mut Setup, outbox: &Outbox, rows: usize) -> Vec<String> {
    let (kafka, topic) = (outbox.kafka(), outbox.topic("claim"));
    topic::create(kafka, &topic, 1).await;
    let mut outboxd = setup.start().await;
    for _ in 0..COMMITTED {
        insert(outbox, "committed", 1).await;
        outbox.wait_until_delivered().await;
    }
    assert_eq!(outboxd.stop().await, 0);
    insert(outbox, "aborted", rows).await;
    setup.environment = vec![("FAILPOINTS".to_owned(), "before-commit=return".to_owned())];
    setup.spawn().wait_for_crash().await;
    setup.environment.clear();
    outbox.database.wait_until_slot_is_free().await;

    // Otherwise the transaction would stay open until it times out.
    let fence: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", kafka)
        .set(
            "transactional.id",
            exactly_once::transactional_id(&outbox.database),
        )
        .create()
        .unwrap();
    fence.init_transactions(WAIT_TIMEOUT).unwrap();
    assert_eq!(isolation::read_committed(kafka, &topic).len(), COMMITTED);
    let written = isolation::read_visible(kafka, &topic, Isolation::ReadUncommitted);
    let aborted: Vec<String> = written.iter().skip(COMMITTED).map(|it| it.id()).collect();
    assert!(!aborted.is_empty());
    aborted
}

/// Lets another client take the slot's pending events.
async fn consume_slot(outbox: &Outbox) {
    outbox.database.wait_until_slot_is_free().await;
    let name = &outbox.database.name;
    let sql = format!(
        "SELECT count(*) FROM pg_logical_slot_get_binary_changes('{name}', NULL, NULL,
         'proto_version', '1', 'publication_names', '{name}')"
    );
    outbox.database.execute(&sql).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aborted_record_proves_nothing_to_audit_find_or_cleanup() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    let mut setup = outbox.at_least_once_setup();
    exactly_once::enable(&mut setup, &outbox.database);
    let aborted = abort_events(&mut setup, &outbox, 30).await;
    let audit = setup.run_command("audit", &["--all"]);
    audit.assert_exit(0, &["delivered      5\n", "pending        30\n"]);

    // The latest events precede the aborted records, and a marker follows each.
    let brokers = [format!("bootstrap.servers={}", outbox.kafka())];
    let file = setup.write_connector_file();
    let loaded = LoadedFile::new(&file, &brokers, &Environment::default());
    let topics = [outbox.topic("claim")];
    let found = loaded.list_latest_ids(&topics, 3).await;
    let committed = isolation::read_committed(outbox.kafka(), &topics[0]);
    let expected = committed.iter().rev().take(3).map(|record| record.id());
    assert_eq!(found, expected.collect::<Vec<_>>());

    // The first aborted event is not sent again, so it has only its aborted record.
    let withhold = "withhold-event=1*return->off".to_owned();
    setup.environment = vec![("FAILPOINTS".to_owned(), withhold)];
    let mut outboxd = setup.start().await;
    outbox.wait_until_delivered().await;
    assert_eq!(outboxd.stop().await, 0);
    setup.environment.clear();
    let audit = setup.run_command("audit", &["--all"]);
    audit.assert_exit(
        1,
        &["delivered      34\n", "missing        1\n", &aborted[0]],
    );
    let find = setup.run_command("find", &[&aborted[0]]);
    find.assert_exit(1, &["is not in any topic"]);

    setup.set("outboxd.cleanup.after", "1 second");
    let role = format!("{}_relay", outbox.database.name);
    setup.use_role_from_setup(&outbox.database, &role, "pw");
    let mut outboxd = setup.start().await;
    insert(&outbox, "later", 1).await;
    eventually("only the undelivered row remains", async || {
        let sql = "SELECT string_agg(id::text, ' ') FROM outbox";
        let ids = outbox.database.query_text(sql).await;
        (ids.expect("a row") == aborted[0]).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(outboxd.warnings_except_timeouts(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn gap_counts_events_with_only_aborted_records_as_missing() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    let mut setup = outbox.setup();
    abort_events(&mut setup, &outbox, 4).await;
    consume_slot(&outbox).await;
    let mut outboxd = setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert_eq!(gap.missing, 4, "{gap:?}");
    let audit = setup.run_command("audit", &["--gap", &gap.id, "--send"]);
    audit.assert_exit(0, &[]);
    wait_until_gaps_close(&outboxd).await;
    outbox.assert_delivered_once("claim").await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn own_position_does_not_close_a_gap_as_debeziums_offset_would() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    let setup = outbox.setup();
    assert_eq!(setup.start().await.stop().await, 0);
    insert(&outbox, "lost", 1).await;
    outbox.database.execute("DELETE FROM outbox").await;
    consume_slot(&outbox).await;
    insert(&outbox, "later", 3).await;
    // With the tests' faster timers, outboxd does not wait until an idle session has reported.
    eventually("the statistics include every write", async || {
        let sql = "SELECT (n_tup_ins = 4 AND n_tup_del = 1)::text FROM pg_stat_user_tables
                   WHERE relname = 'outbox'";
        (outbox.database.query_text(sql).await? == "true").then_some(())
    })
    .await;
    let outboxd = setup.start().await;
    outbox.wait_until_delivered().await;
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    let audit = setup.run_command("audit", &["--gap", &gap.id]);
    assert_eq!(audit.code, 1, "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn position_stored_after_the_slot_was_advanced_does_not_replace_the_audit() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    outbox.create_topic("claim").await;
    let mut setup = outbox.setup();
    insert(&outbox, "first", 1).await;
    crash_after_commit(&mut setup).await;
    outbox.database.wait_until_slot_is_free().await;
    insert(&outbox, "lost", 3).await;
    consume_slot(&outbox).await;
    insert(&outbox, "later", 1).await;
    crash_after_commit(&mut setup).await;
    let outboxd = setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert_eq!(gap.missing, 3, "{gap:?}");
}
