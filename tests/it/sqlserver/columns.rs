//! Column definitions, code pages and source topics, with change tables and with polling.

use serde_json::{Value, json};

use super::cdc::CdcFixture;
use crate::sqlserver_mock::MockSqlServer;
use crate::support::{eventually, topic};

const MODES: [&str; 2] = ["log", "poll"];
const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
const OEM: &str = "COLLATE SQL_Latin1_General_CP850_CI_AS";

/// Returns a connector for a table `dbo.OutboxMessages` with these columns.
pub fn fixture(mode: &str, columns: &str) -> CdcFixture {
    let mock = MockSqlServer::start(Vec::new());
    mock.run(&format!("CREATE TABLE dbo.OutboxMessages ({columns})"));
    if mode == "log" {
        mock.enable_cdc();
    }
    let mut fixture = CdcFixture::on(mock);
    fixture.setup.set("outboxd.source.mode", mode);
    fixture
}

/// Returns a connector that writes schemas, with `Amount` in the envelope.
fn with_schemas(mode: &str) -> CdcFixture {
    let mut fixture = fixture(
        mode,
        "Id int IDENTITY PRIMARY KEY, MessageId uniqueidentifier NOT NULL DEFAULT NEWID(), \
         Type nvarchar(20) NOT NULL DEFAULT 'T', PartitionKey nvarchar(50) NOT NULL DEFAULT N'none', \
         Payload nvarchar(max) NULL DEFAULT '{}', Amount decimal(18, 2) NOT NULL, \
         CreatedAt datetime2 NOT NULL DEFAULT SYSUTCDATETIME(), ProcessedOnUtc datetime2 NULL",
    );
    let placement = "transforms.outbox.table.fields.additional.placement";
    fixture.setup.set(placement, "Amount:envelope:amount");
    fixture.setup.set("key.converter", JSON);
    fixture.setup.set("value.converter", JSON);
    fixture
        .setup
        .set("value.converter.decimal.format", "NUMERIC");
    fixture
}

fn insert(fixture: &CdcFixture, amount: &str) {
    let sql =
        format!("INSERT INTO dbo.OutboxMessages (PartitionKey, Amount) VALUES ('k', '{amount}')");
    fixture.mock.run(&sql);
    fixture.mock.run_capture();
}

/// Waits for `count` records, and returns the key and value of the last one.
fn last_record(fixture: &CdcFixture, count: usize) -> (Value, Value) {
    let records = topic::read_until(&fixture.kafka, &fixture.topic, |it| it.len() >= count);
    let parse = |text: String| serde_json::from_str(&text).expect(&text);
    let record = &records[count - 1];
    (parse(record.key_text()), parse(record.value_text()))
}

#[tokio::test(flavor = "multi_thread")]
async fn schemas_come_from_the_source_table_and_follow_its_changes() {
    for mode in MODES {
        let mut fixture = with_schemas(mode);
        // Debezium uses the server's spelling.
        fixture.setup.set("database.names", "CLAIMS");
        fixture.setup.set("topic.prefix", "srv");
        insert(&fixture, "1.23");
        let mut outboxd = fixture.setup.spawn();
        let (key, value) = last_record(&fixture, 1);
        let schema = json!({"type": "string", "optional": false, "default": "none"});
        assert_eq!(key, json!({"schema": schema, "payload": "k"}), "{mode}");
        let name = "srv.claims.dbo.OutboxMessages.T.Value";
        assert_eq!(value["schema"]["name"], name, "{mode}");
        assert_eq!(value["schema"]["fields"][1]["optional"], false, "{mode}");
        let replay = ["--since", "2020-01-01", "--apply"];
        fixture
            .setup
            .run_command("replay", &replay)
            .assert_error(1, &["begins before the oldest row"]);
        assert_eq!(last_record(&fixture, 2), (key, value), "{mode}");
        if mode == "poll" {
            wait_for_pending_rows(&fixture, 0).await;
        }

        let alter = "ALTER TABLE dbo.OutboxMessages ALTER COLUMN Amount decimal(18, 4) NOT NULL";
        fixture.mock.run(alter);
        insert(&fixture, "1.2345");
        let (_, value) = last_record(&fixture, 3);
        assert_eq!(value["payload"]["amount"].to_string(), "1.2345", "{mode}");
        assert_eq!(value["schema"]["fields"][1]["parameters"]["scale"], "4");
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        fixture.mock.assert_no_unknown_statements();
    }
}

