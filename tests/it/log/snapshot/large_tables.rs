//! A snapshot whose rows the server does not hold is read in one transaction (rule R11).

use super::{BAD_ID, BAD_ROW, counts, setup, wait_for_bad_row};
use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup, TIMER_SPEEDUP_VAR};
use crate::support::services::Services;
use crate::support::{WAIT_TIMEOUT, eventually, topic};

/// More rows than a queue has, and more bytes than are held with [`Setup::use_small_limits`].
const ROWS: u64 = 2000;

/// Inserts numbered rows of one key and of 1.5 kB each, the newest first.
fn insert_reversed(table: &str, from: u64, to: u64) -> String {
    format!(
        "INSERT INTO {table}
         SELECT gen_random_uuid(), 'claim', 'k', 't', jsonb_build_object('n', n, 'text', repeat('x', 1500)),
                timestamptz '2020-01-01' + n * interval '1 s'
         FROM generate_series({to}, {from}, -1) AS n"
    )
}

/// Starts a snapshot of two tables, and waits until it has stopped at a row in the middle of the first.
async fn block_snapshot(speedup: &str) -> (TestDatabase, Setup, Outboxd) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let statements = [
        "CREATE TABLE second (LIKE outbox INCLUDING ALL) PARTITION BY HASH (id)",
        "CREATE TABLE even PARTITION OF second FOR VALUES WITH (MODULUS 2, REMAINDER 0)",
        "CREATE TABLE odd PARTITION OF second FOR VALUES WITH (MODULUS 2, REMAINDER 1)",
        &insert_reversed("outbox", 1, ROWS),
        &insert_reversed("second", ROWS + 1, ROWS + 3),
        BAD_ROW,
        &format!("UPDATE outbox SET created_at = '2020-01-01 00:00:10.5' WHERE id = '{BAD_ID}'"),
    ];
    database.execute(&statements.join("; ")).await;

    let mut setup = setup(&database);
    setup.set("table.include.list", "public.outbox,public.second");
    setup.use_small_limits();
    let timers = (TIMER_SPEEDUP_VAR.to_owned(), speedup.to_owned());
    setup.environment.push(timers);
    let outboxd = setup.spawn();
    wait_for_bad_row(&setup, &outboxd).await;
    assert_eq!(counts(&database).len(), 10);
    (database, setup, outboxd)
}

/// Skips the row, and checks that each other one arrives, with its first copy in order.
async fn skip_and_finish(database: &TestDatabase, setup: &Setup, outboxd: &Outboxd) {
    let address = outboxd.wait_for_http_address().await;
    let arguments = ["--id", BAD_ID, "--reason", "a test", "--http", &address];
    setup.run_command("skip", &arguments).assert_exit(0, &[]);
    outboxd.wait_until_reading().await;

    let topic = format!("{}.claim.events", database.name);
    let mut latest = 0;
    for record in topic::read_all(&database.services.kafka, &topic) {
        let value: serde_json::Value = serde_json::from_str(&record.value_text()).unwrap();
        let number = value["n"].as_u64().unwrap();
        assert!(number <= latest + 1, "{number} follows {latest}");
        latest = latest.max(number);
    }
    assert_eq!(latest, ROWS + 3);
}

/// Returns whether a session keeps vacuum from removing dead rows.
async fn has_open_transaction(database: &TestDatabase) -> bool {
    let sql = "SELECT count(*)::text FROM pg_stat_activity
               WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_xmin IS NOT NULL
                 AND state = 'idle in transaction'";
    database.query_text(sql).await.as_deref() != Some("0")
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_transaction_gives_way_to_a_migration() {
    let (database, setup, outboxd) = block_snapshot("1").await;
    assert!(has_open_transaction(&database).await);

    let migration = database.execute("ALTER TABLE outbox ADD note text");
    let outcome = tokio::time::timeout(WAIT_TIMEOUT, migration).await;
    outcome.expect("the migration must not wait for a person");

    assert_eq!(counts(&database).values().sum::<u32>(), 10);
    skip_and_finish(&database, &setup, &outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_transaction_does_not_hold_back_vacuum_for_ever() {
    let (database, setup, outboxd) = block_snapshot("100").await;
    eventually("the transaction ends", async || {
        (!has_open_transaction(&database).await).then_some(())
    })
    .await;
    skip_and_finish(&database, &setup, &outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn table_that_is_rewritten_before_its_turn_loses_no_row() {
    let (database, setup, outboxd) = block_snapshot("1").await;
    let rewrite = "ALTER TABLE second ADD sample float8 DEFAULT random()";
    database.execute(rewrite).await;

    assert!(has_open_transaction(&database).await);
    skip_and_finish(&database, &setup, &outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn server_that_refuses_the_space_needs_an_index() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    // The server holds 16 MB without a file.
    let rows = 6 * ROWS;
    database.execute(&insert_reversed("outbox", 1, rows)).await;
    let limit = format!(
        "ALTER DATABASE {0} SET temp_file_limit = '300kB'; ALTER DATABASE {0} SET work_mem = '256kB'",
        database.name
    );
    database.execute(&limit).await;

    let mut setup = setup(&database);
    // The server stores the result of each FETCH too, so a batch must fit into its memory.
    setup.set("max.queue.size.in.bytes", "1048576");
    setup
        .run_command("check", &[])
        .assert_exit(0, &["of temporary space"]);

    let (code, output) = setup.run_until_exit();
    assert!(code == 3 && output.contains("create an index"), "{output}");

    database
        .execute("CREATE INDEX ON outbox (created_at)")
        .await;
    let _outboxd = setup.start().await;
    let delivered = counts(&database);
    assert!((1..=rows).all(|number| delivered.get(&number) == Some(&1)));
}
