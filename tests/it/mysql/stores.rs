//! The position in Kafka Connect's offsets topic and in a table.

use rdkafka::producer::BaseRecord;
use serde_json::{Value, json};

use super::gaps::{close_gap, list_gaps, open_gap};
use crate::support::mysql::{OUTBOX_DDL, Outbox, READER, Server};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};

/// Delivers one event in one run, and returns its ID.
async fn deliver_one(outbox: &Outbox) -> u64 {
    let id = outbox.insert("k", "{}").await;
    let mut outboxd = outbox.start().await;
    outbox.wait_for_id(id).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    id
}

/// Returns a position in Debezium's format, at the current end of the binlog.
async fn debezium_offset(outbox: &Outbox) -> Value {
    let (file, position) = outbox.binlog_end().await;
    json!({"ts_sec": 1, "file": file, "pos": position})
}

fn offset_key(outbox: &Outbox) -> String {
    json!(["orders", {"server": outbox.name}]).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn position_and_gaps_survive_restarts_and_move_between_the_topic_and_a_table() {
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    outbox.setup.set("name", "orders");
    let check = outbox.setup.run_command("check", &[]);
    check.assert_exit(0, &["will be created to store the position"]);
    assert!(!topic::exists(&outbox.kafka, &outbox.offsets_topic));
    assert_eq!(outbox.start().await.stop().await, 0);
    let mut ids = vec![deliver_one(&outbox).await];
    let check = outbox.setup.run_command("check", &[]);
    check.assert_exit(0, &["stores the position."]);
    let records = topic::read_all(&outbox.kafka, &outbox.offsets_topic);
    assert!(
        records
            .iter()
            .any(|record| record.key_text() == offset_key(&outbox))
    );
    let topic_gap = open_gap(&outbox, 100).await;
    let offset = outbox.stored_offset().unwrap();
    let mut fields = offset.as_object().unwrap().values();
    assert!(
        fields.all(|it| !it.is_array() && !it.is_object()),
        "{offset}"
    );

    let (name, table) = (outbox.name.clone(), format!("{}.position", outbox.name));
    let user = &name[name.len().saturating_sub(30)..];
    let grants = format!(
        "CREATE USER {user} IDENTIFIED BY 'p'; GRANT SELECT ON {name}.outbox TO {user}; \
         GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}"
    );
    outbox.execute(&grants).await;
    outbox.setup.set("database.user", user);
    outbox.setup.set("database.password", "p");
    outbox.setup.set("outboxd.position.table", &table);
    let check = outbox.setup.run_command("check", &[]);
    check.assert_exit(3, &["CREATE TABLE"]);
    outbox.execute(&check.suggested_sql()).await;
    let revoke = format!("REVOKE UPDATE ON {table} FROM {user}");
    outbox.execute(&revoke).await;
    assert_eq!(outbox.setup.run_until_exit().0, 3);
    outbox.execute(&check.suggested_sql()).await;
    ids.push(deliver_one(&outbox).await);
    ids.push(deliver_one(&outbox).await);
    assert_eq!(outbox.stored_offset(), Some(offset));
    close_gap(&outbox, &topic_gap);
    list_gaps(&outbox).assert_exit(0, &[]);
    let table_gap = open_gap(&outbox, 200).await;

    outbox.setup.set("outboxd.position.table", "");
    let other_topic = format!("{name}-second-offsets");
    outbox.setup.set("offsets.storage.topic", &other_topic);
    ids.push(deliver_one(&outbox).await);
    assert!(topic::exists(&outbox.kafka, &other_topic));

    // A connector's own topic continues from the worker's.
    outbox.execute("DROP TABLE position").await;
    outbox.setup.set("offset.storage.topic", &other_topic);
    (outbox.setup).set("offsets.storage.topic", &format!("{name}-third-offsets"));
    ids.push(deliver_one(&outbox).await);
    assert_eq!(outbox.delivered_ids(), ids);
    close_gap(&outbox, &table_gap);
    list_gaps(&outbox).assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_is_found_in_any_partition_and_written_to_the_one_that_connect_uses() {
    let mut outbox = Outbox::new().await;
    outbox.setup.set("name", "orders");
    let (kafka, offsets) = (outbox.kafka.clone(), outbox.offsets_topic.clone());
    topic::create(&kafka, &offsets, 5).await;
    let (key, value) = (
        offset_key(&outbox),
        debezium_offset(&outbox).await.to_string(),
    );
    let partition = outboxd::internals::model::partition_of(key.as_bytes(), 5).unwrap() as i32;
    // The topic has had fewer partitions.
    let record = BaseRecord::to(&offsets).key(&key).payload(value.as_str());
    topic::write_record(&kafka, record.partition((partition + 1) % 5));
    let check = outbox.setup.run_command("check", &[]);
    check.assert_exit(0, &["cleanup.policy=compact"]);

    let id = deliver_one(&outbox).await;
    assert_eq!(outbox.delivered_ids(), [id]);
    let mut records = topic::read_all(&kafka, &offsets);
    records.retain(|it| it.key_text() == key && it.value.as_deref() != Some(value.as_bytes()));
    assert!(!records.is_empty() && records.iter().all(|it| it.partition == partition));
}

#[tokio::test(flavor = "multi_thread")]
async fn connector_waits_for_the_permissions_that_check_prints() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let services = Services::without_postgres().with_kafka(&kafka);
    let outbox = Outbox::with_services(&Server::shared(), OUTBOX_DDL, services).await;
    assert_eq!(outbox.start().await.stop().await, 0);
    let id = outbox.insert("k", "{}").await;
    // Once a topic has an ACL, all other operations on it are denied.
    let topic = &outbox.offsets_topic;
    let rule = format!("--add --allow-principal User:* --operation Describe --topic {topic}");
    kafka.run_tool("acls", &Vec::from_iter(rule.split(' ')));
    let command = eventually("check prints the command", async || {
        let check = outbox.setup.run_command("check", &[]).stdout;
        let (_, command) = check.split_once("kafka-acls.sh --bootstrap-server ")?;
        Some(command.lines().next()?.to_owned())
    })
    .await;

    let mut outboxd = outbox.setup.spawn();
    eventually("the topic is the cause", async || {
        outboxd.http_address()?;
        let (_, body) = outboxd.get("/health/ready").await;
        body.contains(topic).then_some(())
    })
    .await;
    assert!(outbox.delivered().is_empty());
    kafka.run_tool("acls", &Vec::from_iter(command.split(' ').skip(1)));
    assert_eq!(outbox.wait_for_id(id).await, [id]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Returns a Java `HashMap<byte[], byte[]>` with one entry, as Kafka Connect serialises it.
fn offsets_file(key: &str, value: &str) -> Vec<u8> {
    let map = "aced0005737200116a6176612e7574696c2e486173684d61700507dac1c31660d103000246000a6c6f6164466163746f\
               724900097468726573686f6c6478703f4000000000000c77080000001000000001";
    let array =
        |class: &str, text: &str| format!("75{class}{:08x}{}", text.len(), hex::encode(text));
    let key = array("7200025b42acf317f8060854e00200007870", key);
    hex::decode(format!("{map}{key}{}78", array("71007e0002", value))).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn first_start_continues_from_an_offsets_file_and_leaves_it_unchanged() {
    let mut outbox = Outbox::new().await;
    outbox.insert("k", "{}").await;
    let key = json!(["kafka", {"server": outbox.name}]).to_string();
    let content = offsets_file(&key, &debezium_offset(&outbox).await.to_string());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, &content).unwrap();
    let (path, offsets) = (file.path().to_str().unwrap(), outbox.offsets_topic.clone());
    outbox.setup.worker = Some(format!("offset.storage.file.filename={path}"));
    outbox.setup.set("offsets.storage.topic", &offsets);
    let ids = [deliver_one(&outbox).await, deliver_one(&outbox).await];
    assert_eq!(outbox.delivered_ids(), ids);
    assert_eq!(std::fs::read(&file).unwrap(), content);
}

#[tokio::test(flavor = "multi_thread")]
async fn position_table_is_quiet_when_idle_and_keeps_a_correction() {
    let server = Server::dedicated().start();
    let mut outbox = Outbox::on(&server).await;
    outbox.setup.set("outboxd.sink.type", "stdout");
    let table = format!("{}.position", outbox.name);
    outbox.setup.set("outboxd.position.table", &table);
    let check = outbox.setup.run_command("check", &[]);
    check.assert_exit(3, &[READER]);
    outbox.execute(&check.suggested_sql()).await;

    let mut outboxd = outbox.start().await;
    let own_row = format!("WHERE topic_prefix = '{}'", outbox.name);
    let select = &format!("SELECT outboxd_offset FROM position {own_row}");
    let first = outbox.query_text(select).await.unwrap();
    let wait_for_copies = async |payload: &str, count| {
        let has_arrived =
            async || (outboxd.stdout().matches(payload).count() >= count).then_some(());
        eventually("the event is printed", has_arrived).await;
    };
    outbox.insert("k", "[71717]").await;
    let has_advanced = async || outbox.query_text(select).await.filter(|it| *it != first);
    eventually("the position is stored", has_advanced).await;
    let rewind = format!(
        "UPDATE position SET outboxd_offset = '{}' {own_row}",
        first.replace('\\', r"\\")
    );
    outbox.execute(&rewind).await;
    outbox.insert("k", "[81818]").await;
    wait_for_copies("[71717]", 2).await;
    wait_for_copies("[81818]", 2).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    // A stop stores any position that has advanced, and only the last write follows the stored one.
    let end = outbox.binlog_end().await;
    let mut outboxd = outbox.start().await;
    outbox.setup.run_command("status", &[]).assert_exit(0, &[]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(outbox.binlog_end().await, end);
}

/// Makes the connector poll, with an account that cannot read the binlog.
async fn switch_to_polling(outbox: &mut Outbox) {
    let name = outbox.name.clone();
    let user = &name[name.len().saturating_sub(30)..];
    let sql = format!(
        "ALTER TABLE outbox ADD processed_at DATETIME(6), ADD INDEX (processed_at, id); \
         CREATE USER {user} IDENTIFIED BY 'p'; GRANT SELECT, UPDATE, DELETE ON {name}.outbox TO {user}"
    );
    outbox.execute(&sql).await;
    outbox.setup.set("outboxd.source.mode", "poll");
    outbox.setup.set("database.user", user);
    outbox.setup.set("database.password", "p");
}

#[tokio::test(flavor = "multi_thread")]
async fn polling_does_not_take_a_denied_offsets_topic_for_an_empty_one() {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let services = Services::without_postgres().with_kafka(&kafka);
    let mut outbox = Outbox::with_services(&Server::shared(), OUTBOX_DDL, services).await;
    assert_eq!(outbox.start().await.stop().await, 0);

    switch_to_polling(&mut outbox).await;

    let topic = &outbox.offsets_topic;
    let rule = format!("--add --allow-principal User:* --operation Describe --topic {topic}");
    kafka.run_tool("acls", &Vec::from_iter(rule.split(' ')));

    // The broker applies the rule a moment later.
    let check = eventually("the position is no longer found", async || {
        let check = outbox.setup.run_command("check", &[]);
        (!check.stdout.contains("has a position in")).then_some(check)
    })
    .await;
    check.assert_exit(0, &["Cannot tell whether", "not authorised to read topic"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn polling_account_without_log_access_is_warned_about_the_position() {
    let mut outbox = Outbox::new().await;
    assert_eq!(outbox.start().await.stop().await, 0);

    switch_to_polling(&mut outbox).await;

    let warning = "has a position in the database's log";
    outbox
        .setup
        .run_command("check", &[])
        .assert_exit(0, &[warning]);

    outbox.setup.set("name", "polling");
    let check = outbox.setup.run_command("check", &[]);
    assert!(
        check.code == 0 && !check.stdout.contains(warning),
        "{check}"
    );
}