async fn wait_for_pending_rows(fixture: &CdcFixture, count: usize) {
    let sql = "SELECT Type FROM dbo.OutboxMessages WITH (NOLOCK) WHERE ProcessedOnUtc IS NULL";
    eventually(sql, async || {
        (fixture.mock.run(sql).len() == count).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn predicate_matches_the_source_topic_with_or_without_the_database() {
    const PREDICATE: &str = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches";
    for mode in MODES {
        let mut fixture = with_schemas(mode);
        insert(&fixture, "1.23");
        let setup = &mut fixture.setup;
        setup.set("database.names", "CLAIMS");
        setup.set("topic.prefix", "srv");
        setup.set("predicates", "isOutbox");
        setup.set("predicates.isOutbox.type", PREDICATE);
        setup.set("transforms.outbox.predicate", "isOutbox");
        for pattern in [
            r"srv\.claims\.dbo\.OutboxMessages",
            r"srv\.dbo\.OutboxMessages",
        ] {
            setup.set("predicates.isOutbox.pattern", pattern);
            let schema_name = "srv.claims.dbo.OutboxMessages.T.Value";
            setup
                .run_command("peek", &[])
                .assert_exit(0, &[schema_name]);
        }
        setup.set(
            "predicates.isOutbox.pattern",
            r"srv\.other\.dbo\.OutboxMessages",
        );
        setup.run_command("check", &[]).assert_exit(3, &[]);
        fixture.mock.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn text_in_an_oem_code_page_is_read_by_every_command() {
    for mode in MODES {
        let mut fixture = fixture(
            mode,
            &format!(
                "MessageId varchar(40) {OEM} NOT NULL PRIMARY KEY, Type varchar(20) {OEM} NOT NULL, \
                 PartitionKey varchar(20) {OEM} NULL, Payload varchar(max) {OEM} NULL, \
                 Note char(1) {OEM} NULL DEFAULT 'é', CreatedAt datetime2 NOT NULL DEFAULT SYSUTCDATETIME(), \
                 ProcessedOnUtc datetime2 NULL, Attempts int NOT NULL DEFAULT 0, LastError varchar(90) {OEM} NULL"
            ),
        );
        let converter = "org.apache.kafka.connect.storage.StringConverter";
        fixture.setup.set("key.converter", converter);
        fixture.setup.set("value.converter", converter);
        let insert = "INSERT INTO dbo.OutboxMessages (MessageId, Type, PartitionKey, Payload";
        let mock = &fixture.mock;
        mock.run(&format!("{insert}) VALUES ('é1', 'T', 'clé', 'café')"));
        mock.run_capture();
        if mode == "poll" {
            let columns = "Attempts, LastError, ProcessedOnUtc";
            mock.run(&format!(
                "{insert}, {columns}) VALUES ('é2', 'T', 'dé', '', 99, 'refusé', NULL), ('é0', 'T', 'a', '', 0, NULL, '2020-01-01')"
            ));
            let dead = fixture.setup.run_subcommand(&["dead", "list"], &[]);
            assert!(dead.stdout.contains("refusé"), "{dead}");
            fixture.setup.set("outboxd.poll.keep.days", "1");
        }
        let mut outboxd = fixture.setup.spawn();
        let records = topic::read_until(&fixture.kafka, &fixture.topic, |it| !it.is_empty());
        let record = [
            records[0].id(),
            records[0].key_text(),
            records[0].value_text(),
        ];
        assert_eq!(record, ["é1", "clé", "café"]);
        if mode == "poll" {
            wait_for_pending_rows(&fixture, 1).await;
            let expired =
                "SELECT Type FROM dbo.OutboxMessages WITH (NOLOCK) WHERE MessageId = 'é0'";
            eventually(expired, async || mock.run(expired).is_empty().then_some(())).await;
        }
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        let audit = fixture.setup.run_command("audit", &["--id", "é1"]);
        audit.assert_exit(0, &["delivered      1\n"]);
        mock.assert_no_unknown_statements();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_key_that_is_sent_as_a_placeholder_is_reported() {
    for mode in MODES {
        let mut fixture = fixture(
            mode,
            "Id int IDENTITY PRIMARY KEY, MessageId uniqueidentifier NOT NULL, Type nvarchar(20) NOT NULL, \
             PartitionKey varbinary(16) NOT NULL, Payload nvarchar(max) NULL, ProcessedOnUtc datetime2 NULL",
        );
        let setup = &mut fixture.setup;
        setup.set(
            "key.converter",
            "org.apache.kafka.connect.storage.StringConverter",
        );
        setup
            .run_command("check", &[])
            .assert_exit(0, &["ByteArrayConverter"]);
        setup.spawn().wait_for_log("ByteArrayConverter").await;

        if mode == "poll" {
            setup.set("outboxd.message.key", "PartitionKey->id");
            setup
                .run_command("check", &[])
                .assert_exit(3, &["SQL Server cannot search"]);
        }
    }
}
