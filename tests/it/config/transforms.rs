//! Connect's transforms and predicates around the event router.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

const CONNECT: &str = "org.apache.kafka.connect.transforms";

fn predicate(setup: &mut Setup, alias: &str, class: &str) {
    setup.set("predicates", alias);
    let class = format!("{CONNECT}.predicates.{class}");
    setup.set(&format!("predicates.{alias}.type"), &class);
}

/// What the router leaves out, Debezium sends as change events; outboxd sends nothing else than
/// outbox events.
#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_the_routers_predicate_leaves_out_is_refused() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("CREATE TABLE audit (LIKE outbox INCLUDING ALL)")
        .await;
    let mut setup = Setup::of(&database);
    setup.set("table.include.list", "public.outbox,public.audit");
    predicate(&mut setup, "isOutbox", "TopicNameMatches");
    setup.set("predicates.isOutbox.pattern", r"golden\.public\.outbox");
    setup.set("transforms.outbox.predicate", "isOutbox");
    let (code, said) = setup.fails();
    assert_eq!(code, 3, "{said}");
    for words in ["public.audit", "golden.public.audit", "table.include.list"] {
        assert!(said.contains(words), "{words}: {said}");
    }
    let of_outbox = "the changes of table public.outbox ";
    assert!(!said.contains(of_outbox), "{said}");
    setup.set("transforms.outbox.negate", "true");
    let (_, said) = setup.fails();
    assert!(said.contains(of_outbox), "{said}");

    setup.set("transforms.outbox.negate", "false");
    setup.set("table.include.list", "public.outbox");
    let mut outboxd = setup.start().await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    let name = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &name), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_and_topics_change_where_a_predicate_holds() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("transforms", "first,outbox,mark,drop,aside");
    setup.set("transforms.first.type", &format!("{CONNECT}.InsertHeader"));
    setup.set("transforms.first.header", "source");
    setup.set("transforms.first.value.literal", "claims");
    setup.set("transforms.outbox.route.tombstone.on.empty.payload", "true");
    predicate(&mut setup, "isGone", "RecordIsTombstone");
    for (alias, class) in [
        ("mark", "InsertHeader"),
        ("drop", "DropHeaders"),
        ("aside", "RegexRouter"),
    ] {
        setup.set(
            &format!("transforms.{alias}.type"),
            &format!("{CONNECT}.{class}"),
        );
        setup.set(&format!("transforms.{alias}.predicate"), "isGone");
    }
    setup.set("transforms.mark.header", "gone");
    setup.set("transforms.mark.value.literal", "true");
    setup.set("transforms.drop.headers", "eventType, nothing");
    setup.set("transforms.aside.regex", r"(.*)\.events");
    setup.set("transforms.aside.replacement", "$1.gone");
    let mut outboxd = setup.start().await;
    database
        .execute(
            "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', '{}');
             INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', NULL)",
        )
        .await;
    database.all_confirmed().await;
    let found = |topic: &str| {
        let topic = format!("{}.claim.{topic}", database.name);
        let records = topic::read_all(&database.services.kafka, &topic);
        let names = |record: &topic::Record| {
            let names = record.headers.iter().map(|(name, _)| name.clone());
            (record.value.is_some(), names.collect::<Vec<_>>().join(" "))
        };
        records.iter().map(names).collect::<Vec<_>>()
    };
    assert_eq!(found("events"), [(true, "source id eventType".to_owned())]);
    assert_eq!(found("gone"), [(false, "source id gone".to_owned())]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
