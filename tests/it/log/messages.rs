//! Events that are written with `pg_logical_emit_message`, for the router or beside change events.

use super::holding_slot::wait_for_advance;
use crate::support::database::{OUTBOX_DDL, TestDatabase};
use crate::support::outboxd::{Setup, State};
use crate::support::proxy::Proxy;
use crate::support::services::Services;
use crate::support::topic;
use crate::support::{deduplicate, eventually};

const DECODE_TRANSFORM: &str =
    "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent";
/// An aggregate type that produces an invalid topic name.
const POISON: &str = "no topic";

/// Returns a configuration for logical messages only, with no table and an empty publication.
fn message_only_setup(database: &TestDatabase) -> Setup {
    let mut setup = Setup::minimal(database);
    setup.set("transforms", "decode,outbox");
    setup.set("transforms.decode.type", DECODE_TRANSFORM);
    let router = "io.debezium.transforms.outbox.EventRouter";
    setup.set("transforms.outbox.type", router);
    let replacement = format!("{}.${{routedByValue}}.events", database.name);
    setup.set("transforms.outbox.route.topic.replacement", &replacement);
    setup.set("publication.autocreate.mode", "no_tables");
    setup.set("snapshot.mode", "no_data");
    setup.set("topic.prefix", "claims");
    setup
}

fn emit_sql(transactional: bool, prefix: &str, kind: &str, number: usize) -> String {
    format!(
        "SELECT pg_logical_emit_message({transactional}, '{prefix}', jsonb_build_object(
            'id', 'event-{number}', 'aggregatetype', '{kind}', 'aggregateid', '{number}',
            'payload', '{{}}')::text);"
    )
}

