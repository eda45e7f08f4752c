//! Polled tables on MySQL and MariaDB, through the program and with the least privileges.

mod checks;

use std::ops::Deref;

use serde_json::{Value, json};

use crate::support::eventually;
use crate::support::mysql::{Database, Server};
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

/// The columns from which [`Polled`] builds events.
pub(crate) const EVENT: &str = "aggregate_id varchar(64), payload text";

/// A database whose tables `outbox*` are polled, and sent to a topic that is named like it. The
/// account has the same name.
pub(crate) struct Polled {
    database: Database,
    pub(crate) setup: Setup,
}

impl Polled {
    pub(crate) async fn create(server: &Server, ddl: &str) -> Self {
        let polled = Self::without_topic(server, ddl).await;
        topic::create(&Services::without_postgres().kafka, &polled.name, 1).await;
        polled
    }

    pub(crate) async fn without_topic(server: &Server, ddl: &str) -> Self {
        let database = Database::create(server).await;
        let name = &database.name;
        let sql = format!("{ddl}; CREATE USER {name} IDENTIFIED BY 'secret'");
        database.execute(&sql).await;
        for table in database.query("SHOW TABLES").await.concat() {
            let grant = format!(
                "GRANT SELECT, UPDATE, DELETE ON {} TO {name}",
                table.unwrap()
            );
            database.execute(&grant).await;
        }
        let setup = Self::connector(&database);
        Self { database, setup }
    }

    pub(crate) fn connector(database: &Database) -> Setup {
        let name = &database.name;
        let Value::Object(connector) = json!({
            "connector.class": "io.debezium.connector.mysql.MySqlConnector",
            "database.hostname": "127.0.0.1",
            "database.port": database.server.port().to_string(),
            "database.user": name,
            "database.password": "secret",
            "table.include.list": format!("{name}.outbox.*"),
            "outboxd.source.mode": "poll",
            "outboxd.poll.interval.ms": "50",
            "outboxd.message.topic": name,
            "outboxd.message.key": "aggregate_id",
            "outboxd.message.value": "payload",
            "outboxd.message.id": "id",
            "outboxd.http.port": "0",
        }) else {
            unreachable!("the JSON literal is an object")
        };
        Setup::from_connector(connector, Services::without_postgres())
    }

    /// Sets an `outboxd.poll.*` option.
    pub(crate) fn set(&mut self, option: &str, value: &str) {
        self.setup.set(&format!("outboxd.poll.{option}"), value);
    }

    /// Waits until a query returns this value.
    pub(crate) async fn wait_until(&self, query: &str, expected: &str) {
        eventually(&format!("{query} returns {expected}"), async || {
            (self.query_text(query).await.as_deref() == Some(expected)).then_some(())
        })
        .await;
    }

    pub(crate) async fn wait_until_marked(&self) {
        let pending = "SELECT COUNT(*) FROM outbox WHERE processed_at IS NULL";
        self.wait_until(pending, "0").await;
    }

    pub(crate) fn records(&self) -> Vec<Record> {
        topic::read_all(&Services::without_postgres().kafka, &self.name)
    }

    /// Returns the values of the records, separated by spaces.
    pub(crate) fn sent(&self) -> String {
        Vec::from_iter(self.records().iter().map(Record::value_text)).join(" ")
    }

    fn status(&self) -> Value {
        let status = self.setup.run_command("status", &["--json"]);
        serde_json::from_str::<Value>(&status.stdout).expect(&status.stderr)["tables"][0].take()
    }
}

impl Deref for Polled {
    type Target = Database;

    fn deref(&self) -> &Database {
        &self.database
    }
}

pub(crate) fn both_servers() -> [Server; 2] {
    [Server::shared(), Server::shared_mariadb()]
}

