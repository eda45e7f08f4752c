//! A worker shares its Kafka clients, and they follow a rotated password.

use std::path::Path;

use serde_json::Value;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Setup, TIMER_SPEEDUP_VAR};
use crate::support::proxy::{Framing, Proxy};
use crate::support::role::Role;
use crate::support::secured_kafka::SCRAM_MODULE;
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::worker::{Worker, WorkerSetup, registrable};
use crate::support::{eventually, free_port, topic};

/// Starts two brokers, which require a password from the clients of their proxies.
fn start_brokers(proxies: &[Proxy; 2]) -> [DedicatedKafka; 2] {
    let ports = [free_port(), free_port()];
    let threads = [0, 1].map(|index| {
        let dir = scratch_dir("kafka");
        std::fs::write(dir.join("controller-port"), ports[index].to_string()).unwrap();
        let proxy = proxies[index].port().to_string();
        let properties = format!(
            "node.id={index}
             controller.quorum.voters=0@127.0.0.1:{},1@127.0.0.1:{}
             controller.quorum.fetch.timeout.ms=20000
             broker.session.timeout.ms=60000
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PROXIED:SASL_PLAINTEXT
             sasl.enabled.mechanisms=SCRAM-SHA-256
             listener.name.proxied.scram-sha-256.sasl.jaas.config={SCRAM_MODULE};",
            ports[0], ports[1]
        );

        std::thread::spawn(move || {
            let mut arguments = vec!["--proxy", &proxy];
            arguments.extend(properties.lines().flat_map(|line| ["--prop", line.trim()]));
            DedicatedKafka::start_in(dir, &arguments)
        })
    });

    let brokers = threads.map(|thread| thread.join().expect("start the broker"));
    for (proxy, broker) in proxies.iter().zip(&brokers) {
        proxy.set_target(&broker.second_address());
    }
    brokers
}

fn accept_password(broker: &DedicatedKafka, password: &str) {
    let change = format!("--alter --user worker --add-config SCRAM-SHA-256=[password={password}]");
    broker.run_tool("configs", &Vec::from_iter(change.split(' ')));
}

fn store_password(file: &Path, password: &str) {
    let draft = file.with_extension("new");
    std::fs::write(&draft, format!("password={password}\n")).unwrap();
    std::fs::rename(draft, file).unwrap();
}

fn log_in_from(setup: &mut WorkerSetup, file: &Path) {
    let provider = "org.apache.kafka.common.config.provider.FileConfigProvider";
    setup.set("CONNECT_CONFIG_PROVIDERS", "file");
    setup.set("CONNECT_CONFIG_PROVIDERS_FILE_CLASS", provider);

    let file = file.display();
    let jaas =
        format!("{SCRAM_MODULE} username=\"worker\" password=\"${{file:{file}:password}}\";");
    for prefix in ["CONNECT", "CONNECT_PRODUCER"] {
        setup.set(&format!("{prefix}_SECURITY_PROTOCOL"), "SASL_PLAINTEXT");
        setup.set(&format!("{prefix}_SASL_MECHANISM"), "SCRAM-SHA-256");
        setup.set(&format!("{prefix}_SASL_JAAS_CONFIG"), &jaas);
    }
}

/// Pauses or resumes the connector, which reads the config topic, checks the group, and writes.
async fn change_state(worker: &Worker, action: &str, state: &str) {
    let path = format!("/connectors/test/{action}");
    eventually(&format!("{path} is accepted"), async || {
        let (code, _) = worker.api.request("PUT", &path, &Value::Null).await;
        (code == 202).then_some(())
    })
    .await;
    worker.api.wait_for_state("test", state).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_starts_with_few_connections_and_follows_a_rotated_password() {
    let proxies = [
        Proxy::new(Framing::Kafka).await,
        Proxy::new(Framing::Kafka).await,
    ];
    let connections = || proxies.iter().map(Proxy::accepted_count).sum::<usize>();
    let [kafka, _second] = start_brokers(&proxies);
    let secret = scratch_dir("secret").join("kafka.properties");
    accept_password(&kafka, "first");
    store_password(&secret, "first");

    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let claims = format!("{}.claim.events", database.name);
    topic::create(&kafka.address(), &claims, 2).await;
    let mut files = Setup::new(&database);
    Role::WithTopic.configure(&mut files, &database);
    Role::WithTopic.create(&files, &database).await;
    let mut setup = WorkerSetup::in_group(&proxies[0].address(), &database.name);
    log_in_from(&mut setup, &secret);

    let deliver = async || {
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;
    };
    let mut worker = setup.start().await;
    let (code, response) = worker.api.register("test", &registrable(&files)).await;
    assert_eq!(code, 201, "{response}");
    worker.api.wait_for_state("test", "RUNNING").await;
    deliver().await;

    // The file has the new password first, so only the open connections work.
    let before = connections();
    store_password(&secret, "second");
    eventually("the new password has been tried", async || {
        (connections() > before).then_some(())
    })
    .await;
    change_state(&worker, "pause", "PAUSED").await;

    accept_password(&kafka, "second");
    proxies.iter().for_each(Proxy::cut);
    change_state(&worker, "resume", "RUNNING").await;
    deliver().await;

    assert_eq!(worker.process.stop().await, 0);
    setup.set(TIMER_SPEEDUP_VAR, "1");
    let before = connections();
    let _worker = setup.start().await;
    deliver().await;

    // Three clients take nine. That leaves room for another, if one is busy for a second.
    let opened = connections() - before;
    assert!(opened <= 12, "{opened} connections");
}
