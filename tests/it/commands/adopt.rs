//! `adopt` and `audit` with the records of a polling worker.

mod mapping;

use rdkafka::ClientConfig;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::support::database::TestDatabase;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::Services;
use crate::support::{WAIT_TIMEOUT, topic};

/// The payloads name the database, because other tests write to the same broker.
const TABLE: &str = "
    CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), type text NOT NULL, order_id text NOT NULL,
        payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT clock_timestamp(), processed_at timestamptz);
    INSERT INTO outbox (type, order_id, payload, processed_at)
    SELECT (ARRAY['Paid', 'Shipped'])[n % 2 + 1], 'order-' || n % 17, jsonb_build_object('n', n, 'shop', current_database()), now()
    FROM generate_series(1, 40) AS n";

async fn delivered_outbox() -> (TestDatabase, Setup) {
    let database = TestDatabase::empty(Services::shared()).await;
    database.execute(TABLE).await;
    let mut setup = Setup::minimal(&database);
    setup.use_polling();
    for (key, value) in [
        ("table.include.list", "public.outbox"),
        ("outboxd.message.topic", database.name.as_str()),
        ("outboxd.message.key", "order_id"),
        ("outboxd.message.value", "payload"),
    ] {
        setup.set(key, value);
    }
    (database, setup)
}

/// Sends the key, value and `type` header that `select` returns, in one compressed transaction and
/// with librdkafka's partitioner, unless a fourth column has the partition.
pub(super) async fn run_worker(database: &TestDatabase, topic: &str, select: &str) {
    let rows = database.client.query(select, &[]).await.expect("the rows");
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &database.services.kafka);
    config.set("transactional.id", &database.name);
    config.set("compression.type", "lz4");
    let producer: BaseProducer = config.create().expect("create a producer");
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    for row in &rows {
        let [key, value, kind] = [0, 1, 2].map(|index| row.get::<_, &str>(index));
        let header = Header {
            key: "type",
            value: Some(kind),
        };
        let mut record = BaseRecord::to(topic).key(key).payload(value);
        record.partition = row.try_get(3).ok();
        let sent = producer.send(record.headers(OwnedHeaders::new().insert(header)));
        sent.map_err(|(error, _)| error).unwrap();
    }
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
}