fn keys(database: &TestDatabase) -> Vec<usize> {
    let topic = format!("{}.claim.events", database.name);
    topic::read_all(&database.services.kafka, &topic)
        .iter()
        .map(|record| record.key_text().parse().unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_with_included_prefix_are_delivered_without_table() {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut setup = message_only_setup(&database);
    setup.set("message.prefix.include.list", "outbox");
    let output = setup.run_command("setup", &[]);
    output.assert_exit(0, &["CREATE PUBLICATION"]);
    assert!(!output.stdout.contains("CREATE TABLE"), "{output}");
    setup
        .run_command("check", &[])
        .assert_exit(0, &["pg_logical_emit_message", "first start"]);

    let mut outboxd = setup.start().await;
    for statement in [
        emit_sql(true, "outbox", "claim", 1),
        emit_sql(true, "other", "claim", 99),
        emit_sql(false, "outbox", "claim", 2),
        emit_sql(false, "other", "claim", 99),
        // A non-transactional message survives the rollback.
        format!(
            "BEGIN; {} {} ROLLBACK;",
            emit_sql(true, "outbox", "claim", 99),
            emit_sql(false, "outbox", "claim", 3)
        ),
        // Not JSON, but ignored because of its prefix.
        "SELECT pg_logical_emit_message(true, 'other', 'x')".to_owned(),
    ] {
        database.execute(&statement).await;
    }
    database.wait_until_confirmed().await;
    assert_eq!(keys(&database), [1, 2, 3]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    database
        .execute(&emit_sql(false, "outbox", "claim", 4))
        .await;
    database.execute(&emit_sql(true, "other", "claim", 5)).await;
    setup
        .run_command("status", &[])
        .assert_exit(1, &["1 event", "unknown age"]);
}

/// Confirmed messages are not redelivered, and unconfirmed messages are. This includes
/// non-transactional messages, which have their own LSN.
#[tokio::test(flavor = "multi_thread")]
async fn messages_survive_kills_and_are_not_duplicated_by_disconnects() {
    const MESSAGES: usize = 600;
    let database = TestDatabase::empty(Services::shared()).await;
    let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
    let mut setup = message_only_setup(&database);
    setup.use_database_proxy(&proxy);
    let mut outboxd = setup.start().await;
    let write = async |from: usize, to: usize| {
        for number in from..=to {
            let transactional = number % 3 == 0;
            let sql = emit_sql(transactional, "outbox", "claim", number);
            database.execute(&sql).await;
            if number % 100 == 0 {
                proxy.cut();
            }
        }
    };
    write(1, MESSAGES / 2).await;
    database.wait_until_confirmed().await;
    assert_eq!(keys(&database), (1..=MESSAGES / 2).collect::<Vec<_>>());

    for _ in 0..3 {
        outboxd.kill();
        outboxd = setup.start().await;
        database.wait_until_confirmed().await;
    }
    assert_eq!(
        keys(&database).len(),
        MESSAGES / 2,
        "confirmed messages were redelivered"
    );

    setup.environment = vec![(
        "FAILPOINTS".to_owned(),
        "after-acknowledgement=70*off->return".to_owned(),
    )];
    outboxd.kill();
    let mut crashing = setup.spawn();
    setup.environment.clear();
    write(MESSAGES / 2 + 1, MESSAGES).await;
    crashing.wait_for_crash().await;
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let delivered = keys(&database);
    println!("{} records of {MESSAGES} messages", delivered.len());
    assert_eq!(deduplicate(delivered), (1..=MESSAGES).collect::<Vec<_>>());
}

/// The LSN confirmed for a message is also the start of the next WAL record.
#[tokio::test(flavor = "multi_thread")]
async fn adjacent_messages_are_delivered_once_across_restarts() {
    const ROUNDS: usize = 10;
    let database = TestDatabase::empty(Services::shared()).await;
    let setup = message_only_setup(&database);
    for round in 1..=ROUNDS {
        let mut outboxd = setup.start().await;
        // The next WAL record may also be a transactional message.
        let sql = emit_sql(round % 3 == 0, "outbox", "claim", round);
        database.execute(&sql).await;
        eventually("the message is delivered", async || {
            (keys(&database).len() >= round).then_some(())
        })
        .await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }
    let mut outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(keys(&database), (1..=ROUNDS).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn poison_message_blocks_delivery_until_skipped() {
    let database = TestDatabase::empty(Services::shared()).await;
    let setup = message_only_setup(&database);
    let outboxd = setup.start().await;
    database
        .execute(&emit_sql(true, "outbox", "claim", 1))
        .await;
    database
        .execute(&emit_sql(false, "outbox", POISON, 2))
        .await;
    database
        .execute(&emit_sql(true, "outbox", "claim", 3))
        .await;
    outboxd.wait_for_state(State::Failed).await;
    let log = outboxd.log();
    let (_, rest) = log
        .split_once(
            "event event-2 from messages with the prefix 'outbox', emitted outside a transaction at ",
        )
        .unwrap_or_else(|| panic!("the log does not identify the event: {log}"));
    let (lsn, _) = rest.split_once(',').expect("a comma should follow the LSN");
    assert_eq!(keys(&database), [1]);
    let arguments = ["--lsn", lsn, "--id", "event-2", "--reason", "a test order"];
    let output = setup.run_command("skip", &arguments);
    output.assert_exit(0, &["Skipped event event-2", lsn]);
    eventually("delivery resumes", async || {
        (keys(&database) == [1, 3]).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_message_is_sent_to_dead_letter_topic() {
    let database = TestDatabase::empty(Services::shared()).await;
    let dead_letter_topic = format!("{}.dead", database.name);
    let mut setup = message_only_setup(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead_letter_topic);
    let mut outboxd = setup.start().await;
    let complete = r#""id":"e","aggregatetype":"claim","aggregateid":"1","payload":"{}""#;
    let contents = [
        ("secret words", "is not a JSON object"),
        ("[]", "is not a JSON object"),
        (r#"{"aggregatetype":"claim"}"#, "'payload'"),
        (r#"{"payload":"","aggregatetype":null}"#, "'aggregatetype'"),
        (r#"{"payload":"","aggregatetype":1}"#, "not of type STRING"),
        (r#"{"payload":"","aggregatetype":"claim"}"#, "'aggregateid'"),
        (
            r#"{"payload":"","aggregatetype":"claim","aggregateid":"1"}"#,
            "'id'",
        ),
    ];
    for (content, _) in contents {
        let sql = format!("SELECT pg_logical_emit_message(true, 'outbox', '{content}')");
        database.execute(&sql).await;
    }
    let sql = format!("SELECT pg_logical_emit_message(true, 'outbox', '{{{complete}}}')");
    database.execute(&sql).await;
    database.wait_until_confirmed().await;
    let dead_letters = topic::read_all(&database.services.kafka, &dead_letter_topic);
    assert_eq!(dead_letters.len(), contents.len());
    for (record, (content, reason)) in dead_letters.iter().zip(contents) {
        assert_eq!(record.value_text(), content);
        let actual_reason = record
            .header("__outboxd.error.reason")
            .expect("missing reason header");
        assert!(actual_reason.contains(reason), "{content}: {actual_reason}");
        let prefix = record.header("__outboxd.error.message.prefix");
        assert_eq!(prefix.as_deref(), Some("outbox"));
    }
    assert_eq!(keys(&database), [1]);
    assert!(!outboxd.log().contains("secret words"), "{}", outboxd.log());
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Each of these transform chains would skip messages.
#[tokio::test(flavor = "multi_thread")]
async fn transform_chain_that_skips_messages_is_rejected() {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut after_router = message_only_setup(&database);
    after_router.set("transforms", "outbox,decode");
    let mut decoded_twice = message_only_setup(&database);
    decoded_twice.set("transforms", "decode,again,outbox");
    decoded_twice.set("transforms.again.type", DECODE_TRANSFORM);
    let mut never_matches = message_only_setup(&database);
    let class = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches";
    never_matches.set("predicates", "isTable");
    never_matches.set("predicates.isTable.type", class);
    never_matches.set("predicates.isTable.pattern", r"claims\.public\..*");
    never_matches.set("transforms.decode.predicate", "isTable");
    for (setup, expected) in [
        (after_router, "no event router follows decode"),
        (decoded_twice, "an earlier transform already parses"),
        (never_matches, "excludes topic claims.message"),
    ] {
        let (code, output) = setup.run_until_exit();
        assert_eq!(code, 2, "{output}");
        assert!(output.contains(expected), "{expected}: {output}");
    }
}

/// Returns a configuration that sends the outbox's change events.
fn change_event_setup(database: &TestDatabase) -> Setup {
    let mut setup = Setup::minimal(database);
    setup.set("table.include.list", "public.outbox");
    setup.set("snapshot.mode", "no_data");
    setup.set("topic.prefix", &database.name);
    for key in ["key.converter", "value.converter"] {
        setup.set(key, "org.apache.kafka.connect.json.JsonConverter");
    }
    setup
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_message_topic_fails_check_only_if_messages_are_expected() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let table_topic = format!("{}.public.outbox", database.name);
    topic::create(&database.services.kafka, &table_topic, 1).await;

    let mut setup = change_event_setup(&database);
    setup.set("topic.creation.default.partitions", "1");
    setup.set("topic.creation.default.replication.factor", "9");
    let problem = format!("{}.message is missing and cannot be created", database.name);
    setup
        .run_command("check", &[])
        .assert_exit(0, &[&problem, "message.prefix.exclude.list"]);

    setup.set("message.prefix.exclude.list", ".*");
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &[]);
    assert!(!output.stdout.contains(&problem), "{output}");

    setup.connector.remove("message.prefix.exclude.list");
    setup.set("message.prefix.include.list", "audit");
    setup.run_command("check", &[]).assert_exit(1, &[&problem]);

    setup.connector.remove("message.prefix.include.list");
    setup.set("heartbeat.interval.ms", "10000");
    let action = "SELECT pg_logical_emit_message(false, 'heartbeat', '')";
    setup.set("heartbeat.action.query", action);
    let heartbeats = format!("__debezium-heartbeat.{}", database.name);
    topic::create(&database.services.kafka, &heartbeats, 1).await;
    setup.run_command("check", &[]).assert_exit(1, &[&problem]);
}

#[tokio::test(flavor = "multi_thread")]
async fn message_that_a_transform_rejects_waits_until_its_prefix_is_excluded() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = change_event_setup(&database);
    for (key, value) in [
        ("transforms", "flat,key"),
        (
            "transforms.flat.type",
            "io.debezium.transforms.ExtractNewRecordState",
        ),
        (
            "transforms.key.type",
            "org.apache.kafka.connect.transforms.ValueToKey",
        ),
        ("transforms.key.fields", "aggregate_id"),
        ("outboxd.debezium.version", "3.8"),
    ] {
        setup.set(key, value);
    }
    setup
        .run_command("check", &[])
        .assert_exit(0, &["messages cannot be sent", "aggregate_id"]);

    let mut outboxd = setup.start().await;
    database.execute(&emit_sql(true, "other", "claim", 1)).await;
    database.insert_unchecked_event("CLM-1", "{}").await;
    outboxd
        .wait_for_problem("event_rejected", "message.prefix.exclude.list")
        .await;
    outboxd.stop().await;

    setup.set("message.prefix.exclude.list", "other");
    let mut outboxd = setup.start().await;
    database.wait_for_confirmed_lsn().await;

    let table_topic = format!("{}.public.outbox", database.name);
    assert_eq!(topic::count(&database.services.kafka, &table_topic), 1);
    assert_eq!(outboxd.unsent_events("other_message").await, 1.0);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn message_from_before_the_first_table_is_sent() {
    let database = TestDatabase::empty(Services::shared()).await;
    let publication = format!("CREATE PUBLICATION {} FOR ALL TABLES", database.name);
    database.execute(&publication).await;
    let setup = change_event_setup(&database);
    let outboxd = setup.spawn();
    outboxd.wait_for_cause("table_awaited").await;
    wait_for_advance(&database, &database.name).await;

    database.execute(&emit_sql(true, "early", "claim", 1)).await;
    outboxd.wait_for_log("keeps its position").await;
    database.execute(OUTBOX_DDL).await;
    outboxd.wait_until_reading().await;
    database.wait_for_confirmed_lsn().await;

    let messages = format!("{}.message", database.name);
    assert_eq!(topic::count(&database.services.kafka, &messages), 1);
}
