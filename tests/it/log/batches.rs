//! A large backlog is read in batches, which yield exactly what the stream would.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::slot_repair::site::Site;
use crate::support::database::{connect, execute};
use crate::support::outboxd::Outboxd;
use crate::support::proxy::Fault;
use crate::support::role::Role;
use crate::support::services::{DedicatedKafka, skip_before_postgres};
use crate::support::statement_filter::{Loss, StatementFilter};
use crate::support::{eventually, topic};

const EVENTS: usize = 4000;
const BATCH_OPTION: &str = "outboxd.catch.up.batch.bytes";
const BATCH: &str = "pg_logical_slot_get_binary_changes";
const ADVANCE: &str = "pg_replication_slot_advance(slot_name";

/// Returns a stopped connector whose batches have 4 MB, and the filter that records its statements.
async fn busy_site(settings: &[&str]) -> (Site, StatementFilter) {
    busy_site_for(Role::for_this_test(), settings).await
}

async fn busy_site_for(role: Role, settings: &[&str]) -> (Site, StatementFilter) {
    let mut site = Site::new(role, settings).await;
    site.setup.set(BATCH_OPTION, "4000000");
    site.setup.set("outboxd.position.headers", "true");
    site.execute("CREATE TABLE business (note text)").await;

    // PostgreSQL 14 reports a slot's reads late.
    let mut outboxd = site.setup.start().await;
    write_events(&site, 1..=1, 0).await;
    site.database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    site.database.wait_until_slot_is_free().await;
    let reads = "SELECT max(total_txns)::text FROM pg_stat_replication_slots WHERE total_txns > 0";
    eventually("the read is counted", async || {
        site.database.query_text(reads).await
    })
    .await;

    let filter = StatementFilter::default();
    site.proxy.set_filter(filter.clone());
    (site, filter)
}

/// Writes these versions, each with this many rows of 2 KB in another table. Decoding can start anew at
/// each checkpoint.
async fn write_events(site: &Site, versions: RangeInclusive<usize>, other_rows: usize) {
    write_transactions(site, versions, other_rows, 1).await;
}

async fn write_transactions(
    site: &Site,
    versions: RangeInclusive<usize>,
    other_rows: usize,
    events_each: usize,
) {
    let (first, last) = versions.into_inner();
    site.execute(&format!(
        "DO $$ BEGIN FOR n IN {first}..{last} LOOP
             INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             VALUES (gen_random_uuid(), 'claim', 'k' || n % 10, repeat('T', 400), to_jsonb(n));
             INSERT INTO business SELECT repeat('x', 1900) FROM generate_series(1, {other_rows});
             IF n % {events_each} = 0 THEN COMMIT; END IF;
             IF n % 200 = 0 THEN CHECKPOINT; END IF;
         END LOOP; END $$"
    ))
    .await;
}

async fn write_backlog(site: &Site) {
    write_events(site, 2..=EVENTS, 3).await;
}

