//! `outboxd skip` leaves out one event that can never be sent, and nothing else.

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{Services, postgres_version};
use crate::support::topic;
use crate::support::{eventually, first_copies};

/// Goes to no topic.
const POISON: &str = "00000000-0000-0000-0000-000000000bad";

/// Two events before the one that cannot be sent, both also of its transaction's beginning and
/// end, and two behind.
async fn write(database: &TestDatabase) {
    database.event("1", "{}").await;
    database
        .execute(&format!(
            "BEGIN;
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '2', 't', '{{}}');
             INSERT INTO outbox VALUES ('{POISON}', 'no topic', 'k', 't', '{{}}');
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', '3', 't', '{{}}');
             COMMIT;"
        ))
        .await;
    database.event("4", "{}").await;
}

fn keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    topic::read_all(&database.services.kafka, &topic)
        .iter()
        .map(topic::Record::key_text)
        .collect()
}

/// The position that the error about the event names.
async fn position(outboxd: &mut Outboxd) -> String {
    outboxd.says("Failed.").await;
    let log = outboxd.log();
    let (_, rest) = log
        .split_once(&format!(
            "the event {POISON} of table public.outbox, in the transaction that commits at "
        ))
        .unwrap_or_else(|| panic!("the event is not named: {log}"));
    rest.split_once(',').expect("a comma").0.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_event_is_left_out_and_the_failed_outboxd_goes_on_without_it() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database);
    let mut outboxd = setup.start().await;
    write(&database).await;
    let lsn = position(&mut outboxd).await;
    assert!(outboxd.log().contains("outboxd skip"), "{}", outboxd.log());
    assert_eq!(keys(&database), ["1", "2"]);

    let arguments = ["--lsn", &lsn, "--id", POISON, "--reason", "a test order"];
    let said = setup.tell("skip", &arguments);
    said.expect(0, &[&format!("Skipped the event {POISON}"), &lsn]);
    let warning = format!(
        "The event {POISON} of table public.outbox, in the transaction that commits at {lsn}, is skipped and will not be sent: a test order"
    );
    assert!(said.error.contains(&warning), "{said}");
    // What precedes it in its own transaction could not be confirmed before, and comes twice.
    assert_eq!(keys(&database)[..4], ["1", "2", "2", "3"]);

    database.all_confirmed().await;
    assert_eq!(keys(&database), ["1", "2", "2", "3", "4"]);
    outboxd.ready_becomes(200).await;
    assert_eq!(
        outboxd.metric("outboxd_skipped_events_total").await,
        Some(1.0)
    );
    assert!(outboxd.log().contains("was skipped: the slot is past it"));
    let again = setup.tell("skip", &arguments);
    assert_eq!(again.code, 1, "{again}");
    assert_eq!(
        again.error.matches("past the transaction").count(),
        1,
        "{again}"
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_not_there_is_not_skipped_and_nothing_else_is() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database);
    let skip = |lsn: &str, id: &str| {
        let said = setup.tell("skip", &["--lsn", lsn, "--id", id, "--reason", "a test"]);
        assert_eq!(said.code, 1, "{said}");
        said.error
    };
    let said = skip("0/1", POISON);
    assert!(said.contains("does not exist"), "{said}");
    assert_eq!(database.slot("slot_name").await, None, "it makes none");

    let mut outboxd = setup.start().await;
    write(&database).await;
    let lsn = position(&mut outboxd).await;
    outboxd.kill();
    let said = skip(&lsn, "00000000-0000-0000-0000-000000000bae");
    // It stops at the event that holds everything up, which is another one.
    assert!(said.contains(&format!("the event {POISON}")), "{said}");
    let said = skip("FFFFFFFF/0", POISON);
    assert!(said.contains(&format!("the event {POISON}")), "{said}");
    assert!(!database.confirmed(&lsn).await);

    let no_reason = setup.tell("skip", &["--lsn", &lsn, "--id", POISON, "--reason", ""]);
    assert_eq!(no_reason.code, 2, "{no_reason}");

    // An event that could well be sent, if that is what is wanted.
    let said = setup.tell(
        "skip",
        &["--lsn", &lsn, "--id", POISON, "--reason", "a test"],
    );
    said.expect(0, &["Skipped the event"]);
    eventually("the rest is delivered", async || {
        database.confirmed(&lsn).await.then_some(())
    })
    .await;
}

