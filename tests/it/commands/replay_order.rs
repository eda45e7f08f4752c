//! `outboxd replay` resends rows in the order in which they were written, or says that it guesses.

use crate::support::database::{TestDatabase, execute};
use crate::support::outboxd::Setup;
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::topic::{self, Record};

const NOTE: &str = "order is a guess";

/// Returns the statement that inserts an event whose key is its number.
fn insert_sql(number: u32) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         VALUES (gen_random_uuid(), 'claim', '{number}', 't', '{{}}');"
    )
}

/// Resends all rows to one partition, and asserts that their numbers ascend from 0.
async fn assert_resent_in_order(database: &TestDatabase, count: u32, is_guess: bool) {
    let kafka = &database.services.kafka;
    let topic = format!("{}.claim.events", database.name);
    topic::create(kafka, &topic, 1).await;
    let setup = Setup::new(database);
    for arguments in [["--all"].as_slice(), &["--all", "--apply"]] {
        let output = setup.run_command("replay", arguments);
        output.assert_exit(0, &[]);
        assert_eq!(output.stdout.contains(NOTE), is_guess, "{output}");
    }
    let records = topic::read_all(kafka, &topic);
    let keys: Vec<String> = records.iter().map(Record::key_text).collect();
    let expected: Vec<String> = (0..count).map(|number| number.to_string()).collect();
    assert_eq!(keys, expected);
    let single = setup.run_command("replay", &["--aggregate", "0"]);
    assert!(!single.stdout.contains(NOTE), "{single}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_in_reused_space_are_resent_in_order() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let drop_time = "ALTER TABLE outbox DROP COLUMN created_at";
    database.execute(drop_time).await;
    database.execute(&insert_sql(99).repeat(200)).await;
    for number in 0..6 {
        if number == 3 {
            let delete = "DELETE FROM outbox WHERE aggregate_id = '99'";
            database.execute(delete).await;
            database.execute("VACUUM outbox").await;
        }
        database.execute(&insert_sql(number)).await;
    }
    assert_resent_in_order(&database, 6, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn time_that_several_transactions_share_leaves_the_order_to_them() {
    let seconds = "ALTER created_at TYPE timestamp(0), ALTER created_at SET DEFAULT '2020-01-01'";
    let added = "DROP created_at, ADD created_at timestamptz NOT NULL DEFAULT now()";
    for (before, after) in [(seconds, "ADD note text"), ("ADD note text", added)] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        database
            .execute(&format!("ALTER TABLE outbox {before}"))
            .await;
        database.execute(&(insert_sql(0) + &insert_sql(1))).await;
        database.execute(&(insert_sql(2) + &insert_sql(3))).await;
        database
            .execute(&format!("ALTER TABLE outbox {after}"))
            .await;
        assert_resent_in_order(&database, 4, true).await;
    }
}

/// Writes events 0 and 1 so that the transaction with the lower id writes last.
async fn write_against_transaction_ids(database: &TestDatabase) {
    let early = database.open_session().await;
    execute(&early, "BEGIN; SELECT pg_current_xact_id()").await;
    database.execute(&insert_sql(0)).await;
    execute(&early, &format!("{} COMMIT", insert_sql(1))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sequence_column_determines_the_order() {
    for definition in ["bigserial", "int GENERATED ALWAYS AS IDENTITY"] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let add_column = format!("ALTER TABLE outbox ADD COLUMN place {definition}");
        database.execute(&add_column).await;
        write_against_transaction_ids(&database).await;
        assert_resent_in_order(&database, 2, false).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_timestamps_determine_the_order() {
    let postgres = DedicatedPostgres::start_with(&["track_commit_timestamp=on"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    write_against_transaction_ids(&database).await;
    assert_resent_in_order(&database, 2, false).await;
}