fn batches(filter: &StatementFilter) -> Vec<String> {
    let mut statements = filter.reset();
    statements.retain(|statement| statement.contains(BATCH));
    statements
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Duplicates {
    None,
    Allowed,
}

/// Asserts that the backlog arrives in order, and that no gap is open.
async fn assert_delivered(site: &Site, duplicates: Duplicates) {
    site.database.wait_for_confirmed_lsn().await;
    assert_versions(site, duplicates);

    let gaps = site.setup.run_subcommand(&["gaps", "list"], &[]);
    gaps.assert_exit(0, &["No gap is open"]);
}

fn assert_versions(site: &Site, duplicates: Duplicates) {
    let mut versions = site.read_versions();
    for key in 0..10 {
        let mut found = versions.remove(&format!("k{key}")).unwrap();
        let mut seen = BTreeSet::new();
        found.retain(|version| seen.insert(*version) || duplicates == Duplicates::None);

        let expected = Vec::from_iter((1..=EVENTS).filter(|version| version % 10 == key));
        assert!(
            found == expected,
            "{found:?}\n{}",
            site.setup.combined_log()
        );
    }
}

async fn wait_until_copies_are_dropped(site: &Site) {
    let sql = "SELECT count(*)::text FROM pg_replication_slots WHERE temporary";
    eventually("no copy is left", async || {
        (site.database.query_text(sql).await? == "0").then_some(())
    })
    .await;
}

/// Starts a round whose second batch never arrives, and waits until the first is confirmed.
async fn start_stuck_round(site: &Site, filter: &StatementFilter) -> Outboxd {
    let mut count = 0;
    filter.silence_once(Loss::Response, move |statement| {
        count += usize::from(statement.contains(BATCH));
        count == 2
    });
    let outboxd = site.setup.spawn();

    let (start, _) = eventually("the second batch is requested", async || {
        let statements = filter.statements();
        let mut batches = statements.iter().filter(|text| text.contains(BATCH));
        batches.nth(1).map(|statement| bounds(statement))
    })
    .await;
    let last_events = format!("SELECT ('{start}'::pg_lsn - 20000)::text");
    let last_events = site.database.query_text(&last_events).await.unwrap();
    eventually("the first batch is confirmed", async || {
        site.database.is_confirmed(&last_events).await.then_some(())
    })
    .await;
    outboxd
}

/// Returns the start and the end of the batch that a statement reads.
fn bounds(statement: &str) -> (String, String) {
    let mut positions = statement.split('\'').filter(|text| text.contains('/'));
    let mut next = || positions.next().expect(statement).to_owned();
    (next(), next())
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_send_the_records_of_the_stream_and_free_the_wal() {
    let (mut site, filter) = busy_site(&[]).await;
    let name = site.database.name.clone();
    site.execute(&format!(
        "SELECT pg_copy_logical_replication_slot('{name}', 'again')"
    ))
    .await;
    write_backlog(&site).await;

    let mut outboxd = site.setup.start().await;
    assert_delivered(&site, Duplicates::None).await;
    eventually("the slot has freed the batches' WAL", async || {
        let retained = site
            .database
            .slot_column("(confirmed_flush_lsn - restart_lsn)");
        (retained.await?.parse::<u64>().unwrap() < 4_000_000).then_some(())
    })
    .await;
    assert_eq!(outboxd.reconnects().await, 0);
    wait_until_copies_are_dropped(&site).await;
    assert!(batches(&filter).len() >= 3);
    assert_eq!(outboxd.stop().await, 0);
    assert!(!outboxd.log().contains("Interrupted"), "{}", outboxd.log());

    // The same backlog once more, through the stream.
    site.database.wait_until_slot_is_free().await;
    site.execute(&format!(
        "SELECT pg_drop_replication_slot('{name}'); SELECT pg_copy_logical_replication_slot('again', '{name}')"
    ))
    .await;
    site.setup.set(BATCH_OPTION, "0");
    let _outboxd = site.setup.start().await;
    site.database.wait_for_confirmed_lsn().await;
    assert_eq!(batches(&filter), [""; 0]);

    let mut copies = BTreeMap::<_, Vec<_>>::new();
    let topic = format!("{name}.claim.events");
    for record in topic::read_all(&site.database.services.kafka, &topic) {
        let content = (record.key.clone(), record.headers.clone());
        copies.entry(record.value_text()).or_default().push(content);
    }
    copies.remove("1");
    assert_eq!(copies.len(), EVENTS - 1);
    for (version, copies) in copies {
        assert!(copies.len() == 2 && copies[0] == copies[1], "{version}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_is_kept_where_batches_would_not_pay_or_fit() {
    for case in [
        "few slots",
        "few senders",
        "old transaction",
        "large transactions",
    ] {
        let settings = match case {
            "few slots" => &["max_replication_slots=2"][..],
            "few senders" => &["max_wal_senders=2"],
            _ => &[],
        };
        let (mut site, filter) = busy_site(settings).await;
        let session = site.database.open_session().await;
        if case == "old transaction" {
            execute(&session, "BEGIN; INSERT INTO business VALUES ('open')").await;
            site.execute(
                "INSERT INTO business SELECT repeat('x', 1900) FROM generate_series(1, 10000)",
            )
            .await;
        }
        if case == "large transactions" {
            site.setup.set(BATCH_OPTION, "1000000");
            write_transactions(&site, 2..=EVENTS, 0, 50).await;
        } else {
            write_backlog(&site).await;
        }

        let _outboxd = site.setup.start().await;
        assert_delivered(&site, Duplicates::None).await;
        assert_eq!(batches(&filter), [""; 0], "{case}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_batch_or_advance_leaves_the_backlog_to_the_stream() {
    let (site, filter) = busy_site(&[]).await;
    write_backlog(&site).await;
    filter.refuse(|statement| statement.contains(BATCH) || statement.contains(ADVANCE));

    let outboxd = site.setup.start().await;
    assert_delivered(&site, Duplicates::None).await;
    outboxd.wait_for_log("continues with the stream").await;
    assert_eq!(batches(&filter).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn small_transactions_get_batches_without_other_tables() {
    let (mut site, filter) = busy_site(&[]).await;
    site.setup.set(BATCH_OPTION, "1000000");
    write_events(&site, 2..=EVENTS, 0).await;

    let _outboxd = site.setup.start().await;
    assert_delivered(&site, Duplicates::None).await;
    assert_ne!(batches(&filter), [""; 0]);
}

/// Each round then has one batch, and the next one continues at once.
#[tokio::test(flavor = "multi_thread")]
async fn two_free_slots_are_enough() {
    let (site, filter) = busy_site(&["max_replication_slots=3"]).await;
    write_backlog(&site).await;

    let outboxd = site.setup.start().await;
    assert_delivered(&site, Duplicates::None).await;
    assert!(batches(&filter).len() >= 3);
    assert_eq!(outboxd.reconnects().await, 0);
    assert_eq!(outboxd.log().matches("in batches").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_batch_passes_a_synchronized_standby() {
    if skip_before_postgres(17) {
        return;
    }
    let (site, filter) = busy_site(&[]).await;
    write_events(&site, 2..=EVENTS - 1000, 3).await;
    site.execute("SELECT pg_create_physical_replication_slot('standby_1', true)")
        .await;
    site.execute("ALTER SYSTEM SET synchronized_standby_slots = 'standby_1'")
        .await;
    site.execute("SELECT pg_reload_conf()").await;
    write_events(&site, EVENTS - 999..=EVENTS, 3).await;

    // The slot is no failover slot, so the stream sends the rest.
    let _outboxd = site.setup.start().await;
    assert_delivered(&site, Duplicates::None).await;
    let (_, end) = bounds(batches(&filter).last().expect("a batch"));
    let is_before = format!(
        "SELECT ('{end}' < restart_lsn)::text FROM pg_replication_slots WHERE slot_name = 'standby_1'"
    );
    assert_eq!(site.database.query_text(&is_before).await.unwrap(), "true");
}

#[tokio::test(flavor = "multi_thread")]
async fn kill_during_a_round_opens_no_gap() {
    let (site, filter) = busy_site(&[]).await;
    write_backlog(&site).await;

    // The second kill follows the advance with which that process began.
    for _ in 0..2 {
        start_stuck_round(&site, &filter).await.kill();
        site.proxy.cut();
        site.database.wait_until_slot_is_free().await;
        filter.reset();
    }

    let _outboxd = site.setup.start().await;
    assert_delivered(&site, Duplicates::Allowed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_takes_over_during_the_advance() {
    let (site, filter) = busy_site(&[]).await;
    write_backlog(&site).await;
    let mut count = 0;
    filter.silence_once(Loss::Response, move |statement| {
        count += usize::from(statement.contains(ADVANCE));
        count == 2
    });

    let _first = site.setup.spawn();
    eventually("the advance gets no answer", async || {
        site.proxy.silent_links().pop()
    })
    .await;
    let second = site.setup.start().await;
    assert!(second.is_reading().await);
    assert_delivered(&site, Duplicates::None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fast_shutdown_does_not_wait_for_a_round() {
    let (mut site, filter) = busy_site(&[]).await;
    site.setup.set("outboxd.server.shutdown.grace.ms", "200");
    write_backlog(&site).await;
    let _outboxd = start_stuck_round(&site, &filter).await;

    // Blocks until the server has exited, and fails after a minute.
    tokio::task::block_in_place(|| {
        site.servers[0].stop("fast");
        site.servers[0].restart(&[]);
    });
    site.database.reconnect().await;
    assert_delivered(&site, Duplicates::None).await;
}

/// The stream stays with the old server, while new connections reach one that has other events.
#[tokio::test(flavor = "multi_thread")]
async fn no_batch_is_read_from_another_server_behind_a_proxy() {
    let (mut site, filter) = busy_site(&[]).await;
    let name = site.database.name.clone();
    let other = site.servers[0].start_standby().await;
    let session = connect(other.port(), &name).await;
    execute(&session, "SELECT pg_promote()").await;
    let create_slot = format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
    execute(&session, &create_slot).await;
    let session = std::mem::replace(&mut site.session, session);
    write_events(&site, EVENTS + 1..=2 * EVENTS, 3).await;
    site.session = session;
    write_backlog(&site).await;

    // The stream needs seconds for its sample, by which time the address has moved.
    site.proxy.set_fault(Fault::Throttled(50_000));
    site.setup.set(BATCH_OPTION, "16000000");
    let _outboxd = site.setup.spawn();
    site.database.wait_until_slot_is_streamed().await;
    site.proxy
        .set_target(&format!("127.0.0.1:{}", other.port()));
    filter.reset();

    eventually("a batch's session has asked the other server", async || {
        let statements = filter.statements();
        statements
            .contains(&"IDENTIFY_SYSTEM".to_owned())
            .then_some(())
    })
    .await;
    site.proxy.set_fault(Fault::None);
    site.database.wait_for_confirmed_lsn().await;
    assert_versions(&site, Duplicates::None);
    assert_eq!(batches(&filter), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn round_ends_while_the_broker_is_away() {
    let kafka = DedicatedKafka::borrow();
    let (mut site, filter) = busy_site_for(Role::Owner, &["wal_sender_timeout=12s"]).await;
    site.setup.set_kafka_address(&kafka.address());
    let take_over = site.setup.run_command("setup", &["--apply", "--take-over"]);
    take_over.assert_exit(0, &[]);
    write_backlog(&site).await;

    kafka.suspend();
    let outboxd = site.setup.spawn();
    outboxd.wait_for_log("delivery is waiting").await;
    wait_until_copies_are_dropped(&site).await;
    assert!(!batches(&filter).is_empty());

    kafka.resume();
    site.database.wait_for_confirmed_lsn().await;
    let topic = format!("{}.claim.events", site.database.name);
    assert_eq!(topic::count(&kafka.address(), &topic), EVENTS as i64 - 1);
}