#[tokio::test(flavor = "multi_thread")]
async fn each_conventional_mark_and_key_is_polled_and_expires() {
    // Each table has an expired row, a delivered one and a pending one.
    let tables = [
        (
            "bigint unsigned",
            "18446744073709551612 + n",
            "processed_at timestamp(6) NULL",
        ),
        (
            "binary(16)",
            "UNHEX(CONCAT('0', n))",
            "processed boolean NOT NULL DEFAULT false",
        ),
        (
            "char(36)",
            "UUID()",
            "published bit(1) NOT NULL DEFAULT b'0'",
        ),
        (
            "int",
            "n",
            "sent tinyint unsigned, is_failed boolean DEFAULT false",
        ),
    ];
    let ddl = tables.iter().zip(0..).map(|((id_type, id, mark), index)| {
        let (name, _) = mark.split_once(' ').unwrap();
        let value = match index {
            0 => "ELT(n, NOW() - INTERVAL 9 DAY, NOW())",
            _ => "n < 3",
        };
        format!(
            "CREATE TABLE outbox{index} (id {id_type} PRIMARY KEY, {EVENT}, {mark},
                created_at datetime(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3));
             INSERT INTO outbox{index} (id, aggregate_id, payload, {name}, created_at)
             SELECT {id}, 'a', CONCAT({index}, '.', n), {value}, NOW() - INTERVAL (n = 1) * 9 DAY
             FROM (SELECT 1 AS n UNION SELECT 2 UNION SELECT 3) AS numbers"
        )
    });
    let ddl = Vec::from_iter(ddl).join("; ");
    for server in both_servers() {
        let mut table = Polled::create(&server, &ddl).await;
        table.set("keep.days", "7");
        let mut outboxd = table.setup.spawn();
        for (index, (.., mark)) in tables.iter().enumerate() {
            let (name, _) = mark.split_once(' ').unwrap();
            let marks = format!(
                "SELECT GROUP_CONCAT(payload ORDER BY payload) FROM outbox{index} WHERE {name} + 0 > 0"
            );
            table
                .wait_until(&marks, &format!("{index}.2,{index}.3"))
                .await;
        }
        assert_eq!(outboxd.stop().await, 0);
        let mut sent = Vec::from_iter(table.records().iter().map(Record::value_text));
        sent.sort();
        assert_eq!(sent, ["0.3", "1.3", "2.3", "3.3"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn configured_states_hold_a_key_until_its_dead_row_is_retried() {
    let ddl = "CREATE TABLE outbox (
        id binary(16) PRIMARY KEY, aggregate_id binary(2), payload mediumtext,
        `Status` enum('NEW', 'SENT', 'FAILED', 'CANCELLED') NOT NULL DEFAULT 'NEW',
        tries tinyint NOT NULL DEFAULT 0, error tinytext CHARACTER SET ascii, due_at datetime,
        created_at timestamp(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6)
    )";
    for server in both_servers() {
        let mut table = Polled::create(&server, ddl).await;
        for (option, value) in [
            ("pending", "`status` = 'NEW' # the application's name"),
            ("due", "due_at IS NULL OR due_at <= UTC_TIMESTAMP()"),
            (
                "dead",
                "status = 'FAILED' AND error LIKE 'outboxd gave up:%'",
            ),
            ("on.delivered", "status = 'SENT', error = 'it\\'s sent'"),
            ("on.failure", "tries = tries + 1, error = :error"),
            ("on.dead", "status = 'FAILED', error = :error"),
            ("on.retry", "status = 'NEW', tries = 0"),
            ("max.attempts", "2"),
        ] {
            table.set(option, value);
        }
        for (id, values) in (1..).zip([
            "'a', REPEAT('x', 1100000), 'NEW', NULL",
            "'a', 'a2', 'NEW', NULL",
            "'A', 'A1', 'NEW', NULL",
            "'b', 'b1', 'NEW', UTC_TIMESTAMP() + INTERVAL 1 HOUR",
            "'b', 'b2', 'CANCELLED', NULL",
            "'b', 'b3', 'NEW', UTC_TIMESTAMP() - INTERVAL 1 SECOND",
        ]) {
            let columns = "id, aggregate_id, payload, status, due_at";
            let insert = format!(
                "INSERT INTO outbox ({columns}) VALUES (X'{:02}', {values})",
                9 - id
            );
            table.execute(&insert).await;
        }
        let times = "SELECT GROUP_CONCAT(created_at ORDER BY id) FROM outbox";
        let created = table.query_text(times).await;
        let states = "SELECT GROUP_CONCAT(status, tries ORDER BY id DESC) FROM outbox";

        let mut outboxd = table.setup.spawn();
        table
            .wait_until(states, "FAILED2,NEW0,SENT0,NEW0,CANCELLED0,SENT0")
            .await;
        assert_eq!(table.query_text(times).await, created);
        let status = table.status();
        let counts = ["pending_rows", "dead_rows", "stranded_rows_by_state"].map(|it| &status[it]);
        assert_eq!(json!(counts), json!([1, 1, {"CANCELLED": 1}]));

        let repair =
            "UPDATE outbox SET payload = 'a1', created_at = created_at WHERE status = 'FAILED'";
        table.execute(repair).await;
        let id = ["--id", "08000000-0000-0000-0000-000000000000"];
        let retry = table.setup.run_subcommand(&["dead", "retry"], &id);
        retry.assert_exit(0, &[]);
        table
            .wait_until(states, "SENT0,SENT0,SENT0,NEW0,CANCELLED0,SENT0")
            .await;
        assert_eq!(outboxd.stop().await, 0);
        assert_eq!(table.sent(), "A1 b3 a1 a2");
    }
}

/// The first table's mark changes with any update. The second cannot count another attempt, and the
/// third takes no plain text as its error.
#[tokio::test(flavor = "multi_thread")]
async fn rejected_row_stays_pending_and_holds_up_only_its_key() {
    let tables = [
        "processed_at timestamp NULL ON UPDATE CURRENT_TIMESTAMP, attempts int NOT NULL DEFAULT 0",
        "processed_at datetime, attempts int NOT NULL DEFAULT 0 CHECK (attempts = 0)",
        "processed_at datetime, attempts int NOT NULL DEFAULT 0, error json",
    ];
    let ddl = tables.iter().zip(0..).map(|(columns, index)| {
        format!(
            "CREATE TABLE outbox{index} (id serial, aggregate_id char(1), payload mediumtext, {columns});
             INSERT INTO outbox{index} (aggregate_id, payload)
             VALUES ('a', REPEAT('x', 1100000)), ('a', 'held')"
        )
    });
    let ddl = Vec::from_iter(ddl).join("; ");
    for server in both_servers() {
        let mut table = Polled::create(&server, &ddl).await;
        table.set("max.attempts", "1");
        table.setup.set("outboxd.on.fatal", "exit");
        let mut outboxd = table.setup.spawn();
        let attempts = "SELECT SUM(attempts) FROM (SELECT attempts FROM outbox0 \
            UNION ALL SELECT attempts FROM outbox2) AS counted";
        table.wait_until(attempts, "2").await;
        for index in 0..tables.len() {
            let insert = format!(
                "INSERT INTO outbox{index} (aggregate_id, payload) VALUES ('b', '{index}')"
            );
            table.execute(&insert).await;
            let marked = format!(
                "SELECT GROUP_CONCAT(id) FROM outbox{index} WHERE processed_at IS NOT NULL"
            );
            table.wait_until(&marked, "3").await;
        }
        assert_eq!((outboxd.stop().await, &*table.sent()), (0, "0 1 2"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_json_value_with_the_key_can_be_sorted() {
    let ddl = "CREATE TABLE outbox (id char(1) PRIMARY KEY, payload json, processed_at datetime,
            created_at datetime(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6), attempts int NOT NULL DEFAULT 0);
        INSERT INTO outbox (id, payload, attempts) VALUES ('1', JSON_OBJECT('k', 'dead'), 10),
            ('2', JSON_OBJECT('k', 'large', 'text', REPEAT('x', 900000)), 0)";
    let mut table = Polled::create(&Server::shared(), ddl).await;
    table.setup.set("outboxd.message.key", "payload->k");
    let mut outboxd = table.setup.spawn();
    let marked = "SELECT GROUP_CONCAT(id) FROM outbox WHERE processed_at IS NOT NULL";
    table.wait_until(marked, "2").await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(
        Vec::from_iter(table.records().iter().map(Record::key_text)),
        ["large"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_share_a_table_through_migrations_and_another_connector_stays_out() {
    let ddl = format!(
        "CREATE TABLE outbox (id serial, {EVENT}, region char(1) DEFAULT 'r', processed_at datetime)"
    );
    for server in both_servers() {
        let mut table = Polled::create(&server, &ddl).await;
        table.set("instances", "keys");
        table
            .setup
            .set("outboxd.message.key", "'{region}-{aggregate_id}'");
        let mut written = 0;
        let mut write = async |table: &Polled| {
            let rows = (written..written + 40).map(|it| format!("('{}', '{it}')", it % 10));
            let rows = Vec::from_iter(rows).join(", ");
            let insert = format!("INSERT INTO outbox (aggregate_id, payload) VALUES {rows}");
            table.execute(&insert).await;
            table.wait_until_marked().await;
            written += 40;
        };
        let (mut first, mut second) = (table.setup.spawn(), table.setup.spawn());
        eventually("both instances have a share", async || {
            let instances = table.status()["instances"].take();
            let publishers = instances
                .as_array()?
                .iter()
                .map(|it| it["publishes"].as_bool());
            publishers.eq([Some(true); 2]).then_some(())
        })
        .await;
        write(&table).await;

        let mut other = Polled::connector(&table);
        other.set("name", "other");
        other.set("outboxd.message.topic", "elsewhere");
        other.set("outboxd.sink.type", "null");
        let check = other.run_command("check", &[]);
        check.assert_exit(3, &["Each would take events that the other needs"]);

        // The second is an online schema change.
        for migration in [
            "ALTER TABLE outbox ADD note text AFTER id, MODIFY payload varchar(99) FIRST",
            "CREATE TABLE copy LIKE outbox; ALTER TABLE copy DROP note; RENAME TABLE outbox TO old, copy TO outbox",
        ] {
            table.execute(migration).await;
            write(&table).await;
        }
        first.kill();
        write(&table).await;
        assert_eq!(second.stop().await, 0);

        let mut records = table.records();
        records.sort_by_key(|it| it.key.clone());
        let events = records.iter().map(|it| (it.key_text(), it.value_text()));
        let expected = (0..10).flat_map(|key| (0..16).map(move |it| (key, it * 10 + key)));
        let expected = expected.map(|(key, value)| (format!("r-{key}"), value.to_string()));
        assert_eq!(Vec::from_iter(events), Vec::from_iter(expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_rows_are_deleted_and_keyed_by_a_json_field() {
    let ddl = r#"CREATE TABLE outbox (id serial, payload text, region char(1) CHARACTER SET latin1 DEFAULT 'á',
        tenant binary(1) DEFAULT 't');
        INSERT INTO outbox (payload) VALUES ('{"k":"é"}'), ('{"k":7}')"#;
    for server in both_servers() {
        let mut table = Polled::create(&server, ddl).await;
        table.set("instances", "any");
        table.set("keep.days", "0");
        table
            .setup
            .set("outboxd.message.key", "'Ω{region}{payload->k}{tenant}'");
        let mut outboxd = table.setup.spawn();
        table.wait_until("SELECT COUNT(*) FROM outbox", "0").await;
        assert_eq!(outboxd.stop().await, 0);
        let keys = Vec::from_iter(table.records().iter().map(Record::key_text));
        assert_eq!(keys, ["Ωáét", "Ωá7t"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_instance_is_replaced_and_then_stands_by() {
    let ddl = format!("CREATE TABLE outbox (id serial, {EVENT}, processed_at datetime)");
    let [mysql, mariadb] = both_servers().map(async |server| {
        let table = Polled::create(&server, &ddl).await;
        let write = async |payload: &str| {
            let insert = format!("INSERT INTO outbox (payload) VALUES ('{payload}')");
            table.execute(&insert).await;
            table.wait_until_marked().await;
        };
        let mut first = table.setup.spawn();
        write("1").await;
        first.signal("STOP");
        let mut second = table.setup.spawn();
        write("2").await;
        first.signal("CONT");
        eventually("the first instance stands by", async || {
            let instances = table.status()["instances"].take();
            let publishers = instances
                .as_array()?
                .iter()
                .map(|it| it["publishes"].as_bool());
            publishers.eq([Some(true), Some(false)]).then_some(())
        })
        .await;
        write("3").await;
        assert_eq!((first.stop().await, second.stop().await), (0, 0));
        assert_eq!(table.sent(), "1 2 3");
    });
    tokio::join!(Box::pin(mysql), Box::pin(mariadb));
}

#[tokio::test(flavor = "multi_thread")]
async fn index_on_the_status_spares_the_search_the_delivered_rows() {
    for server in [Server::shared(), Server::shared_mariadb()] {
        for kind in ["varchar(10)", "enum('NEW', 'SENT', 'HELD')"] {
            let ddl = format!(
                "CREATE TABLE outbox (id int PRIMARY KEY, {EVENT}, status {kind}, INDEX (status));
                 INSERT INTO outbox (id, status) VALUES (1, 'HELD'), (2, NULL), (1000, 'SENT')"
            );
            let mut polled = Polled::without_topic(&server, &ddl).await;
            polled.set("pending", "status = 'NEW'");
            polled.set("on.delivered", "status = 'SENT'");
            // This overflows if the delivered row is examined.
            polled.set("delivered", "EXP(id) > 0 AND status = 'SENT'");

            let status = polled.setup.run_command("status", &[]);
            status.assert_exit(1, &["2 rows (status 'HELD': 1, NULL: 1)"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_of_tied_times_with_random_ids() {
    for (definition, period) in [
        ("datetime(6) DEFAULT CURRENT_TIMESTAMP(6)", "statement"),
        ("datetime", "second"),
    ] {
        let ddl = format!(
            "CREATE TABLE outbox (id binary(16) PRIMARY KEY, {EVENT}, created_at {definition} NOT NULL, processed_at datetime)"
        );
        let polled = Polled::without_topic(&Server::shared(), &ddl).await;
        let warning = format!("warning: Table {}.outbox records no order", polled.name);
        let check = polled.setup.run_command("check", &[]);
        check.assert_exit(0, &[&warning, &format!("All rows of one {period}")]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_stranded_row_is_found_under_a_random_key() {
    for index in ["", ", INDEX (status, created_at)"] {
        let ddl = format!(
            "CREATE TABLE outbox (id char(32) PRIMARY KEY, {EVENT}, status varchar(9) NOT NULL DEFAULT 'NEW',
                 created_at datetime(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6){index});
             INSERT INTO outbox (id, status)
             WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 500)
             SELECT MD5(n), 'SENT' FROM numbers"
        );
        let mut table = Polled::create(&Server::shared_mariadb(), &ddl).await;
        table.set("pending", "status = 'NEW'");
        table.set("on.delivered", "status = 'SENT'");
        table.setup.use_small_limits();
        let outboxd = table.setup.spawn();
        let series = format!(r#"outboxd_stranded_rows,table="{}.outbox""#, table.name);
        let has_count =
            async |rows: f64| (outboxd.metric(&series).await == Some(rows)).then_some(());
        eventually("no row is stranded", async || has_count(0.0).await).await;

        let insert = "INSERT INTO outbox (id, status) VALUES ('0', 'FAILED')";
        table.execute(insert).await;
        eventually("the row is found", async || has_count(1.0).await).await;
    }
}
