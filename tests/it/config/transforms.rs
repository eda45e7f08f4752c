//! Tests Kafka Connect transforms and predicates applied before and after the event router.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

const TRANSFORMS_PACKAGE: &str = "org.apache.kafka.connect.transforms";

fn add_predicate(setup: &mut Setup, alias: &str, class: &str) {
    setup.set("predicates", alias);
    let class = format!("{TRANSFORMS_PACKAGE}.predicates.{class}");
    setup.set(&format!("predicates.{alias}.type"), &class);
}

/// Debezium sends rows that bypass the router as change events, but outboxd sends only outbox
/// events.
#[tokio::test(flavor = "multi_thread")]
async fn table_excluded_by_router_predicate_is_rejected() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("CREATE TABLE audit (LIKE outbox INCLUDING ALL)")
        .await;
    let mut setup = Setup::new(&database);
    setup.set("table.include.list", "public.outbox,public.audit");
    add_predicate(&mut setup, "isOutbox", "TopicNameMatches");
    setup.set("predicates.isOutbox.pattern", r"golden\.public\.outbox");
    setup.set("transforms.outbox.predicate", "isOutbox");
    let (code, stderr) = setup.run_until_exit();
    assert_eq!(code, 3, "{stderr}");
    for expected in ["public.audit", "golden.public.audit", "table.include.list"] {
        assert!(stderr.contains(expected), "{expected}: {stderr}");
    }
    let outbox_error = "changes to table public.outbox ";
    assert!(!stderr.contains(outbox_error), "{stderr}");
    setup.set("transforms.outbox.negate", "true");
    let (_, stderr) = setup.run_until_exit();
    assert!(stderr.contains(outbox_error), "{stderr}");

    setup.set("transforms.outbox.negate", "false");
    setup.set("table.include.list", "public.outbox");
    let mut outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    let name = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &name), 1);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn transforms_apply_only_when_predicate_matches() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("transforms", "first,outbox,mark,drop,aside");
    setup.set(
        "transforms.first.type",
        &format!("{TRANSFORMS_PACKAGE}.InsertHeader"),
    );
    setup.set("transforms.first.header", "source");
    setup.set("transforms.first.value.literal", "claims");
    setup.set("transforms.outbox.route.tombstone.on.empty.payload", "true");
    add_predicate(&mut setup, "isGone", "RecordIsTombstone");
    for (alias, class) in [
        ("mark", "InsertHeader"),
        ("drop", "DropHeaders"),
        ("aside", "RegexRouter"),
    ] {
        setup.set(
            &format!("transforms.{alias}.type"),
            &format!("{TRANSFORMS_PACKAGE}.{class}"),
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
    database.wait_until_confirmed().await;
    let read_headers = |topic: &str| {
        let topic = format!("{}.claim.{topic}", database.name);
        let records = topic::read_all(&database.services.kafka, &topic);
        let names = |record: &topic::Record| {
            let names = record.headers.iter().map(|(name, _)| name.clone());
            (record.value.is_some(), names.collect::<Vec<_>>().join(" "))
        };
        records.iter().map(names).collect::<Vec<_>>()
    };
    assert_eq!(
        read_headers("events"),
        [(true, "source id eventType".to_owned())]
    );
    assert_eq!(read_headers("gone"), [(false, "source id gone".to_owned())]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
