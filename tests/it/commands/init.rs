//! `outboxd init` leads from a database to a delivered event by what it prints.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::{Services, scratch};
use crate::support::topic;

/// Somebody with a folder, a database and a broker.
struct Newcomer<'d> {
    database: &'d TestDatabase,
    folder: PathBuf,
}

impl<'d> Newcomer<'d> {
    fn new(database: &'d TestDatabase) -> Self {
        let folder = scratch("newcomer");
        let program = env!("CARGO_BIN_EXE_outboxd");
        std::os::unix::fs::symlink(program, folder.join("outboxd")).expect("a link");
        Self { database, folder }
    }

    /// Types lines into a shell, and the password where one of them asks for it.
    fn types(&self, lines: &str) -> Output {
        let path = std::env::var("PATH").expect("PATH");
        let script = format!("set -e\n{lines}\n");
        let mut shell = Command::new("bash")
            .args(["-c", &script])
            .current_dir(&self.folder)
            .env("PATH", format!("{}:{path}", self.folder.display()))
            .env("OUTBOXD_HTTP_PORT", "0")
            .env_remove("PGPASSWORD")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("bash runs");
        let mut keyboard = shell.stdin.take().expect("a pipe");
        std::io::Write::write_all(&mut keyboard, b"postgres\n").expect("it reads");
        drop(keyboard);
        shell.wait_with_output().expect("it ends")
    }

    /// `outboxd init` for this database.
    fn begins(&self) -> Output {
        let services = &self.database.services;
        self.types(&format!(
            "outboxd init --database postgres://postgres:postgres@localhost:{}/{} --brokers {}",
            services.pg_port, self.database.name, services.kafka
        ))
    }

    /// Does what was printed, but for the last line, which runs outboxd. That is done by the setup.
    fn goes_on(&self, said: &str) -> Setup {
        let (_, next) = said.split_once("Next:\n").expect(said);
        let mut next: Vec<&str> = next.lines().map(str::trim).collect();
        assert_eq!(
            next.pop(),
            Some("outboxd run connector.properties"),
            "{said}"
        );
        let done = self.types(&next.join("\n"));
        assert!(done.status.success(), "{next:?}: {done:?}");
        let mut setup = Setup::bare(self.database).with_own_kafka();
        setup.file = Some(self.folder.join("connector.properties"));
        for (name, value) in [("PGPASSWORD", "postgres"), ("OUTBOXD_HTTP_PORT", "0")] {
            setup.environment.push((name.to_owned(), value.to_owned()));
        }
        setup
    }
}

/// Nothing; a table for a service that polls it; one with names of its own. Each with an event, and how its
/// topic ends.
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
async fn what_it_prints_leads_to_an_event() {
    for (table, event, topic) in TABLES {
        let database = TestDatabase::empty(Services::shared()).await;
        database.execute(table).await;
        let newcomer = Newcomer::new(&database);
        let began = newcomer.begins();
        let said = String::from_utf8(began.stdout).expect("text");
        assert_eq!(began.status.code(), Some(0), "{said}");
        assert_eq!(said.contains("CREATE TABLE"), table.is_empty(), "{said}");
        let file = newcomer.folder.join("connector.properties");
        let written = std::fs::read_to_string(&file).expect("the file");
        assert!(written.contains("database.password=${env:PGPASSWORD}"));

        let again = newcomer.begins();
        assert_eq!(again.status.code(), Some(2), "{again:?}");
        assert_eq!(std::fs::read_to_string(&file).expect("the file"), written);

        let outboxd = newcomer.goes_on(&said).spawn();
        outboxd.ready_becomes(200).await;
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
async fn the_first_configuration_of_the_readme_works_when_pasted() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let readme = include_str!("../../../README.md");
    let (_, pasted) = readme.split_once("```properties\n").expect("a file");
    let (pasted, _) = pasted.split_once("```").expect("its end");
    let file = scratch("pasted").join("connector.properties");
    std::fs::write(&file, pasted).expect("write it");
    let mut setup = Setup::bare(&database);
    setup.file = Some(file);
    // Where this machine's servers are, and what other tests have too.
    let (port, name) = (database.services.pg_port, &database.name);
    for here in [
        format!("database.port={port}"),
        format!("database.dbname={name}"),
        format!("slot.name={name}"),
        format!("publication.name={name}"),
        "outboxd.http.port=0".to_owned(),
    ] {
        setup.arguments.extend(["--set".to_owned(), here]);
    }
    let password = ("PGPASSWORD".to_owned(), "postgres".to_owned());
    setup.environment.push(password);
    let outboxd = setup.start().await;
    let id = database.event("CLM-1", "{}").await.to_string();
    database.all_confirmed().await;
    assert_eq!(outboxd.complaints(), Vec::<String>::new());
    let records = topic::read_all(&database.services.kafka, "claims.claim.events");
    let record = records.iter().find(|record| record.id() == id).expect("it");
    let event_type = record.header("eventType");
    assert_eq!(event_type.as_deref(), Some("ClaimSubmitted"));
}
