//! Tests of the commands against polled outbox tables (`outboxd.source.mode=poll`).

use std::io::Write;
use std::process::{Command, Stdio};

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;
use crate::support::topic;
use crate::support::{eventually, free_port};

async fn database() -> TestDatabase {
    PolledOutbox::with_claims(Services::shared()).await.database
}

/// Returns the setup of a connector that polls `table`.
fn setup(database: &TestDatabase, table: &str) -> Setup {
    let mut setup = Setup::minimal(database);
    setup.use_polling();
    setup.set("table.include.list", &format!("public.{table}"));
    setup.set("topic.prefix", &database.name);
    setup.set("outboxd.poll.keep.days", "7");
    setup
}

fn default_setup(database: &TestDatabase) -> Setup {
    setup(database, "outbox_messages")
}

/// Breaks the table, runs the SQL that `check` suggests, and asserts that the finding is resolved.
async fn assert_suggested_sql_fixes(
    database: &TestDatabase,
    setup: &Setup,
    breaking_sql: &str,
    expected: &str,
) {
    database.execute(breaking_sql).await;
    let output = setup.run_command("check", &[]);
    let mut paragraphs = output.stdout.split("\n\n");
    let finding = paragraphs.find(|paragraph| paragraph.contains(expected));
    let finding =
        finding.unwrap_or_else(|| panic!("{expected} is missing after {breaking_sql}: {output}"));
    let statements: Vec<&str> = finding.lines().skip(1).map(str::trim).collect();
    // Run the statements separately: CREATE INDEX CONCURRENTLY cannot be part of a batch.
    let statements = statements.join("\n");
    match statements.contains("BEGIN") {
        true => database.execute(&statements).await,
        false => {
            for statement in statements.split_inclusive('\n') {
                database.execute(statement).await;
            }
        }
    }
    let output = setup.run_command("check", &[]);
    assert!(!output.stdout.contains(expected), "{statements}\n{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_suggests_sql_that_fixes_polled_table() {
    let database = database().await;
    let polled = default_setup(&database);
    polled.run_command("check", &[]).assert_exit(
        0,
        &[
            "ok: Table public.outbox_messages can be polled",
            "no pending rows",
            "errors: 0, waiting: 0, warnings: 0",
        ],
    );
    for (breaking_sql, expected) in [
        (
            "DROP INDEX ix_outbox_pending",
            "has no partial index on pending rows",
        ),
        (
            "ALTER TABLE outbox_messages DROP attempts, DROP last_error",
            "no column for counting delivery attempts",
        ),
        (
            "ALTER TABLE outbox_messages DROP last_error",
            "the reason is only logged",
        ),
        (
            "ALTER TABLE outbox_messages DROP created_on_utc, ALTER id SET CACHE 20",
            "caches 20 values per session",
        ),
        ("", "outbox_lag_seconds is 0"),
        (
            "ALTER TABLE outbox_messages DROP processed_on_utc",
            "no column that marks rows as delivered",
        ),
        (
            "ALTER TABLE outbox_messages DROP CONSTRAINT outbox_messages_pkey, DROP message_id, ADD message_id uuid",
            "no single-column unique index",
        ),
        (
            "ALTER TABLE outbox_messages DROP id",
            "no primary key or unique index",
        ),
    ] {
        assert_suggested_sql_fixes(&database, &polled, breaking_sql, expected).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn run_rejects_polled_table_with_same_message_as_check() {
    let database = database().await;
    database
        .execute("CREATE TABLE bare (id uuid, type text, payload text)")
        .await;
    for (table, expected) in [
        ("nowhere", &["No table in database"][..]),
        (
            "bare",
            &[
                "no primary key or unique index",
                "no column that marks rows as delivered",
            ],
        ),
    ] {
        let setup = setup(&database, table);
        let output = setup.run_command("check", &[]);
        output.assert_exit(3, expected);
        let (code, log) = setup.run_until_exit();
        assert_eq!(code, 3, "{log}");
        for fragment in expected {
            let line = output.stdout.lines().find(|line| line.contains(fragment));
            let sentence = line.unwrap().trim_start_matches("error: ");
            let sentence = sentence.trim_end_matches('.');
            assert!(log.contains(sentence), "{sentence}: {log}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn suggested_grants_allow_role_to_poll() {
    let database = database().await;
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    database
        .execute(&format!(
            "CREATE ROLE {role} LOGIN PASSWORD 'pw'; REVOKE USAGE ON SCHEMA public FROM PUBLIC;
             ALTER TABLE outbox_messages ENABLE ROW LEVEL SECURITY"
        ))
        .await;
    let mut polled = default_setup(&database);
    polled.set("database.user", &role);
    polled.set("database.password", "pw");
    let output = polled.run_command("check", &[]);
    let quoted = format!("\"{role}\"");
    output.assert_exit(
        3,
        &[
            &format!("GRANT USAGE ON SCHEMA \"public\" TO {quoted};"),
            &format!(
                "GRANT SELECT, UPDATE (\"processed_on_utc\", \"attempts\", \"last_error\"), DELETE ON \"public\".\"outbox_messages\" TO {quoted};"
            ),
            &format!("ALTER ROLE {quoted} BYPASSRLS;"),
        ],
    );
    let fixes = output
        .stdout
        .lines()
        .filter(|line| line.starts_with("    "));
    for fix in fixes.filter(|line| line.contains(&role)) {
        database.execute(fix).await;
    }
    polled
        .run_command("check", &[])
        .assert_exit(0, &["errors: 0"]);
    database
        .execute("INSERT INTO outbox_messages (message_id, type, payload) VALUES (gen_random_uuid(), 'claims', '{}')")
        .await;
    let mut outboxd = polled.spawn();
    eventually("the row is marked", async || {
        let marked = database.query_text("SELECT max(processed_on_utc)::text FROM outbox_messages");
        marked.await
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

/// Inserts rows and returns their IDs. The type `no topic` yields an invalid topic and is rejected.
async fn insert_rows(database: &TestDatabase, rows: &[(&str, &str)]) -> Vec<String> {
    let mut ids = Vec::new();
    for (kind, key) in rows {
        let sql = format!(
            "INSERT INTO outbox_messages (message_id, type, payload, partition_key) VALUES (gen_random_uuid(), '{kind}', '{{\"secret\": 1}}', '{key}')
             RETURNING message_id::text"
        );
        ids.extend(database.query_text(&sql).await);
    }
    ids
}

async fn wait_for_unprocessed_rows(database: &TestDatabase, rows: i64) {
    eventually("rows are marked", async || {
        let sql = "SELECT count(*)::text FROM outbox_messages WHERE processed_on_utc IS NULL";
        (database.query_text(sql).await == Some(rows.to_string())).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_rows_are_listed_retried_and_discarded() {
    let database = database().await;
    let mut polled = default_setup(&database);
    polled.set("outboxd.poll.max.attempts", "1");
    let dead = |subcommand: &str, arguments: &[&str]| {
        polled.run_subcommand(&["dead", subcommand], arguments)
    };
    dead("list", &[]).assert_exit(0, &[]);
    let mut outboxd = polled.spawn();
    let ids = insert_rows(
        &database,
        &[
            ("no topic", "a"),
            ("claims", "a"),
            ("no topic", "b"),
            ("claims", "b"),
            ("claims", "c"),
        ],
    )
    .await;
    let [first, _, second, ..] = ids.as_slice() else {
        panic!("{ids:?}")
    };
    wait_for_unprocessed_rows(&database, 4).await;
    let is_dead = async || {
        let dead =
            database.query_text("SELECT count(*)::text FROM outbox_messages WHERE attempts = 1");
        (dead.await.as_deref() == Some("2")).then_some(())
    };
    eventually("both rows are dead", is_dead).await;
    let listed = dead("list", &[]);
    listed.assert_exit(0, &[first, second, "key      a", "attempts 1\n"]);
    assert!(!listed.stdout.contains("secret"), "{listed}");
    polled.run_command("status", &[]).assert_exit(
        1,
        &[
            "dead            2 rows",
            "published by    outboxd (server process",
        ],
    );
    polled
        .run_command("check", &[])
        .assert_exit(0, &["Dead rows in table public.outbox_messages: 2."]);
    // Fix and retry the row. The running instance picks it up and unblocks its key.
    database
        .execute(&format!(
            "UPDATE outbox_messages SET type = 'claims' WHERE message_id = '{first}'"
        ))
        .await;
    dead("retry", &["--id", &first.to_uppercase()]).assert_exit(0, &["1 row queued for retry."]);
    wait_for_unprocessed_rows(&database, 2).await;
    dead("discard", &["--all", "--reason", "typed by hand"]).assert_exit(0, &["1 row discarded."]);
    wait_for_unprocessed_rows(&database, 0).await;
    let note =
        format!("SELECT last_error::text FROM outbox_messages WHERE message_id = '{second}'");
    assert_eq!(
        database.query_text(&note).await.as_deref(),
        Some("discarded: typed by hand")
    );
    dead("discard", &["--id", second, "--reason", "again"]).assert_exit(1, &["0 rows discarded."]);
    polled
        .run_command("status", &[])
        .assert_exit(0, &["pending         0 rows", "dead            0 rows"]);
    assert_eq!(outboxd.stop().await, 0);
    polled
        .run_command("status", &[])
        .assert_exit(0, &["published by    none"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn id_that_two_tables_have_is_discarded_only_with_its_table() {
    let database = database().await;
    let ids = insert_rows(&database, &[("claims", "a")]).await;
    let copy = "CREATE TABLE other (LIKE outbox_messages INCLUDING ALL);
        INSERT INTO other OVERRIDING SYSTEM VALUE SELECT * FROM outbox_messages";
    database.execute(copy).await;
    let polled = setup(&database, "(outbox_messages|other)");

    let arguments = ["--id", &ids[0], "--reason", "test"];
    let discard = polled.run_subcommand(&["dead", "discard"], &arguments);
    discard.assert_exit(1, &[]);
    assert!(discard.stderr.contains("outboxd skip"), "{discard}");

    let arguments = [&arguments[..], &["--table", "public.other"]].concat();
    polled.run_command("skip", &arguments).assert_exit(0, &[]);
    let pending = "SELECT string_agg(name, ' ') FROM (
        SELECT 'other' FROM other WHERE processed_on_utc IS NULL UNION ALL
        SELECT 'own' FROM outbox_messages WHERE processed_on_utc IS NULL) AS rows (name)";
    assert_eq!(database.query_text(pending).await.as_deref(), Some("own"));
}

#[tokio::test(flavor = "multi_thread")]
async fn peek_shows_pending_rows_as_records_without_side_effects() {
    let database = database().await;
    let polled = default_setup(&database);
    polled.run_command("peek", &[]).assert_exit(0, &[]);
    let ids = insert_rows(
        &database,
        &[("claims", "a"), ("no topic", "b"), ("claims", "c")],
    )
    .await;
    let output = polled.run_command("peek", &["-n", "2"]);
    output.assert_exit(
        0,
        &[
            "1. outbox.event.claims",
            "key     a",
            &ids[0],
            "2. cannot be sent",
        ],
    );
    assert!(!output.stdout.contains(&ids[2]), "{output}");
    wait_for_unprocessed_rows(&database, 3).await;
    let rest = polled.run_command("peek", &["--json"]);
    let last = rest.stdout.lines().last().unwrap_or_default();
    let record: serde_json::Value = serde_json::from_str(last).expect("JSON");
    assert_eq!(record["key"], "c");
}

#[tokio::test(flavor = "multi_thread")]
async fn command_for_other_source_mode_suggests_equivalent() {
    let database = database().await;
    let polled = default_setup(&database);
    let output = polled.run_command("skip", &["--lsn", "0/1", "--id", "x", "--reason", "y"]);
    assert!(
        output.code == 2 && output.stderr.contains("outboxd dead discard"),
        "{output}"
    );
    let output = Setup::new(&database).run_subcommand(&["dead", "list"], &[]);
    assert!(
        output.code == 2 && output.stderr.contains("outboxd skip"),
        "{output}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_resends_delivered_rows_in_order() {
    let database = database().await;
    let polled = default_setup(&database);
    let kind = format!("{}-claims", database.name);
    let rows = [(kind.as_str(), "a"), (&kind, "b"), (&kind, "a")];
    let ids = insert_rows(&database, &rows).await;
    let mut outboxd = polled.spawn();
    wait_for_unprocessed_rows(&database, 0).await;
    assert_eq!(outboxd.stop().await, 0);
    polled
        .run_command("replay", &["--aggregate", "a"])
        .assert_exit(0, &["2 events would be sent again"]);
    polled
        .run_command("replay", &["--all", "--apply"])
        .assert_exit(0, &["3 events sent again"]);
    let topic = format!("outbox.event.{kind}");
    let sent = topic::read_all(&database.services.kafka, &topic);
    let sent: Vec<String> = sent.iter().map(topic::Record::id).collect();
    assert_eq!(sent, [ids.clone(), ids].concat());
}

/// A processed row that is not in any topic is missing. An unprocessed row is pending.
#[tokio::test(flavor = "multi_thread")]
async fn audit_reports_rows_marked_but_not_sent() {
    let database = database().await;
    let polled = default_setup(&database);
    let kind = format!("{}-claims", database.name);
    insert_rows(&database, &[(kind.as_str(), "a"), (&kind, "b")]).await;
    let mut outboxd = polled.spawn();
    wait_for_unprocessed_rows(&database, 0).await;
    assert_eq!(outboxd.stop().await, 0);
    let missing = insert_rows(&database, &[(kind.as_str(), "a")]).await;
    database
        .execute(
            "UPDATE outbox_messages SET processed_on_utc = now() WHERE processed_on_utc IS NULL",
        )
        .await;
    insert_rows(&database, &[(kind.as_str(), "b")]).await;
    polled
        .run_command("audit", &["--all", "--send"])
        .assert_exit(
            0,
            &[
                "delivered      2",
                "pending        1",
                "missing        1",
                &missing[0],
                "1 event sent",
            ],
        );
    polled
        .run_command("audit", &["--all"])
        .assert_exit(0, &["delivered      3", "missing        0"]);
    let mark_dead = "UPDATE outbox_messages SET attempts = 99 WHERE processed_on_utc IS NULL RETURNING message_id::text";
    let dead = database.query_text(mark_dead).await.expect("an id");
    polled
        .run_command("audit", &["--all"])
        .assert_exit(1, &["pending        0", "dead           1"]);
    polled
        .run_command("audit", &["--aggregate", "a"])
        .assert_exit(0, &[]);
    polled
        .run_command("find", &[&dead])
        .assert_exit(1, &["was rejected too many times"]);
}

/// Runs a script as an administrator would.
fn psql(database: &TestDatabase, script: &str) {
    let mut psql = Command::new("psql")
        .args(["-X", "-q", "-v", "ON_ERROR_STOP=1", "-v", "password=pw"])
        .args(["-h", "localhost", "-U", "postgres", "-d", &database.name])
        .args(["-p", &database.services.pg_port.to_string()])
        .env("PGPASSWORD", "postgres")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("psql runs");
    let mut input = psql.stdin.take().expect("a pipe");
    input
        .write_all(script.as_bytes())
        .expect("stdin is writable");
    drop(input);
    assert!(psql.wait().expect("psql exits").success(), "{script}");
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_creates_table_role_and_trigger() {
    let database = TestDatabase::empty(Services::shared()).await;
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    let mut polled = default_setup(&database);
    polled.set("database.user", &role);
    polled.set("database.password", "pw");
    let url = format!(
        "postgres://postgres:postgres@localhost:{}",
        database.services.pg_port
    );
    psql(
        &database,
        &polled.run_command("setup", &["--as", &url]).stdout,
    );
    polled.run_command("check", &[]).assert_exit(
        0,
        &[
            "notifies outboxd of new rows immediately",
            "errors: 0, waiting: 0, warnings: 0",
        ],
    );
    let again = polled.run_command("setup", &["--as", &url, "--apply"]);
    assert!(
        again.code == 0 && !again.stdout.contains("done:"),
        "{again}"
    );
    database
        .execute("ALTER TABLE outbox_messages DROP processed_on_utc, DROP attempts")
        .await;
    polled
        .run_command("setup", &["--as", &url, "--apply"])
        .assert_exit(
            0,
            &[
                "done: the polling columns",
                "done: the pending-row index",
                "done: the privileges",
            ],
        );
    polled
        .run_command("check", &[])
        .assert_exit(0, &["warnings: 0"]);
    // Without the trigger, the row would not be seen until the next poll, a day later.
    polled.set("outboxd.poll.interval.ms", "86400000");
    let mut outboxd = polled.spawn();
    outboxd.wait_for_ready_status(200).await;
    insert_rows(&database, &[("claims", "a")]).await;
    wait_for_unprocessed_rows(&database, 0).await;
    assert_eq!(outboxd.stop().await, 0);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_migrates_from_wal_to_polling_without_event_loss() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let wal = Setup::new(&database);
    let mut relay = wal.start().await;
    let mut ids = vec![database.insert_event("CLM-1", "{}").await];
    let mut polled = Setup::new(&database);
    polled.set("outboxd.source.mode", "poll");
    polled.set("outboxd.poll.interval.ms", "100");
    let script = polled.run_command("setup", &[]);
    script.assert_exit(0, &["To switch from the WAL to polling", "DEFAULT now()"]);
    psql(&database, &script.stdout);
    ids.push(database.insert_event("CLM-1", "{}").await);
    database.wait_until_confirmed().await;
    assert_eq!(relay.stop().await, 0);
    ids.push(database.insert_event("CLM-1", "{}").await);
    polled
        .run_command("check", &[])
        .assert_exit(0, &["errors: 0", "2 pending rows"]);
    let mut outboxd = polled.spawn();
    eventually("rows are marked", async || {
        let pending = "SELECT count(*)::text FROM outbox WHERE processed_on_utc IS NULL";
        (database.query_text(pending).await.as_deref() == Some("0")).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    let topic = format!("{}.claim.events", database.name);
    let sent = topic::read_all(&database.services.kafka, &topic);
    let sent: Vec<String> = sent.iter().map(topic::Record::id).collect();
    let expected = [ids[0], ids[1], ids[1], ids[2]].map(|id| id.to_string());
    assert_eq!(sent, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn row_with_null_processed_flag_is_pending() {
    let database = TestDatabase::empty(Services::shared()).await;
    database
        .execute(
            "CREATE TABLE events (id bigserial PRIMARY KEY, type text, payload text, published boolean);
             INSERT INTO events (type, payload, published) VALUES ('a', '{}', NULL), ('a', '{}', false), ('a', '{}', true)",
        )
        .await;
    let polled = setup(&database, "events");
    assert_suggested_sql_fixes(
        &database,
        &polled,
        "SELECT",
        "has no partial index on pending rows",
    )
    .await;
    polled
        .run_command("status", &[])
        .assert_exit(1, &["pending         2 rows"]);
    let mut outboxd = polled.spawn();
    eventually("both rows are marked", async || {
        let marked = database.query_text("SELECT count(*)::text FROM events WHERE published");
        (marked.await.as_deref() == Some("3")).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn find_shows_a_pending_row_while_the_broker_is_away() {
    let outbox = PolledOutbox::with_claims(Services::shared()).await;
    let id = outbox.write_claim("claim-1", "submitted").await;
    let mut setup = default_setup(&outbox.database);
    setup.set_kafka_address(&format!("127.0.0.1:{}", free_port()));

    let output = setup.run_command("find", &[&id, "--since", "1 hour ago", "--json"]);
    assert!(output.stdout.contains(r#""state":"pending""#), "{output}");
    assert!(output.stderr.contains("could not be asked"), "{output}");
}
