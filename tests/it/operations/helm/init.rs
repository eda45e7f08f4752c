//! The chart runs the file that `outboxd init` writes, or says why it cannot.

use std::process::Command;

use serde_json::{Value, json};

use super::pod::Pod;
use super::{Release, parse_yaml};
use crate::support::database::TestDatabase;
use crate::support::outboxd::CommandOutput;
use crate::support::services::{Services, scratch_dir};
use crate::support::{eventually, free_port};

#[track_caller]
fn refusal(values: &Value) -> String {
    let error = Release::try_render(&["init"], values).err();
    error.expect("the chart should refuse the values")
}

#[tokio::test(flavor = "multi_thread")]
async fn file_of_init_delivers_after_the_suggested_fix() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let port = database.services.pg_port;
    let file = scratch_dir("init").join("shop.properties");
    let mut init = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    init.arg("init").arg(&file).env("PGPASSWORD", "postgres");
    init.arg(format!(
        "--database=postgres://postgres@localhost:{port}/{name}"
    ));
    init.arg(format!("--brokers={}", database.services.kafka));
    init.arg(format!("--topic={name}.events"));
    // The pod needs no `setup` with this role.
    init.args(["--set", "database.user=postgres"]);
    let output = CommandOutput::from_output(init.output().expect("run outboxd"));
    let text = std::fs::read_to_string(file).unwrap_or_else(|_| panic!("{output}"));

    let mut values = json!({
        "connectors": {"shop": text},
        "http": {"host": "127.0.0.1", "port": free_port()},
        "extraEnv": [],
    });
    let error = refusal(&values);
    let fix = error.lines().find_map(|line| line.split_once("and set "));
    let (_, fix) = fix.expect(&error);
    values["extraEnv"] = parse_yaml(fix)[0]["extraEnv"].clone();

    let release = Release::render(&["init"], &values);
    let pod = Pod::create(&release, &json!({"SECRET": {"KEY": "postgres"}}));
    let process = pod.start();
    process.wait_until_reading().await;
    database.insert_event("CLM-1", "{}").await;
    eventually("the event is delivered", async || {
        let (_, metrics) = process.get("/metrics").await;
        let delivered = format!("topic=\"{name}.events\"}} 1\n");
        metrics.contains(&delivered).then_some(())
    })
    .await;
}

#[test]
fn file_is_refused_until_the_pod_has_what_it_needs() {
    let file = "\
        # database.user=${env:IN_A_COMMENT}\n\
        outboxd.poll.pending=<set this line>\n\
        database.hostname=127.0.0.1\n\
        database.password=${env:ANY_NAME}\n\
        database.sslrootcert=/home/me/ca.pem\n\
        database.sslkey=client.key\n\
        outboxd.rabbitmq.url=amqp://app:hunter2@localhost/shop\n\
        outboxd.rabbitmq.password=${dir:/run/secrets/mq:password}\n";
    let error = refusal(&json!({"connectors": {"shop": file}, "provided": []}));
    let expected = [
        "outboxd.poll.pending is a question",
        "database.hostname names localhost",
        "database.password needs the variable ANY_NAME",
        "database.sslrootcert needs /home/me/ca.pem",
        "database.sslkey needs client.key",
        "outboxd.rabbitmq.url names localhost",
        "outboxd.rabbitmq.password needs /run/secrets/mq",
    ];
    for problem in expected {
        assert!(error.contains(&format!("shop.conf: {problem}")), "{error}");
    }
    assert_eq!(error.matches("shop.conf").count(), expected.len());
    assert!(!error.contains("hunter2"), "{error}");

    let file = file
        .replace("<set this line>", "sent_at IS NULL")
        .replace("client.key", "/run/secrets/mq/client.key");
    let values = json!({
        "connectors": {"shop": file},
        "secrets": {"mq": {"secretName": "mq"}},
        "extraArgs": ["--set", "database.hostname=db", "--set=outboxd.rabbitmq.url=amqp://mq"],
        "provided": ["ANY_NAME", "/home/me"],
    });
    Release::render(&["init"], &values);
}