fn apply_printed_lines(setup: &mut Setup, output: &CommandOutput) {
    let lines = output.stdout.lines();
    let lines = Vec::from_iter(lines.filter(|line| line.starts_with("    \"")));
    let lines = serde_json::from_str(&format!("{{{}}}", lines.join(",")));
    let mut lines: serde_json::Map<_, _> = lines.expect("the lines should be JSON members");
    setup.connector.append(&mut lines);
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_lines_remove_the_differences_from_a_worker() {
    let (database, mut setup) = delivered_outbox().await;
    let (kafka, topic) = (&database.services.kafka, format!("{}.paid", database.name));
    topic::create(kafka, &topic, 3).await;
    let select = r#"SELECT order_id, format('{"eventId":"%s","data":%s}', id, payload), type FROM outbox ORDER BY created_at"#;
    run_worker(&database, &topic, select).await;

    let before = setup.run_command("adopt", &[]);
    before.assert_exit(
        1,
        &[
            "sampled 40 delivered rows, and found the worker's record for 40",
            "The topic differs for 40 of 40 rows",
            "The partition differs for ",
            "The value differs for 40 of 40 rows",
            "Header type is sent only by the worker",
            "Header id is sent only by outboxd",
            &format!("does not exist: {}.", database.name),
        ],
    );
    assert!(!before.stdout.contains("outboxd.message.key"), "{before}");
    assert!(!topic::exists(kafka, &database.name));

    apply_printed_lines(&mut setup, &before);
    setup.run_command("adopt", &[]).assert_exit(
        0,
        &[
            "equal, byte for byte",
            "Taking over is safe",
            "Stop every instance of the old worker",
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_header_of_rows_with_one_payload_is_not_safe() {
    let (database, mut setup) = delivered_outbox().await;
    let share_payload =
        "UPDATE outbox SET payload = payload - 'n', order_id = 'all' WHERE type = 'Shipped'";
    database.execute(share_payload).await;
    topic::create(&database.services.kafka, &database.name, 1).await;
    let select = "SELECT order_id, payload::text, type FROM outbox ORDER BY created_at";
    run_worker(&database, &database.name, select).await;

    // This constant is right for every row that can be paired.
    setup.set("outboxd.message.header.type", "'Paid'");
    let adopt = setup.run_command("adopt", &[]);
    adopt.assert_exit(1, &["Cannot tell", "in these headers: type"]);

    setup.set("outboxd.message.header.type", "type");
    setup.run_command("adopt", &[]).assert_exit(0, &["is safe"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_partitioner_shows_although_the_worker_deletes_its_rows() {
    let (database, mut setup) = delivered_outbox().await;
    topic::create(&database.services.kafka, &database.name, 3).await;
    let select = "SELECT order_id, payload::text, type FROM outbox";
    run_worker(&database, &database.name, select).await;
    let keep_one =
        "DELETE FROM outbox WHERE payload->>'n' <> '1'; UPDATE outbox SET processed_at = NULL";
    database.execute(keep_one).await;
    let adopt = setup.run_command("adopt", &[]);
    adopt.assert_exit(1, &["NOT safe", r#"partitioner": "librdkafka""#]);
    setup.set("outboxd.kafka.partitioner", "librdkafka");
    let adopt = setup.run_command("adopt", &[]);
    adopt.assert_exit(
        1,
        &["Cannot tell", "a JSON object with the members n, shop"],
    );
    assert!(!adopt.stdout.contains("NOT safe"), "{adopt}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_the_file_would_never_send_are_an_obstacle() {
    let (database, mut setup) = delivered_outbox().await;
    let reopen = "UPDATE outbox SET processed_at = NULL WHERE payload->>'n' = '1'";
    database.execute(reopen).await;
    setup.set(
        "outboxd.poll.pending",
        "processed_at IS NULL AND type = 'Misspelt'",
    );
    setup.set("outboxd.poll.on.delivered", "processed_at = now()");
    setup.set("outboxd.poll.delivered", "processed_at IS NOT NULL");
    let adopt = setup.run_command("adopt", &[]);
    adopt.assert_exit(1, &["NOT safe", "- Stranded rows in table public.outbox"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_search_for_stranded_rows_is_inconclusive() {
    let (database, mut setup) = delivered_outbox().await;
    topic::create(&database.services.kafka, &database.name, 1).await;
    let select = "SELECT order_id, payload::text, type FROM outbox";
    run_worker(&database, &database.name, select).await;
    setup.set("outboxd.message.header.type", "type");
    setup.set(
        "outboxd.poll.pending",
        "processed_at IS NULL AND type <> ''",
    );
    setup.set("outboxd.poll.on.delivered", "processed_at = now()");
    setup.set("outboxd.poll.delivered", "processed_at IS NOT NULL");
    setup.set("outboxd.poll.ignored", "1 / length(type) = 1");
    setup.run_command("adopt", &[]).assert_exit(0, &["is safe"]);
    let unreadable = "INSERT INTO outbox (type, order_id, payload) VALUES ('', 'a', '{}')";
    database.execute(unreadable).await;
    let adopt = setup.run_command("adopt", &[]);
    adopt.assert_exit(
        1,
        &[
            "Cannot tell",
            "stranded rows in table public.outbox is unknown",
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn check_says_if_it_cannot_read_the_delivered_rows() {
    let (_database, mut setup) = delivered_outbox().await;
    setup.set("outboxd.message.header.n", "(1 / (length(type) - 4))");
    let check = setup.run_command("check", &[]);
    check.assert_exit(0, &["unknown whether the topics of delivered rows exist"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sink_that_cannot_be_read_back_is_inconclusive() {
    let (_database, mut setup) = delivered_outbox().await;
    setup.set("outboxd.sink.type", "stdout");
    let output = setup.run_command("adopt", &[]);
    output.assert_exit(1, &["cannot be read back", "Cannot tell", r#""n": 40"#]);
    assert!(!output.stdout.contains("safe"), "{output}");
    assert!(
        output.stdout.starts_with("Records cannot be read back"),
        "{output}"
    );

    setup.set("outboxd.poll.order.by", "order_id");
    setup
        .run_command("adopt", &[])
        .assert_exit(1, &["NOT safe"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_never_resends_what_a_worker_may_have_sent() {
    let (database, mut setup) = delivered_outbox().await;
    let (kafka, topic) = (&database.services.kafka, &database.name);
    topic::create(kafka, topic, 1).await;
    let select = "SELECT order_id, payload::text, type FROM outbox WHERE (payload->>'n')::int > 2";
    run_worker(&database, topic, select).await;
    let counts = "delivered      38\npending        0\nmissing        2\n";
    setup
        .run_command("audit", &["--all"])
        .assert_exit(1, &[counts]);

    // This record may be that of either remaining row.
    let select = "SELECT order_id, replace(payload::text, ' ', ''), type FROM outbox WHERE payload->>'n' = '1'";
    run_worker(&database, topic, select).await;
    // Each further run would count what the one before has sent.
    for header in ["id", "none", "id"] {
        setup.set("outboxd.message.header.id", header);
        let counts = "delivered      38\npending        0\nmissing        0\nunknown        2:";
        setup
            .run_command("audit", &["--all", "--send"])
            .assert_exit(1, &[counts]);
    }
}
