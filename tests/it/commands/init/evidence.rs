//! `init` takes the message from the worker's topics and records, or from the user.

use std::time::Duration;

use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::BaseRecord;

use super::NewUser;
use super::questions::{assert_lines, database_with};
use crate::support::database::TestDatabase;
use crate::support::outboxd::CommandOutput;
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::secured_kafka::Listener;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::DedicatedKafka;
use crate::support::{eventually, topic};

/// Creates a table whose rows have all been delivered. Their types start with the database's name.
pub(super) async fn delivered_table() -> TestDatabase {
    database_with(
        "CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), order_id int, buyer_id int, type text,
             payload text, created_at timestamptz NOT NULL DEFAULT clock_timestamp(), sent_at timestamptz);
         INSERT INTO outbox (order_id, buyer_id, type, payload, sent_at)
         SELECT n, 100 + n, current_database() || '.' || (ARRAY['Paid', 'Sent'])[n % 2 + 1],
             format('{\"n\":%s}', n), now()
         FROM generate_series(1, 4) AS n",
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_and_records_of_the_worker_replace_the_guesses() {
    let database = delivered_table().await;
    let kafka = &database.services.kafka;
    for name in ["paid", "sent"] {
        topic::create(kafka, &format!("{}.{name}.v1", database.name), 1).await;
    }
    let worker = r#"SELECT lower(type) || '.v1', buyer_id::text, format('{"id":"%s","data":%s}', id, payload)
                    FROM outbox ORDER BY created_at"#;
    for row in database.client.query(worker, &[]).await.expect("rows") {
        let record = BaseRecord::to(row.get(0)).key(row.get::<_, &str>(1));
        topic::write_record(kafka, record.payload(row.get::<_, &str>(2)));
    }
    let user = NewUser::new(&database);
    let by_names = [
        "topic  evidence  {type|lower}.v1",
        "key    guess     id",
        "warning: No single column",
        "keeps no order between events",
        "value  guess     payload",
        "Message of the newest delivered row:",
        r#"value    {"n":4}"#,
        "If a worker polls this table, stop it",
    ];
    let init = user.init_with("");
    init.assert_exit(0, &by_names);
    assert!(!init.stdout.contains("does not exist"), "{init}");

    let by_records = ["key    evidence  buyer_id", r#"","data":{"n":4}}"#];
    let init = user.init_with("--read-records");
    init.assert_exit(0, &by_records);
    user.init_on_terminal("", &["yes"])
        .assert_exit(0, &by_records);
}

#[tokio::test(flavor = "multi_thread")]
async fn header_with_any_name_is_written_and_sent() {
    const NAMES: [&str; 6] = ["@kind", " a b ", "a=b: c", "#a\\b", "größe ✓", "a'\"${b}*"];
    let database = delivered_table().await;
    let kafka = &database.services.kafka;
    topic::create(kafka, &database.name, 1).await;
    let worker = "SELECT id::text, payload, order_id::text FROM outbox ORDER BY created_at";
    for row in database.client.query(worker, &[]).await.expect("rows") {
        let mut headers = OwnedHeaders::new();
        for key in NAMES {
            let value = Some(if key == "@kind" { "IMPORT" } else { row.get(2) });
            headers = headers.insert(Header { key, value });
        }
        let record = BaseRecord::to(&database.name).key(row.get::<_, &str>(0));
        topic::write_record(
            kafka,
            record.payload(row.get::<_, &str>(1)).headers(headers),
        );
    }
    let user = NewUser::new(&database);
    user.init_with("--read-records").assert_exit(0, &[]);

    let event = "INSERT INTO outbox (order_id, payload) VALUES (7, '{}')";
    database.execute(event).await;
    let mut outboxd = user.setup().spawn();
    outboxd.wait_for_log("Delivered the first event").await;
    assert_eq!(outboxd.stop().await, 0);

    let sent = topic::read_all(kafka, &database.name).pop().unwrap();
    for name in NAMES {
        let value = if name == "@kind" { "IMPORT" } else { "7" };
        let header = (name.to_owned(), Some(value.as_bytes().to_vec()));
        assert!(sent.headers.contains(&header), "{name}: {:?}", sent.headers);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn history_with_a_missing_topic_is_warned_of_but_delivery_goes_on() {
    let database = delivered_table().await;
    let name = format!("{}.mistyped", database.name);
    let warning = format!("has delivered rows, but topic {name} does not exist");
    let user = NewUser::new(&database);
    let init = user.init_with(&format!("--topic {name}"));
    init.assert_exit(0, &[&format!("topic  chosen    {name}"), &warning]);
    let setup = user.setup();
    setup.run_command("check", &[]).assert_exit(0, &[&warning]);

    let mut outboxd = setup.spawn();
    outboxd.wait_for_log(&warning).await;
    let event = "INSERT INTO outbox (payload) VALUES ('{}'), ('{}')";
    database.execute(event).await;
    outboxd.wait_for_log("Delivered the first event").await;
    assert_eq!(outboxd.stop().await, 0);
    let check = setup.run_command("check", &[]);
    assert!(!check.stdout.contains(&warning), "{check}");
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_key_and_value_are_asked_if_the_worker_deletes_its_rows() {
    let table =
        "CREATE TABLE outbox (id serial PRIMARY KEY, aggregate_id text, type text, payload text)";
    let database = database_with(table).await;
    let user = NewUser::new(&database);
    let init = user.init_on_terminal("--delete-delivered", &["{type}", "3", "[{payload}]"]);
    let questions = [
        "Which topic",
        ") {type}",
        "Which key",
        "3) none",
        "within an envelope?",
    ];
    init.assert_exit(0, &questions);
    let lines = [
        "outboxd.message.topic={type}",
        "outboxd.message.key=none",
        "outboxd.message.value=[{payload}]",
    ];
    assert_lines(&user, &lines);
}

#[tokio::test(flavor = "multi_thread")]
async fn service_bus_file_delivers_and_holds_no_key() {
    let bus = MockServiceBus::start(&["--queue", "orders"]);
    let database = database_with(
        "CREATE TABLE outbox (id uuid PRIMARY KEY, order_id int, payload text, sent_at timestamptz);
         INSERT INTO outbox VALUES (gen_random_uuid(), 7, '{}')",
    )
    .await;
    let user = NewUser::new(&database);
    let init = |brokers: &str| {
        let command = user.init_command();
        let command = command.replace(&database.services.kafka, &format!("'{brokers}'"));
        CommandOutput::from_output(user.run_in_shell(&format!("{command} --topic orders")))
    };
    let refused = init("amqp://guest:S3cr3t/x@127.0.0.1");
    let is_named = refused.stderr.contains("%2F") && !refused.stderr.contains("S3cr3t");
    assert!(refused.code == 2 && is_named, "{refused}");

    let output = init(&bus.connection_string);
    output.assert_exit(0, &["read -rs SERVICEBUS_CONNECTION"]);
    let file = std::fs::read_to_string(user.file()).expect("the file");
    assert!(!format!("{file}{output}").contains("SharedAccessKey"));
    let mut setup = user.setup();
    setup.arguments.clear();
    let variable = "SERVICEBUS_CONNECTION".to_owned();
    (setup.environment).push((variable, bus.connection_string.clone()));
    let _outboxd = setup.spawn();
    let message = eventually("the message arrives", async || bus.accepted().pop()).await;
    assert_eq!((&*message.entity, &*message.key), ("orders", "7"));
}

#[tokio::test(flavor = "multi_thread")]
async fn near_matches_are_named_if_no_table_is_found() {
    let table =
        "CREATE TABLE events (id uuid PRIMARY KEY, topic text, data bytea, created_at timestamptz)";
    let database = database_with(table).await;
    let init = NewUser::new(&database).init_with("--delete-delivered");
    init.assert_exit(0, &["among public.events", "--table"]);
    assert!(!init.stdout.contains("slot"), "{init}");
}

#[tokio::test(flavor = "multi_thread")]
async fn offered_answers_and_a_login_give_a_safe_file() {
    let kafka = DedicatedKafka::shared_secured();
    let database = database_with(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload jsonb, message_status int NOT NULL);
         INSERT INTO outbox SELECT n, jsonb_build_object(current_database(), n), 2 - n / 3
         FROM generate_series(1, 4) AS n",
    )
    .await;
    let name = &database.name;
    topic::create(&kafka.address(), name, 1).await;
    for number in 1..=2 {
        let payload = format!(r#"{{"{name}": {number}}}"#);
        topic::write_record(
            &kafka.address(),
            BaseRecord::<str, str>::to(name).payload(payload.as_str()),
        );
    }

    let user = NewUser::new(&database).with_brokers(kafka.secured_address(Listener::Password));
    let secrets = user.directory.join("secrets");
    std::fs::write(&secrets, "right=S3cr3t-2\nwrong=other").expect("the file is written");
    let reference = |name: &str| format!("${{file:{}:{name}}}", secrets.display());
    let init = |password: &str| {
        user.init_with(&format!(
            "--read-records --set=producer.override.{{security.protocol=SASL_PLAINTEXT,sasl.mechanism=PLAIN,\
             sasl.username=v-2,sasl.password='{password}'}} \
             --set=outboxd.poll.{{pending='message_status = 1',on.delivered='message_status = 2'}}"
        ))
    };
    for (password, code) in [("S3cr3t-2".to_owned(), 2), (reference("wrong"), 1)] {
        let refused = init(&password);
        assert!(refused.code == code && !user.file().exists(), "{refused}");
        assert!(!refused.stderr.contains("S3cr3t"), "{refused}");
    }
    init(&reference("right")).assert_exit(0, &["key    evidence  none"]);

    let mut setup = user.setup();
    setup.arguments.clear();
    assert_lines(&user, &["outboxd.poll.ignored=1 = 0"]);
    let overlap = "--set=outboxd.poll.ignored=message_status IN (1, 2)";
    let notes = [
        "Before you switch:",
        "CREATE INDEX",
        "matches both",
        "share a key",
    ];
    setup
        .run_command("adopt", &[overlap])
        .assert_exit(0, &notes);

    let too_narrow = "--set=outboxd.poll.pending=message_status = 1 AND id > 1";
    setup
        .run_command("adopt", &[overlap, too_narrow])
        .assert_exit(1, &["does not fit this part"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_broker_is_awaited_if_its_records_were_requested() {
    let database = database_with("CREATE TABLE outbox (id serial PRIMARY KEY, payload text)").await;
    let proxy = Proxy::with_target(&database.services.kafka, Framing::Kafka).await;
    // Listing the topics takes two responses, and otherwise gets 3 s.
    proxy.set_fault_for_new_connections(Fault::Delayed(Duration::from_millis(1600)));

    let user = NewUser::new(&database).with_brokers(format!("127.0.0.1:{}", proxy.port()));
    let init = user.init_with("--read-records");
    assert!(user.file().exists(), "{init}");
    assert!(!init.to_string().contains("could not be listed"), "{init}");
}
