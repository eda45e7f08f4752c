//! `outboxd adopt` for the binlog, with offsets in Debezium's format. `cutover` has the real one.

use std::process::{Child, Command, Stdio};

use rdkafka::producer::BaseRecord;
use serde_json::{Value, json};

use crate::support::mysql::{Outbox, insert_sql};
use crate::support::{eventually, topic};

fn store_offset(outbox: &Outbox, offset: &Value) {
    let key = json!(["test", {"server": outbox.name}]).to_string();
    let value = offset.to_string();
    let record = BaseRecord::to(&outbox.offsets_topic).key(key.as_str());
    topic::write_record(&outbox.kafka, record.payload(value.as_str()));
}

/// Commits events in one transaction, and returns Debezium's offset after the first of them.
async fn commit(outbox: &Outbox, ids: &[u64]) -> Value {
    let (file, start) = outbox.binlog_end().await;
    let inserts = ids.iter().map(|id| insert_sql(*id, "key", "{}"));
    let inserts = Vec::from_iter(inserts).join("; ");
    outbox.execute(&format!("BEGIN; {inserts}; COMMIT")).await;
    // Other tests write to the same binlog.
    let sql = format!("SHOW BINLOG EVENTS IN '{file}' FROM {start}");
    let events = outbox.query(&sql).await;
    let has =
        |row: &[Option<String>], text: &str| row[5].as_ref().is_some_and(|it| it.contains(text));
    let first_row = events.iter().position(|row| has(row, &outbox.name));
    let begin = events[..first_row.unwrap()]
        .iter()
        .rfind(|row| has(row, "BEGIN"));
    let [position, server_id] =
        [1, 3].map(|it| begin.unwrap()[it].as_ref().unwrap().parse::<u64>().unwrap());
    json!({"file": file, "pos": position, "event": 2, "row": 1, "server_id": server_id})
}

/// Starts MySQL's own reader, with the connector's account and server id. It ends with its session.
fn follow_binlog(outbox: &Outbox, file: &str) -> Child {
    let server = std::fs::read_link(format!("/proc/{}/exe", outbox.server.pid())).unwrap();
    let option = |name: &str| outbox.setup.connector[name].as_str().unwrap();
    let mut command = Command::new(server.with_file_name("mysqlbinlog"));
    command.args(["--no-defaults", "--read-from-remote-server", "--stop-never"]);
    command.args(["--host=127.0.0.1", "--port", option("database.port")]);
    command.args(["--user", &outbox.name, "--database", &outbox.name]);
    command.args(["--connection-server-id", option("database.server.id"), file]);
    command.env("MYSQL_PWD", option("database.password"));
    command.env("LD_LIBRARY_PATH", server.with_file_name("../lib"));
    command.stdout(Stdio::null()).spawn().unwrap()
}

/// Creates an outbox whose account no other test uses.
async fn create_outbox() -> Outbox {
    let mut outbox = Outbox::new().await;
    let name = outbox.name.clone();
    let sql = format!(
        "CREATE USER {name} IDENTIFIED BY 'dbz'; GRANT ALL ON {name}.* TO {name};
         GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {name}"
    );
    outbox.execute(&sql).await;
    outbox.setup.set("database.user", &name);
    let compacted = [("cleanup.policy", "compact")];
    topic::create_with_config(&outbox.kafka, &outbox.offsets_topic, 1, &compacted).await;
    outbox
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_needs_an_offset_and_a_stopped_debezium() {
    let mut outbox = create_outbox().await;
    let adopt = || outbox.setup.run_command("adopt", &[]);
    adopt().assert_exit(1, &["Debezium's offset is unknown"]);

    commit(&outbox, &[1]).await;
    let offset = commit(&outbox, &[2, 3]).await;
    commit(&outbox, &[4]).await;
    store_offset(&outbox, &offset);

    let mut reader = follow_binlog(&outbox, offset["file"].as_str().unwrap());
    let readers = format!(
        "SELECT id FROM information_schema.processlist WHERE user = '{}' AND command = 'Binlog Dump' \
         AND db IS NULL",
        outbox.name
    );
    let session = eventually("the reader starts", async || {
        outbox.query_text(&readers).await
    })
    .await;
    adopt().assert_exit(1, &["Debezium seems to be running"]);
    assert_eq!(outbox.query_text(&readers).await.as_ref(), Some(&session));
    outbox.execute(&format!("KILL {session}")).await;
    reader.wait().unwrap();
    eventually("the reader ends", async || {
        outbox.query_text(&readers).await.is_none().then_some(())
    })
    .await;

    adopt().assert_exit(0, &["Taking over is safe", "at most 2 events"]);
    outbox.setup.assert_needs_converters();
    assert_eq!(outbox.stored_offset(), Some(offset));
    let mut outboxd = outbox.start().await;
    assert_eq!(outbox.wait_for_id(4).await, [2, 3, 4]);
    outbox.wait_until_stored().await;
    let adopt = outbox.setup.run_command("adopt", &[]);
    adopt.assert_exit(0, &["outboxd has already taken over"]);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn position_table_is_handed_back_and_taken_over_again() {
    let mut outbox = create_outbox().await;
    let table = format!("{}.outboxd_position", outbox.name);
    outbox.setup.set("outboxd.position.table", &table);
    let script = outbox.setup.run_command("setup", &[]).stdout;
    let mut statements = script.split_inclusive(';');
    let creation =
        statements.find(|it| it.contains("CREATE TABLE") && it.contains("outboxd_position"));
    outbox.execute(creation.unwrap()).await;
    commit(&outbox, &[1]).await;
    let mut offset = commit(&outbox, &[2]).await;

    offset["snapshot"] = "INITIAL".into();
    store_offset(&outbox, &offset);
    outbox.setup.set("snapshot.mode", "initial");
    let adopt = || outbox.setup.run_command("adopt", &[]);
    adopt().assert_exit(1, &["snapshot is still in progress"]);
    offset["snapshot_completed"] = true.into();
    store_offset(&outbox, &offset);
    let mut outboxd = outbox.start().await;
    assert_eq!(outbox.wait_for_id(2).await, [2]);
    assert_eq!(outboxd.stop().await, 0);

    let output = adopt();
    output.assert_exit(0, &["PATCH"]);
    let body = output
        .stdout
        .split("-d '")
        .nth(1)
        .unwrap()
        .split('\'')
        .next();
    let body: Value = serde_json::from_str(body.unwrap()).unwrap();
    assert_eq!(
        body["offsets"][0]["partition"],
        json!({"server": outbox.name})
    );
    assert!(body["offsets"][0]["offset"]["pos"].as_u64() > offset["pos"].as_u64());

    // Debezium delivers the next events.
    commit(&outbox, &[3]).await;
    store_offset(&outbox, &commit(&outbox, &[4]).await);
    let output = adopt();
    output.assert_exit(0, &["all events between the two positions"]);
    let deletion = output.stdout.lines().find(|it| it.contains("DELETE FROM"));
    outbox.execute(deletion.unwrap()).await;
    let _outboxd = outbox.start().await;
    assert_eq!(outbox.wait_for_id(4).await, [2, 4]);
}
