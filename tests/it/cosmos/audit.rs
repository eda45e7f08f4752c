//! `audit`, `find` and `replay` with a Cosmos DB container.

use serde_json::{Value, json};

use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::outboxd::Setup;
use crate::support::polled::{Sequences, assert_sequences_eq, delivered_sequences};
use crate::support::services::Services;
use crate::support::topic::{self, Record};

/// Returns a connector that sends to a new topic, and a function that reads that topic.
fn kafka_setup(cosmos: &MockCosmos) -> (Setup, impl Fn() -> Vec<Record> + use<>) {
    let topic = format!("orders-{}", uuid::Uuid::new_v4());
    let mut setup = cosmos.connector_setup();
    setup.set(
        "azure.cosmos.source.containers.topicMap",
        &format!("{topic}#orders"),
    );
    (setup, move || {
        topic::read_all(&Services::shared().kafka, &topic)
    })
}

fn id(event: &Value) -> &str {
    event["id"].as_str().expect("an id")
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_finds_missing_events_and_sends_them_in_order() {
    let cosmos = MockCosmos::start(2, &[]);
    let (setup, records) = kafka_setup(&cosmos);
    let delivered = cosmos.write_orders(1, 3, 2);
    let mut outboxd = setup.spawn();
    cosmos.wait_until_published().await;
    assert_eq!(outboxd.stop().await, 0);
    let pending = event_document("ORD-001", "OrderShipped", "{}");
    cosmos
        .insert_documents(std::slice::from_ref(&pending))
        .await;

    // A few events are queried by id; many span several pages.
    for count in [3, 2500] {
        let (mut lost, mut expected) = (Vec::new(), Sequences::new());
        for number in 0..count {
            let order = format!("LOST-{}", number % 7);
            let mut event = event_document(&order, "OrderChanged", "{}");
            event["Published"] = json!(true);
            expected
                .entry(order)
                .or_default()
                .push(id(&event).to_owned());
            lost.push(event);
        }
        lost.reverse();
        cosmos.insert_documents(&lost).await;
        let before = records().len();
        let counts = format!("delivered      {before}\npending        1\nmissing        {count}\n");
        setup
            .run_command("audit", &["--all"])
            .assert_exit(1, &[&counts]);
        setup
            .run_command("find", &[id(&lost[0])])
            .assert_exit(1, &["is not in any topic"]);
        setup
            .run_command("audit", &["--all", "--send"])
            .assert_exit(0, &[]);
        let sent = records().split_off(before);
        assert_eq!(sent.len(), count);
        assert_sequences_eq(&delivered_sequences(&sent), &expected);
    }
    setup
        .run_command("audit", &["--all"])
        .assert_exit(0, &["missing        0\n"]);
    let expected_output = [
        &delivered[0].1,
        "partition 0, offset",
        id(&pending),
        "is pending",
    ];
    setup
        .run_command("find", &["--aggregate", "ORD-001"])
        .assert_exit(0, &expected_output);
    assert_eq!(
        cosmos.pending_count().await,
        1,
        "the commands should not mark any event"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_selects_by_key_and_time_in_any_format() {
    let cosmos = MockCosmos::start(2, &[]);
    let (setup, records) = kafka_setup(&cosmos);
    let events = [
        (json!("ORD-1"), json!("2020-03-04T05:00:00Z")),
        (json!("ORD-1"), json!("2020-03-04T08:00:00+02:00")),
        (json!(17), json!(1_583_305_200)),
    ];
    let events = events.map(|(order, created)| {
        let mut event = event_document("", "OrderChanged", "{}");
        (event["OrderId"], event["CreatedAt"]) = (order, created);
        event
    });
    cosmos.insert_documents(&events).await;
    let [five, six, seven] = events.each_ref().map(id);
    let mut expected = Vec::new();
    for (filter, ids) in [
        (&["--aggregate", "ORD-1"][..], &[five, six][..]),
        (&["--aggregate", "ORD-1", "--except", five], &[six]),
        (&["--aggregate", "17"], &[seven]),
        (
            &["--since", "2020-03-04 06:00", "--until", "2020-03-04 07:00"],
            &[six],
        ),
        (&["--since", "CreateTime:1583305200000"], &[seven]),
    ] {
        // No delivered event is left that could show that none has expired.
        let is_period = filter.contains(&"--since");
        setup
            .run_command("replay", &[filter, &["--apply"]].concat())
            .assert_exit(i32::from(is_period), &["sent again"]);
        expected.extend_from_slice(ids);
        let sent: Vec<String> = records().iter().map(Record::id).collect();
        assert_eq!(sent, expected, "{filter:?}");
    }
    let output = setup.run_command("replay", &["--since", "yesterday"]);
    assert!(
        output.code == 1 && output.stderr.contains("expected a UTC time such as"),
        "{output}"
    );
}
