//! Following the instructions that `outboxd init` prints results in a delivered event.

mod evidence;
mod fresh;
mod own_role;
mod placeholders;
mod questions;
mod rabbitmq;
mod schedules;
mod shapes;
mod workers;

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::{Services, scratch_dir};
use crate::support::topic;

/// A first-time user with a working directory, a database and a broker.
struct NewUser<'d> {
    database: &'d TestDatabase,
    directory: PathBuf,
    /// The value of `--brokers`.
    brokers: String,
}

impl<'d> NewUser<'d> {
    fn new(database: &'d TestDatabase) -> Self {
        let directory = scratch_dir("newcomer");
        let binary = env!("CARGO_BIN_EXE_outboxd");
        std::os::unix::fs::symlink(binary, directory.join("outboxd"))
            .expect("the symlink is created");
        Self {
            database,
            directory,
            brokers: database.services.kafka.clone(),
        }
    }

    fn with_brokers(self, brokers: String) -> Self {
        Self { brokers, ..self }
    }

    /// Runs `lines` in a shell, supplying the password on stdin in case a command prompts for it.
    fn run_in_shell(&self, lines: &str) -> Output {
        let path = std::env::var("PATH").expect("PATH");
        let script = format!("set -e\n{lines}\n");
        let mut shell = Command::new("bash")
            .args(["-c", &script])
            .current_dir(&self.directory)
            .env("PATH", format!("{}:{path}", self.directory.display()))
            .env("OUTBOXD_HTTP_PORT", "0")
            .env_remove("PGPASSWORD")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("bash runs");
        let mut stdin = shell.stdin.take().expect("a pipe");
        std::io::Write::write_all(&mut stdin, b"postgres\n").expect("stdin is writable");
        drop(stdin);
        shell.wait_with_output().expect("bash exits")
    }

    /// Returns the `outboxd init` command for this database.
    fn init_command(&self) -> String {
        let services = &self.database.services;
        format!(
            "outboxd init --database postgres://postgres:postgres@localhost:{}/{} --brokers {}",
            services.pg_port, self.database.name, self.brokers
        )
    }

    fn run_init(&self) -> Output {
        self.run_in_shell(&self.init_command())
    }

    /// Runs `outboxd init` with further arguments, after removing the file of an earlier run.
    fn init_with(&self, arguments: &str) -> CommandOutput {
        let lines = format!(
            "rm -f connector.properties\n{} {arguments}",
            self.init_command()
        );
        CommandOutput::from_output(self.run_in_shell(&lines))
    }

    /// Runs `outboxd init` on a terminal. Every question must have its line in `answers`.
    fn init_on_terminal(&self, arguments: &str, answers: &[&str]) -> CommandOutput {
        let terminal =
            "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))";
        let script = format!(
            "rm -f connector.properties\npython3 -c '{terminal}' timeout --foreground 60 {} {arguments} <<'END'\n{}\nEND",
            self.init_command(),
            answers.join("\n")
        );
        CommandOutput::from_output(self.run_in_shell(&script))
    }

    fn file(&self) -> PathBuf {
        self.directory.join("connector.properties")
    }

    /// Replaces the line that `init` reported for an option with `KEY=VALUE`.
    fn answer(&self, init: &CommandOutput, setting: &str) {
        let (key, _) = setting.split_once('=').expect("KEY=VALUE");
        let text = std::fs::read_to_string(self.file()).expect("the file");
        let mut lines: Vec<&str> = text.lines().collect();
        let index = lines
            .iter()
            .position(|line| line.starts_with(&format!("{key}=")))
            .expect(key);
        let location = format!(
            "connector.properties:{}: {key} could not be inferred",
            index + 1
        );
        assert!(init.stderr.contains(&location), "{init}");
        lines[index] = setting;
        std::fs::write(self.file(), lines.join("\n")).expect("the file is written");
    }

    /// Returns a setup that runs the written file.
    fn setup(&self) -> Setup {
        let mut setup = Setup::minimal(self.database).with_bootstrap_override();
        setup.file = Some(self.file());
        for (name, value) in [("PGPASSWORD", "postgres"), ("OUTBOXD_HTTP_PORT", "0")] {
            setup.environment.push((name.to_owned(), value.to_owned()));
        }
        setup
    }

    /// Returns a setup that runs the written file, but prints the records.
    fn printing_setup(&self) -> Setup {
        let mut setup = self.setup();
        setup.arguments = [
            "--set",
            "outboxd.sink.type=stdout",
            "--set",
            "outboxd.poll.interval.ms=50",
        ]
        .map(str::to_owned)
        .into();
        setup
    }

