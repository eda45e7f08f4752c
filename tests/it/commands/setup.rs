//! `outboxd setup` prints or runs the SQL that a connector needs, and is idempotent.

mod privileges;

use std::io::Write;
use std::process::{Command, Stdio};

use crate::support::database::{TestDatabase, execute};
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::Services;
use crate::support::topic;

const PASSWORD: &str = "it's \"S3cr3t\"";

/// Returns the setup of a connector whose role does not exist yet, and the role name.
fn setup_with_new_role(database: &TestDatabase) -> (Setup, String) {
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    let mut setup = Setup::new(database);
    setup.set("database.user", &role);
    setup.set("database.password", PASSWORD);
    (setup, role)
}

fn superuser_url(database: &TestDatabase) -> String {
    format!(
        "postgres://postgres:postgres@localhost:{}",
        database.services.pg_port
    )
}

/// Runs a script through `psql`, as an administrator would.
fn psql(database: &TestDatabase, script: &str) {
    let output = run_psql(database, script);
    assert!(
        output.status.success(),
        "{}\n{script}",
        String::from_utf8_lossy(&output.stderr)
    );
}

fn run_psql(database: &TestDatabase, script: &str) -> std::process::Output {
    let mut psql = Command::new("psql")
        .args([
            "-X",
            "-q",
            "-v",
            "ON_ERROR_STOP=1",
            "-h",
            "localhost",
            "-U",
            "postgres",
        ])
        .args([
            "-d",
            &database.name,
            "-p",
            &database.services.pg_port.to_string(),
        ])
        .args(["-v", &format!("password={PASSWORD}")])
        .env("PGPASSWORD", "postgres")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("psql runs");
    let mut input = psql.stdin.take().unwrap();
    input.write_all(script.as_bytes()).unwrap();
    drop(input);
    psql.wait_with_output().unwrap()
}

/// Asserts that `check` passes and that an event is delivered.
async fn assert_delivers(database: &TestDatabase, setup: &Setup) {
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["errors: 0, waiting: 0"]);
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 1);
}

async fn publication_owner(database: &TestDatabase) -> String {
    let owner =
        "SELECT pubowner::regrole::text FROM pg_publication WHERE pubname = current_database()";
    database.query_text(owner).await.expect("a publication")
}

/// Creates the connector's role and an administrator like those of managed services, who owns the
/// database and the outbox but is not a superuser. Returns the administrator's name and URL.
async fn create_managed_roles(database: &TestDatabase, role: &str) -> (String, String) {
    let (name, admin) = (&database.name, format!("{role}_admin"));
    database
        .execute(&format!(
            "CREATE ROLE {admin} LOGIN CREATEROLE REPLICATION PASSWORD 'admin';
             ALTER DATABASE {name} OWNER TO {admin};
             ALTER TABLE outbox OWNER TO {admin};
             SET ROLE {admin}; CREATE ROLE {role} LOGIN; RESET ROLE;
             ALTER ROLE {role} REPLICATION"
        ))
        .await;
    let url = format!(
        "postgres://{admin}:admin@localhost:{}",
        database.services.pg_port
    );
    (admin, url)
}

async fn drop_managed_roles(database: &TestDatabase, role: &str, admin: &str) {
    drop_role(database, role).await;
    database
        .execute(&format!("REASSIGN OWNED BY {admin} TO postgres"))
        .await;
    drop_role(database, admin).await;
}

