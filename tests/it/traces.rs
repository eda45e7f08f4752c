//! Trace contexts in records, and the export of spans.

mod collector_faults;
mod export;
mod propagation;
mod sources;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const COLUMN_OPTION: &str = "transforms.outbox.tracing.span.context.field";
/// A text in keys, payloads and credentials, which must appear in no span and no log.
const SECRET: &str = "s3cret";

/// Creates an outbox with Debezium's trace column, and a connector whose role `setup` created.
async fn traced_outbox() -> (TestDatabase, Setup) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("ALTER TABLE outbox ADD tracingspancontext text")
        .await;
    let mut setup = Setup::new(&database);
    setup.set(COLUMN_OPTION, "tracingspancontext");
    create_role(&database, &mut setup);
    (database, setup)
}

/// Makes the connector use a role that has only the privileges that `setup` grants.
fn create_role(database: &TestDatabase, setup: &mut Setup) {
    setup.set("database.user", &database.name);
    setup.set("database.password", &format!("{SECRET}-password"));
    let port = database.services.pg_port;
    let url = format!("postgres://postgres:postgres@localhost:{port}");
    let output = setup.run_command("setup", &["--apply", "--as", &url]);
    output.assert_exit(0, &[]);
}

/// Inserts `count` events in one transaction. `NULL` stands for itself.
async fn insert(database: &TestDatabase, kind: &str, context: &str, count: usize) {
    let sql = format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload, tracingspancontext)
         SELECT gen_random_uuid(), '{kind}', '{SECRET}', 't', '\"{SECRET}\"', nullif('{context}', 'NULL')
         FROM generate_series(1, {count})"
    );
    database.execute(&sql).await;
}

fn records(database: &TestDatabase, kind: &str) -> Vec<Record> {
    let name = format!("{}.{kind}.events", database.name);
    topic::read_all(&database.services.kafka, &name)
}

fn set_variable(setup: &mut Setup, name: &str, value: &str) {
    setup.environment.push((name.to_owned(), value.to_owned()));
}
