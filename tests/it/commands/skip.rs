//! `outboxd skip` skips exactly one poison event.

use std::sync::mpsc;

use crate::log::gap_matrix::comment;
use crate::support::database::TestDatabase;
use crate::support::exactly_once;
use crate::support::missing_events::reports_gap;
use crate::support::missing_events::wait_for_open_gap;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::proxy::Proxy;
use crate::support::services::{Services, skip_before_postgres};
use crate::support::statement_filter::{Loss, StatementFilter};
use crate::support::topic;
use crate::support::topic::isolation::read_committed;
use crate::support::{WAIT_TIMEOUT, deduplicate, eventually};

/// The ID of an event that cannot be routed to a valid topic.
const POISON_ID: &str = "00000000-0000-0000-0000-000000000bad";

/// Inserts a poison event with two valid events before it and two after it. Its two neighbours are
/// in the same transaction.
async fn insert_events(database: &TestDatabase) {
    database.insert_event("1", "{}").await;
    database
        .execute(&format!(
            "BEGIN;
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '2', 't', '{{}}');
             INSERT INTO outbox VALUES ('{POISON_ID}', 'no topic', 'k', 't', '{{}}');
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '3', 't', '{{}}');
             COMMIT;"
        ))
        .await;
    database.insert_event("4", "{}").await;
}

fn keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    topic::read_all(&database.services.kafka, &topic)
        .iter()
        .map(topic::Record::key_text)
        .collect()
}

/// Waits for the poison event error and returns the LSN that it reports.
async fn wait_for_poison_lsn(outboxd: &mut Outboxd) -> String {
    outboxd.wait_for_state(State::Failed).await;
    let log = outboxd.log();
    let (_, rest) = log
        .split_once(&format!(
            "event {POISON_ID} from table public.outbox, in the transaction that commits at "
        ))
        .unwrap_or_else(|| panic!("the log does not identify the event: {log}"));
    rest.split_once(',').expect("a comma").0.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_instance_resumes_after_event_is_skipped() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    insert_events(&database).await;
    let lsn = wait_for_poison_lsn(&mut outboxd).await;
    assert!(outboxd.log().contains("outboxd skip"), "{}", outboxd.log());
    assert_eq!(keys(&database), ["1", "2"]);

    let arguments = ["--lsn", &lsn, "--id", POISON_ID, "--reason", "a test order"];
    let output = setup.run_command("skip", &arguments);
    output.assert_exit(0, &[&format!("Skipped event {POISON_ID}"), &lsn]);
    let warning = format!(
        "Event {POISON_ID} from table public.outbox, in the transaction that commits at {lsn}, was skipped and will not be sent: a test order"
    );
    assert!(output.stderr.contains(&warning), "{output}");
    // The preceding event in the same transaction could not be confirmed, so it is duplicated.
    assert_eq!(keys(&database)[..4], ["1", "2", "2", "3"]);

    database.wait_until_confirmed().await;
    assert_eq!(keys(&database), ["1", "2", "2", "3", "4"]);
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(
        outboxd.metric("outboxd_skipped_events_total").await,
        Some(1.0)
    );
    assert!(
        outboxd
            .log()
            .contains("was skipped: the slot has advanced past that transaction")
    );
    assert!(comment::wait_until_none_is_open(&database).await.is_null());
    assert!(!reports_gap(&outboxd.log()), "{}", outboxd.log());
    let repeated = setup.run_command("skip", &arguments);
    assert_eq!(repeated.code, 1, "{repeated}");
    assert_eq!(
        repeated.stderr.matches("past the transaction").count(),
        1,
        "{repeated}"
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn skip_just_before_a_retry_takes_the_slot_is_counted() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
    let filter = StatementFilter::default();
    proxy.set_filter(filter.clone());
    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&proxy);
    let mut outboxd = setup.start().await;
    insert_events(&database).await;
    let lsn = wait_for_poison_lsn(&mut outboxd).await;

    let (report_retry, retry) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    // The rule silences nothing, but holds the statement until `release` is dropped.
    filter.silence_once(Loss::Request, move |sql| {
        if sql.contains("START_REPLICATION") && report_retry.send(()).is_ok() {
            let _ = released.recv();
        }
        false
    });
    retry.recv_timeout(WAIT_TIMEOUT).expect("outboxd retries");
    let arguments = ["--lsn", &lsn, "--id", POISON_ID, "--reason", "a test order"];
    let output = Setup::new(&database).run_command("skip", &arguments);
    output.assert_exit(0, &[&format!("Skipped event {POISON_ID}")]);
    drop(release);

    outboxd.wait_for_ready_status(200).await;
    let skipped = outboxd.metric("outboxd_skipped_events_total").await;
    assert_eq!(skipped, Some(1.0), "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_lsn_or_id_skips_nothing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let skip = |lsn: &str, id: &str| {
        let output = setup.run_command("skip", &["--lsn", lsn, "--id", id, "--reason", "a test"]);
        assert_eq!(output.code, 1, "{output}");
        output.stderr
    };
    let output = skip("0/1", POISON_ID);
    assert!(output.contains("does not exist"), "{output}");
    assert_eq!(
        database.slot_column("slot_name").await,
        None,
        "skip creates no slot"
    );

    let mut outboxd = setup.start().await;
    insert_events(&database).await;
    let lsn = wait_for_poison_lsn(&mut outboxd).await;
    outboxd.kill();
    let output = skip(&lsn, "00000000-0000-0000-0000-000000000bae");
    // The command stops at the actual poison event, which has a different ID.
    assert!(
        output.contains(&format!("event {POISON_ID} from table public.outbox")),
        "{output}"
    );
    let output = skip("FFFFFFFF/0", POISON_ID);
    assert!(
        output.contains(&format!("event {POISON_ID} from table public.outbox")),
        "{output}"
    );
    assert!(!database.is_confirmed(&lsn).await);

    let no_reason = setup.run_command("skip", &["--lsn", &lsn, "--id", POISON_ID, "--reason", ""]);
    assert_eq!(no_reason.code, 2, "{no_reason}");

    // With the correct LSN and ID, the event is skipped.
    let output = setup.run_command(
        "skip",
        &["--lsn", &lsn, "--id", POISON_ID, "--reason", "a test"],
    );
    output.assert_exit(0, &["Skipped event"]);
    eventually("the remaining events are delivered", async || {
        database.is_confirmed(&lsn).await.then_some(())
    })
    .await;
    let stored = comment::read(&database).await.unwrap();
    assert_eq!(stored["skipped"][0]["event"], POISON_ID);
}

