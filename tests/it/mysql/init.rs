//! `init` and `run` deliver and mark exactly the pending rows of an existing table.

use std::process::{Command, Stdio};

use rdkafka::producer::BaseRecord;

use crate::support::eventually;
use crate::support::mysql::{Database, Server};
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::{Services, scratch_dir};
use crate::support::topic;

/// A table, and what its worker does. In `row`, `$time` is a row's creation time in UTC.
struct Shape {
    columns: &'static str,
    /// The columns and values of a new row, other than its payload.
    row: (&'static str, &'static str),
    /// The worker's assignments for a delivered row, and the condition that they make true.
    mark: Option<(&'static str, &'static str)>,
    /// Assignments that each make a row one that must not be sent.
    unsent: &'static [&'static str],
}

const NULLABLE_TIME: Shape = Shape {
    columns: "id binary(16) PRIMARY KEY, aggregate_id varchar(36) NOT NULL, payload json NOT NULL, \
        created_at datetime(6) NOT NULL, published_at datetime(6) NULL",
    row: (
        "id, aggregate_id, created_at",
        "UNHEX(REPLACE(UUID(), '-', '')), 'order-1', $time",
    ),
    mark: Some((
        "published_at = UTC_TIMESTAMP(6)",
        "published_at IS NOT NULL",
    )),
    unsent: &[],
};

const ENUM_AND_SCHEDULE: Shape = Shape {
    columns: "id bigint unsigned AUTO_INCREMENT PRIMARY KEY, `key` varchar(50) NOT NULL, payload longtext NOT NULL, \
        status enum('PENDING','PUBLISHED','FAILED') NOT NULL DEFAULT 'PENDING', retry_count int NOT NULL DEFAULT 0, \
        next_attempt_at timestamp(3) NULL, created_at datetime(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), \
        updated_at datetime(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3) ON UPDATE CURRENT_TIMESTAMP(3), INDEX (status, id)",
    row: ("`key`, created_at", "'order-1', $time"),
    mark: Some(("status = 'PUBLISHED'", "status = 'PUBLISHED'")),
    unsent: &[
        "status = 'FAILED', retry_count = 5",
        "next_attempt_at = NOW() + INTERVAL 1 DAY",
    ],
};

const HIBERNATE_FLAG: Shape = Shape {
    columns: "id varchar(36) PRIMARY KEY, payload blob NOT NULL, created_at datetime(6) NOT NULL, \
        processed bit(1) NOT NULL DEFAULT b'0'",
    row: ("id, created_at", "UUID(), $time"),
    mark: Some(("processed = 1", "processed = 1")),
    unsent: &[],
};

const WITHOUT_MARK: Shape = Shape {
    columns: "id bigint AUTO_INCREMENT PRIMARY KEY, aggregate_id varchar(36) NOT NULL, payload text NOT NULL",
    row: ("aggregate_id", "'order-1'"),
    mark: None,
    unsent: &[],
};

/// Runs `outboxd init` with a user that has these privileges. Returns its output, and a setup that
/// runs its file.
async fn init(database: &Database, grants: &[&str], arguments: &[&str]) -> (CommandOutput, Setup) {
    let name = &database.name;
    let user = format!("CREATE USER IF NOT EXISTS {name} IDENTIFIED BY 'secret'");
    database.execute(&user).await;
    for grant in grants {
        database.execute(&format!("GRANT {grant} TO {name}")).await;
    }
    let file = scratch_dir("init").join("connector.properties");
    let services = Services::without_postgres();
    let destination = format!("{name}.events");
    if !topic::exists(&services.kafka, &destination) {
        topic::create(&services.kafka, &destination, 1).await;
    }
    let url = format!("mysql://{name}@127.0.0.1:{}/{name}", database.server.port());
    let output = Command::new(env!("CARGO_BIN_EXE_outboxd"))
        .args(["init", "--database", &url, "--brokers", &services.kafka])
        .args(["--topic", &destination])
        .arg(&file)
        .args(arguments)
        .env("MYSQL_PWD", "secret")
        .stdin(Stdio::null())
        .output();
    let mut setup = Setup::from_connector(Default::default(), services);
    setup.file = Some(file);
    let environment = [("MYSQL_PWD", "secret"), ("OUTBOXD_HTTP_PORT", "0")];
    let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
    setup.environment.extend(environment);
    let output = CommandOutput::from_output(output.expect("outboxd runs"));
    (output, setup)
}

/// Waits for this many records, and returns the values of all that have arrived.
fn delivered(database: &Database, count: usize) -> Vec<String> {
    let kafka = Services::without_postgres().kafka;
    let destination = format!("{}.events", database.name);
    let records = topic::read_until(&kafka, &destination, |records| records.len() >= count);
    let values = records.into_iter().map(|it| it.value.unwrap_or_default());
    values.map(|it| String::from_utf8(it).unwrap()).collect()
}

