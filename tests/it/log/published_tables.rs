//! outboxd lists a publication's tables as `pg_publication_tables` does.

use outboxd::internals::postgres::Database;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{Services, postgres_version};

const SCHEMA: &str = r#"
    CREATE TABLE root (id int, kind int, note text) PARTITION BY LIST (kind);
    CREATE TABLE branch PARTITION OF root FOR VALUES IN (1) PARTITION BY HASH (id);
    CREATE TABLE leaf PARTITION OF branch FOR VALUES WITH (MODULUS 1, REMAINDER 0);
    CREATE SCHEMA "Other ""one""";
    CREATE TABLE "Other ""one""".leaf PARTITION OF root FOR VALUES IN (2);
    CREATE TABLE "Other ""one""".outbox (LIKE outbox);
    CREATE TABLE parent (id int, dropped int, note text);
    ALTER TABLE parent DROP dropped;
    CREATE TABLE child () INHERITS (parent);
    CREATE TABLE childless (id int) PARTITION BY LIST (id);
    CREATE UNLOGGED TABLE unlogged (id int);
    CREATE VIEW a_view AS SELECT 1"#;

/// Each publication, with the first PostgreSQL version that supports it.
const PUBLICATIONS: [(u32, &str); 10] = [
    (14, ""),
    (14, "FOR ALL TABLES"),
    (14, "FOR TABLE outbox, root, parent, childless"),
    (14, "FOR TABLE ONLY parent, branch"),
    (14, "FOR TABLE root, leaf"),
    (15, "FOR TABLES IN SCHEMA public"),
    (15, r#"FOR TABLES IN SCHEMA "Other ""one""", TABLE branch"#),
    (
        15,
        "FOR TABLE outbox (id, payload) WHERE (type <> 'x'), ONLY parent (note)",
    ),
    (
        15,
        r#"FOR TABLE "Other ""one""".outbox WHERE (type = 'it''s'), leaf (id)"#,
    ),
    (
        15,
        "FOR TABLE outbox WHERE (type = 'x'), TABLES IN SCHEMA public",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn tables_columns_and_filters_equal_the_servers_view() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database.execute(SCHEMA).await;
    let mut setup = Setup::new(&database);
    setup.set("table.include.list", r".*\.outbox");
    let options = setup.load_config().into_postgres();
    let source = &options;
    let session = Database::connect(source).await.unwrap();
    let name = &database.name;
    let supported = PUBLICATIONS
        .iter()
        .filter(|(version, _)| *version <= postgres_version());
    for ((_, tables), via_root) in supported.flat_map(|it| [(it, false), (it, true)]) {
        let create = format!(
            "DROP PUBLICATION IF EXISTS {name};
             CREATE PUBLICATION {name} {tables} WITH (publish = 'insert', publish_via_partition_root = {via_root})"
        );
        database.execute(&create).await;
        let view = "SELECT DISTINCT schemaname::text, tablename::text, to_jsonb(t) ->> 'attnames', to_jsonb(t) ->> 'rowfilter'
                    FROM pg_publication_tables t";
        let rows = database.client.query(view, &[]).await.unwrap();
        let rows = rows.iter().map(|row| {
            let columns: Option<&str> = row.get(2);
            let columns = columns.map(|json| serde_json::from_str::<Vec<String>>(json).unwrap());
            (row.get(0), row.get(1), columns, row.get(3))
        });
        let mut expected: Vec<(String, String, _, Option<String>)> = rows.collect();
        expected.sort();
        let publication = session.stream_facts(source).await.unwrap().publication;
        let actual = publication.unwrap().tables.into_iter();
        let actual = actual.map(|it| (it.name.schema, it.name.name, it.columns, it.row_filter));
        assert_eq!(actual.collect::<Vec<_>>(), expected, "{create}");
    }
}
