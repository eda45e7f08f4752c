//! The choice of a record's schema and subject, and schemas that the registry rejects.

use serde_json::json;

use super::{
    claim_records, claim_topic, dead_letters, framed, use_avro, use_dead_letters,
    use_latest_version,
};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::registry::{APICURIO_CONVERTER, CONFLUENT_CONVERTER, SchemaRegistry};
use crate::support::runbook::RunbookRunner;
use crate::support::services::Services;
use crate::support::topic;
use crate::support::{eventually, http};

const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

#[tokio::test(flavor = "multi_thread")]
async fn incompatible_schema_follows_the_poison_policy_and_its_runbook() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let subject = format!("{}-value", claim_topic(&database));
    let mut setup = Setup::new(&database).with_bootstrap_override();
    use_avro(&mut setup, &registry.confluent_url());
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", r#"{"n":1.5}"#).await;
    database.wait_until_confirmed().await;
    registry.set_compatibility(&subject, "BACKWARD").await;
    database.insert_event("CLM-1", r#"{"n":"two"}"#).await;
    database.insert_event("CLM-1", r#"{"n":3.5}"#).await;
    outboxd
        .wait_for_problem("schema_rejected", "rejected the value's schema")
        .await;
    assert!(
        outboxd
            .log()
            .contains("outboxd runbook broker-away#the-schema-registry-fails")
    );
    assert_eq!(claim_records(&database).len(), 1);

    let mut runbook =
        RunbookRunner::open("broker-away#the-schema-registry-fails", &database, &setup);
    let address = outboxd.wait_for_http_address().await;
    runbook.set_variable("OUTBOXD", &format!("http://{address}"));
    runbook.set_variable("REGISTRY", &registry.confluent_url());
    runbook.set_variable("SUBJECT", &subject);
    assert!(
        runbook
            .run_next("outboxd check")
            .contains("can read from the schema registry")
    );
    runbook.run_next("compatibility");
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;
    runbook.run_next("outboxd health");
    runbook.assert_finished();
    assert_eq!(outboxd.stop().await, 0);

    registry.set_compatibility(&subject, "BACKWARD").await;
    use_dead_letters(&mut setup, &database);
    let _outboxd = setup.start().await;
    for payload in [r#"{"n":true}"#, r#"{"a-b":1}"#, r#"{"n":"six"}"#] {
        database.insert_unchecked_event("CLM-1", payload).await;
    }
    database.wait_until_confirmed().await;
    let values = registry.deserialize(&claim_records(&database));
    let values: Vec<_> = values.iter().map(|(_, value)| &value["n"]).collect();
    assert_eq!(json!(values), json!([1.5, "two", 3.5, "six"]));
    let letters = dead_letters(&database);
    let [(incompatible, first_reason), (invalid, second_reason)] = &letters[..] else {
        panic!("{letters:?}");
    };
    assert_eq!(
        (&**incompatible, &**invalid),
        (r#"{"n": true}"#, r#"{"a-b": 1}"#)
    );
    assert!(first_reason.contains(&subject), "{first_reason}");
    assert!(
        second_reason.contains("not valid in Avro"),
        "{second_reason}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_subject_is_waited_for_and_other_schemas_are_poison() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    use_latest_version(&mut setup, &registry.confluent_url());
    use_dead_letters(&mut setup, &database);
    setup.set("key.converter.auto.register.schemas", "false");
    let mut outboxd = setup.start().await;
    database.insert_event("K", r#"{"n":1}"#).await;
    database.insert_unchecked_event("K", r#"{"n":"x"}"#).await;
    let [key_subject, value_subject] =
        ["key", "value"].map(|it| format!("{}-{it}", claim_topic(&database)));
    outboxd
        .wait_for_problem("schema_rejected", &format!("has no subject {key_subject}"))
        .await;
    setup
        .run_command("check", &[])
        .assert_exit(1, &[&format!("has no subject {value_subject}")]);

    let key_id = registry.register(&key_subject, r#""string""#).await;
    let schema = r#"{"type":"record","name":"Claim","fields":[{"name":"n","type":"long"}]}"#;
    let value_id = registry.register(&value_subject, schema).await;
    database.wait_until_confirmed().await;
    let records = claim_records(&database);
    let parts: Vec<_> = records.into_iter().map(|it| (it.key, it.value)).collect();
    assert_eq!(
        parts,
        [(framed(key_id, b"\x02K"), framed(value_id, b"\x02"))]
    );
    assert_eq!(dead_letters(&database)[0].0, r#"{"n": "x"}"#);
    setup
        .run_command("audit", &["--all"])
        .assert_exit(0, &["delivered      1"]);
    assert_eq!(outboxd.stop().await, 0);

    setup.set("value.converter.use.latest.version", "false");
    let _outboxd = setup.start().await;
    database.insert_unchecked_event("K", r#"{"m":1}"#).await;
    database.wait_until_confirmed().await;
    let (_, reason) = &dead_letters(&database)[1];
    assert!(
        reason.contains("does not have the value's schema"),
        "{reason}"
    );
    let schemas = registry.schemas(&database.name).await;
    assert_eq!(schemas.values().map(Vec::len).collect::<Vec<_>>(), [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_latest_version_unblocks_an_event_without_a_restart() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let subject = format!("{}-value", claim_topic(&database));
    let schema = |kind: &str| {
        json!({"type": "record", "name": "Claim", "fields": [{"name": "n", "type": kind}]})
            .to_string()
    };
    registry.register(&subject, &schema("int")).await;
    let mut setup = Setup::new(&database);
    use_latest_version(&mut setup, &registry.confluent_url());
    let outboxd = setup.start().await;
    database.insert_event("K", r#"{"n":5000000000}"#).await;
    outboxd
        .wait_for_problem("schema_rejected", "does not fit")
        .await;

    let id = registry.register(&subject, &schema("long")).await;
    database.wait_until_confirmed().await;
    let value = claim_records(&database).remove(0).value;
    assert_eq!(value, framed(id, b"\x80\xc8\xaf\xa0\x25"));
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_a_converter_that_can_send_no_event() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.insert_event("K", r#"{"n":1}"#).await;
    let field = json!({"name": "n", "type": ["null", "long"], "default": null});
    let schema = json!({"type": "record", "name": "payload", "fields": [field]});
    let subject = format!("{}-value", claim_topic(&database));
    registry.register(&subject, &schema.to_string()).await;
    let mut setup = Setup::new(&database);
    use_latest_version(&mut setup, &registry.confluent_url());
    setup.run_command("check", &[]).assert_exit(0, &[]);

    setup.set("value.converter.latest.compatibility.strict", "true");
    let expected = ["can send no event", &subject, r#"strict": "false""#];
    setup.run_command("check", &[]).assert_exit(1, &expected);

    let strategy = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
    setup.set("value.converter.value.subject.name.strategy", strategy);
    let expected = ["can send no event", "default strategy"];
    setup.run_command("check", &[]).assert_exit(3, &expected);
}

/// Apicurio's own framing and API, with nested records as references, in a snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn apicurio_headers_and_references_are_written_and_read_back() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let id = database
        .insert_event("K", r#"{"inner":{"n":1}}"#)
        .await
        .to_string();
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    setup.set("transforms.outbox.table.expand.json.payload", "true");
    setup.set("key.converter", STRING_CONVERTER);
    setup.set("value.converter", APICURIO_CONVERTER);
    let strategy = "io.apicurio.registry.serde.strategy.SimpleTopicIdStrategy";
    for (name, value) in [
        ("url", &*registry.apicurio_url()),
        ("auto-register", "true"),
        ("dereference-schema", "false"),
        ("artifact.group-id", &database.name),
        ("artifact-resolver-strategy", strategy),
    ] {
        setup.set(&format!("value.converter.apicurio.registry.{name}"), value);
    }
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;

    let artifacts = format!("/apis/registry/v2/groups/{}/artifacts", database.name);
    let global_id = async |artifact: &str| {
        let path = format!("{artifacts}/{artifact}/meta");
        let (_, body) = http::request(registry.address(), "GET", &path, "").await;
        let metadata: serde_json::Value = serde_json::from_str(&body).unwrap();
        metadata["globalId"].as_u64().expect(&body)
    };
    let (inner, outer) = (
        global_id("payload.inner").await,
        global_id(&claim_topic(&database)).await,
    );
    assert!(inner < outer);
    let record = claim_records(&database).remove(0);
    assert_eq!(record.value.unwrap(), b"\x02\x02\x02");
    let header =
        |name: &str, value: &[u8]| (format!("apicurio.value.{name}"), Some(value.to_vec()));
    let expected = [
        header("globalId", &outer.to_be_bytes()),
        header("encoding", b"BINARY"),
    ];
    assert_eq!(record.headers[2..], expected);
    setup
        .run_command("find", &[&id])
        .assert_exit(0, &[r#"value {"inner":{"n":1}}"#]);

    // Only the referenced record differs, which this registry does not notice.
    let id = database.insert_event("K", r#"{"inner":{"n":"s"}}"#).await;
    database.wait_until_confirmed().await;
    let record = claim_records(&database).remove(1);
    assert_ne!(record.headers[2], expected[0]);
    let output = setup.run_command("find", &[&id.to_string()]);
    output.assert_exit(0, &[r#"value {"inner":{"n":"s"}}"#]);
}

/// The arrangement in Debezium's manual: the payload is already Avro, and only heartbeats are not.
#[tokio::test(flavor = "multi_thread")]
async fn delegate_serialises_heartbeats_and_leaves_bytes_alone() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("ALTER TABLE outbox ALTER payload TYPE bytea USING NULL")
        .await;
    let mut setup = Setup::new(&database);
    let heartbeats = format!("{}.heartbeats", database.name);
    setup.set("topic.heartbeat.name", &heartbeats);
    setup.set("heartbeat.interval.ms", "200");
    setup.set("key.converter", CONFLUENT_CONVERTER);
    setup.set(
        "key.converter.schema.registry.url",
        &registry.confluent_url(),
    );
    setup.set(
        "value.converter",
        "io.debezium.converters.BinaryDataConverter",
    );
    let delegate = "value.converter.delegate.converter.type";
    setup.set(delegate, CONFLUENT_CONVERTER);
    setup.set(
        &format!("{delegate}.schema.registry.url"),
        &registry.confluent_url(),
    );
    let strategy = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
    setup.set(&format!("{delegate}.value.subject.name.strategy"), strategy);
    let _outboxd = setup.start().await;
    let own_id = registry
        .register(&format!("{}.own", database.name), r#""long""#)
        .await;
    let sql = format!(
        "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'K', 't', '\\x00{own_id:08x}02')"
    );
    database.execute(&sql).await;
    database.wait_until_confirmed().await;
    assert_eq!(claim_records(&database)[0].value, framed(own_id, b"\x02"));
    setup
        .run_command("audit", &["--all"])
        .assert_exit(0, &["delivered      1"]);

    let kafka = &database.services.kafka;
    let has_heartbeat = async || {
        (topic::exists(kafka, &heartbeats) && topic::count(kafka, &heartbeats) > 0).then_some(())
    };
    eventually("a heartbeat is sent", has_heartbeat).await;
    let (key, value) = registry
        .deserialize(&topic::read_all(kafka, &heartbeats)[..1])
        .remove(0);
    assert_eq!(key, json!({ "serverName": "golden" }));
    assert!(value["ts_ms"].is_i64(), "{value}");
    let subjects: Vec<String> = registry.schemas(&heartbeats).await.into_keys().collect();
    let suffixes = ["io.debezium.connector.common.Heartbeat", "key"];
    assert_eq!(
        subjects,
        suffixes.map(|suffix| format!("{heartbeats}-{suffix}"))
    );
}
