//! `init` asks or refuses instead of guessing, and reads its evidence from a real catalog.

use super::NewUser;
use crate::support::database::TestDatabase;
use crate::support::outboxd::CommandOutput;
use crate::support::services::Services;
use crate::support::{eventually, topic};

pub(super) async fn database_with(sql: &str) -> TestDatabase {
    let database = TestDatabase::empty(Services::shared()).await;
    database.execute(sql).await;
    database
}

#[track_caller]
pub(super) fn assert_lines(user: &NewUser<'_>, lines: &[&str]) {
    let text = std::fs::read_to_string(user.file()).expect("the file");
    for line in lines {
        assert!(
            text.lines().any(|written| written == *line),
            "{line} is not in\n{text}"
        );
    }
}

/// Runs outboxd until the query returns true, and returns the records.
pub(super) async fn run_until(user: &NewUser<'_>, query: &str) -> String {
    let mut outboxd = user.printing_setup().spawn();
    let query = format!("SELECT ({query})::text");
    eventually(&query, async || {
        user.database
            .query_text(&query)
            .await
            .filter(|result| result == "true")
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    outboxd.stdout()
}

const ONLY_PENDING: &str =
    "CREATE TABLE outbox (id serial PRIMARY KEY, payload text, status text NOT NULL);
    INSERT INTO outbox (payload, status) VALUES ('{}', 'NEW')";

#[tokio::test(flavor = "multi_thread")]
async fn open_line_stops_run_until_it_is_set() {
    let database = database_with(ONLY_PENDING).await;
    let user = NewUser::new(&database);
    let init = user.init_with("");
    assert_eq!(init.code, 3, "{init}");
    let (code, log) = user.printing_setup().run_until_exit();
    assert!(
        code == 2 && log.contains("outboxd.poll.on.delivered"),
        "{log}"
    );
    user.answer(&init, "outboxd.poll.on.delivered=status = 'OUT'");
    let records = run_until(&user, "SELECT status = 'OUT' FROM outbox").await;
    assert_eq!(records.lines().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn question_is_asked_on_a_terminal() {
    let database = database_with(ONLY_PENDING).await;
    let user = NewUser::new(&database);
    // With a topic on the broker, init also asks whether it may read records.
    topic::create(&database.services.kafka, &database.name, 1).await;
    let init = user.init_on_terminal("", &["status = 'OUT'", "no", "", ""]);
    init.assert_exit(0, &["No value of status", "Which key", "First message:"]);
    assert_lines(&user, &["outboxd.poll.on.delivered=status = 'OUT'"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_deleted_only_with_the_flag() {
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload text);
         INSERT INTO outbox (payload) VALUES ('first')",
    )
    .await;
    let count_rows = async || {
        database
            .query_text("SELECT count(*)::text FROM outbox")
            .await
    };
    let user = NewUser::new(&database);
    user.init_with("")
        .assert_exit(0, &["reads the WAL", "--delete-delivered"]);
    let to_stdout = ["--set", "outboxd.sink.type=stdout"];
    let mut outboxd = user.setup().spawn_command("run", &to_stdout);
    outboxd.wait_for_ready_status(200).await;
    database
        .execute("INSERT INTO outbox (payload) VALUES ('second')")
        .await;
    eventually("the event is delivered", async || {
        outboxd.stdout().contains("value=second").then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(count_rows().await.as_deref(), Some("2"));

    let assert_refused = |arguments| {
        let init = user.init_with(arguments);
        assert!(
            init.code == 2 && init.stderr.contains("--delete-delivered") && !user.file().exists(),
            "{init}"
        );
    };
    assert_refused("--mode poll");
    assert_refused("--mode log --delete-delivered");
    database
        .execute("ALTER TABLE outbox ADD available_at timestamptz")
        .await;
    assert_refused("");

    user.init_with("--delete-delivered").assert_exit(0, &[]);
    let outboxd = user.printing_setup().spawn();
    eventually("the rows are deleted", async || {
        (count_rows().await? == "0").then_some(())
    })
    .await;
    let printed = outboxd.stdout();
    assert!(
        printed.contains("value=first") && printed.contains("value=second"),
        "{printed}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn log_mode_sends_pending_rows_but_no_history() {
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload text, sent_at timestamptz);
         INSERT INTO outbox (payload, sent_at) VALUES ('history', now()), ('waiting', NULL)",
    )
    .await;
    let user = NewUser::new(&database);
    user.init_with("--mode log")
        .assert_exit(0, &["Rows are not marked"]);
    let outboxd = user
        .setup()
        .spawn_command("run", &["--set", "outboxd.sink.type=stdout"]);
    outboxd.wait_for_log("1 row sent and acknowledged").await;
    assert!(
        outboxd.stdout().contains("value=waiting"),
        "{}",
        outboxd.stdout()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn log_mode_asks_if_it_cannot_tell_history_from_pending_rows() {
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload text, status text);
         INSERT INTO outbox (payload, status) VALUES ('{}', 'X'), ('{}', 'Z')",
    )
    .await;
    let user = NewUser::new(&database);
    let init = user.init_with("--mode log");
    assert_eq!(init.code, 3, "{init}");
    user.answer(&init, "snapshot.mode=no_data");
    user.setup()
        .run_command("setup", &["--apply"])
        .assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn enums_checks_and_indexes_describe_an_empty_table() {
    let database = database_with(
        r#"CREATE TYPE "State" AS ENUM ('Pending', 'Sent', 'Failed');
           CREATE TABLE by_enum (id uuid, created_at timestamptz NOT NULL, payload text, "order" "State" NOT NULL,
               PRIMARY KEY (id, created_at)) PARTITION BY RANGE (created_at);
           CREATE TABLE by_check (id uuid PRIMARY KEY, payload text, tries int NOT NULL,
               status varchar(10) NOT NULL CHECK (status IN ('new', 'retry', 'done')));
           CREATE INDEX ON by_check (id) WHERE status IN ('new', 'retry') AND tries < 7"#,
    )
    .await;
    let user = NewUser::new(&database);
    user.init_with("--table by_enum")
        .assert_exit(0, &["No row is ready"]);
    assert_lines(
        &user,
        &[
            r#"outboxd.poll.pending="order" = 'Pending'"#,
            r#"outboxd.poll.on.delivered="order" = 'Sent'"#,
            "outboxd.poll.identity=id,created_at",
        ],
    );
    user.init_with("--table by_check").assert_exit(0, &[]);
    assert_lines(
        &user,
        &["outboxd.poll.pending=status IN ('new', 'retry') AND tries < 7"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rare_pending_rows_are_found_in_a_large_table() {
    let rows: usize = std::env::var("OUTBOXD_TEST_INIT_ROWS")
        .map_or(12_000, |rows| rows.parse().expect("a number"));
    let database = database_with(&format!(
        "CREATE TABLE outbox (id bigserial PRIMARY KEY, payload text, status text NOT NULL);
         INSERT INTO outbox (payload, status)
         SELECT repeat('x', 100), CASE n WHEN 5000 THEN 'FAILED' WHEN {rows} THEN 'NEW' ELSE 'SENT' END
         FROM generate_series(1, {rows}) AS n"
    ))
    .await;
    let user = NewUser::new(&database);
    let started = std::time::Instant::now();
    let init = user.init_with("");
    println!("init took {:?}\n{init}", started.elapsed());
    init.assert_exit(0, &["10000 or more"]);
    assert_lines(&user, &["outboxd.poll.pending=status = 'NEW'"]);
    let text = std::fs::read_to_string(user.file()).expect("the file");
    assert!(text.contains("'FAILED'"), "{text}");
    assert!(!init.stdout.contains("too large to search"), "{init}");
}

#[tokio::test(flavor = "multi_thread")]
async fn search_for_rare_states_that_times_out_is_reported() {
    // The planner evaluates the constraint, which makes only the search outlast its timeout.
    let database = database_with(
        "CREATE TABLE outbox (id bigserial PRIMARY KEY, payload text, status text NOT NULL);
         INSERT INTO outbox (payload, status)
         SELECT repeat('x', 100), CASE n WHEN 5000 THEN 'FAILED' WHEN 12000 THEN 'NEW' ELSE 'SENT' END
         FROM generate_series(1, 12000) AS n;
         CREATE FUNCTION delay_search() RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
             IF current_setting('statement_timeout') = '2s' THEN PERFORM pg_sleep(60); END IF;
             RETURN true;
         END $$;
         ALTER TABLE outbox ADD CHECK (delay_search());
         DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET constraint_exclusion = on', current_database()); END $$",
    )
    .await;
    let user = NewUser::new(&database);
    let init = CommandOutput::from_output(user.run_in_shell(&user.init_command()));
    assert!(init.stdout.contains("too large to search"), "{init}");
    assert_lines(&user, &["outboxd.poll.pending=status = 'NEW'"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn file_for_the_log_names_the_zone_of_times_that_override_their_default() {
    let database = database_with(
        "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET TimeZone = ''Asia/Tokyo''', current_database()); END $$;
         CREATE TABLE outbox (id serial PRIMARY KEY, payload text, created_at timestamp DEFAULT now());
         INSERT INTO outbox (payload, created_at) VALUES ('{}', now() AT TIME ZONE 'UTC')",
    )
    .await;
    let user = NewUser::new(&database);

    let init = user.init_with("");
    assert!(init.stdout.contains("reads the WAL"), "{init}");
    assert_lines(&user, &["outboxd.poll.time.zone=UTC"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn local_times_epochs_and_unusual_values_are_written_as_found() {
    let database = database_with(
        r#"DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET TimeZone = ''Asia/Tokyo''', current_database()); END $$;
           SET TimeZone = 'Asia/Tokyo';
           CREATE TABLE outbox (id serial PRIMARY KEY, payload text, status text NOT NULL, sent_at bigint,
               created_at timestamp DEFAULT now(), available_at timestamp DEFAULT now(), locked_at timestamp);
           INSERT INTO outbox (payload, status, sent_at) VALUES ('old', 'sent é ${env:HOME}', 1700000000000), ('due', 'it''s new\', NULL);
           INSERT INTO outbox (payload, status, locked_at) VALUES ('leased', 'it''s new\', now() + interval '4 minutes')"#,
    )
    .await;
    let user = NewUser::new(&database);
    user.init_with("").assert_exit(
        0,
        &[
            "pending          1",
            "not yet due      1",
            "delivered        1",
        ],
    );
    let marked = "SELECT status = 'sent é ${env:HOME}' AND sent_at / 1000 BETWEEN extract(epoch FROM created_at::timestamptz) - 1 AND extract(epoch FROM now())
                  FROM outbox WHERE payload = 'due'";
    let records = run_until(&user, marked).await;
    assert!(
        records.lines().count() == 1 && records.contains("value=due"),
        "{records}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn inferred_dead_rows_are_told_from_abandoned_ones() {
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload text, topic text NOT NULL DEFAULT 'orders',
             status text NOT NULL, retries int, last_error text);
         INSERT INTO outbox (payload, status, retries, last_error)
         VALUES ('a', 'SENT', NULL, NULL), ('b', 'FAILED', 5, 'timeout')",
    )
    .await;
    database
        .execute("ALTER TABLE outbox ALTER status SET DEFAULT 'NEW'")
        .await;
    let user = NewUser::new(&database);
    user.init_with("").assert_exit(0, &["ignored          1"]);
    database
        .execute("INSERT INTO outbox (payload, topic) VALUES ('c', 'not a topic')")
        .await;
    let mut setup = user.printing_setup();
    setup
        .arguments
        .extend(["--set", "outboxd.poll.max.attempts=2"].map(str::to_owned));
    let mut outboxd = setup.spawn();
    let state = "SELECT string_agg(concat(status, retries), ' ' ORDER BY id) FROM outbox";
    eventually("the row is dead", async || {
        database
            .query_text(state)
            .await
            .filter(|state| state == "SENT FAILED5 FAILED2")
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    setup
        .run_subcommand(&["dead", "retry"], &["--all"])
        .assert_exit(0, &[]);
    assert_eq!(
        database.query_text(state).await.as_deref(),
        Some("SENT FAILED5 NEW0")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn role_without_privileges_gets_a_file_and_the_grants() {
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload text, sent_at timestamptz)",
    )
    .await;
    let role = &database.name;
    database
        .execute(&format!("CREATE ROLE {role} LOGIN PASSWORD 'postgres'"))
        .await;
    let user = NewUser::new(&database);
    let command = user
        .init_command()
        .replace("//postgres:", &format!("//{role}:"));
    let init = CommandOutput::from_output(user.run_in_shell(&command));
    init.assert_exit(3, &["No rows could be read"]);
    let grants = init
        .stdout
        .lines()
        .filter(|line| line.trim_start().starts_with("GRANT"));
    database.execute(&grants.collect::<String>()).await;
    database
        .execute("INSERT INTO outbox (payload) VALUES ('{}')")
        .await;
    let records = run_until(&user, "SELECT sent_at IS NOT NULL FROM outbox").await;
    assert_eq!(records.lines().count(), 1);
}