#[tokio::test(flavor = "multi_thread")]
async fn skip_spares_another_event_with_the_id_in_its_transaction() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    let transaction = format!(
        "INSERT INTO outbox VALUES ('{POISON_ID}', 'no topic', 'k', 't', '{{}}');
         DELETE FROM outbox;
         INSERT INTO outbox VALUES ('{POISON_ID}', 'claim', 'valid', 't', '{{}}')"
    );
    database.execute(&transaction).await;
    let lsn = wait_for_poison_lsn(&mut outboxd).await;

    let arguments = ["--lsn", &lsn, "--id", POISON_ID, "--reason", "a test"];
    let refusal = setup.run_command("skip", &arguments);
    refusal.assert_exit(1, &[]);
    assert!(refusal.stderr.contains("several events"), "{refusal}");

    // As advised, the instance decides which event blocks it.
    let address = outboxd.wait_for_http_address().await;
    let arguments = ["--id", POISON_ID, "--reason", "a test", "--http", &address];
    setup.run_command("skip", &arguments).assert_exit(0, &[]);
    database.wait_until_confirmed().await;
    assert_eq!(keys(&database), ["valid"]);
}

/// The rows between the two events fill several Kafka transactions.
#[tokio::test(flavor = "multi_thread")]
async fn refused_skip_commits_no_position_past_an_event_with_the_id() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    exactly_once::enable(&mut setup, &database);
    setup.set("max.queue.size", "4");
    assert_eq!(setup.start().await.stop().await, 0);

    let transaction = format!(
        "INSERT INTO outbox VALUES ('{POISON_ID}', 'claim', 'valid', 't', '{{}}');
         INSERT INTO outbox SELECT gen_random_uuid(), 'claim', 'other', 't', '{{}}' FROM generate_series(1, 20);
         DELETE FROM outbox;
         INSERT INTO outbox VALUES ('{POISON_ID}', 'no topic', 'k', 't', '{{}}')"
    );
    database.execute(&transaction).await;

    // The first message begins the transaction, and has its commit position.
    let commit = format!(
        "SELECT ('0/0'::pg_lsn + ('x' || encode(substr(data, 2, 8), 'hex'))::bit(64)::bigint)::text \
         FROM pg_logical_slot_peek_binary_changes('{name}', NULL, NULL, 'proto_version', '1', 'publication_names', '{name}') \
         WHERE xid = (SELECT xmin FROM outbox) LIMIT 1",
        name = database.name
    );
    let lsn = database.query_text(&commit).await.unwrap();
    let arguments = ["--lsn", &lsn, "--id", POISON_ID, "--reason", "a test"];
    setup.run_command("skip", &arguments).assert_exit(1, &[]);

    wait_for_poison_lsn(&mut setup.spawn()).await;
    let topic = format!("{}.claim.events", database.name);
    let records = read_committed(&database.services.kafka, &topic);
    assert_eq!(records[0].key_text(), "valid");
}