/// A value that the server can store and not put into words, as one of 540 MB in a bytea column.
pub const UNSENDABLE: &str = "
    CREATE TYPE unsendable;
    CREATE FUNCTION unsendable_in(cstring) RETURNS unsendable LANGUAGE internal IMMUTABLE STRICT AS 'int4in';
    CREATE FUNCTION unsendable_out(unsendable) RETURNS cstring LANGUAGE internal IMMUTABLE STRICT AS 'any_out';
    CREATE TYPE unsendable (INPUT = unsendable_in, OUTPUT = unsendable_out, LIKE = int4);
    ALTER TABLE outbox ADD COLUMN more unsendable";

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_the_server_cannot_send_is_named_and_can_be_passed_over() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(UNSENDABLE).await;
    let setup = Setup::of(&database);
    let mut outboxd = setup.start().await;
    database.event("1", "{}").await;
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
    database.event("4", "{}").await;
    outboxd.says("Failed.").await;
    let log = outboxd.log();
    let (_, rest) = log
        .split_once("PostgreSQL cannot send the transaction that commits at ")
        .unwrap_or_else(|| panic!("the transaction is not named: {log}"));
    let lsn = rest.split_once(':').expect("a colon").0;
    assert!(rest.contains("cannot display a value"), "{log}");
    assert!(
        rest.contains(&format!("--transaction --lsn {lsn}")),
        "{log}"
    );
    outboxd.kill();
    let said = setup.tell("peek", &[]);
    assert!(said.error.contains(lsn), "{said}");

    let skip = |lsn: &str| {
        let arguments = ["--lsn", lsn, "--transaction", "--reason", "a test order"];
        setup.tell("skip", &arguments)
    };
    skip(lsn).expect(
        0,
        &[&format!("Skipped the transaction that commits at {lsn}")],
    );
    let mut outboxd = setup.start().await;
    database.all_confirmed().await;
    // What precedes the value in its own transaction could not be confirmed, and may come twice.
    assert_eq!(first_copies(keys(&database)), ["1", "2", "4"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    // One that the server can send is not passed over as a whole.
    write(&database).await;
    let mut outboxd = setup.start().await;
    let lsn = position(&mut outboxd).await;
    outboxd.kill();
    let said = skip(&lsn);
    assert_eq!(said.code, 1, "{said}");
    assert!(
        said.error.contains(&format!("the event {POISON}")),
        "{said}"
    );
    assert!(!database.confirmed(&lsn).await);
}

/// The server computes the filter before it says anything of the transaction, so there is no
/// transaction to name.
#[tokio::test(flavor = "multi_thread")]
async fn a_row_filter_that_fails_is_named_with_the_way_past_it() {
    if postgres_version() < 15 {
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
    let setup = Setup::of(&database);
    let mut outboxd = setup.start().await;
    for id in ["1", "", "2"] {
        database.event(id, "{}").await;
    }
    outboxd
        .says("The cause is the publication's row filter")
        .await;
    let log = outboxd.log();
    let (_, rest) = log.split_once("was written until then with: ").unwrap();
    let (pass_over, _) = rest.split_once(". A running outboxd").unwrap();
    let peek = setup.tell("peek", &[]);
    assert!(peek.error.contains("row filter"), "{peek}");

    database
        .execute(&format!(
            "ALTER PUBLICATION {publication} DROP TABLE outbox;
             ALTER PUBLICATION {publication} ADD TABLE outbox"
        ))
        .await;
    database.execute(pass_over).await;
    outboxd.says("2 events of public.outbox").await;
    database.event("3", "{}").await;
    database.all_confirmed().await;
    assert_eq!(keys(&database), ["1", "3"]);
}
