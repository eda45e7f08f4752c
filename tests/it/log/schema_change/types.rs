//! Pending events are decoded with the type that the stream names, whatever the column is now.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

const PLACEMENT: &str = "transforms.outbox.table.fields.additional.placement";
const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";

fn records(database: &TestDatabase) -> Vec<Record> {
    let topic = format!("{}.claim.events", database.name);
    topic::read_all(&database.services.kafka, &topic)
}

/// Adds a header column for each type, and leaves one event with these values in the slot.
async fn write_pending_event(types: &str, columns: &[(&str, &str)]) -> (TestDatabase, Setup) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(types).await;
    let (mut headers, mut values) = (Vec::new(), String::new());
    for (index, (column_type, value)) in columns.iter().enumerate() {
        let sql = format!("ALTER TABLE outbox ADD c{index} {column_type}");
        database.execute(&sql).await;
        headers.push(format!("c{index}:header"));
        values.push_str(&format!(", {value}"));
    }
    let mut setup = Setup::new(&database);
    setup.set(PLACEMENT, &headers.join(","));
    assert_eq!(setup.start().await.stop().await, 0);
    database
        .execute(&format!(
            "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 'T', '{{}}', now(){values})"
        ))
        .await;
    (database, setup)
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_values_keep_their_type_after_any_migration() {
    const TYPES: &str = "CREATE SCHEMA types; SET search_path = public, types;
        CREATE EXTENSION hstore SCHEMA types;
        CREATE DOMAIN types.body AS bytea; CREATE DOMAIN types.nested AS body;
        CREATE DOMAIN types.label AS varchar(9); CREATE DOMAIN types.flags AS boolean[];
        CREATE TYPE types.mood AS ENUM ('ok')";
    // The type, its value, and the header that SimpleHeaderConverter writes for it.
    let columns = [
        ("body", r"'\x0102'", "AQI="),
        ("nested", r"'\x0102'", "AQI="),
        ("label", "'text'", "text"),
        ("flags", "'{t,f}'", "[true,false]"),
        ("mood", "'ok'", "ok"),
        ("mood[]", "'{ok}'", r#"["ok"]"#),
        ("hstore", "'a=>b'", r#"{"a":"b"}"#),
    ];
    let for_each_column = |change: &str| {
        let changes = (0..columns.len()).map(|index| change.replace('#', &format!("c{index}")));
        changes.collect::<Vec<_>>().join("; ")
    };
    let retype = for_each_column("ALTER TABLE outbox ALTER # TYPE bytea USING NULL");
    let replace =
        for_each_column("ALTER TABLE outbox RENAME # TO old_#; ALTER TABLE outbox ADD # int");
    let drop_types = "DROP SCHEMA types CASCADE";
    let reuse_names = "CREATE SCHEMA types; CREATE DOMAIN types.mood AS bytea";
    let swap = "ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL);
        ALTER PUBLICATION $N ADD TABLE outbox; DROP TABLE old";
    for migration in [
        retype.clone(),
        replace,
        format!("{retype}; {swap}; {drop_types}; {reuse_names}"),
    ] {
        let definitions = columns.map(|(column_type, value, _)| (column_type, value));
        let (database, setup) = write_pending_event(TYPES, &definitions).await;
        let migration = migration.replace("$N", &database.name);
        database.execute(&migration).await;
        setup.run_command("peek", &[]).assert_exit(0, &["AQI="]);
        let _outboxd = setup.start().await;
        database.wait_until_confirmed().await;
        let [record] = &records(&database)[..] else {
            panic!("expected one record after {migration}");
        };
        for (index, (column_type, _, expected)) in columns.iter().enumerate() {
            let header = record.header(&format!("c{index}"));
            assert_eq!(
                header.as_deref(),
                Some(*expected),
                "{column_type} after {migration}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn default_of_new_type_does_not_replace_older_null() {
    let columns = [("jsonb", "NULL"), ("varchar(9) DEFAULT 'kept'", "NULL")];
    let (database, setup) = write_pending_event("", &columns).await;
    database
        .execute("ALTER TABLE outbox DROP c0, ADD c0 int NOT NULL DEFAULT 7, ALTER c1 TYPE text")
        .await;
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let record = &records(&database)[0];
    let headers = [record.header("c0"), record.header("c1")];
    assert_eq!(headers, [None, Some("kept".to_owned())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_dropped_type_blocks_until_it_is_described() {
    for (definition, value, (hint, known), expected) in [
        (
            "CREATE DOMAIN former AS timestamp(3)",
            "'1970-01-01 00:00:01'",
            ("the former precision", "3"),
            r#""payload":1000}"#,
        ),
        (
            "CREATE TYPE former AS ENUM ('a', 'b')",
            "'a'",
            ("the former labels", "'a', 'b'"),
            r#""allowed":"a,b""#,
        ),
    ] {
        let (database, mut setup) = write_pending_event(definition, &[("former", value)]).await;
        setup.set("header.converter", JSON_CONVERTER);
        database
            .execute("ALTER TABLE outbox ALTER c0 TYPE text; DROP TYPE former")
            .await;
        let outboxd = setup.spawn();
        outboxd.wait_for_problem("table_unusable", hint).await;
        let topic = format!("{}.claim.events", database.name);
        assert!(!topic::exists(&database.services.kafka, &topic));
        let log = outboxd.log();
        let (before, _) = log.split_once(hint).unwrap();
        let statement = &before[before.rfind("CREATE ").unwrap()..];
        database.execute(&format!("{statement}{known})")).await;
        database.wait_until_confirmed().await;
        let header = records(&database)[0].header("c0").unwrap();
        assert!(header.contains(expected), "{header}");
    }
}

/// PostgreSQL cannot remove a label, so applications replace the type.
#[tokio::test(flavor = "multi_thread")]
async fn enum_recreated_under_the_same_name_does_not_block() {
    let definition = "CREATE TYPE mood AS ENUM ('a', 'b')";
    let (database, mut setup) = write_pending_event(definition, &[("mood", "'a'")]).await;
    setup.set("header.converter", JSON_CONVERTER);
    database
        .execute(
            "ALTER TYPE mood RENAME TO former; CREATE TYPE mood AS ENUM ('a');
             ALTER TABLE outbox ALTER c0 TYPE mood USING c0::text::mood; DROP TYPE former",
        )
        .await;
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let header = records(&database)[0].header("c0").unwrap();
    assert!(header.ends_with(r#""a"}},"payload":"a"}"#), "{header}");
}
