//! Tests what `check` prints if Kafka answers, but the database does not.

use rdkafka::mocking::MockCluster;
use serde_json::Value;

use super::{Output, outboxd, run};
use crate::project_dir;

fn check(arguments: &str) -> Output {
    let kafka = MockCluster::new(1).unwrap();
    let brokers = kafka.bootstrap_servers();
    // The port is reserved, but nothing listens on it.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = socket.local_addr().unwrap().port();

    let arguments = format!(
        "check {arguments} --set database.hostname=127.0.0.1 --set database.port={port} \
         --set database.password=x --set outboxd.http.port=off \
         --set producer.override.bootstrap.servers={brokers}"
    );
    let examples = project_dir().join("connectors");
    run(outboxd().current_dir(examples).args(arguments.split(' ')))
}

#[test]
fn consequences_of_a_failure_are_omitted() {
    for arguments in [
        "claims-outbox.json",
        "claims-outbox.json --set outboxd.source.mode=poll",
        "mysql-outbox.json",
        "sqlserver-outbox.json",
    ] {
        let text = check(arguments).stdout;
        assert!(text.contains("ok: Kafka is reachable"), "{text}");
        assert!(!text.contains("\nunknown: "), "{text}");
        assert!(!text.contains("until the outbox has rows"), "{text}");
    }
}

#[test]
fn json_has_a_line_for_each_file() {
    let output = check("--json mysql-outbox.json ../tests/data/config/forms/mongodb.json");
    assert_eq!(output.code, 2, "{output:?}");

    let parse = |line: &str| serde_json::from_str::<Value>(line).unwrap();
    let objects = Vec::from_iter(output.stdout.lines().map(parse));
    let [valid, invalid] = objects.as_slice() else {
        panic!("{output:?}");
    };
    assert_eq!(valid["connector"], "shop-outbox");
    assert_eq!(valid["findings"][0]["severity"], "waiting");
    assert_eq!(valid["verdict"]["severity"], "unknown");
    assert!(invalid["connector"].is_null());
    assert_eq!(invalid["findings"][0]["severity"], "error");
    assert!(invalid["findings"][0]["fix"].is_string());
}
