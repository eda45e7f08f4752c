//! `init` writes no file that sends a placeholder, and other files send none as a payload.

use super::NewUser;
use super::questions::{database_with, run_until};
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};

const IS_DELIVERED: &str = "SELECT bool_and(sent_at IS NOT NULL) FROM outbox";
const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

async fn wait_for_record(outboxd: &Outboxd, text: &str) {
    eventually(text, async || outboxd.stdout().contains(text).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_and_numeric_keys_are_sent_as_their_content() {
    let database = database_with("CREATE DOMAIN raw_key AS bytea").await;
    for (key_type, key) in [
        ("bytea", "order-1"),
        ("raw_key", "order-1"),
        ("numeric", "12"),
    ] {
        database.execute(&format!(
            "DROP TABLE IF EXISTS outbox;
             CREATE TABLE outbox (id numeric PRIMARY KEY, key {key_type}, payload bytea, sent_at timestamptz);
             INSERT INTO outbox VALUES (7, '{key}', 'body')"
        ))
        .await;
        let user = NewUser::new(&database);
        let init = user.init_with("");
        assert!(
            init.code == 0 && !init.stdout.contains("java.nio"),
            "{init}"
        );
        let record = run_until(&user, IS_DELIVERED).await;
        let parts = [&format!("key={key} "), "id:7", "value=body"];
        assert!(parts.iter().all(|part| record.contains(part)), "{record}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_objects_are_refused_until_they_are_converted() {
    // The text column has such a number only in its last row, which the first sample does not reach.
    for (payload_type, history) in [("oid", "NULL"), ("text", "'{}'")] {
        let database = database_with(&format!(
            "CREATE TABLE outbox (id serial PRIMARY KEY, payload {payload_type}, sent_at timestamptz);
             INSERT INTO outbox (payload, sent_at) SELECT {history}, now() FROM generate_series(1, 1100);
             INSERT INTO outbox (payload) VALUES (lo_from_bytea(0, 'content'))"
        ))
        .await;
        let user = NewUser::new(&database);
        let init = user.init_with("");
        assert!(init.code == 2 && !user.file().exists(), "{init}");
        let (_, sql) = init.stderr.split_once("rows with: ").expect("a fix");
        database.execute(sql).await;
        user.init_with("").assert_exit(0, &[]);
        let record = run_until(&user, IS_DELIVERED).await;
        assert!(record.ends_with("value=content\n"), "{record}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_files_keep_a_placeholder_key_but_no_such_payload() {
    for mode in ["log", "poll"] {
        let database = database_with(
            "CREATE TABLE outbox (id serial PRIMARY KEY, aggregate_type text DEFAULT 'a', type text,
                 aggregate_id bytea DEFAULT 'order-1', payload oid, sent_at timestamptz);
             INSERT INTO outbox (payload) VALUES (lo_from_bytea(0, 'content'))",
        )
        .await;
        let mut setup = Setup::new(&database);
        setup.set("key.converter", STRING_CONVERTER);
        setup.set("value.converter", STRING_CONVERTER);
        setup.set("outboxd.sink.type", "stdout");
        setup.set("snapshot.mode", "initial");
        if mode == "poll" {
            setup.use_polling();
        }

        let check = setup.run_command("check", &[]);
        assert!(
            check.code != 0 && check.stdout.contains("large objects"),
            "{check}"
        );
        let (code, log) = setup.run_until_exit();
        assert_ne!(code, 0, "{log}");
        let (_, advice) = log.split_once("rows with: ").expect("a fix");
        let (conversion, _) = advice.split_once(';').expect("a statement");
        database.execute(&conversion.replace('\\', "")).await;

        let mut outboxd = setup.spawn();
        wait_for_record(&outboxd, "value=content").await;
        assert_eq!(outboxd.stop().await, 0);
        let key = "key=java.nio.HeapByteBuffer[pos=0 lim=7 cap=7]";
        assert!(outboxd.stdout().contains(key), "{}", outboxd.stdout());
        let warnings = outboxd.warnings_and_errors().concat();
        assert!(
            warnings.contains("ByteArrayConverter"),
            "{mode}: {warnings}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn number_of_a_large_object_in_a_text_column_is_not_sent() {
    for mode in ["log", "poll"] {
        let database = database_with(
            "CREATE TABLE outbox (id serial PRIMARY KEY, aggregate_type text DEFAULT 'a', type text,
                 aggregate_id text, payload text, sent_at timestamptz);
             INSERT INTO outbox (payload) VALUES ('first')",
        )
        .await;
        let mut setup = Setup::new(&database);
        setup.set("outboxd.sink.type", "stdout");
        setup.set("snapshot.mode", "initial");
        if mode == "poll" {
            setup.use_polling();
        }
        let outboxd = setup.spawn();
        wait_for_record(&outboxd, "first").await;

        database
            .execute("INSERT INTO outbox (payload) VALUES (lo_from_bytea(4000000000, 'content'))")
            .await;
        let is_refused = async || {
            let log = outboxd.warnings_and_errors().concat();
            log.contains("has the number of a large object")
                .then_some(())
        };
        eventually("the refusal", is_refused).await;
        assert!(!outboxd.stdout().contains("4000000000"), "{mode}");

        let check = setup.run_command("check", &[]);
        assert!(
            check.code != 0 && check.stdout.contains("lo_get"),
            "{check}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn numbers_that_name_no_large_object_are_payloads() {
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload text, sent_at timestamptz);
         SELECT lo_create(17690);
         INSERT INTO outbox (payload) VALUES ('17689'), ('9999999999'), (''), (NULL), ('a')",
    )
    .await;
    let user = NewUser::new(&database);
    let init = user.init_with("");
    assert!(
        init.code == 0 && !init.stdout.contains("large object"),
        "{init}"
    );
    let records = run_until(&user, IS_DELIVERED).await;
    assert!(records.contains("value=17689"), "{records}");
}

#[tokio::test(flavor = "multi_thread")]
async fn fields_of_binary_json_build_the_message_and_hold_a_dead_key() {
    let database = database_with(
        r#"CREATE DOMAIN raw AS bytea;
           CREATE TABLE outbox (id int PRIMARY KEY, payload raw, sent_at timestamptz, last_error text);
           INSERT INTO outbox SELECT n, convert_to(format('{"order":"é%s","data":{"n":%s}}', n / 3, n), 'UTF8')
           FROM generate_series(1, 3) AS n;
           UPDATE outbox SET last_error = 'outboxd gave up: test' WHERE id = 1"#,
    )
    .await;
    let user = NewUser::new(&database);
    let options = [
        "message.key=payload->order",
        "message.value=payload->data",
        "message.headers=payload->data",
        "message.header.order=payload->order|upper",
        "poll.pending=sent_at IS NULL",
    ];
    let flags = options.map(|option| format!("--set 'outboxd.{option}'"));
    user.init_with(&flags.join(" ")).assert_exit(0, &[]);

    let record = run_until(&user, "SELECT sent_at IS NOT NULL FROM outbox WHERE id = 3").await;
    let parts = ["key=é1 ", "order:É1", "n:3", r#"value={"n":3}"#];
    assert!(parts.iter().all(|part| record.contains(part)), "{record}");
    assert_eq!(record.lines().count(), 1, "{record}");
}
