//! Azure Service Bus as a sink, against an imitation; what is said to have arrived was read by
//! Microsoft's own client.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Value, json};

use crate::support::database::TestDatabase;
use crate::support::first_copies;
use crate::support::outboxd::Setup;
use crate::support::service_bus::{ServiceBus, Taken};
use crate::support::services::{Services, scratch};

/// The queue or topic that the exercise's events are routed to.
fn entity(database: &TestDatabase) -> String {
    format!("{}.claim.events", database.name)
}

/// A connector that sends to one queue or topic.
fn setup(database: &TestDatabase, bus: &ServiceBus, entity: &str) -> Setup {
    let mut setup = Setup::of(database);
    bus.receives_from(&mut setup);
    setup.set("outboxd.servicebus.entity", entity);
    setup
}

async fn database() -> TestDatabase {
    TestDatabase::with_outbox(Services::shared()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_arrives_as_a_message_whatever_the_queue_needs() {
    let database = database().await;
    let events = entity(&database);
    let (topic, all) = (events.as_str(), format!("{events}/all"));
    let bus = ServiceBus::start(&[
        "--tls",
        "--topic",
        topic,
        "--subscription",
        &all,
        "--queue",
        "claims,session,partitioned,dedup",
    ]);
    let authority = bus.authority.clone().expect("TLS");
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
    for (only, read, options) in [
        (None, all.as_str(), [].as_slice()),
        (Some("claims"), "claims", session.as_slice()),
    ] {
        let mut setup = Setup::of(&database);
        bus.receives_from(&mut setup);
        if let Some(only) = only {
            setup.set("outboxd.servicebus.entity", only);
            setup.set(
                "key.converter",
                "org.apache.kafka.connect.json.JsonConverter",
            );
        }
        setup
            .environment
            .push(("SSL_CERT_FILE".to_owned(), authority.clone()));
        let mut outboxd = setup.start().await;
        let id = database.event("CLM-1", r#"{"by": "Zoë"}"#).await;
        database.all_confirmed().await;
        outboxd.ready_becomes(200).await;
        let messages = bus.read(read, 1, options);
        let messages: Vec<Value> = messages.into_iter().map(without_number).collect();
        assert_eq!(messages, [expected(id)]);
        assert_eq!(outboxd.stop().await, 0);
        assert!(
            outboxd.complaints().is_empty(),
            "{:?}",
            outboxd.complaints()
        );
        assert!(
            !outboxd.log().contains("SAS_KEY_VALUE"),
            "{}",
            outboxd.log()
        );
    }
}

/// What a queue shows of numbered events.
#[derive(Debug, Default, PartialEq, Eq)]
struct Verdict {
    missing: u64,
    out_of_order: usize,
}

fn judge(taken: &[Taken], written: u64) -> Verdict {
    let mut seen = HashMap::new();
    let mut last: BTreeMap<&str, u64> = BTreeMap::new();
    let mut verdict = Verdict::default();
    for message in taken {
        let number = message.body["n"].as_u64().expect("a number");
        if seen.insert(number, ()).is_some() {
            continue;
        }
        let last = last.entry(&message.key).or_default();
        verdict.out_of_order += usize::from(number < *last);
        *last = number;
    }
    verdict.missing = written - seen.len() as u64;
    verdict
}

/// The next 20 numbered events, in one transaction, of 50 keys.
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
async fn whatever_the_service_does_nothing_is_lost_or_out_of_order() {
    // With partitions there are many transfers on their way, each of one key.
    for (kind, events) in [("claims", 2000), ("claims,partitioned", 500)] {
        let database = database().await;
        let bus = ServiceBus::start(&["--queue", kind]);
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
            bus.fault(fault, 1, 1).await;
            while written < events * number / faults.len() as u64 {
                write(&database, &mut written).await;
            }
            // They can have gone in fewer transfers than it takes.
            while bus.faults_left().await > 0 {
                write(&database, &mut written).await;
                database.all_confirmed().await;
            }
        }
        database.all_confirmed().await;
        let taken = bus.taken();
        assert_eq!(judge(&taken, written), Verdict::default(), "{kind}");
        // Only what was on its way when an answer was lost came again.
        let answers_lost = 3;
        let most = answers_lost * taken.iter().map(|it| it.together).max().unwrap().max(100);
        let repeats = taken.len() as u64 - written;
        assert!(repeats <= most, "{kind}: {repeats} repeats");
        println!("{kind}: {written} events, {repeats} repeats");
        assert_eq!(outboxd.stop().await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_end_of_what_idles_is_nothing_to_speak_of() {
    let database = database().await;
    let bus = ServiceBus::start(&["--queue", "claims,dedup"]);
    let mut outboxd = setup(&database, &bus, "claims").start().await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    for (path, order) in [
        // Links end after 10 minutes.
        ("/clock", json!({"advance": 700})),
        ("/detach", json!({})),
        ("/close", json!({})),
        ("/close", json!({"abrupt": true})),
    ] {
        bus.order(path, &order).await;
        database.event("CLM-1", "{}").await;
        database.all_confirmed().await;
    }
    assert_eq!(bus.read("claims", 5, &[]).len(), 5);
    outboxd.ready_becomes(200).await;
    assert_eq!(outboxd.stop().await, 0);
    assert!(
        outboxd.complaints().is_empty(),
        "{:?}",
        outboxd.complaints()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn events_wait_for_a_queue_that_is_made_later() {
    let database = database().await;
    let bus = ServiceBus::start(&["--queue", "other"]);
    let mut setup = setup(&database, &bus, "claims");
    // An outage makes no dead letter.
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set("outboxd.poison.topic", "other");
    setup.tell("check", &[]).expect(
        1,
        &["create the queue or topic", "Events can be sent to other"],
    );
    let mut outboxd = setup.start().await;
    let id = database.event("CLM-1", "{}").await;
    let said = outboxd.ready_becomes(503).await;
    assert!(
        said.contains("claims") && said.contains("create the queue or topic"),
        "{said}"
    );
    bus.order("/entities", &json!({"queue": "claims"})).await;
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;
    let messages = bus.read("claims", 1, &[]);
    assert_eq!(messages[0]["message_id"], id.to_string());
    assert!(bus.taken().iter().all(|message| message.entity == "claims"));
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_is_too_large_or_has_too_long_a_key_is_refused_alone() {
    let database = database().await;
    let bus = ServiceBus::start(&["--queue", "claims", "--queue", "dead"]);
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
        ids.push(database.event(key, payload).await.to_string());
    }
    database.all_confirmed().await;
    let of = |messages: &[Value]| -> Vec<String> {
        let ids = messages
            .iter()
            .map(|message| message["message_id"].as_str());
        ids.map(|id| id.unwrap_or_default().to_owned()).collect()
    };
    let mut dead = bus.read("dead", 2, &[]);
    // Until Service Bus has said how large a message may be, the second one is refused first.
    dead.sort_by_key(|letter| letter["message_id"] != ids[1].as_str());
    assert_eq!(of(&dead), ids[1..3]);
    // The first one goes again if its acknowledgement was still on the way when the second was refused.
    let taken = bus.taken().into_iter();
    let claims = taken.filter(|message| message.entity == "claims");
    let claims = first_copies(claims.map(|message| message.id));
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
async fn a_token_that_is_refused_or_ends_is_replaced() {
    let database = database().await;
    let folder = scratch("service-bus-tokens");
    let (held, accepted) = (folder.join("token"), folder.join("accepted"));
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let in_a_while = now.expect("after 1970").as_secs() + 1000;
    std::fs::write(&held, "wrong").expect("write the token");
    std::fs::write(&accepted, format!("first {in_a_while}\nsecond")).expect("write the tokens");
    let bus = ServiceBus::start(&[
        "--tls",
        "--queue",
        "claims",
        "--jwt",
        accepted.to_str().unwrap(),
    ]);
    let mut setup = Setup::of(&database);
    bus.receives_by_token(&mut setup, &held);
    setup.set("outboxd.servicebus.entity", "claims");
    let mut outboxd = setup.start().await;
    let id = database.event("CLM-1", "{}").await;
    let said = outboxd.ready_becomes(503).await;
    assert!(said.contains("refuses the login"), "{said}");
    std::fs::write(&held, "first").expect("write the token");
    database.all_confirmed().await;
    // It ends while the link is in use.
    std::fs::write(&held, "second").expect("write the token");
    bus.order("/clock", &json!({"advance": 1100})).await;
    let next = database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    let read = bus.read("claims", 2, &[]);
    let ids = read.iter().map(|message| message["message_id"].as_str());
    let expected = [id.to_string(), next.to_string()];
    assert!(
        ids.eq(expected.iter().map(|id| Some(id.as_str()))),
        "{read:?}"
    );
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reads_sessions_and_duplicate_detection_where_it_may() {
    let database = database().await;
    let options = "--key owner=a --key sender=a:Send --queue short,session,dedup=20s --topic lonely \
        --topic events,dedup --subscription events/all --subscription events/ordered,session";
    let bus = ServiceBus::start(&options.split(' ').collect::<Vec<_>>());
    for (policy, entity, words) in [
        (
            "owner",
            "short",
            [
                "Queue short requires sessions",
                "for 20 s, and an event can come again after 100 s",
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
            ["has no subscription", "has no duplicate detection"],
        ),
        (
            "sender",
            "short",
            [
                "can be sent to short",
                "are not checked: this login may not read them",
            ],
        ),
    ] {
        let mut setup = setup(&database, &bus, entity);
        let connection = bus.connection.replace("owner", policy);
        setup.set("outboxd.servicebus.connection.string", &connection);
        setup.set("outboxd.servicebus.management.port", bus.management_port());
        let said = setup.tell("check", &[]);
        said.expect(0, &words);
        assert!(!said.output.contains("events/all"), "{said}");
    }
}
