//! The Azure Service Bus sink, against a mock whose messages are read with Microsoft's client.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Value, json};

use crate::support::database::TestDatabase;
use crate::support::deduplicate;
use crate::support::outboxd::Setup;
use crate::support::service_bus::{AcceptedMessage, MockServiceBus};
use crate::support::services::{Services, scratch_dir};

/// Returns the queue or topic to which the default test connector routes events.
fn entity(database: &TestDatabase) -> String {
    format!("{}.claim.events", database.name)
}

/// Returns a connector that sends to a single queue or topic.
fn setup(database: &TestDatabase, bus: &MockServiceBus, entity: &str) -> Setup {
    let mut setup = Setup::new(database);
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", entity);
    setup
}

async fn database() -> TestDatabase {
    TestDatabase::with_outbox(Services::shared()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn event_is_delivered_to_topic_and_partitioned_session_queue() {
    let database = database().await;
    let events = entity(&database);
    let (topic, all) = (events.as_str(), format!("{events}/all"));
    let bus = MockServiceBus::start(&[
        "--tls",
        "--topic",
        topic,
        "--subscription",
        &all,
        "--queue",
        "claims,session,partitioned,dedup",
    ]);
    let ca_path = bus.ca_file.clone().expect("TLS");
    let expected = |id: uuid::Uuid| {
        json!({
            "message_id": id.to_string(),
            "subject": "ClaimSubmitted",
            "session_id": "CLM-1",
            "partition_key": "CLM-1",
            "correlation_id": null,
            "content_type": "application/json",
            "application_properties": {},
            "body": r#"{"by": "Zoë"}"#,
            "delivery_count": 0,
        })
    };
    let without_number = |mut message: Value| {
        message.as_object_mut().unwrap().remove("sequence_number");
        message
    };
    let session = ["--session", "CLM-1"];
    for (fixed_entity, read, options) in [
        (None, all.as_str(), [].as_slice()),
        (Some("claims"), "claims", session.as_slice()),
    ] {
        let mut setup = Setup::new(&database);
        bus.configure_sink(&mut setup);
        if let Some(fixed_entity) = fixed_entity {
            // Emulators answer a token like this.
            bus.inject_fault("accept-cbs-with-200", 1_000_000, 0).await;
            setup.set("outboxd.servicebus.entity", fixed_entity);
            setup.set(
                "key.converter",
                "org.apache.kafka.connect.json.JsonConverter",
            );
        }
        setup
            .environment
            .push(("SSL_CERT_FILE".to_owned(), ca_path.clone()));
        let mut outboxd = setup.start().await;
        let id = database.insert_event("CLM-1", r#"{"by": "Zoë"}"#).await;
        database.wait_for_confirmed_lsn().await;
        outboxd.wait_for_ready_status(200).await;
        let messages = bus.receive(read, 1, options);
        let messages: Vec<Value> = messages.into_iter().map(without_number).collect();
        assert_eq!(messages, [expected(id)]);
        assert_eq!(outboxd.stop().await, 0);
        // The second run reports that the slot's destination has changed.
        let warnings = outboxd.warnings_and_errors();
        assert_eq!(warnings.len(), fixed_entity.iter().count(), "{warnings:?}");
        assert!(
            !outboxd.log().contains("SAS_KEY_VALUE"),
            "{}",
            outboxd.log()
        );
    }
}

/// Counts of missing and reordered events in a queue.
#[derive(Debug, Default, PartialEq, Eq)]
struct DeliveryErrors {
    missing: u64,
    out_of_order: usize,
}

fn count_delivery_errors(received: &[AcceptedMessage], written: u64) -> DeliveryErrors {
    let mut seen = HashMap::new();
    let mut last: BTreeMap<&str, u64> = BTreeMap::new();
    let mut errors = DeliveryErrors::default();
    for message in received {
        let number = message.body["n"].as_u64().expect("a number");
        if seen.insert(number, ()).is_some() {
            continue;
        }
        let last = last.entry(&message.key).or_default();
        errors.out_of_order += usize::from(number < *last);
        *last = number;
    }
    errors.missing = written - seen.len() as u64;
    errors
}

/// Writes the next 20 numbered events in one transaction, spread over 50 keys.
async fn write(database: &TestDatabase, written: &mut u64) {
    let (first, last) = (*written + 1, *written + 20);
    database
        .execute(&format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), 'claim', 'CLM-' || n * 7 % 50, 'Counted', jsonb_build_object('n', n)
             FROM generate_series({first}, {last}) AS n"
        ))
        .await;
    *written = last;
}

#[tokio::test(flavor = "multi_thread")]
async fn service_faults_do_not_lose_or_reorder_events() {
    // A partitioned queue has many transfers in flight, each for a single key.
    for (kind, events) in [("claims", 2000), ("claims,partitioned", 500)] {
        let database = database().await;
        let bus = MockServiceBus::start(&["--queue", kind]);
        let mut setup = setup(&database, &bus, "claims");
        setup.set("outboxd.servicebus.timeout.ms", "5000");
        let mut outboxd = setup.start().await;
        let faults = [
            "drop-before-store",
            "server-busy",
            "drop-after-store",
            "detach-before-store",
            "detach-after-store",
            "internal-error",
            "no-disposition",
        ];
        let mut written = 0;
        for (number, fault) in (1..).zip(faults) {
            bus.inject_fault(fault, 1, 1).await;
            while written < events * number / faults.len() as u64 {
                write(&database, &mut written).await;
            }
            // The events may have been sent in too few transfers to trigger the fault.
            while bus.pending_fault_count().await > 0 {
                write(&database, &mut written).await;
                database.wait_for_confirmed_lsn().await;
            }
        }
        database.wait_for_confirmed_lsn().await;
        let received = bus.accepted();
        assert_eq!(
            count_delivery_errors(&received, written),
            DeliveryErrors::default(),
            "{kind}"
        );
        // Only events that were in flight when an acknowledgement was lost may be duplicated.
        let lost_acks = 3;
        let max_duplicates = lost_acks
            * received
                .iter()
                .map(|message| message.batch_size)
                .max()
                .unwrap()
                .max(100);
        let duplicates = received.len() as u64 - written;
        assert!(
            duplicates <= max_duplicates,
            "{kind}: {duplicates} duplicates"
        );
        println!("{kind}: {written} events, {duplicates} duplicates");
        assert_eq!(outboxd.stop().await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_idle_links_and_connections_logs_no_warning() {
    let database = database().await;
    let bus = MockServiceBus::start(&["--queue", "claims,dedup"]);
    let mut outboxd = setup(&database, &bus, "claims").start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_for_confirmed_lsn().await;
    for (path, body) in [
        // Idle links are detached after 10 minutes.
        ("/clock", json!({"advance": 700})),
        ("/detach", json!({})),
        ("/close", json!({})),
        ("/close", json!({"abrupt": true})),
    ] {
        bus.send_control(path, &body).await;
        database.insert_event("CLM-1", "{}").await;
        database.wait_for_confirmed_lsn().await;
    }
    assert_eq!(bus.receive("claims", 5, &[]).len(), 5);
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(outboxd.stop().await, 0);
    assert!(
        outboxd.warnings_and_errors().is_empty(),
        "{:?}",
        outboxd.warnings_and_errors()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_missing_queue_and_tests_dead_letter_queue() {
    let database = database().await;
    let bus = MockServiceBus::start(&["--queue", "other"]);
    let mut setup = setup(&database, &bus, "claims");
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", "other");
    setup.run_command("check", &[]).assert_exit(
        1,
        &["create the queue or topic", "Events can be sent to other"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_message_or_key_is_rejected_individually() {
    let database = database().await;
    let bus = MockServiceBus::start(&["--queue", "claims", "--queue", "dead"]);
    let mut setup = setup(&database, &bus, "claims");
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", "dead");
    let mut outboxd = setup.start().await;
    let large = json!({"text": "x".repeat(300_000)}).to_string();
    let long = "k".repeat(129);
    let mut ids = Vec::new();
    for (key, payload) in [
        ("CLM-1", "{}"),
        ("CLM-1", &large),
        (&long, "{}"),
        ("CLM-1", "{}"),
    ] {
        ids.push(database.insert_event(key, payload).await.to_string());
    }
    database.wait_for_confirmed_lsn().await;
    let message_ids = |messages: &[Value]| -> Vec<String> {
        let ids = messages
            .iter()
            .map(|message| message["message_id"].as_str());
        ids.map(|id| id.unwrap_or_default().to_owned()).collect()
    };
    let mut dead = bus.receive("dead", 2, &[]);
    // Until Service Bus has reported its max message size, the long key is rejected first.
    dead.sort_by_key(|letter| letter["message_id"] != ids[1].as_str());
    assert_eq!(message_ids(&dead), ids[1..3]);
    // The first event is resent if it was still unacknowledged when the second was rejected.
    let received = bus.accepted().into_iter();
    let claims = received.filter(|message| message.entity == "claims");
    let claims = deduplicate(claims.map(|message| message.id));
    assert_eq!(claims, [ids[0].as_str(), &ids[3]]);
    let reason = |message: &Value| {
        let reason = &message["application_properties"]["__outboxd.error.reason"];
        reason.as_str().expect("a reason").to_owned()
    };
    assert!(reason(&dead[0]).contains("bytes"), "{}", reason(&dead[0]));
    assert!(
        reason(&dead[1]).contains("129 characters"),
        "{}",
        reason(&dead[1])
    );
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rotated_key_and_policy_are_used() {
    let database = database().await;
    let bus = MockServiceBus::start(&[
        "--queue",
        "claims",
        "--key",
        "old=first:Listen",
        "--key",
        "new=second",
    ]);
    let secrets = scratch_dir("secrets");
    let store = |policy_and_key: &str| {
        let text = bus
            .connection_string
            .replace("old;SharedAccessKey=first", policy_and_key);
        std::fs::write(secrets.join("bus"), text).expect("write the secret");
    };
    store("old;SharedAccessKey=outdated");
    let mut setup = setup(&database, &bus, "claims");
    let placeholder = format!("${{dir:{}:bus}}", secrets.display());
    setup.set("outboxd.servicebus.connection.string", &placeholder);
    let mut outboxd = setup.start().await;
    let id = database.insert_event("CLM-1", "{}").await;
    outboxd.wait_for_cause("authentication_failed").await;

    // This key is valid, but its policy may not send.
    store("old;SharedAccessKey=first");
    outboxd.wait_for_cause("destination_unavailable").await;

    store("new;SharedAccessKey=second");
    database.wait_for_confirmed_lsn().await;
    let accepted = bus.accepted().into_iter().map(|message| message.id);
    assert_eq!(Vec::from_iter(accepted), [id.to_string()]);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_or_expired_token_is_replaced() {
    let database = database().await;
    let folder = scratch_dir("service-bus-tokens");
    let (token_file, accepted) = (folder.join("token"), folder.join("accepted"));
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let expires_at = now.expect("after 1970").as_secs() + 1000;
    std::fs::write(&token_file, "wrong").expect("write the token");
    std::fs::write(&accepted, format!("first {expires_at}\nsecond")).expect("write the tokens");
    let bus = MockServiceBus::start(&[
        "--tls",
        "--queue",
        "claims",
        "--jwt",
        accepted.to_str().unwrap(),
    ]);
    let mut setup = Setup::new(&database);
    bus.configure_sink_with_token(&mut setup, &token_file);
    setup.set("outboxd.servicebus.entity", "claims");
    let mut outboxd = setup.start().await;
    let id = database.insert_event("CLM-1", "{}").await;
    let output = outboxd.wait_for_ready_status(503).await;
    assert!(output.contains("rejected the credentials"), "{output}");
    std::fs::write(&token_file, "first").expect("write the token");
    database.wait_for_confirmed_lsn().await;
    // The token expires while the link is in use.
    std::fs::write(&token_file, "second").expect("write the token");
    bus.send_control("/clock", &json!({"advance": 1100})).await;
    let next = database.insert_event("CLM-1", "{}").await;
    database.wait_for_confirmed_lsn().await;
    let read = bus.receive("claims", 2, &[]);
    let ids = read.iter().map(|message| message["message_id"].as_str());
    let expected = [id.to_string(), next.to_string()];
    assert!(
        ids.eq(expected.iter().map(|id| Some(id.as_str()))),
        "{read:?}"
    );
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_sessions_order_and_duplicate_detection_when_permitted() {
    let database = database().await;
    let options = "--key owner=a --key sender=a:Send --queue short,session,dedup=20s --topic lonely \
        --topic parallel,unordered \
        --topic events,dedup --subscription events/all --subscription events/ordered,session";
    let bus = MockServiceBus::start(&options.split(' ').collect::<Vec<_>>());
    for (policy, entity, expected) in [
        (
            "owner",
            "short",
            [
                "Queue short requires sessions",
                "for 20 s, but an event can be resent after 100 s",
            ],
        ),
        (
            "owner",
            "events",
            [
                "Subscription events/ordered requires sessions",
                "within 600 s",
            ],
        ),
        (
            "owner",
            "lonely",
            ["has no subscription", "Duplicate detection is disabled for"],
        ),
        (
            "owner",
            "parallel",
            [
                "warning: Topic parallel can pass events to its subscriptions out of order",
                "--name parallel --enable-ordering true",
            ],
        ),
        (
            "sender",
            "short",
            [
                "can be sent to short",
                "duplicate detection settings of short: access to the management API was denied",
            ],
        ),
    ] {
        let mut setup = setup(&database, &bus, entity);
        let connection = bus.connection_string.replace("owner", policy);
        setup.set("outboxd.servicebus.connection.string", &connection);
        setup.set("outboxd.servicebus.management.port", bus.management_port());
        let output = setup.run_command("check", &[]);
        output.assert_exit(0, &expected);
        assert!(!output.stdout.contains("events/all"), "{output}");
    }
}
