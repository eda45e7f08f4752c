//! A lock that does not block the application's inserts does not block outboxd.

use crate::support::database::{TestDatabase, execute};
use crate::support::missing_events::delivered_keys;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

/// The locked tables have what the catalog functions would need a lock for: partitions, defaults
/// and policies.
const SCHEMA: &str = "
    CREATE TABLE orders (id int PRIMARY KEY, total int DEFAULT 0);
    CREATE TABLE outbox (id uuid, aggregate_type text, aggregate_id text, type text DEFAULT 'T', payload jsonb,
                         created_at timestamptz DEFAULT now(), PRIMARY KEY (id, created_at))
        PARTITION BY RANGE (created_at);
    CREATE TABLE outbox_old PARTITION OF outbox FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
    CREATE TABLE outbox_new PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO (MAXVALUE);
    CREATE SCHEMA tenant;
    CREATE TABLE tenant.outbox (LIKE outbox INCLUDING ALL);
    ALTER TABLE tenant.outbox ENABLE ROW LEVEL SECURITY;
    CREATE POLICY everything ON tenant.outbox USING (true);
    CREATE POLICY own_rows ON tenant.outbox USING (aggregate_id = current_user)";

#[tokio::test(flavor = "multi_thread")]
async fn locks_on_other_tables_block_neither_start_nor_status() {
    let database = TestDatabase::empty(Services::shared()).await;
    database.execute(SCHEMA).await;
    let mut setup = Setup::new(&database);
    setup.set("publication.autocreate.mode", "all_tables");
    setup.set("table.include.list", "public.outbox,tenant.outbox");
    assert_eq!(setup.start().await.stop().await, 0);
    let migration = database.open_session().await;
    execute(
        &migration,
        "BEGIN; LOCK TABLE orders, outbox_old, tenant.outbox",
    )
    .await;
    database.insert_event("CLM-1", "{}").await;

    setup.run_command("status", &[]).assert_exit(0, &[]);
    let outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    assert_eq!(delivered_keys(&database), ["CLM-1"]);
    outboxd.wait_for_ready_status(200).await;
}