    /// Runs the printed commands except the final `outboxd run`, and returns a setup for that step.
    fn follow_instructions(&self, stdout: &str) -> Setup {
        let (_, next) = stdout.split_once("Next:\n").expect(stdout);
        let mut next: Vec<&str> = next.lines().map(str::trim).collect();
        assert_eq!(
            next.pop(),
            Some("outboxd run connector.properties"),
            "{stdout}"
        );
        // These databases have had no worker, so `adopt` has nothing to compare.
        next.retain(|step| !step.starts_with("outboxd adopt"));
        let output = self.run_in_shell(&next.join("\n"));
        assert!(output.status.success(), "{next:?}: {output:?}");
        self.setup()
    }
}

/// Initial schemas, each with an event and the expected topic suffix: no table, a table designed
/// for polling, and a table with custom column names.
const TABLES: [(&str, &str, &str); 3] = [
    (
        "",
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'ClaimSubmitted', '{}')",
        ".claim.events",
    ),
    (
        r#"CREATE TABLE "OutboxMessages" ("Id" bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
             "MessageId" uuid NOT NULL UNIQUE, "Type" text NOT NULL, "Payload" text NOT NULL, "PartitionKey" text,
             "CreatedOnUtc" timestamp NOT NULL DEFAULT now(), "ProcessedOnUtc" timestamp,
             "Attempts" int NOT NULL DEFAULT 0, "LastError" text)"#,
        r#"INSERT INTO "OutboxMessages" ("MessageId", "Type", "Payload", "PartitionKey")
           VALUES (gen_random_uuid(), 'ClaimSubmitted', '{}', 'CLM-1')"#,
        ".events",
    ),
    (
        "CREATE TABLE claims_outbox (uid uuid PRIMARY KEY, claim_id text, domain_event text, document jsonb)",
        "INSERT INTO claims_outbox VALUES (gen_random_uuid(), 'CLM-1', 'ClaimSubmitted', '{}')",
        ".events",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn following_printed_instructions_delivers_an_event() {
    for (table, event, topic) in TABLES {
        let database = TestDatabase::empty(Services::shared()).await;
        database.execute(table).await;
        let user = NewUser::new(&database);
        let first_run = user.run_init();
        let stdout = String::from_utf8(first_run.stdout).expect("UTF-8 output");
        assert_eq!(first_run.status.code(), Some(0), "{stdout}");
        assert_eq!(
            stdout.contains("CREATE TABLE"),
            table.is_empty(),
            "{stdout}"
        );
        if table.is_empty() {
            assert!(stdout.lines().count() < 30, "{stdout}");
        }
        let file = user.file();
        let written = std::fs::read_to_string(&file).expect("the file");
        assert!(written.contains("database.password=${env:PGPASSWORD}"));

        let second_run = user.run_init();
        assert_eq!(second_run.status.code(), Some(2), "{second_run:?}");
        assert_eq!(std::fs::read_to_string(&file).expect("the file"), written);

        let outboxd = user.follow_instructions(&stdout).spawn();
        outboxd.wait_for_ready_status(200).await;
        database.execute(event).await;
        let topic = format!("{}{topic}", database.name);
        let record = eventually("the event arrives", async || {
            topic::exists(&database.services.kafka, &topic)
                .then(|| topic::read_all(&database.services.kafka, &topic).pop())
                .flatten()
        })
        .await;
        assert_eq!(record.key_text(), "CLM-1");
        assert_eq!(record.value_text(), "{}");
        let event_type = record.header("eventType");
        assert_eq!(event_type.as_deref(), Some("ClaimSubmitted"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn history_of_existing_table_is_kept() {
    let database = TestDatabase::empty(Services::shared()).await;
    let (table, event, _) = TABLES[1];
    let backdate = r#"UPDATE "OutboxMessages" SET "ProcessedOnUtc" = now() - interval '60 days'"#;
    database
        .execute(&format!("{table}; {event}; {backdate}; {event}"))
        .await;
    let user = NewUser::new(&database);
    let stdout = String::from_utf8(user.run_init().stdout).expect("UTF-8 output");
    assert!(
        stdout.contains("outboxd.poll.keep.days=forever"),
        "{stdout}"
    );
    let mut outboxd = user.follow_instructions(&stdout).spawn();
    // Cleanup runs before the first row is read.
    let marked = r#"SELECT count(*)::text FROM "OutboxMessages" WHERE "ProcessedOnUtc" > now() - interval '1 day'"#;
    eventually("the pending row is marked", async || {
        database
            .query_text(marked)
            .await
            .filter(|count| count == "1")
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    let rows = database
        .query_text(r#"SELECT count(*)::text FROM "OutboxMessages""#)
        .await;
    assert_eq!(rows.as_deref(), Some("2"));
}
