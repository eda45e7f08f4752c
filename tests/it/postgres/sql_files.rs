//! The scripts in `sql/` behave as documented when run with psql.

use std::path::Path;
use std::process::Command;

use crate::support::database::{TestDatabase, connect};
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

fn psql(database: &TestDatabase, file: &str, variables: &[&str]) -> String {
    let output = Command::new("psql")
        .args([
            "-X",
            "-v",
            "ON_ERROR_STOP=1",
            "-h",
            "localhost",
            "-U",
            "postgres",
            "-d",
            &database.name,
        ])
        .args(["-p", &database.services.pg_port.to_string()])
        .args(variables.iter().flat_map(|variable| ["-v", variable]))
        .arg("-f")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("sql").join(file))
        .env("PGPASSWORD", "postgres")
        .output()
        .expect("psql runs");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{file}: {stderr}");
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

/// Runs end to end as the read-only role that `role.sql` creates.
#[tokio::test(flavor = "multi_thread")]
async fn table_role_publication_slot_lag_and_cleanup_work_together() {
    let database = TestDatabase::empty(Services::shared()).await;
    psql(&database, "outbox.sql", &[]);
    psql(&database, "role.sql", &["password=it's"]);
    psql(&database, "publication.sql", &[]);
    let owner = "SELECT pubowner::regrole::text FROM pg_publication";
    assert_eq!(
        database.query_text(owner).await.as_deref(),
        Some("debezium")
    );
    // Run twice: the script creates the slot only if it does not exist.
    database
        .execute("COMMENT ON PUBLICATION claims_outbox_pub IS 'earlier'")
        .await;
    psql(&database, "slot.sql", &[]);
    psql(&database, "slot.sql", &[]);
    let comment = "SELECT obj_description(oid, 'pg_publication') FROM pg_publication";
    assert_eq!(
        database.query_text(comment).await.as_deref(),
        Some("earlier; outboxd slot=claims_outbox_slot")
    );

    let mut setup = Setup::new(&database);
    setup.set("database.user", "debezium");
    setup.set("database.password", "it's");
    setup.set("publication.name", "claims_outbox_pub");
    let _outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;

    let lag = psql(&database, "slot-lag.sql", &[]);
    assert!(
        lag.contains(&database.name) && lag.contains("reserved"),
        "{lag}"
    );

    database
        .execute("UPDATE outbox SET created_at = now() - interval '8 days'")
        .await;
    database.insert_event("CLM-2", "{}").await;
    psql(&database, "cleanup.sql", &["days=7"]);
    assert_eq!(
        database
            .query_text("SELECT string_agg(aggregate_id, ',') FROM outbox")
            .await
            .as_deref(),
        Some("CLM-2")
    );
    database.wait_until_confirmed().await;
    let records = topic::read_all(
        &database.services.kafka,
        &format!("{}.claim.events", database.name),
    );
    assert_eq!(
        records.len(),
        2,
        "updates and deletes should not produce events"
    );

    psql(&database, "processed-events.sql", &[]);
    database
        .execute(
            "INSERT INTO processed_events (consumer, event_id) VALUES ('c', gen_random_uuid())",
        )
        .await;

    // Roles are cluster-wide, so this one outlives the database.
    let server = connect(database.services.pg_port, &database.name).await;
    server
        .batch_execute("DROP OWNED BY debezium")
        .await
        .expect("the role's privileges are revoked");
}
