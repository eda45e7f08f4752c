//! Connectors that are configured with the same replication slot.

use super::{assert_command_refuses, assert_refused, rename, wait_for_probe};
use crate::support::competing_reader::CompetingReader;
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

/// Returns a database with two outboxes, a connector for the first, and a copy of its file.
async fn set_up() -> (TestDatabase, Setup, Setup) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (mut original, mut copy) = (Setup::new(&database), Setup::new(&database));
    let role = &database.name;
    original.use_role_from_setup(&database, role, "pw");
    let sql = format!(
        "CREATE TABLE invoices (LIKE outbox INCLUDING ALL); GRANT SELECT ON invoices TO {role}"
    );
    database.execute(&sql).await;
    copy.connector = original.connector.clone();
    (database, original, copy)
}

async fn deliver_event(database: &TestDatabase) {
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copied_file_is_refused_even_by_a_role_that_owns_nothing() {
    let (database, original, _) = set_up().await;
    let name = &database.name;
    let sql = format!(
        "ALTER PUBLICATION {name} OWNER TO postgres; COMMENT ON PUBLICATION {name} IS 'outboxd slot={name}';
         CREATE ROLE {name}_copy LOGIN REPLICATION PASSWORD 'postgres'; GRANT SELECT ON invoices TO {name}_copy"
    );
    database.execute(&sql).await;
    let mut owner = original.start().await;
    let mut copy = Setup::new(&database);
    rename(&mut copy);
    copy.set("table.include.list", "public.invoices");
    let cause = ["Connector test (", "name and tables"];
    assert_command_refuses(&copy, &["setup", "--apply"], cause[1]);
    let published = "SELECT string_agg(tablename, ',') FROM pg_publication_tables";
    assert_eq!(database.query_text(published).await.unwrap(), "outbox");

    let sql = format!("ALTER PUBLICATION {name} ADD TABLE invoices");
    database.execute(&sql).await;
    copy.set("database.user", &format!("{name}_copy"));
    copy.run_command("check", &[]).assert_exit(3, &cause);
    copy.run_command("status", &[]).assert_exit(1, &cause);
    let rival = copy.spawn();
    assert_refused(&rival).await;
    assert_eq!(owner.stop().await, 0);
    database.insert_event("CLM-0", "{}").await;
    assert_refused(&rival).await;
    let _owner = original.start().await;
    deliver_event(&database).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_connector_keeps_its_slot_until_it_is_taken_over() {
    let (database, _, mut copy) = set_up().await;
    let (name, kafka) = (&database.name, &database.services.kafka);
    let other_topic = format!("{name}.billing");
    rename(&mut copy);
    copy.set("transforms.outbox.route.topic.replacement", &other_topic);
    let other_publication = ["--set", "publication.name=billing"];
    (copy.run_command("check", &other_publication)).assert_exit(3, &["Connector test ("]);
    let check = copy.run_command("check", &[]);
    check.assert_exit(3, &["name and destination"]);
    let successor = copy.spawn();
    assert_refused(&successor).await;
    copy.run_command("setup", &["--apply"]).assert_exit(3, &[]);
    (copy.run_command("setup", &["--apply", "--take-over"])).assert_exit(0, &[]);
    deliver_event(&database).await;
    assert_eq!(topic::count(kafka, &other_topic), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_rename_and_change_of_topic_each_complete() {
    let (database, original, mut changed) = set_up().await;
    let unidentified = CompetingReader::start_as(&database, "outboxd").await;
    (original.run_command("check", &[])).assert_exit(0, &["warning: An unidentified instance"]);
    let mut active = original.spawn();
    wait_for_probe(&active).await;
    drop(unidentified);
    active.wait_for_ready_status(200).await;
    let check = original.run_command("check", &[]);
    assert!(
        !check.stdout.contains("replica of") && !check.stdout.contains("differs"),
        "{check}"
    );

    rename(&mut changed);
    let new_topic = format!("{}.v2", database.name);
    for difference in ["in its name.", "in its destination."] {
        changed
            .run_command("check", &[])
            .assert_exit(0, &[difference]);
        let standby = changed.spawn();
        wait_for_probe(&standby).await;
        let overview = standby.get("/overview").await.1;
        assert_eq!(
            overview.contains("replicas_differ"),
            difference.contains("destination")
        );
        assert_eq!(active.stop().await, 0);
        active = standby;
        deliver_event(&database).await;
        changed.set("transforms.outbox.route.topic.replacement", &new_topic);
    }
    assert_eq!(active.stop().await, 0);
    database.wait_until_slot_is_free().await;
    changed.run_command("check", &[]).assert_exit(0, &[]);
    original
        .run_command("check", &[])
        .assert_exit(3, &["Connector billing ("]);
}
