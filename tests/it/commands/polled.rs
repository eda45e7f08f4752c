//! What the commands do for outbox tables that are polled (`outboxd.source.mode=poll`).

use std::io::Write;
use std::process::{Command, Stdio};

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::polled::Polled;
use crate::support::services::Services;
use crate::support::topic;

async fn database() -> TestDatabase {
    Polled::claims(Services::shared()).await.database
}

/// A connector that polls this table.
fn setup(database: &TestDatabase, table: &str) -> Setup {
    let mut setup = Setup::bare(database);
    setup.set("outboxd.source.mode", "poll");
    setup.set("table.include.list", &format!("public.{table}"));
    setup.set("topic.prefix", &database.name);
    setup
}

fn polls(database: &TestDatabase) -> Setup {
    setup(database, "outbox_messages")
}

/// Spoils the table, and runs what `check` prints below the finding, until nothing is left of it.
async fn mends(database: &TestDatabase, setup: &Setup, spoil: &str, says: &str) {
    database.execute(spoil).await;
    let said = setup.tell("check", &[]);
    let mut paragraphs = said.output.split("\n\n");
    let finding = paragraphs.find(|it| it.contains(says));
    let finding = finding.unwrap_or_else(|| panic!("{says} is missing after {spoil}: {said}"));
    let statements: Vec<&str> = finding.lines().skip(1).map(str::trim).collect();
    // One by one: an index that is made beside writers takes no other statement with it.
    let statements = statements.join("\n");
    match statements.contains("BEGIN") {
        true => database.execute(&statements).await,
        false => {
            for statement in statements.split_inclusive('\n') {
                database.execute(statement).await;
            }
        }
    }
    let said = setup.tell("check", &[]);
    assert!(!said.output.contains(says), "{statements}\n{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_prints_what_mends_a_polled_table() {
    let database = database().await;
    let polled = polls(&database);
    polled.tell("check", &[]).expect(
        0,
        &[
            "ok: Table public.outbox_messages can be polled",
            "no rows wait",
            "errors: 0, to wait for: 0, warnings: 0",
        ],
    );
    for (spoil, says) in [
        ("DROP INDEX ix_outbox_pending", "No index"),
        (
            "ALTER TABLE outbox_messages ALTER id SET CACHE 20",
            "20 numbers at a time",
        ),
        (
            "ALTER TABLE outbox_messages DROP attempts, DROP last_error",
            "counts how often",
        ),
        (
            "ALTER TABLE outbox_messages DROP last_error",
            "only the log has it",
        ),
        (
            "ALTER TABLE outbox_messages DROP created_on_utc",
            "outbox_lag_seconds is 0",
        ),
        (
            "ALTER TABLE outbox_messages DROP processed_on_utc",
            "which rows are delivered",
        ),
        (
            "ALTER TABLE outbox_messages DROP CONSTRAINT outbox_messages_pkey",
            "no unique index of its own",
        ),
        ("ALTER TABLE outbox_messages DROP id", "no integer column"),
    ] {
        mends(&database, &polled, spoil, says).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn run_refuses_a_polled_table_with_the_words_of_check() {
    let database = database().await;
    database
        .execute("CREATE TABLE bare (id uuid PRIMARY KEY, type text, payload text)")
        .await;
    for (table, says) in [
        ("nowhere", &["No table of database"][..]),
        ("bare", &["no integer column", "which rows are delivered"]),
    ] {
        let setup = setup(&database, table);
        let said = setup.tell("check", &[]);
        said.expect(3, says);
        let (code, log) = setup.fails();
        assert_eq!(code, 3, "{log}");
        for words in says {
            let line = said.output.lines().find(|line| line.contains(words));
            let sentence = line.unwrap().trim_start_matches("error: ");
            let sentence = sentence.trim_end_matches('.');
            assert!(log.contains(sentence), "{sentence}: {log}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_is_told_the_rights_it_lacks_and_polls_with_them() {
    let database = database().await;
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    database
        .execute(&format!(
            "CREATE ROLE {role} LOGIN PASSWORD 'pw'; REVOKE USAGE ON SCHEMA public FROM PUBLIC;
             ALTER TABLE outbox_messages ENABLE ROW LEVEL SECURITY"
        ))
        .await;
    let mut polled = polls(&database);
    polled.set("database.user", &role);
    polled.set("database.password", "pw");
    let said = polled.tell("check", &[]);
    let quoted = format!("\"{role}\"");
    said.expect(
        3,
        &[
            &format!("GRANT USAGE ON SCHEMA \"public\" TO {quoted};"),
            &format!(
                "GRANT SELECT, UPDATE (\"processed_on_utc\", \"attempts\", \"last_error\"), DELETE ON \"public\".\"outbox_messages\" TO {quoted};"
            ),
            &format!("ALTER ROLE {quoted} BYPASSRLS;"),
        ],
    );
    let remedies = said.output.lines().filter(|line| line.starts_with("    "));
    for remedy in remedies.filter(|line| line.contains(&role)) {
        database.execute(remedy).await;
    }
    polled.tell("check", &[]).expect(0, &["errors: 0"]);
    database
        .execute("INSERT INTO outbox_messages (message_id, type, payload) VALUES (gen_random_uuid(), 'claims', '{}')")
        .await;
    let mut outboxd = polled.spawn();
    eventually("the row is marked", async || {
        let marked = database.ask("SELECT max(processed_on_utc)::text FROM outbox_messages");
        marked.await
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

/// Writes rows; those of the type `no topic` can go to no topic, so they are refused.
async fn write(database: &TestDatabase, rows: &[(&str, &str)]) -> Vec<String> {
    let mut ids = Vec::new();
    for (kind, key) in rows {
        let sql = format!(
            "INSERT INTO outbox_messages (message_id, type, payload, partition_key) VALUES (gen_random_uuid(), '{kind}', '{{\"secret\": 1}}', '{key}')
             RETURNING message_id::text"
        );
        ids.extend(database.ask(&sql).await);
    }
    ids
}

async fn all_marked_but(database: &TestDatabase, rows: i64) {
    eventually("rows are marked", async || {
        let sql = "SELECT count(*)::text FROM outbox_messages WHERE processed_on_utc IS NULL";
        (database.ask(sql).await == Some(rows.to_string())).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_rows_are_listed_tried_again_and_discarded() {
    let database = database().await;
    let mut polled = polls(&database);
    polled.set("outboxd.poll.max.attempts", "1");
    let dead = |order: &str, more: &[&str]| polled.order(&["dead", order], more);
    dead("list", &[]).expect(0, &[]);
    let mut outboxd = polled.spawn();
    let ids = write(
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
    all_marked_but(&database, 4).await;
    let is_dead = async || {
        let dead = database.ask("SELECT count(*)::text FROM outbox_messages WHERE attempts = 1");
        (dead.await.as_deref() == Some("2")).then_some(())
    };
    eventually("both are dead", is_dead).await;
    let listed = dead("list", &[]);
    listed.expect(0, &[first, second, "key      a", "refused  1 times"]);
    assert!(!listed.output.contains("secret"), "{listed}");
    polled.tell("status", &[]).expect(
        1,
        &[
            "dead            2 rows",
            "published by    outboxd (server process",
        ],
    );
    polled
        .tell("check", &[])
        .expect(0, &["Dead rows in table public.outbox_messages: 2."]);
    // Mended, and tried again: the running process sees it, and what waited for the key goes on.
    database
        .execute(&format!(
            "UPDATE outbox_messages SET type = 'claims' WHERE message_id = '{first}'"
        ))
        .await;
    dead("retry", &["--id", &first.to_uppercase()]).expect(0, &["1 row is tried again."]);
    all_marked_but(&database, 2).await;
    dead("discard", &["--all", "--reason", "typed by hand"]).expect(0, &["1 row is discarded."]);
    all_marked_but(&database, 0).await;
    let note =
        format!("SELECT last_error::text FROM outbox_messages WHERE message_id = '{second}'");
    assert_eq!(
        database.ask(&note).await.as_deref(),
        Some("discarded: typed by hand")
    );
    dead("discard", &["--id", second, "--reason", "again"]).expect(1, &["0 rows are discarded."]);
    polled
        .tell("status", &[])
        .expect(0, &["still to send   0 rows", "dead            0 rows"]);
    assert_eq!(outboxd.stop().await, 0);
    polled
        .tell("status", &[])
        .expect(0, &["published by    nobody"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn peek_shows_the_next_rows_as_records_and_changes_nothing() {
    let database = database().await;
    let polled = polls(&database);
    polled.tell("peek", &[]).expect(0, &[]);
    let ids = write(
        &database,
        &[("claims", "a"), ("no topic", "b"), ("claims", "c")],
    )
    .await;
    let said = polled.tell("peek", &["-n", "2"]);
    said.expect(
        0,
        &[
            "1. outbox.event.claims",
            "key     a",
            &ids[0],
            "2. cannot be sent",
        ],
    );
    assert!(!said.output.contains(&ids[2]), "{said}");
    all_marked_but(&database, 3).await;
    let rest = polled.tell("peek", &["--json"]);
    let last = rest.output.lines().last().unwrap_or_default();
    let record: serde_json::Value = serde_json::from_str(last).expect("JSON");
    assert_eq!(record["key"], "c");
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_for_the_log_name_the_one_that_is_meant() {
    let database = database().await;
    let polled = polls(&database);
    for (command, arguments, meant) in [
        (
            "skip",
            &["--lsn", "0/1", "--id", "x", "--reason", "y"][..],
            "outboxd dead discard",
        ),
        ("adopt", &[], "outboxd setup"),
    ] {
        let said = polled.tell(command, arguments);
        assert!(said.code == 2 && said.error.contains(meant), "{said}");
    }
    let said = Setup::of(&database).order(&["dead", "list"], &[]);
    assert!(
        said.code == 2 && said.error.contains("outboxd skip"),
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_sends_delivered_rows_again_in_their_order() {
    let database = database().await;
    let polled = polls(&database);
    let kind = format!("{}-claims", database.name);
    let rows = [(kind.as_str(), "a"), (&kind, "b"), (&kind, "a")];
    let ids = write(&database, &rows).await;
    let mut outboxd = polled.spawn();
    all_marked_but(&database, 0).await;
    assert_eq!(outboxd.stop().await, 0);
    polled
        .tell("replay", &["--aggregate", "a"])
        .expect(0, &["2 events would be sent again"]);
    polled
        .tell("replay", &["--since", "yesterday", "--apply"])
        .expect(0, &["3 events sent again"]);
    let topic = format!("outbox.event.{kind}");
    let sent = topic::read_all(&database.services.kafka, &topic);
    let sent: Vec<String> = sent.iter().map(topic::Record::id).collect();
    assert_eq!(sent, [ids.clone(), ids].concat());
}

/// A row that is marked and in no topic is missing, and one that is not marked waits.
#[tokio::test(flavor = "multi_thread")]
async fn audit_tells_what_is_marked_and_was_not_sent() {
    let database = database().await;
    let polled = polls(&database);
    let kind = format!("{}-claims", database.name);
    write(&database, &[(kind.as_str(), "a"), (&kind, "b")]).await;
    let mut outboxd = polled.spawn();
    all_marked_but(&database, 0).await;
    assert_eq!(outboxd.stop().await, 0);
    let missing = write(&database, &[(kind.as_str(), "a")]).await;
    database
        .execute(
            "UPDATE outbox_messages SET processed_on_utc = now() WHERE processed_on_utc IS NULL",
        )
        .await;
    write(&database, &[(kind.as_str(), "b")]).await;
    polled.tell("audit", &["--all", "--send"]).expect(
        0,
        &[
            "delivered      2",
            "waiting        1",
            "missing        1",
            &missing[0],
            "1 event sent",
        ],
    );
    polled
        .tell("audit", &["--all"])
        .expect(0, &["delivered      3", "missing        0"]);
    let bury = "UPDATE outbox_messages SET attempts = 99 WHERE processed_on_utc IS NULL RETURNING message_id::text";
    let dead = database.ask(bury).await.expect("an id");
    polled
        .tell("audit", &["--all"])
        .expect(1, &["waiting        0", "dead           1"]);
    polled.tell("audit", &["--aggregate", "a"]).expect(0, &[]);
    polled
        .tell("find", &[&dead])
        .expect(1, &["was refused too often"]);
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
    input.write_all(script.as_bytes()).expect("psql reads");
    drop(input);
    assert!(psql.wait().expect("psql ends").success(), "{script}");
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_makes_table_role_and_trigger() {
    let database = TestDatabase::empty(Services::shared()).await;
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    let mut polled = polls(&database);
    polled.set("database.user", &role);
    polled.set("database.password", "pw");
    let url = format!(
        "postgres://postgres:postgres@localhost:{}",
        database.services.pg_port
    );
    psql(&database, &polled.tell("setup", &["--as", &url]).output);
    polled.tell("check", &[]).expect(
        0,
        &[
            "A trigger tells of new rows",
            "errors: 0, to wait for: 0, warnings: 0",
        ],
    );
    let again = polled.tell("setup", &["--as", &url, "--apply"]);
    assert!(
        again.code == 0 && !again.output.contains("done:"),
        "{again}"
    );
    database
        .execute("ALTER TABLE outbox_messages DROP processed_on_utc, DROP attempts")
        .await;
    polled.tell("setup", &["--as", &url, "--apply"]).expect(
        0,
        &["done: the columns", "done: the index", "done: the rights"],
    );
    polled.tell("check", &[]).expect(0, &["warnings: 0"]);
    // Without the trigger it would be seen much later.
    polled.set("outboxd.poll.interval.ms", "86400000");
    let mut outboxd = polled.spawn();
    outboxd.ready_becomes(200).await;
    write(&database, &[("claims", "a")]).await;
    all_marked_but(&database, 0).await;
    assert_eq!(outboxd.stop().await, 0);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_takes_a_table_from_the_log_to_polling_without_losing_an_event() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let log = Setup::of(&database);
    let mut relay = log.start().await;
    let mut ids = vec![database.event("CLM-1", "{}").await];
    let mut polled = Setup::of(&database);
    polled.set("outboxd.source.mode", "poll");
    polled.set("outboxd.poll.interval.ms", "100");
    let script = polled.tell("setup", &[]);
    script.expect(0, &["From the log to polling", "DEFAULT now()"]);
    psql(&database, &script.output);
    ids.push(database.event("CLM-1", "{}").await);
    database.all_confirmed().await;
    assert_eq!(relay.stop().await, 0);
    ids.push(database.event("CLM-1", "{}").await);
    polled
        .tell("check", &[])
        .expect(0, &["errors: 0", "2 rows wait"]);
    let mut outboxd = polled.spawn();
    eventually("rows are marked", async || {
        let waiting = "SELECT count(*)::text FROM outbox WHERE processed_on_utc IS NULL";
        (database.ask(waiting).await.as_deref() == Some("0")).then_some(())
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
async fn a_flag_that_was_never_set_says_that_a_row_waits() {
    let database = TestDatabase::empty(Services::shared()).await;
    database
        .execute(
            "CREATE TABLE events (id bigserial PRIMARY KEY, type text, payload text, published boolean);
             INSERT INTO events (type, payload, published) VALUES ('a', '{}', NULL), ('a', '{}', false), ('a', '{}', true)",
        )
        .await;
    let polled = setup(&database, "events");
    mends(&database, &polled, "SELECT", "No index").await;
    polled
        .tell("status", &[])
        .expect(0, &["still to send   2 rows"]);
    let mut outboxd = polled.spawn();
    eventually("both are marked", async || {
        let marked = database.ask("SELECT count(*)::text FROM events WHERE published");
        (marked.await.as_deref() == Some("3")).then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
}