async fn verify(server: &Server, shape: &Shape) {
    let database = Database::create(server).await;
    let tables = format!(
        "CREATE TABLE orders (id int PRIMARY KEY, status varchar(20)); CREATE TABLE outbox_events ({})",
        shape.columns
    );
    database.execute(&tables).await;
    let number = "JSON_EXTRACT(CONVERT(payload USING utf8mb4), '$.n')";
    let write = async |n: usize, assignments: Option<&str>| {
        let (columns, values) = shape.row;
        let time = format!("UTC_TIMESTAMP() - INTERVAL 60 - {n} MINUTE");
        let values = values.replace("$time", &time);
        let mut sql = format!(
            r#"INSERT INTO outbox_events (payload, {columns}) VALUES ('{{"n": {n}}}', {values})"#
        );
        if let Some(assignments) = assignments {
            sql += &format!("; UPDATE outbox_events SET {assignments} WHERE {number} = {n}");
        }
        database.execute(&sql).await;
    };
    let marks = shape.mark.iter().flat_map(|(sql, _)| [*sql; 4]);
    for (n, assignments) in (1..).zip(marks.chain(shape.unsent.iter().copied())) {
        write(n, Some(assignments)).await;
    }
    for n in 20..28 {
        write(n, None).await;
    }
    let select = async |condition: &str| {
        let sql = format!("SELECT * FROM outbox_events WHERE {condition}");
        database.query(&sql).await
    };
    let (is_old, is_pending) = (format!("{number} < 20"), format!("{number} >= 20"));
    let (all, untouched) = (select("true").await, select(&is_old).await);

    let arguments = Vec::from_iter(shape.mark.is_none().then_some("--delete-delivered"));
    let grants = ["SELECT, UPDATE, DELETE ON outbox_events"];
    let (output, setup) = init(&database, &grants, &arguments).await;
    output.assert_exit(0, &["pending          8", "First message:"]);
    let adopt = setup.run_command("adopt", &["--set", "outboxd.sink.type=stdout"]);
    adopt.assert_exit(
        1,
        &[
            "the state of new rows",
            "Cannot tell whether",
            "\n- The worker's records",
        ],
    );
    assert!(!adopt.stdout.contains("NOT safe"), "{adopt}");
    assert_eq!(select("true").await, all, "neither should change anything");
    let mut outboxd = setup.spawn();
    write(28, None).await;
    let is_marked = shape.mark.map_or("false", |(_, condition)| condition);
    eventually("the pending rows are marked", async || {
        let unmarked = select(&format!("{is_pending} AND NOT ({is_marked})")).await;
        unmarked.is_empty().then_some(())
    })
    .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let expected = Vec::from_iter((20..29).map(|n| format!(r#"{{"n": {n}}}"#)));
    assert_eq!(delivered(&database, 9), expected, "{output}");
    assert_eq!(select(&is_old).await, untouched);
    assert_eq!(select(&is_pending).await.len(), shape.mark.map_or(0, |_| 9));
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_tables_work_after_init() {
    for shape in [NULLABLE_TIME, ENUM_AND_SCHEDULE, HIBERNATE_FLAG] {
        verify(&Server::shared(), &shape).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_tables_work_after_init() {
    for shape in [ENUM_AND_SCHEDULE, WITHOUT_MARK] {
        verify(&Server::shared_mariadb(), &shape).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn table_without_mark_is_read_from_the_binlog_except_on_mariadb() {
    let table = format!(
        "CREATE TABLE outbox ({}); INSERT INTO outbox VALUES (1, 'a', 'old')",
        WITHOUT_MARK.columns
    );
    let grants = [
        "SELECT ON outbox",
        "REPLICATION SLAVE, REPLICATION CLIENT ON *.*",
    ];
    let database = Database::create(&Server::shared_mariadb()).await;
    database.execute(&table).await;
    let (output, _) = init(&database, &grants, &[]).await;
    output.assert_exit(2, &[]);
    assert!(output.stderr.contains("MariaDB's binlog"), "{output}");

    let database = Database::create(&Server::shared()).await;
    database.execute(&table).await;
    let (output, setup) = init(&database, &grants[..1], &[]).await;
    output.assert_exit(0, &["RELAY_PASSWORD", "outboxd setup"]);
    assert!(!output.to_string().contains("REPLICATION"), "{output}");
    let file = std::fs::read_to_string(setup.file.as_ref().unwrap()).unwrap();
    assert!(file.contains("database.user=outboxd_"), "{file}");

    let (output, mut setup) = init(&database, &grants, &[]).await;
    output.assert_exit(0, &["reads the binlog"]);
    let offsets = format!("offset.storage.topic={}-offsets", database.name);
    setup.arguments = vec!["--set".to_owned(), offsets];
    let _outboxd = setup.spawn();
    assert_eq!(delivered(&database, 1), ["old"]);
    let insert = "INSERT INTO outbox VALUES (2, 'a', 'new')";
    database.execute(insert).await;
    assert_eq!(delivered(&database, 2), ["old", "new"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn table_without_an_order_gets_a_question_and_the_offer_of_the_binlog() {
    let database = Database::create(&Server::shared()).await;
    let table = "CREATE TABLE outbox (id binary(16) PRIMARY KEY, aggregate_id varchar(36) NOT NULL, payload text,
            created_at timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP, processed_at timestamp NULL);
        INSERT INTO outbox (id, aggregate_id) VALUES (X'3f2c8a105e104c3a9f003c1d2e4f5a6b', 'a')";
    database.execute(table).await;
    let grants = ["SELECT, UPDATE ON outbox"];

    let (output, _) = init(&database, &grants, &[]).await;
    output.assert_exit(3, &["run init with --mode log"]);
    assert!(
        output.stderr.contains("possible value: created_at,id"),
        "{output}"
    );

    let choice = ["--set", "outboxd.poll.order.by=created_at,id"];
    let (output, _) = init(&database, &grants, &choice).await;
    output.assert_exit(0, &["First message:"]);

    let version_7 = "UPDATE outbox SET id = X'019b7a3c5e107c3a9f003c1d2e4f5a6b'";
    database.execute(version_7).await;
    let (output, _) = init(&database, &grants, &[]).await;
    output.assert_exit(0, &["First message:"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_uuids_are_sent_as_the_workers_text() {
    let database = Database::create(&Server::shared()).await;
    let table = "CREATE TABLE outbox (id binary(16) PRIMARY KEY, aggregate_id binary(16), payload text, sent bool NOT NULL);
        INSERT INTO outbox SELECT UUID_TO_BIN(UUID()), UUID_TO_BIN(UUID(), 1), JSON_ARRAY(DATABASE(), n), n < 3
        FROM (SELECT 1 AS n UNION SELECT 2 UNION SELECT 3) AS numbers";
    database.execute(table).await;
    let select = "SELECT BIN_TO_UUID(id), BIN_TO_UUID(aggregate_id, 1), payload FROM outbox ORDER BY payload";
    let rows = database.query(select).await;
    let text = |row: usize, column: usize| rows[row][column].as_deref().unwrap();

    let kafka = Services::without_postgres().kafka;
    let destination = format!("{}.events", database.name);
    topic::create(&kafka, &destination, 1).await;
    for row in 0..2 {
        let record = BaseRecord::to(&destination).key(text(row, 1));
        topic::write_record(&kafka, record.payload(text(row, 2)));
    }

    let (output, setup) = init(
        &database,
        &["SELECT, UPDATE ON outbox"],
        &["--read-records", "--set", "outboxd.poll.order.by=id"],
    )
    .await;
    output.assert_exit(0, &["evidence  aggregate_id|uuid-swapped"]);
    let mut outboxd = setup.spawn();
    let records = topic::read_until(&kafka, &destination, |records| records.len() >= 3);
    assert_eq!(records[2].id(), text(2, 0));
    assert_eq!(records[2].key.as_deref(), Some(text(2, 1).as_bytes()));

    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    setup.run_command("audit", &["--all"]).assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn schedules_in_any_type_are_found_by_their_values() {
    let server = Server::shared();
    let database = Database::create(&server).await;
    let table =
        "CREATE TABLE outbox (id int AUTO_INCREMENT PRIMARY KEY, payload text, sent_at datetime,
            fire_at timestamp NULL, wake varchar(40), ring double);
        INSERT INTO outbox (payload, fire_at, wake, ring) VALUES
            ('past', NOW() - INTERVAL 1 DAY, '2020-01-01T00:00:00.5Z', 1577836800),
            ('future', NOW() + INTERVAL 1 DAY, NULL, NULL),
            ('future', NULL, '2999-01-01T00:00:00Z', NULL),
            ('future', NULL, NULL, UNIX_TIMESTAMP() + 86400)";
    database.execute(table).await;
    let (output, setup) = init(&database, &["SELECT, UPDATE ON outbox"], &[]).await;
    output.assert_error(3, &["until its fire_at or wake or ring?"]);

    let adopt = ["--set", "outboxd.sink.type=stdout"];
    let file = setup.file.clone().unwrap();
    let text = std::fs::read_to_string(&file).unwrap();
    let mut choices = output
        .stderr
        .lines()
        .filter_map(|line| line.trim().strip_prefix("possible value: "));
    let (waits, ignores) = (choices.next().unwrap(), choices.next_back().unwrap());

    std::fs::write(&file, text.replace("<set this line>", ignores)).unwrap();
    setup
        .run_command("adopt", &adopt)
        .assert_exit(1, &["their fire_at", "their wake", "their ring"]);

    std::fs::write(&file, text.replace("<set this line>", waits)).unwrap();
    let peek = setup.run_command("peek", &[]);
    peek.assert_exit(0, &["past"]);
    assert!(!peek.stdout.contains("future"), "{peek}");
}
