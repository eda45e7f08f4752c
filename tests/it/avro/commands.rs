//! The commands and cleanup with Avro records.

use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::BaseRecord;

use super::{claim_records, claim_topic, framed, use_avro_behind_proxy};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::Fault;
use crate::support::registry::SchemaRegistry;
use crate::support::services::Services;
use crate::support::{eventually, topic};

/// Runs a command, and checks its exit code and its output on both streams.
fn run(setup: &Setup, command: &str, arguments: &[&str], code: i32, fragments: &[&str]) {
    let output = setup.run_command(command, arguments);
    let text = output.to_string();
    assert_eq!(output.code, code, "{text}");
    for fragment in fragments {
        assert!(text.contains(fragment), "{fragment} not found in {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_decode_records_and_only_sending_registers() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    topic::create(&database.services.kafka, &claim_topic(&database), 7).await;
    let mut setup = Setup::new(&database);
    let proxy = use_avro_behind_proxy(&mut setup).await;
    assert_eq!(setup.start().await.stop().await, 0);
    let id = database
        .insert_event("CLM-1", r#"{"n":1}"#)
        .await
        .to_string();
    let shown = [r#"key     "CLM-1""#, r#"value   {"n":1}"#];
    run(
        &setup,
        "peek",
        &[],
        0,
        &[shown[0], shown[1], "partition any", r#""name":"payload""#],
    );
    run(&setup, "replay", &["--id", &id], 0, &shown);
    run(&setup, "find", &[&id], 0, &["is pending"]);
    run(
        &setup,
        "check",
        &[],
        0,
        &["The value converter can read from the schema registry"],
    );
    assert!(registry.schemas(&database.name).await.is_empty());

    // The last two events are never sent, and their schema is not registered.
    let withhold = (
        "FAILPOINTS".to_owned(),
        "withhold-event=1*off->return".to_owned(),
    );
    setup.environment.push(withhold);
    let mut outboxd = setup.start().await;
    for key in ["CLM-2", "CLM-3"] {
        database.insert_unchecked_event(key, r#"{"m":2}"#).await;
    }
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    let partition = format!("partition {}", claim_records(&database)[0].partition);
    run(
        &setup,
        "replay",
        &["--id", &id],
        0,
        &[shown[0], shown[1], &partition],
    );
    run(
        &setup,
        "find",
        &["--aggregate", "CLM-1"],
        0,
        &[&partition, r#"key   "CLM-1""#, r#"value {"n":1}"#],
    );
    run(&setup, "audit", &["--all"], 1, &["missing        2"]);
    let versions = async || {
        registry
            .schemas(&database.name)
            .await
            .values()
            .map(Vec::len)
            .sum::<usize>()
    };
    assert_eq!(versions().await, 2);

    proxy.set_fault(Fault::Cut);
    run(
        &setup,
        "check",
        &[],
        1,
        &["waiting: For keys, the schema registry", "is unavailable"],
    );
    run(
        &setup,
        "audit",
        &["--all"],
        1,
        &["cannot compare the records with their rows"],
    );
    run(&setup, "replay", &["--id", &id], 0, &shown);
    proxy.set_fault(Fault::None);

    setup.environment.clear();
    setup
        .run_command("audit", &["--all", "--send"])
        .assert_exit(0, &["2 events"]);
    setup
        .run_command("replay", &["--id", &id, "--apply"])
        .assert_exit(0, &[]);
    let records = claim_records(&database);
    let copies: Vec<_> = records.iter().filter(|record| record.id() == id).collect();
    assert_eq!((records.len(), &copies[0].value), (4, &copies[1].value));
    assert_eq!(versions().await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_schema_id_neither_proves_nor_disproves_delivery() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    let _proxy = use_avro_behind_proxy(&mut setup).await;
    // This row precedes the slot. Its record is right in all but the value's schema ID.
    let id = database.insert_event("a", r#"{"n":1}"#).await.to_string();
    let mut outboxd = setup.start().await;
    database.insert_event("a", r#"{"n":1}"#).await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    let sent = claim_records(&database).remove(0);
    let value = framed(0x7f7f_7f7f, &sent.value.unwrap()[5..]).unwrap();
    let headers = OwnedHeaders::new().insert(Header {
        key: "id",
        value: Some(&id),
    });
    let record = BaseRecord::to(&sent.topic)
        .key(sent.key.as_ref().unwrap())
        .headers(headers);
    topic::write_record(
        &database.services.kafka,
        record.payload(str::from_utf8(&value).unwrap()),
    );

    let output = setup.run_command("audit", &["--all"]);
    assert!(
        output.code != 0
            && output
                .stdout
                .contains("the schema registry may have changed"),
        "{output}"
    );
    setup
        .run_command("find", &[&id])
        .assert_exit(1, &["its delivery is unknown"]);

    setup.set("outboxd.cleanup.after", "1 second");
    let outboxd = setup.start().await;
    outboxd.wait_for_log("1 outbox rows were not deleted").await;
    eventually("only the proven row is deleted", async || {
        let ids = database
            .query_text("SELECT string_agg(id::text, ' ') FROM outbox")
            .await;
        (ids? == id).then_some(())
    })
    .await;
}