/// Adds a column whose values the server can store but not output, like a 540 MB `bytea` value.
pub const ADD_UNSENDABLE_COLUMN: &str = "
    CREATE TYPE unsendable;
    CREATE FUNCTION unsendable_in(cstring) RETURNS unsendable LANGUAGE internal IMMUTABLE STRICT AS 'int4in';
    CREATE FUNCTION unsendable_out(unsendable) RETURNS cstring LANGUAGE internal IMMUTABLE STRICT AS 'any_out';
    CREATE TYPE unsendable (INPUT = unsendable_in, OUTPUT = unsendable_out, LIKE = int4);
    ALTER TABLE outbox ADD COLUMN more unsendable";

#[tokio::test(flavor = "multi_thread")]
async fn unsendable_transaction_is_reported_and_can_be_skipped() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(ADD_UNSENDABLE_COLUMN).await;
    let setup = Setup::new(&database);
    let mut outboxd = setup.start().await;
    database.insert_event("1", "{}").await;
    database
        .execute(
            "BEGIN;
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '2', 't', '{}');
             INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload, more)
               VALUES (gen_random_uuid(), 'claim', 'k', 't', '{}', '5');
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '3', 't', '{}');
             COMMIT;",
        )
        .await;
    database.insert_event("4", "{}").await;
    outboxd.wait_for_state(State::Failed).await;
    let log = outboxd.log();
    let (_, rest) = log
        .split_once("PostgreSQL cannot send the transaction that commits at ")
        .unwrap_or_else(|| panic!("the log does not identify the transaction: {log}"));
    let lsn = rest.split_once(':').expect("a colon").0;
    assert!(rest.contains("cannot display a value"), "{log}");
    assert!(
        rest.contains(&format!("--transaction --lsn {lsn}")),
        "{log}"
    );
    outboxd.kill();
    let output = setup.run_command("peek", &[]);
    assert!(output.stderr.contains(lsn), "{output}");

    let skip = |lsn: &str| {
        let arguments = ["--lsn", lsn, "--transaction", "--reason", "a test order"];
        setup.run_command("skip", &arguments)
    };
    skip(lsn).assert_exit(
        0,
        &[&format!("Skipped the transaction that commits at {lsn}")],
    );
    let mut outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    // The preceding event in the same transaction could not be confirmed and may be duplicated.
    assert_eq!(deduplicate(keys(&database)), ["1", "2", "4"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    // A transaction that the server can send is not skipped as a whole.
    insert_events(&database).await;
    let mut outboxd = setup.spawn();
    let lsn = wait_for_poison_lsn(&mut outboxd).await;
    outboxd.kill();
    let output = skip(&lsn);
    assert_eq!(output.code, 1, "{output}");
    assert!(
        output
            .stderr
            .contains(&format!("event {POISON_ID} from table public.outbox")),
        "{output}"
    );
    assert!(!database.is_confirmed(&lsn).await);
}

/// The server evaluates the filter before it sends any part of the transaction, so the error cannot
/// identify the transaction.
#[tokio::test(flavor = "multi_thread")]
async fn failing_row_filter_is_reported_with_recovery_sql() {
    if skip_before_postgres(15) {
        return;
    }
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let publication = &database.name;
    database
        .execute(&format!(
            "CREATE PUBLICATION {publication} FOR TABLE outbox
             WHERE (1 / length(aggregate_id) >= 0) WITH (publish = 'insert')"
        ))
        .await;
    let setup = Setup::new(&database);
    let outboxd = setup.start().await;
    for id in ["1", "", "2"] {
        database.insert_unchecked_event(id, "{}").await;
    }
    outboxd
        .wait_for_problem(
            "table_not_captured",
            "could not evaluate the row filter (WHERE) of publication",
        )
        .await;
    let log = outboxd.log();
    let (_, rest) = log
        .split_once("everything else written so far, run: ")
        .unwrap();
    let (skip_sql, _) = rest.split_once(". If outboxd is running").unwrap();
    let peek = setup.run_command("peek", &[]);
    assert!(peek.stderr.contains("row filter"), "{peek}");

    database
        .execute(&format!(
            "ALTER PUBLICATION {publication} DROP TABLE outbox;
             ALTER PUBLICATION {publication} ADD TABLE outbox"
        ))
        .await;
    database.execute(skip_sql).await;
    assert_eq!(wait_for_open_gap(&outboxd, "missing").await.missing, 2);
    database.insert_event("3", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(keys(&database), ["1", "3"]);
}
