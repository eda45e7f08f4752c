//! What `check` and `run` do if the brokers refuse exactly-once delivery.

use super::fixture::{Outbox, Source, wait_for_transactions};
use crate::support::exactly_once::{self, find_fallback};
use crate::support::outboxd::{CommandOutput, Outboxd, Setup};
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::request_proxy::RequestProxy;
use crate::support::runbook::RunbookRunner;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};

const PROVIDED: &str = "Events will be delivered exactly once";
const NOT_PROVIDED: &str = "error: Events cannot be delivered exactly once";

/// Allows operations on resources, which denies all others that no other ACL allows.
fn allow(kafka: &DedicatedKafka, principal: &str, operations: &str, resources: &str) {
    let operations = operations.replace(' ', " --operation ");
    let rule = format!("--add --allow-principal {principal} --operation {operations} {resources}");
    kafka.run_tool("acls", &rule.split(' ').collect::<Vec<_>>());
}

/// Runs `check` until it prints this text, because ACLs take effect asynchronously.
async fn wait_for_finding(setup: &Setup, text: &str) -> CommandOutput {
    eventually(&format!("check prints {text}"), async || {
        Some(setup.run_command("check", &[])).filter(|output| output.stdout.contains(text))
    })
    .await
}

/// Selects the transactional ID's group and the position's topic.
fn select(setup: &mut Setup, group: &str, topic: &str) {
    setup.worker = Some(format!(
        "exactly.once.source.support=enabled\ngroup.id={group}\noffset.storage.topic={topic}\n"
    ));
}

async fn deliver_event(outbox: &Outbox) {
    let sql = "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
               VALUES (gen_random_uuid(), 'claim', 'key', 'T', '{}')";
    outbox.database.execute(sql).await;
    outbox.wait_until_delivered().await;
}

async fn start(outbox: &Outbox, setup: &Setup) -> Outboxd {
    let outboxd = setup.spawn();
    let is_active = async || outbox.source.is_read_by(&outboxd).await.then_some(());
    eventually("the instance is active", is_active).await;
    deliver_event(outbox).await;
    outboxd
}

fn assert_refuses(setup: &Setup, fragments: &[&str]) {
    let (code, log) = setup.run_until_exit();
    assert_eq!(code, 3, "{log}");
    assert!(fragments.iter().all(|it| log.contains(it)), "{log}");
}

