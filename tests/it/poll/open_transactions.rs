//! `check` and `status` name the transactions that slow polling.
//!
//! `OUTBOXD_TEST_PASSING_ROWS` sets the number of rows that pass while one is open.

use serde_json::{Value, json};

use super::conventional::{ConventionalTable, USUAL_COLUMNS};
use crate::support::chaos::setting;
use crate::support::database::execute;
use crate::support::eventually;
use crate::support::services::{DedicatedPostgres, Services};

/// Writes rows and marks them as outboxd would.
async fn pass_rows(table: &ConventionalTable) {
    let rows: u32 = setting("OUTBOXD_TEST_PASSING_ROWS").unwrap_or(6000);
    let insert = format!("INSERT INTO outbox (payload) SELECT n FROM generate_series(1, {rows}) n");
    table.database.execute(&insert).await;
    let mark = "UPDATE outbox SET processed_at = now() WHERE processed_at IS NULL";
    table.database.execute(mark).await;
}

fn reported(table: &ConventionalTable) -> Value {
    let (code, status) = table.status();
    assert_eq!(code, 0, "{status}");
    status["open_transactions"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_transaction_that_retains_rows_is_named() {
    let postgres =
        DedicatedPostgres::start_with(&["max_prepared_transactions=1", "autovacuum=off"]);
    let table =
        ConventionalTable::create(Services::shared().with_postgres(&postgres), USUAL_COLUMNS).await;
    let database = &table.database;
    database.execute("CREATE TABLE orders (note text)").await;
    let write = "BEGIN; INSERT INTO orders VALUES ('secret')";
    let short = database.open_session().await;
    for (kind, begin) in [
        ("transaction", write),
        (
            "snapshot",
            "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 'secret'",
        ),
        ("prepared", &format!("{write}; PREPARE TRANSACTION 'it''s'")),
    ] {
        let long = database.open_session().await;
        execute(&long, "SET application_name = 'billing'").await;
        execute(&long, begin).await;
        pass_rows(&table).await;
        execute(&short, write).await;
        let transactions = reported(&table);
        let [transaction] = &transactions.as_array().unwrap()[..] else {
            panic!("{kind}: {transactions}");
        };
        assert_eq!(
            [&transaction["kind"], &transaction["role"]],
            [kind, "postgres"]
        );
        let statement = transaction["end_statement"].as_str().unwrap();
        if kind == "transaction" {
            let pid = format!("server process {}", transaction["pid"]);
            for command in ["check", "status"] {
                let output = table.setup.run_command(command, &[]);
                output.assert_exit(0, &[&pid, "application billing", "pg_read_all_stats"]);
                assert!(!output.stdout.contains(statement), "{output}");
                assert!(!output.stdout.contains("secret"), "{output}");
            }
            database
                .execute(&format!("GRANT pg_read_all_stats TO r_{}", database.name))
                .await;
        } else {
            assert!(
                transaction["age_seconds"].as_u64() >= Some(2),
                "{transaction}"
            );
        }
        database.execute(statement).await;
        let sessions =
            "SELECT min(pid)::text FROM pg_stat_activity WHERE application_name = 'billing'";
        drop(long);
        eventually("the session ends", async || {
            database.query_text(sessions).await.is_none().then_some(())
        })
        .await;
        assert_eq!(reported(&table), json!([]), "after {kind}");
        execute(&short, "COMMIT").await;
    }
}
