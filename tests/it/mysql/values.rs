//! Values on real servers. `golden` compares them with Debezium's.

use serde_json::{Value, json};

use crate::support::eventually;
use crate::support::mysql::{Outbox, Server};

const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const EVENT_COLUMNS: &str =
    "aggregatetype varchar(64) DEFAULT 'order', aggregateid varchar(64) DEFAULT 'A-1'";

/// Sends these columns in an envelope with the payload.
fn use_envelope(outbox: &mut Outbox, columns: &[&str]) {
    let fields: Vec<String> = columns.iter().map(|it| format!("{it}:envelope")).collect();
    let placement = "transforms.outbox.table.fields.additional.placement";
    outbox.setup.set(placement, &fields.join(","));
    outbox.setup.set("value.converter", JSON_CONVERTER);
    outbox.setup.set("value.converter.schemas.enable", "false");
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_accepts_both_texts_and_binary_ids() {
    let ddl = format!(
        "CREATE TABLE outbox (id binary(16) PRIMARY KEY, {EVENT_COLUMNS}, payload json, \
         created_at timestamp(6) NOT NULL)"
    );
    let mut outbox = Outbox::with_table(&Server::shared(), &ddl).await;
    use_envelope(&mut outbox, &["created_at"]);
    outbox.setup.set("snapshot.mode", "initial");
    let id = |number: u8| format!("0190aabb-ccdd-7eef-8001-0203040{number}0000");
    let insert = |number| {
        format!(
            "INSERT INTO outbox (id, payload, created_at) VALUES (UUID_TO_BIN('{}'), \
             '{{\"total\": 12345678.9, \"tags\": [\"a\", 1e21]}}', NOW() + INTERVAL 0.12 SECOND)",
            id(number)
        )
    };
    outbox.execute(&insert(1)).await;
    let mut outboxd = outbox.start().await;
    outbox.wait_for(1).await;
    outbox.wait_until_stored().await;
    outbox.execute(&insert(2)).await;
    let records = outbox.wait_for(2).await;
    assert!(records[0].value_text().contains("12345678.9}"));
    assert!(records[1].value_text().contains("12345678.90000000037"));
    assert_eq!(outboxd.stop().await, 0);

    let run = |command, arguments: &[&str]| outbox.setup.run_command(command, arguments);
    run("audit", &["--all"]).assert_exit(0, &["delivered      2"]);
    run("find", &[&id(1)]).assert_exit(0, &["offset 0"]);
    run("find", &[&records[1].id()]).assert_exit(0, &["offset 1"]);
    run("replay", &["--id", &id(2), "--apply"]).assert_exit(0, &[]);
    assert_eq!(outbox.wait_for(3).await[2].id(), records[1].id());

    // A row that differs from its record, and one that bypassed the binlog, are not delivered.
    let change = "UPDATE outbox SET payload = JSON_SET(payload, '$.total', 12345678.8) LIMIT 1";
    let bypass = format!("SET sql_log_bin = 0; {change}; {}", insert(3));
    outbox.open_session().await.execute(&bypass).await;
    let audit = run("audit", &["--all"]);
    assert!(audit.stdout.contains("delivered      1"), "{audit}");

    outbox.setup.set(
        "header.converter",
        "org.apache.kafka.connect.storage.StringConverter",
    );
    let audit = outbox.setup.run_command("audit", &["--all"]);
    assert!(
        audit.stderr.contains("header.converter does not send"),
        "{audit}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn inconvertible_value_is_a_poison_event_only_if_it_is_used() {
    // The generated key and the index's expression are columns that the DDL does not name.
    let ddl = format!(
        "SET sql_generate_invisible_primary_key = ON; CREATE TABLE outbox (id int NOT NULL, \
         {EVENT_COLUMNS}, payload text CHARSET cp850, note text CHARSET cp850, place point, \
         INDEX ((id + 1)))"
    );
    let outbox = Outbox::with_table(&Server::shared(), &ddl).await;
    let mut outboxd = outbox.start().await;
    let rows = "(1, 'a', 'é', POINT(1, 2)), (2, 'é', '', NULL), (3, 'c', '', NULL)";
    let insert = format!("INSERT INTO outbox (id, payload, note, place) VALUES {rows}");
    outbox.execute(&insert).await;
    outbox.wait_for_id(1).await;
    eventually("the event is rejected", async || {
        let (_, overview) = outboxd.get("/overview").await;
        (overview.contains("event_rejected") && overview.contains("column 'payload'")).then_some(())
    })
    .await;
    outboxd.stop().await;
    assert!(outbox.delivered_ids().iter().all(|id| *id == 1));
    let arguments = ["--id", "2", "--reason", "cannot be sent"];
    (outbox.setup.run_command("skip", &arguments)).assert_exit(0, &[]);
    let _outboxd = outbox.start().await;
    assert!(!outbox.wait_for_id(3).await.contains(&2));
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_the_columns_that_cannot_be_sent_as_they_are() {
    let ddl = "CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype varchar(64), \
               aggregateid binary(16), payload json, place point)";
    let mut outbox = Outbox::with_table(&Server::shared(), ddl).await;
    let warning = ["column 'aggregateid'", "java.nio.HeapByteBuffer"];
    (outbox.setup.run_command("check", &[])).assert_exit(0, &warning);
    use_envelope(&mut outbox, &["place"]);
    let check = outbox.setup.run_command("check", &[]);
    assert!(
        check.code != 0 && check.stdout.contains("type point"),
        "{check}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn own_mapping_sends_true_values_from_every_path() {
    let ddl = "CREATE TABLE outbox (id int PRIMARY KEY, account bigint unsigned, payload varchar(9) DEFAULT '{}', \
        day date, at datetime(3) DEFAULT (CONVERT_TZ(UTC_TIMESTAMP(3), '+00:00', '+09:00')), \
        configured datetime, other datetime, processed_at timestamp NULL)";
    let insert = |id| {
        let time = "'2026-07-01 19:33:00'";
        format!(
            "INSERT INTO outbox VALUES ({id}, 18446744073709551001, NULL, '0050-01-01', {time}, {time}, {time}, NULL)"
        )
    };

    for mode in ["log", "poll"] {
        let mut outbox = Outbox::with_table(&Server::shared(), ddl).await;
        let topic = outbox.topic.clone();
        for (option, value) in [
            ("outboxd.source.mode", mode),
            ("outboxd.message.topic", &topic),
            ("outboxd.message.key", "account"),
            (
                "outboxd.message.header.times",
                "'{at} {configured} {other}'",
            ),
            (
                "transforms.outbox.table.fields.additional.placement",
                "day:header",
            ),
            ("outboxd.poll.time.zone", "configured=-02:30"),
            ("snapshot.mode", "initial"),
            ("database.user", "root"),
            ("database.password", "root"),
        ] {
            outbox.setup.set(option, value);
        }

        outbox.execute(&insert(1)).await;
        let _outboxd = outbox.start().await;
        outbox.wait_for(1).await;
        outbox.execute(&insert(2)).await;
        outbox.wait_for(2).await;
        let replay = outbox
            .setup
            .run_command("replay", &["--id", "1", "--apply"]);
        replay.assert_exit(0, &[]);

        for record in outbox.wait_for(3).await {
            let times = "2026-07-01T10:33:00Z 2026-07-01T22:03:00Z 2026-07-01T19:33:00Z";
            assert_eq!(record.header("times").as_deref(), Some(times), "{mode}");
            assert_eq!(record.header("day").as_deref(), Some("-701265"), "{mode}");
            assert_eq!(record.key_text(), "18446744073709551001", "{mode}");
            assert_eq!(record.value, None, "{mode}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_values_are_the_same_on_both_servers() {
    let columns = [
        ("u int(5) unsigned zerofill", "7", json!(7)),
        ("f float", "1234567.9", json!(1_234_567.9)),
        ("b bit(12)", "1", json!("AQA=")),
        ("flag bit(1)", "1", json!(true)),
        ("bin binary(3)", "'a'", json!("YQAA")),
        ("l1 char(5) CHARSET latin1", "'é€'", json!("é€")),
        ("dos text CHARSET cp850", "'é'", json!("é")),
        ("e enum('it''s','a,b')", "'it''s'", json!("it's")),
        ("t time(1)", "'-00:00:00.5'", json!(-500_000)),
        (
            "ts timestamp(3) NULL",
            "'2024-03-04 09:00:00.12'",
            json!("2024-03-04T00:00:00.12Z"),
        ),
        ("zero timestamp NULL", "0", Value::Null),
        ("none timestamp NULL", "NULL", Value::Null),
        ("s varchar(9) DEFAULT 'it''s\\\\'", "NULL", json!("it's\\")),
        ("word varchar(9) DEFAULT 'NULL'", "NULL", json!("NULL")),
        ("n int DEFAULT -3", "NULL", json!(-3)),
        ("computed int DEFAULT (1 + id2)", "NULL", Value::Null),
    ];
    let definitions = columns.each_ref().map(|it| it.0).join(", ");
    let names = columns.each_ref().map(|it| it.0.split(' ').next().unwrap());
    let values = columns.each_ref().map(|it| it.1).join(", ");
    for server in [Server::shared(), Server::shared_mariadb()] {
        let ddl = format!(
            "CREATE TABLE outbox (id bigint AUTO_INCREMENT PRIMARY KEY, {EVENT_COLUMNS}, \
             payload text, processed_at datetime NULL, id2 int, {definitions})"
        );
        let mut outbox = Outbox::with_table(&server, &ddl).await;
        use_envelope(&mut outbox, &names);
        outbox.setup.set("outboxd.source.mode", "poll");
        outbox.setup.set("database.user", "root");
        outbox.setup.set("database.password", "root");
        let insert = format!(
            "SET sql_mode = '', time_zone = '+09:00'; \
             INSERT INTO outbox (payload, {}) VALUES ('p', {values})",
            names.join(", ")
        );
        outbox.execute(&insert).await;
        let _outboxd = outbox.start().await;
        let value = outbox.wait_for(1).await[0].value_text();
        let value: Value = serde_json::from_str(&value).unwrap();
        for (name, (.., expected)) in names.iter().zip(&columns) {
            assert_eq!(value[name], *expected, "{name} on {}", server.version());
        }
    }
}

/// In any order but the key's, the rows come from the server's sorted copy.
#[tokio::test(flavor = "multi_thread")]
async fn stored_values_are_the_same_however_they_are_read() {
    let columns = [
        ("u int(5) unsigned zerofill", "7"),
        ("big bigint unsigned", "18446744073709551615"),
        ("d decimal(30, 10)", "-12345678901234567890.0123456789"),
        ("b bit(64)", "18446744073709551615"),
        ("y year", "0"),
        ("bin binary(3)", "'a'"),
        ("bytes blob", "X'00FF'"),
        ("l1 char(5) CHARSET latin1", "'é€'"),
        ("dos text CHARSET cp850", "'é'"),
        ("wide varchar(9) CHARSET utf16", "'é😀 '"),
        ("e enum('it''s','a,b')", "'it''s'"),
        ("s set('a','b')", "'a,b'"),
        ("t time(1)", "'-838:00:00.5'"),
        ("day date", "'2024-00-00'"),
        ("dt datetime(6)", "'9999-12-31 23:59:59.999999'"),
        ("ts timestamp(3) NULL", "'2024-03-04 09:00:00.12'"),
        ("zero timestamp NULL", "0"),
        ("none timestamp NULL", "NULL"),
        ("j json", r#"'{"a": [1.50, 1e21, "é"]}'"#),
    ];
    let definitions = columns.each_ref().map(|it| it.0).join(", ");
    let names = columns.each_ref().map(|it| it.0.split(' ').next().unwrap());
    let values = columns.each_ref().map(|it| it.1).join(", ");
    for server in [Server::shared(), Server::shared_mariadb()] {
        let ddl = format!(
            "CREATE TABLE outbox (id int PRIMARY KEY, {EVENT_COLUMNS}, payload text, \
             processed_at datetime DEFAULT '2020-01-01', version int, {definitions})"
        );
        let mut outbox = Outbox::with_table(&server, &ddl).await;
        use_envelope(&mut outbox, &names);
        outbox.setup.set("database.user", "root");
        outbox.setup.set("database.password", "root");
        outbox.setup.set("outboxd.source.mode", "poll");
        outbox
            .setup
            .set("outboxd.poll.pending", "processed_at IS NULL");
        outbox
            .setup
            .set("outboxd.poll.on.delivered", "processed_at = NOW()");
        let insert = format!(
            "SET sql_mode = ''; INSERT INTO outbox (id, payload, {}) VALUES (1, 'p', {values})",
            names.join(", ")
        );
        outbox.execute(&insert).await;

        for order in ["id", "version,id"] {
            outbox.setup.set("outboxd.poll.order.by", order);
            let replay = outbox.setup.run_command("replay", &["--all", "--apply"]);
            replay.assert_exit(0, &[]);
        }
        let records = outbox.wait_for(2).await;
        let value: Value = serde_json::from_str(&records[0].value_text()).unwrap();
        assert_eq!(value["wide"], "é😀 ");
        assert_eq!(records[0].value_text(), records[1].value_text());
    }
}