/// One test covers all cases, so that they share a broker.
#[tokio::test(flavor = "multi_thread")]
async fn each_missing_permission_is_reported_and_the_printed_grants_suffice() {
    let kafka = DedicatedKafka::start_with(&[
        "--prop",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--prop",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let outbox = Outbox::create(Source::Wal, Services::shared().with_kafka(&kafka)).await;
    let mut setup = outbox.at_least_once_setup();
    for name in ["no-read", "no-write"] {
        topic::create_with_config(outbox.kafka(), name, 1, &[("cleanup.policy", "compact")]).await;
    }
    // Create on the cluster would apply to every topic.
    allow(&kafka, "User:*", "ClusterAction Alter", "--cluster");
    let locked = "--resource-pattern-type prefixed --topic locked --transactional-id locked";
    allow(&kafka, "User:nobody", "All", locked);
    allow(
        &kafka,
        "User:*",
        "Write",
        "--topic no-read --topic no-create",
    );
    allow(
        &kafka,
        "User:*",
        "Read DescribeConfigs",
        "--topic no-write --topic no-create",
    );

    for (topic, finding, reason) in [
        (
            "no-write",
            "authorised to write to",
            "authorised to write to",
        ),
        ("no-read", "authorised to read", "authorised to read"),
        ("no-create", "authorised to create", "cannot be created"),
    ] {
        select(&mut setup, "open", topic);
        let check = wait_for_finding(&setup, finding).await;
        check.assert_exit(3, &[NOT_PROVIDED, &format!("--topic {topic}")]);
        assert_refuses(
            &setup,
            &[reason, "runbook broker-away#exactly-once-delivery-fails"],
        );
    }
    assert_eq!(topic::count(outbox.kafka(), "no-write"), 0);

    let large = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "1073741824"),
    ];
    topic::create_with_config(outbox.kafka(), "large-segments", 1, &large).await;
    select(&mut setup, "open", "large-segments");
    let check = wait_for_finding(&setup, "grown by 1024 MiB").await;
    let mut lines = check.stdout.lines();
    let command = lines.find_map(|line| line.split_once("kafka-configs.sh --bootstrap-server "));
    kafka.run_tool(
        "configs",
        &Vec::from_iter(command.unwrap().1.split(' ').skip(1)),
    );
    eventually("check accepts the segments", async || {
        let check = setup.run_command("check", &[]).stdout;
        (check.contains(PROVIDED) && !check.contains("segment.bytes")).then_some(())
    })
    .await;

    select(&mut setup, "locked", "locked.offsets");
    let check = setup.run_command("check", &[]);
    check.assert_exit(
        3,
        &[
            "Cannot tell whether events",
            "locked-test-0-check",
            NOT_PROVIDED,
        ],
    );
    assert_refuses(&setup, &["transactional ID locked-test-0;"]);

    let commands = check.stdout.lines().filter(|line| line.contains(" locked"));
    for (_, arguments) in commands.filter_map(|line| line.split_once("--bootstrap-server ")) {
        kafka.run_tool("acls", &arguments.split(' ').skip(1).collect::<Vec<_>>());
    }
    wait_for_finding(&setup, PROVIDED).await;
    assert!(!topic::exists(outbox.kafka(), "locked.offsets"));
    let mut outboxd = start(&outbox, &setup).await;
    let check = setup.run_command("check", &[]);
    check.assert_exit(0, &[PROVIDED, "has outboxd's position"]);
    assert_eq!(find_fallback(&outboxd.log()), None);
    outbox.assert_delivered_once("claim").await;
    assert_eq!(outboxd.stop().await, 0);

    // The refusal also precedes the snapshot that follows the loss of the slot.
    select(&mut setup, "locked", "no-read");
    outbox.database.wait_until_slot_is_free().await;
    let drop_slot = "SELECT pg_drop_replication_slot(current_database())";
    outbox.database.execute(drop_slot).await;
    setup.set("snapshot.mode", "when_needed");
    assert_refuses(&setup, &["authorised to read"]);
    assert_eq!(outbox.database.slot_column("slot_name").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_cannot_store_transactions_is_refused() {
    const SETTING: &str = "transaction.state.log.replication.factor";
    let kafka = DedicatedKafka::start_with(&["--prop", &format!("{SETTING}=3")]);
    let outbox = Outbox::create(Source::Polling, Services::shared().with_kafka(&kafka)).await;
    let setup = outbox.setup();
    let check = setup.run_command("check", &[]);
    check.assert_exit(3, &[NOT_PROVIDED, SETTING]);
    assert_refuses(&setup, &[SETTING]);
}

#[tokio::test(flavor = "multi_thread")]
async fn timeout_that_the_brokers_do_not_allow_is_refused() {
    const LIMIT: &str = "transaction.max.timeout.ms";
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    let mut setup = outbox.setup();
    setup.set("producer.override.transaction.timeout.ms", "2000000000");

    let check = setup.run_command("check", &[]);
    check.assert_exit(3, &[NOT_PROVIDED, LIMIT]);
    assert_refuses(&setup, &[LIMIT]);
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_coordinator_lookups_are_a_refusal_only_on_event_hubs() {
    const CONNECTION: &str = "Endpoint=sb://127.0.0.1;SharedAccessKeyName=send;SharedAccessKey=k;\
                              UseDevelopmentEmulator=true";
    let kafka = DedicatedKafka::borrow();
    let hub = Outbox::create(Source::Wal, Services::shared().with_kafka(&kafka)).await;
    let other = Outbox::create(Source::Wal, Services::shared().with_kafka(&kafka)).await;
    hub.create_topic("claim").await;
    let proxy = RequestProxy::start(&kafka, exactly_once::position_topic(&hub.database)).await;
    proxy.drop_coordinator_lookups(true);
    let [mut hub_setup, other_setup] = [&hub, &other].map(|outbox| {
        let mut setup = outbox.setup();
        setup.set_kafka_address(&proxy.address());
        setup.with_bootstrap_override()
    });
    hub_setup.set("outboxd.sink.type", "eventhubs");
    hub_setup.set("debezium.sink.eventhubs.connectionstring", CONNECTION);
    hub_setup.set("debezium.sink.eventhubs.hubname", &hub.topic("claim"));
    hub_setup.set("producer.override.security.protocol", "PLAINTEXT");
    let waiting = other_setup.spawn();
    let tier = "Premium or Dedicated tier";
    let outputs = hub_setup.run_concurrently(&[(&["check"], &[]), (&["run"], &[])]);
    outputs[0].assert_exit(3, &[NOT_PROVIDED, tier]);
    outputs[1].assert_exit(3, &[]);
    assert!(outputs[1].stderr.contains(tier), "{}", outputs[1]);

    proxy.drop_coordinator_lookups(false);
    deliver_event(&other).await;
    assert_eq!(waiting.metric("outboxd_exactly_once").await, Some(1.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_broker_is_waited_for() {
    let outbox = Outbox::create(Source::Wal, Services::shared()).await;
    let proxy = Proxy::with_target(outbox.kafka(), Framing::Kafka).await;
    let mut setup = outbox.setup();

    // Without any stored state, the start would wait for the offsets topic before it tries a transaction.
    let mut earlier = outbox.at_least_once_setup();
    earlier.use_kafka_proxy(&proxy);
    assert_eq!(earlier.start().await.stop().await, 0);

    proxy.set_fault(Fault::Cut);
    setup.use_kafka_proxy(&proxy);
    let outboxd = setup.spawn();
    let check = setup.run_command("check", &[]);
    assert!(
        check.code == 1 && !check.stdout.contains("will be delivered"),
        "{check}"
    );
    outboxd
        .wait_for_problem(
            "exactly_once_failed",
            "exactly-once delivery is interrupted",
        )
        .await;
    proxy.set_fault(Fault::None);
    wait_for_transactions(&outboxd).await;
    deliver_event(&outbox).await;
    assert_eq!(
        topic::isolation::read_committed(outbox.kafka(), &outbox.topic("claim")).len(),
        1
    );
    assert_eq!(find_fallback(&outboxd.log()), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_neither_fences_a_running_instance_nor_stores_anything() {
    for source in [Source::Wal, Source::Polling] {
        let outbox = Outbox::create(source, Services::shared()).await;
        let mut setup = outbox.setup().with_bootstrap_override();
        // The runbook's commands get only the file.
        setup.arguments.clear();
        setup.set("group.id", &outbox.database.name);
        let mut outboxd = start(&outbox, &setup).await;
        let positions = exactly_once::position_topic(&outbox.database);
        let count = || topic::isolation::read_committed(outbox.kafka(), &positions).len();
        let before = count();
        let mut runbook = RunbookRunner::open(
            "broker-away#exactly-once-delivery-fails",
            &outbox.database,
            &setup,
        );
        runbook.set_instance(&outboxd).await;
        let check = runbook.run_next("outboxd check");
        assert!(
            check.contains(PROVIDED) && check.contains("has outboxd's position"),
            "{check}"
        );
        assert!(runbook.run_next("/metrics").trim_end().ends_with(" 1"));
        runbook.run_next("outboxd health");
        runbook.assert_finished();
        assert_eq!(count(), before);
        deliver_event(&outbox).await;
        assert_eq!(outboxd.reconnects().await, 0);
        assert_eq!(outboxd.stop().await, 0);
        let log = outboxd.log();
        assert!(
            !log.contains("transaction failed") && !log.contains("taken over"),
            "{log}"
        );
    }
}
