//! An outbox without a table: events that `pg_logical_emit_message` writes.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::Proxy;
use crate::support::services::Services;
use crate::support::topic;
use crate::support::{eventually, first_copies};

const DECODE: &str =
    "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent";
/// Goes to no topic.
const POISON: &str = "no topic";

/// Nothing but messages: there is no table, and the publication is empty.
fn without_table(database: &TestDatabase) -> Setup {
    let mut setup = Setup::bare(database);
    setup.set("transforms", "decode,outbox");
    setup.set("transforms.decode.type", DECODE);
    let router = "io.debezium.transforms.outbox.EventRouter";
    setup.set("transforms.outbox.type", router);
    let replacement = format!("{}.${{routedByValue}}.events", database.name);
    setup.set("transforms.outbox.route.topic.replacement", &replacement);
    setup.set("publication.autocreate.mode", "no_tables");
    setup.set("snapshot.mode", "no_data");
    setup.set("topic.prefix", "claims");
    setup
}

fn message(transactional: bool, prefix: &str, kind: &str, number: usize) -> String {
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
async fn messages_of_the_listed_prefix_are_events_and_need_no_table() {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut setup = without_table(&database);
    setup.set("message.prefix.include.list", "outbox");
    let said = setup.tell("setup", &[]);
    said.expect(0, &["CREATE PUBLICATION"]);
    assert!(!said.output.contains("CREATE TABLE"), "{said}");
    setup
        .tell("check", &[])
        .expect(0, &["pg_logical_emit_message", "first start"]);

    let mut outboxd = setup.start().await;
    for statement in [
        message(true, "outbox", "claim", 1),
        message(true, "other", "claim", 99),
        message(false, "outbox", "claim", 2),
        message(false, "other", "claim", 99),
        // What is emitted outside of the transaction is there also without it.
        format!(
            "BEGIN; {} {} ROLLBACK;",
            message(true, "outbox", "claim", 99),
            message(false, "outbox", "claim", 3)
        ),
        // No JSON, and of no concern.
        "SELECT pg_logical_emit_message(true, 'other', 'x')".to_owned(),
    ] {
        database.execute(&statement).await;
    }
    database.all_confirmed().await;
    assert_eq!(keys(&database), [1, 2, 3]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    database
        .execute(&message(false, "outbox", "claim", 4))
        .await;
    database.execute(&message(true, "other", "claim", 5)).await;
    setup.tell("status", &[]).expect(0, &["1 event"]);
}

/// What is confirmed does not come again, and what is not does: also of messages that belong to
/// no transaction, whose position is their own.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_or_doubled_by_a_cut_and_nothing_lost_by_a_kill() {
    const MESSAGES: usize = 600;
    let database = TestDatabase::empty(Services::shared()).await;
    let proxy = Proxy::to_postgres(database.services.pg_port).await;
    let mut setup = without_table(&database);
    setup.database_behind(&proxy);
    let mut outboxd = setup.start().await;
    let write = async |from: usize, to: usize| {
        for number in from..=to {
            let transactional = number % 3 == 0;
            let sql = message(transactional, "outbox", "claim", number);
            database.execute(&sql).await;
            if number % 100 == 0 {
                proxy.cut();
            }
        }
    };
    write(1, MESSAGES / 2).await;
    database.all_confirmed().await;
    assert_eq!(keys(&database), (1..=MESSAGES / 2).collect::<Vec<_>>());

    for _ in 0..3 {
        outboxd.kill();
        outboxd = setup.start().await;
        database.all_confirmed().await;
    }
    assert_eq!(
        keys(&database).len(),
        MESSAGES / 2,
        "confirmed ones came again"
    );

    setup.environment = vec![(
        "FAILPOINTS".to_owned(),
        "after-acknowledgement=70*off->return".to_owned(),
    )];
    outboxd.kill();
    let mut dying = setup.spawn();
    setup.environment.clear();
    write(MESSAGES / 2 + 1, MESSAGES).await;
    dying.dies().await;
    let _outboxd = setup.start().await;
    database.all_confirmed().await;
    let all = keys(&database);
    println!("{} records of {MESSAGES} messages", all.len());
    assert_eq!(first_copies(all), (1..=MESSAGES).collect::<Vec<_>>());
}

/// The position that is confirmed for a message is where the next thing in the log begins.
#[tokio::test(flavor = "multi_thread")]
async fn what_begins_where_the_last_message_ended_is_not_left_out_and_that_one_not_repeated() {
    const ROUNDS: usize = 10;
    let database = TestDatabase::empty(Services::shared()).await;
    let setup = without_table(&database);
    for round in 1..=ROUNDS {
        let mut outboxd = setup.start().await;
        // A transaction's record of a message can follow too.
        let sql = message(round % 3 == 0, "outbox", "claim", round);
        database.execute(&sql).await;
        eventually("it is delivered", async || {
            (keys(&database).len() >= round).then_some(())
        })
        .await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }
    let mut outboxd = setup.start().await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(keys(&database), (1..=ROUNDS).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_is_no_event_holds_up_what_is_behind_it_until_it_is_skipped() {
    let database = TestDatabase::empty(Services::shared()).await;
    let setup = without_table(&database);
    let mut outboxd = setup.start().await;
    database.execute(&message(true, "outbox", "claim", 1)).await;
    database.execute(&message(false, "outbox", POISON, 2)).await;
    database.execute(&message(true, "outbox", "claim", 3)).await;
    outboxd.says("Failed.").await;
    let log = outboxd.log();
    let (_, rest) = log
        .split_once(
            "the event event-2 of messages with the prefix 'outbox', emitted outside of a transaction at ",
        )
        .unwrap_or_else(|| panic!("the event is not named: {log}"));
    let (lsn, _) = rest.split_once(',').expect("a comma");
    assert_eq!(keys(&database), [1]);
    let arguments = ["--lsn", lsn, "--id", "event-2", "--reason", "a test order"];
    let said = setup.tell("skip", &arguments);
    said.expect(0, &["Skipped the event event-2", lsn]);
    eventually("it goes on", async || {
        (keys(&database) == [1, 3]).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_without_the_fields_of_an_event_goes_to_the_dead_letter_topic() {
    let database = TestDatabase::empty(Services::shared()).await;
    let dead = format!("{}.dead", database.name);
    let mut setup = without_table(&database);
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", &dead);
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
    database.all_confirmed().await;
    let letters = topic::read_all(&database.services.kafka, &dead);
    assert_eq!(letters.len(), contents.len());
    for (letter, (content, reason)) in letters.iter().zip(contents) {
        assert_eq!(letter.value_text(), content);
        let why = letter.header("__outboxd.error.reason").expect("a reason");
        assert!(why.contains(reason), "{content}: {why}");
        let prefix = letter.header("__outboxd.error.message.prefix");
        assert_eq!(prefix.as_deref(), Some("outbox"));
    }
    assert_eq!(keys(&database), [1]);
    assert!(!outboxd.log().contains("secret words"), "{}", outboxd.log());
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// Each of these would pass messages by.
#[tokio::test(flavor = "multi_thread")]
async fn a_chain_that_makes_no_event_of_a_message_is_refused() {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut behind = without_table(&database);
    behind.set("transforms", "outbox,decode");
    let mut twice = without_table(&database);
    twice.set("transforms", "decode,again,outbox");
    twice.set("transforms.again.type", DECODE);
    let mut never = without_table(&database);
    let class = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches";
    never.set("predicates", "isTable");
    never.set("predicates.isTable.type", class);
    never.set("predicates.isTable.pattern", r"claims\.public\..*");
    never.set("transforms.decode.predicate", "isTable");
    for (setup, words) in [
        (behind, "behind the event router"),
        (twice, "decoded by a transform before it"),
        (never, "their topic is claims.message"),
    ] {
        let (code, said) = setup.fails();
        assert_eq!(code, 2, "{said}");
        assert!(said.contains(words), "{words}: {said}");
    }
}
