//! What a broker refuses is told until it is delivered: brokers that answer, and do not take the
//! event, are no brokers that are well.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::services::{OwnKafka, Services};
use crate::support::topic;

/// An event has to be acknowledged soon, so that it shows soon that it is not.
fn setup(database: &TestDatabase) -> Setup {
    let mut setup = Setup::of(database);
    setup.set("outboxd.ready.max.unacknowledged.ms", "250");
    setup
        .environment
        .push(("OUTBOXD_LOG".to_owned(), "info,outboxd=debug".to_owned()));
    setup
}

/// The only event cannot be delivered: these words say why, in readiness, status and log, for as
/// long as it takes until `mend` is done and the event arrives.
async fn is_told_until_it_is_delivered(
    outboxd: &mut Outboxd,
    database: &TestDatabase,
    words: &[&str],
    mend: impl AsyncFnOnce(),
) {
    let all = |said: &str| words.iter().all(|word| said.contains(word));
    eventually(&format!("not ready, because of {words:?}"), async || {
        let (code, said) = outboxd.get("/health/ready").await;
        (code == 503 && all(&said)).then_some(())
    })
    .await;
    // Whatever the brokers answer meanwhile.
    let looks = || {
        let log = outboxd.log();
        log.matches("A broker answers").count() + log.matches("No broker answers").count()
    };
    let before = looks();
    eventually("it is looked at several times", async || {
        let (code, said) = outboxd.get("/health/ready").await;
        assert!(code == 503 && all(&said), "{said}\n{}", outboxd.log());
        (looks() >= before + 8).then_some(())
    })
    .await;
    let (_, status) = outboxd.get("/connectors/test/status").await;
    assert!(all(&status), "{status}");
    let complaints = outboxd.complaints();
    // That it is not delivered, and, where the producer gave up, that it is tried again.
    assert!(matches!(complaints.len(), 1..=2), "{complaints:#?}");
    assert!(complaints.iter().all(|one| all(one)), "{complaints:#?}");
    assert!(!outboxd.log().contains("Delivering again"));

    mend().await;
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;
    outboxd.says("Delivering again").await;
    let kafka = &database.services.kafka;
    assert_eq!(topic::count(kafka, &topic_of(database)), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

fn topic_of(database: &TestDatabase) -> String {
    format!("{}.claim.events", database.name)
}

/// Such names are the same to the broker's metrics, so it does not make the second topic; who
/// asks for it hears only that it is not there.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_whose_name_differs_from_another_in_dots_alone() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    let other = topic_of(&database).replace('.', "_");
    topic::create(kafka, &other, 1).await;
    let mut outboxd = setup(&database).start().await;
    database.event("CLM-1", "{}").await;
    let words = [topic_of(&database), other.clone()];
    let words = words.each_ref().map(String::as_str);
    is_told_until_it_is_delivered(&mut outboxd, &database, &words, async || {
        topic::delete(kafka, &other).await;
    })
    .await;
}

/// The brokers can be asked, and say that they are where nobody finds them.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_with_a_wrong_advertised_address() {
    let nowhere = Proxy::new(Framing::Kafka).await;
    let kafka = OwnKafka::start_behind(&nowhere);
    nowhere.set(Fault::Cut);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    topic::create(&kafka.address(), &topic_of(&database), 1).await;
    // Otherwise the broker's start is a reason too.
    topic::create(&kafka.address(), "started", 1).await;
    topic::write(&kafka.address(), "started", "yes");
    let mut setup = setup(&database);
    setup.kafka_at(&kafka.second_address());
    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    let address = nowhere.address();
    is_told_until_it_is_delivered(&mut outboxd, &database, &[&address], async || {
        nowhere.set(Fault::None);
    })
    .await;
}

/// Without the right to write to any topic there is no producer id.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_may_write_nowhere() {
    let kafka = OwnKafka::start_with(&[
        "--prop",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--prop",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    topic::create(&kafka.address(), &topic_of(&database), 1).await;
    let writing = [
        "--deny-principal",
        "User:*",
        "--operation",
        "Write",
        "--topic",
        "*",
    ];
    let acls = |verb, rest: &[&str]| kafka.tool("acls", &[&[verb, "--force"], rest].concat());
    for rest in [
        "--allow-principal User:* --operation All --cluster --topic *",
        "--deny-principal User:* --operation IdempotentWrite --cluster",
    ] {
        acls("--add", &rest.split(' ').collect::<Vec<_>>());
    }
    acls("--add", &writing);
    let mut outboxd = setup(&database).start().await;
    database.event("CLM-1", "{}").await;
    let words = ["IdempotentWrite"];
    is_told_until_it_is_delivered(&mut outboxd, &database, &words, async || {
        acls("--remove", &writing);
    })
    .await;
}
