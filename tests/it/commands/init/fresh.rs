//! `init` and `adopt` with values that a worker makes as it sends, or that only look so.

use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::BaseRecord;

use super::NewUser;
use super::evidence::delivered_table;
use super::questions::assert_lines;
use crate::support::database::TestDatabase;
use crate::support::topic;

/// Sends each row a second after its creation. The arguments are SQL, in which `sent` is that time.
async fn run_worker(database: &TestDatabase, key: &str, value: &str, headers: &[(&str, &str)]) {
    // Other tests write to the same broker.
    let payloads =
        "UPDATE outbox SET payload = json_build_object('n', order_id, 'shop', current_database())";
    database.execute(payloads).await;

    let kafka = &database.services.kafka;
    topic::create(kafka, &database.name, 1).await;
    let columns = String::from_iter(headers.iter().map(|(_, sql)| format!(", ({sql})::text")));
    let select = format!(
        "SELECT sent, ({key})::text, ({value})::text {columns}
         FROM outbox, int8(extract(epoch FROM created_at) * 1000 + 1000) AS sent ORDER BY created_at"
    );

    for row in database.client.query(&select, &[]).await.expect("the rows") {
        let text = |index: usize| row.get::<_, &str>(index);
        let mut sent = OwnedHeaders::new();
        for ((key, _), index) in headers.iter().zip(3..) {
            sent = sent.insert(Header {
                key,
                value: Some(text(index)),
            });
        }
        let record = BaseRecord::to(&database.name).key(text(1)).payload(text(2));
        topic::write_record(kafka, record.headers(sent).timestamp(row.get(0)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_ids_need_the_users_word_but_times_of_sending_and_traces_do_not() {
    let database = delivered_table().await;
    let value = r#"format('{"id":"%s","nonce":"%s","data":%s}', id, gen_random_uuid(), payload)"#;
    let trace = "format('00-%s-b7ad6b7169203331-01', md5(random()::text))";
    let headers = [("at", "sent"), ("traceparent", trace)];
    run_worker(&database, "gen_random_uuid()", value, &headers).await;

    let user = NewUser::new(&database);
    let init = user.init_with("--read-records");
    init.assert_exit(3, &["key    open", "value  open"]);
    assert_lines(&user, &["outboxd.message.header.at=now()|millis"]);
    user.answer(&init, "outboxd.message.key=id");
    user.answer(
        &init,
        r#"outboxd.message.value={"id":{id},"nonce":{uuid()},"data":{payload|json}}"#,
    );

    let adopt = |arguments: &[&str]| user.setup().run_command("adopt", arguments);
    adopt(&[]).assert_exit(1, &["--fresh key", "--fresh value.nonce"]);
    adopt(&["--fresh", "key"]).assert_exit(1, &["--fresh value.nonce"]);
    adopt(&["--fresh", "key,value.nonce"]).assert_exit(0, &["Taking over is safe"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_row_has_cannot_be_replaced_or_dropped() {
    let database = delivered_table().await;
    let columns = "ALTER TABLE outbox ADD owner bytea DEFAULT uuid_send(gen_random_uuid()),
        ADD origin text DEFAULT format('00-%s-b7ad6b7169203331-01', md5(random()::text))";
    database.execute(columns).await;
    let headers = [
        ("event", "id"),
        ("at", "floor(extract(epoch FROM created_at) * 1000)"),
        ("b3", "origin"),
    ];
    // Added members need SQL. This one has the order of `UUID_TO_BIN(text, 1)`.
    let value = r"payload::jsonb || jsonb_build_object('owner',
        regexp_replace(encode(owner, 'hex'), '(.{4})(.{4})(.{8})', '\3\2\1')::uuid)";
    run_worker(&database, "encode(owner, 'hex')::uuid", value, &headers).await;

    let user = NewUser::new(&database);
    let init = user.init_with("--read-records");
    init.assert_exit(0, &["key    evidence  owner|uuid"]);
    user.setup().run_command("adopt", &[]).assert_exit(0, &[]);

    for (line, expected) in [
        ("header.event=uuid()", "NOT safe"),
        ("key=id", "NOT safe"),
        ("header.b3=none", "NOT safe"),
        ("header.at=now()|millis", "--fresh header.at"),
    ] {
        let line = format!("outboxd.message.{line}");
        let arguments = ["--set", &line, "--fresh", "header.event,key"];
        user.setup()
            .run_command("adopt", &arguments)
            .assert_exit(1, &[expected]);
    }
}