async fn drop_role(database: &TestDatabase, role: &str) {
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_script_creates_everything_and_contains_no_password() {
    let database = TestDatabase::empty(Services::shared()).await;
    let (setup, role) = setup_with_new_role(&database);
    let as_superuser = superuser_url(&database);
    let output = setup.run_command("setup", &["--as", &as_superuser]);
    output.assert_exit(
        0,
        &["CREATE TABLE", "PASSWORD :'password'", "CREATE PUBLICATION"],
    );
    assert!(!output.to_string().contains("S3cr3t"), "{output}");
    assert_eq!(
        database.slot_column("slot_name").await,
        None,
        "printing the script creates nothing"
    );
    psql(&database, &output.stdout);
    assert_eq!(publication_owner(&database).await, role);
    assert_delivers(&database, &setup).await;

    // Run again as the connector's own role, which now exists. Nothing is left to do.
    let output = setup.run_command("setup", &[]);
    output.assert_exit(0, &["Already exists: table public.outbox"]);
    assert!(
        output
            .stdout
            .lines()
            .all(|line| line.is_empty() || line.starts_with("--")),
        "{output}"
    );
    drop_role(&database, &role).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_creates_missing_objects_and_reports_existing_ones() {
    let database = TestDatabase::empty(Services::shared()).await;
    let (setup, role) = setup_with_new_role(&database);
    let as_superuser = superuser_url(&database);
    let apply = || setup.run_command("setup", &["--apply", "--as", &as_superuser]);
    let output = apply();
    output.assert_exit(
        0,
        &[
            "done: table public.outbox",
            "done: role",
            "done: publication",
            "done: a store",
        ],
    );
    assert!(!output.stdout.contains("already exists"), "{output}");
    assert!(!output.to_string().contains("S3cr3t"), "{output}");
    assert_delivers(&database, &setup).await;
    let comment = database
        .query_text("SELECT obj_description(oid, 'pg_publication') FROM pg_publication")
        .await;
    let expected = format!("outboxd slot={}", database.name);
    assert_eq!(comment.unwrap().split("; ").next(), Some(expected.as_str()));

    let output = apply();
    output.assert_exit(
        0,
        &["already exists: replication slot", "already exists: role"],
    );
    assert!(!output.stdout.contains("done"), "{output}");

    // A slot that was in use is not silently recreated.
    database
        .execute(&format!(
            "SELECT pg_drop_replication_slot('{}')",
            database.name
        ))
        .await;
    let output = apply();
    assert_eq!(output.code, 3, "{output}");
    assert!(output.stderr.contains("was in use"), "{output}");
    setup
        .run_command("check", &[])
        .assert_exit(3, &["was in use", "--apply --resume"]);
    assert_eq!(database.slot_column("slot_name").await, None);
    drop_role(&database, &role).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn managed_administrator_creates_publication_for_the_role_and_leaves_no_privilege() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (mut setup, role) = setup_with_new_role(&database);
    let (admin, url) = create_managed_roles(&database, &role).await;
    let privileges = format!(
        "SELECT concat(has_database_privilege('{role}', current_database(), 'CREATE'), count(*))
         FROM pg_auth_members WHERE roleid = '{role}'::regrole"
    );
    let before = database.query_text(&privileges).await;
    let arguments = ["--apply", "--as", &url];
    let expected = [
        "done: publication",
        "done: a store",
        "done: the marker of slot",
    ];
    setup
        .run_command("setup", &arguments)
        .assert_exit(0, &expected);
    assert_eq!(publication_owner(&database).await, role);

    // The administrator can still add a table with `setup`.
    setup.set("table.include.list", "public.outbox,public.second");
    database
        .execute(&format!(
            "CREATE TABLE second (LIKE outbox INCLUDING ALL); ALTER TABLE second OWNER TO {admin}"
        ))
        .await;
    let expected = ["done: publication", "already exists: a store"];
    setup
        .run_command("setup", &arguments)
        .assert_exit(0, &expected);
    assert_eq!(database.query_text(&privileges).await, before);
    drop_managed_roles(&database, &role, &admin).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn first_script_is_short_and_harmless_when_repeated() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (setup, role) = setup_with_new_role(&database);
    let script = setup
        .run_command("setup", &["--as", &superuser_url(&database)])
        .stdout;
    let is_sql = |line: &&str| !line.is_empty() && !line.starts_with("--");
    assert!(script.lines().filter(is_sql).count() <= 40, "{script}");

    psql(&database, &script);
    assert_eq!(publication_owner(&database).await, role);
    assert!(database.slot_column("slot_name").await.is_some());
    let may_create =
        format!("SELECT has_database_privilege('{role}', current_database(), 'CREATE')::text");
    assert_eq!(database.query_text(&may_create).await.unwrap(), "false");

    // Somebody runs it again, after changes that it must not undo, and ignores its errors.
    let name = &database.name;
    let changes = format!(
        "ALTER PUBLICATION {name} OWNER TO postgres; GRANT CREATE ON DATABASE {name} TO {role};
         SELECT pg_drop_replication_slot('{name}')"
    );
    database.execute(&changes).await;
    run_psql(&database, &format!("\\set ON_ERROR_STOP off\n{script}"));
    assert_eq!(publication_owner(&database).await, "postgres");
    assert_eq!(database.query_text(&may_create).await.unwrap(), "true");
    assert_eq!(database.slot_column("slot_name").await, None);
    drop_role(&database, &role).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_publication_stays_with_its_owner() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (setup, role) = setup_with_new_role(&database);
    let (admin, url) = create_managed_roles(&database, &role).await;
    let name = &database.name;
    database
        .execute(&format!(
            "CREATE PUBLICATION {name} FOR ALL TABLES; ALTER PUBLICATION {name} OWNER TO {admin}"
        ))
        .await;

    database
        .execute(&format!("ALTER DATABASE {name} OWNER TO postgres"))
        .await;
    let output = setup.run_command("setup", &["--apply", "--as", &url]);
    output.assert_exit(0, &["skipped: a store", "done: the marker of slot"]);

    database
        .execute(&format!("ALTER DATABASE {name} OWNER TO {admin}"))
        .await;
    let output = setup.run_command("setup", &["--apply", "--as", &url]);
    output.assert_exit(0, &["done: a store"]);
    let may_create = format!("SELECT has_database_privilege('{role}', '{name}', 'CREATE')::text");
    assert_eq!(database.query_text(&may_create).await.unwrap(), "false");
    assert_eq!(publication_owner(&database).await, admin);
    drop_managed_roles(&database, &role, &admin).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn publication_is_not_taken_from_another_connector() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let arguments = ["--apply", "--as", &superuser_url(&database)];
    let (first, first_role) = setup_with_new_role(&database);
    first
        .run_command("setup", &arguments)
        .assert_exit(0, &["done: publication"]);
    let (mut second, second_role) = setup_with_new_role(&database);
    second.set("slot.name", &format!("{}_b", database.name));
    second
        .run_command("setup", &arguments)
        .assert_exit(0, &["done: a store"]);
    assert_eq!(publication_owner(&database).await, first_role);
    drop_role(&database, &first_role).await;
    drop_role(&database, &second_role).await;
}

/// Models a deployment in which the scripts are generated and reviewed before any of them runs.
#[tokio::test(flavor = "multi_thread")]
async fn scripts_for_shared_publication_preserve_its_comment() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let publication = format!(
        "CREATE PUBLICATION {name} FOR TABLE outbox; COMMENT ON PUBLICATION {name} IS 'of the claims team'"
    );
    database.execute(&publication).await;
    let mut setup = Setup::new(&database);
    let scripts = ["a", "b"].map(|slot| {
        setup.set("slot.name", &format!("{name}_{slot}"));
        setup.run_command("setup", &[]).stdout
    });
    for script in scripts {
        psql(&database, &script);
    }
    let comment = database
        .query_text("SELECT obj_description(oid, 'pg_publication') FROM pg_publication")
        .await;
    let parts = comment.iter().flat_map(|comment| comment.split("; "));
    let without_digests: Vec<&str> = parts.filter_map(|part| part.split('#').next()).collect();
    let [a, b] = ["a", "b"].map(|slot| {
        format!("outboxd slot={name}_{slot}; outboxd connector of {name}_{slot}: test")
    });
    assert_eq!(
        without_digests.join("; "),
        format!("of the claims team; {a}; {b}")
    );
}

/// Models a deployment in which each replica runs `setup` in an init container.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_applies_create_each_object_once() {
    let database = TestDatabase::empty(Services::shared()).await;
    let (setup, role) = setup_with_new_role(&database);
    let as_superuser = superuser_url(&database);
    std::thread::scope(|scope| {
        let apply = || setup.run_command("setup", &["--apply", "--as", &as_superuser]);
        let threads = [scope.spawn(apply), scope.spawn(apply)];
        for thread in threads {
            thread
                .join()
                .expect("the thread does not panic")
                .assert_exit(0, &["replication slot"]);
        }
    });
    assert_delivers(&database, &setup).await;
    drop_role(&database, &role).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_database_allows_printing_but_not_applying() {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("database.port", "1");
    setup.run_command("setup", &[]).assert_exit(
        0,
        &["could not be inspected", "CREATE TABLE", "CREATE ROLE"],
    );
    assert_eq!(setup.run_command("setup", &["--apply"]).code, 1);
    let output = setup.run_command("setup", &["--as", "S3cr3t not a URL"]);
    assert!(!output.to_string().contains("S3cr3t"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_does_not_suppress_initial_snapshot() {
    for is_script_older_than_row in [false, true] {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let (mut setup, role) = setup_with_new_role(&database);
        setup.set("snapshot.mode", "initial");
        let url = superuser_url(&database);
        let script = setup.run_command("setup", &["--as", &url]).stdout;
        database.insert_event("CLM-0", "{}").await;
        match is_script_older_than_row {
            true => psql(&database, &script),
            false => setup
                .run_command("setup", &["--as", &url, "--apply"])
                .assert_exit(0, &[]),
        }
        let mut outboxd = setup.start().await;
        assert_eq!(outboxd.stop().await, 0);
        assert!(
            outboxd.log().contains("Snapshot: 1 row sent"),
            "{}",
            outboxd.log()
        );
        drop_role(&database, &role).await;
    }
}

/// Debezium's outbox extension deletes each row in the transaction that inserted it, so only a slot
/// retains its events.
#[tokio::test(flavor = "multi_thread")]
async fn slot_is_created_immediately_for_empty_outbox() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    assert!(database.slot_column("slot_name").await.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn row_committed_during_slot_creation_is_left_to_snapshot() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    let application = database.open_session().await;
    let insert =
        "BEGIN; INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'CLM-0', 'T', '{}')";
    execute(&application, insert).await;
    let mut apply = setup.spawn_command("setup", &["--apply"]);
    apply
        .wait_for_log("is waiting for the server process")
        .await;
    execute(&application, "COMMIT").await;
    assert_eq!(apply.wait_for_exit().await, 0, "{}", apply.log());
    assert_eq!(database.slot_column("slot_name").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_slot_does_not_cause_rows_to_be_marked() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let _other_connector = Setup::new(&database).start().await;
    database
        .execute(
            "CREATE TABLE messages (id serial PRIMARY KEY, type text, payload jsonb);
             INSERT INTO messages (type, payload) SELECT 'T', '{}' FROM generate_series(1, 8)",
        )
        .await;
    let mut setup = Setup::minimal(&database);
    setup.set("outboxd.source.mode", "poll");
    setup.set("table.include.list", "public.messages");
    let assert_marks_nothing = |output: CommandOutput| {
        output.assert_exit(0, &["Existing rows will be sent"]);
        assert!(
            !output.stdout.contains("pg_drop_replication_slot"),
            "{output}"
        );
    };
    // The setup refers to the other connector's slot, whose publication lacks the table.
    assert_marks_nothing(setup.run_command("setup", &[]));
    let add = format!("ALTER PUBLICATION {} ADD TABLE messages", database.name);
    database.execute(&add).await;
    // The table now reaches the slot, but its reader discards the inserts.
    assert_marks_nothing(setup.run_command("setup", &[]));
    setup.connector.remove("slot.name");
    assert_marks_nothing(setup.run_command("setup", &["--apply"]));
    let pending = "SELECT count(*)::text FROM messages WHERE processed_on_utc IS NULL";
    assert_eq!(database.query_text(pending).await.as_deref(), Some("8"));
}

#[tokio::test(flavor = "multi_thread")]
async fn table_is_not_created_next_to_one_with_a_similar_name() {
    for is_polling in [false, true] {
        let database = TestDatabase::empty(Services::shared()).await;
        database
            .execute(r#"CREATE SCHEMA fleet; CREATE TABLE fleet."TripEvents" (id uuid PRIMARY KEY, payload text)"#)
            .await;
        let mut setup = Setup::new(&database);
        setup.set("table.include.list", "fleet.TripEvent");
        if is_polling {
            setup.use_polling();
        }
        let objects = "SELECT concat(count(*), ' ', (SELECT count(*) FROM pg_publication))
                       FROM pg_tables WHERE schemaname = 'fleet'";
        let refused = setup.run_command("setup", &["--apply"]);
        assert!(
            refused.code == 3 && refused.stderr.contains("fleet.TripEvents"),
            "{refused}"
        );
        assert_eq!(database.query_text(objects).await.as_deref(), Some("1 0"));

        let printed = setup.run_command("setup", &[]);
        assert!(
            printed.code == 0 && printed.stderr.contains("fleet.TripEvents"),
            "{printed}"
        );
        psql(&database, &printed.stdout);
        setup
            .run_command("setup", &["--apply"])
            .assert_exit(0, &["already exists", "fleet.TripEvent"]);
    }
}
