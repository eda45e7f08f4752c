//! What `setup --apply` leaves undone on a polled PostgreSQL table, so that the application can still write.

use crate::support::database::{TestDatabase, execute};
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::{DedicatedPostgres, Services};

const INSERT: &str = "INSERT INTO outbox (id, type, payload) VALUES (1, 'a', '{}')";

async fn create_outbox(services: Services, id_type: &str) -> TestDatabase {
    let database = TestDatabase::empty(services).await;
    database
        .execute(&format!(
            "CREATE TABLE outbox (id {id_type}, type text, payload text)"
        ))
        .await;
    database
}

fn apply_setup(database: &TestDatabase) -> CommandOutput {
    let mut setup = Setup::minimal(database);
    setup.use_polling();
    setup.set("table.include.list", "public.outbox");
    setup.run_command("setup", &["--apply"])
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_transactions_can_still_write_events() {
    let postgres = DedicatedPostgres::start_with(&["max_prepared_transactions=1"]);
    let services = Services::shared().with_postgres(&postgres);
    let database = create_outbox(services, "bigserial PRIMARY KEY").await;
    apply_setup(&database).assert_exit(0, &[]);

    database
        .execute(&format!("BEGIN; {INSERT}; PREPARE TRANSACTION 'xa'"))
        .await;
    database.execute("COMMIT PREPARED 'xa'").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn numbers_of_the_application_are_not_made_unique() {
    let database = create_outbox(Services::shared(), "bigint NOT NULL").await;
    let output = apply_setup(&database);

    database.execute(&format!("{INSERT}; {INSERT}")).await;
    assert!(output.stderr.contains("add a primary key"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_yields_to_an_open_transaction() {
    let database = create_outbox(Services::shared(), "bigserial").await;
    let session = database.open_session().await;
    execute(&session, &format!("BEGIN; {INSERT}")).await;
    let output = apply_setup(&database);
    assert!(output.stderr.contains("lock timeout"), "{output}");

    execute(&session, "COMMIT").await;
    apply_setup(&database).assert_exit(0, &["done: a unique index"]);
}
