//! Scenarios in which events are written to a table that the file has left out by mistake.

use super::deployment::{Deployment, OUTBOX, Rows, find_between};
use super::source::PositionStore::{Table, Topic};
use super::source::{Binlog, ChangeTables, Publication, Source, Wal};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::Proxy;
use crate::support::services::Services;
use crate::support::statement_filter::StatementFilter;
use crate::support::{eventually, topic};

const LIST: &str = "table.include.list";

cells! {
    super::one_of_two_names_is_misspelt {
        wal: runs Wal::new(Publication::ForAllTables),
        binlog: runs Binlog::for_later_tables(Topic),
        change_tables: cannot "A connector does not start without a listed table's capture instance.",
    }
    super::table_has_nearly_the_name_of_the_outbox {
        wal: runs Wal::new(Publication::OfOutboxes),
        binlog: runs Binlog::shared(Topic),
        change_tables: runs ChangeTables::new(Table),
    }
}

async fn one_of_two_names_is_misspelt(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    deployment.create_outbox("invoices").await;
    deployment.list(&[OUTBOX, "invoces"]);
    deployment.begin_delivery().await;

    assert_insert_pages_and_is_not_sent(deployment, "invoices").await;
}

async fn table_has_nearly_the_name_of_the_outbox(source: Box<dyn Source>) {
    let mut deployment = Deployment::new(source).await;
    deployment.create_outbox("outboxes").await;
    deployment.begin_delivery().await;

    assert_insert_pages_and_is_not_sent(deployment, "outboxes").await;
}

async fn assert_insert_pages_and_is_not_sent(mut deployment: Deployment, table: &str) {
    let problem = format!("{table} is not in table.include.list");

    // An insert from before the first search would only warn.
    let mut unsent = Vec::new();
    eventually("the table pages", async || {
        unsent.extend(deployment.write(table, 1, Rows::Kept).await);
        let detail = deployment
            .relay
            .process()
            .find_problem("table_unlisted")
            .await?;
        detail.contains(&problem).then_some(())
    })
    .await;

    deployment.write(OUTBOX, 1, Rows::Kept).await;
    deployment.wait_for_last_event().await;
    assert_eq!(deployment.read_missing(), unsent);

    let audit = deployment.relay.setup.run_command("audit", &["--all"]);
    audit.assert_exit(1, &["Not audited", &problem]);
}

#[tokio::test(flavor = "multi_thread")]
async fn child_table_pages_for_the_wal_until_it_is_ignored() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    child_table_pages_until_it_is_ignored(&database, setup, LIST).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn child_table_pages_without_a_list_until_it_is_ignored() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let publication = format!("CREATE PUBLICATION {} FOR TABLE outbox", database.name);
    database.execute(&publication).await;

    let mut setup = Setup::new(&database);
    setup.connector.remove(LIST);
    setup.connector.remove("publication.autocreate.mode");
    child_table_pages_until_it_is_ignored(&database, setup, "the publication").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn child_table_pages_for_polling_until_it_is_ignored() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let columns = "ALTER TABLE outbox ADD seq bigserial, ADD processed_at timestamptz";
    database.execute(columns).await;

    let mut setup = Setup::new(&database);
    setup.use_polling();
    child_table_pages_until_it_is_ignored(&database, setup, LIST).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn search_that_keeps_failing_is_a_problem_until_it_succeeds() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
    let filter = StatementFilter::default();
    filter.refuse(|sql| sql.contains("c.relispartition, pn.nspname"));
    proxy.set_filter(filter.clone());

    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&proxy);
    let outboxd = setup.start().await;
    outboxd
        .wait_for_problem("check_failing", "unlisted tables")
        .await;

    filter.reset();
    eventually("the problem ends", async || {
        let problem = outboxd.find_problem("check_failing").await;
        problem.is_none().then_some(())
    })
    .await;
}

async fn child_table_pages_until_it_is_ignored(
    database: &TestDatabase,
    mut setup: Setup,
    list: &str,
) {
    let child = format!("Table public.archive is not in {list}, but inherits from");
    let insert_into_child = async || {
        // The server publishes a session's counts at once only when it ends.
        let session = database.open_session().await;
        let sql = "INSERT INTO archive (id, aggregate_type, aggregate_id, type, payload)
                   VALUES (gen_random_uuid(), 'claim', 'CHILD', 't', '{}')";
        session.batch_execute(sql).await.unwrap();
    };
    database
        .execute("CREATE TABLE archive () INHERITS (outbox)")
        .await;
    insert_into_child().await;
    eventually("the server has counted the insert", async || {
        let sql = "SELECT pg_stat_get_tuples_inserted('archive'::regclass)::text";
        (database.query_text(sql).await? == "1").then_some(())
    })
    .await;
    setup.run_command("check", &[]).assert_exit(0, &[&child]);

    let mut outboxd = setup.start().await;
    outboxd.wait_for_problem("rows_unlisted", &child).await;
    insert_into_child().await;
    outboxd
        .wait_for_problem("table_unlisted", "receives inserts")
        .await;

    let name = format!("{}.claim.events", database.name);
    topic::create(&database.services.kafka, &name, 1).await;
    database.insert_event("CLM-1", "{}").await;
    let records = topic::read_until(&database.services.kafka, &name, |records| {
        !records.is_empty()
    });
    assert_eq!(records[0].key_text(), "CLM-1");
    assert_eq!(outboxd.stop().await, 0);

    let status = setup.run_command("status", &["--json"]);
    assert!(status.stdout.contains("rows_unlisted"), "{status}");
    let audit = setup.run_command("audit", &["--all", "--json"]);
    audit.assert_exit(1, &[r#""unlisted_tables":["public.archive"]"#]);

    let pattern = find_between(&audit.stderr, r#""outboxd.tables.ignored": ""#, "\"");
    setup.set("outboxd.tables.ignored", pattern.expect(&audit.stderr));
    setup.run_command("audit", &["--all"]).assert_exit(0, &[]);
    let check = setup.run_command("check", &[]);
    assert!(!check.stdout.contains(&child), "{check}");
}
