//! Everything that is confirmed without being sent is counted with its reason (rule R18).

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

fn insert(table: &str, aggregate_type: &str, count: u32) -> String {
    format!(
        "INSERT INTO {table} SELECT gen_random_uuid(), '{aggregate_type}', n, 't', '{{}}'
         FROM generate_series(1, {count}) AS n;"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn discarded_changes_are_counted_and_can_be_sent_afterwards() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let tables = format!(
        "CREATE TABLE invoices (LIKE outbox INCLUDING ALL); CREATE TABLE drafts (LIKE outbox INCLUDING ALL);
         CREATE PUBLICATION {name} FOR TABLE outbox, invoices, drafts;"
    );
    database
        .execute(&(tables + &insert("outbox", "claim", 1)))
        .await;
    let mut setup = Setup::new(&database);
    for (key, value) in [
        ("outboxd.tables.ignored", "public.drafts"),
        ("transforms", "outbox,drop"),
        (
            "transforms.drop.type",
            "org.apache.kafka.connect.transforms.Filter",
        ),
        ("transforms.drop.predicate", "noise"),
        ("predicates", "noise"),
        (
            "predicates.noise.type",
            "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
        ),
        ("predicates.noise.pattern", ".*noise.*"),
    ] {
        setup.set(key, value);
    }
    let mut outboxd = setup.start().await;
    let changes = [
        insert("invoices", "invoice", 2),
        insert("drafts", "draft", 3),
        insert("outbox", "noise", 4),
        "UPDATE outbox SET type = 'changed'".to_owned(),
    ];
    database.execute(&changes.concat()).await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    for (reason, expected) in [
        ("null_value", 0.0),
        ("not_in_snapshot", 1.0),
        ("other_table", 2.0),
        ("ignored_table", 3.0),
        ("transform", 4.0),
        ("update", 5.0),
    ] {
        assert_eq!(outboxd.unsent_events(reason).await, expected, "{reason}");
    }
    let warnings = outboxd.warnings_and_errors().join("\n");
    let mentions =
        ["public.invoices", "public.drafts"].map(|table| warnings.matches(table).count());
    assert_eq!(mentions, [1, 0], "{warnings}");

    assert_eq!(outboxd.stop().await, 0);
    setup.set("table.include.list", "public.outbox,public.invoices");
    let (kafka, invoices) = (&database.services.kafka, format!("{name}.invoice.events"));
    let audit = setup.run_command("audit", &["--all", "--send"]);
    assert!(topic::exists(kafka, &invoices), "{audit}");
    assert_eq!(topic::count(kafka, &invoices), 2);
}
