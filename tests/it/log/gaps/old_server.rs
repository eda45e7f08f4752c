//! Rows that are more than 2^31 transactions old count as old.

use serde_json::Value;

use super::fixture::{Fixture, Role, insert};
use crate::support::database::OUTBOX_DDL;
use crate::support::missing_events::{open_gaps, wait_for_open_gap};
use crate::support::outboxd::warnings_and_errors;
use crate::support::services::{DedicatedPostgres, Services, skip_test};

#[tokio::test(flavor = "multi_thread")]
async fn frozen_rows_and_publication_are_not_taken_for_new() {
    if cfg!(not(target_arch = "x86_64")) {
        skip_test("pg_resetwal is installed only on x86-64");
    }
    let server = DedicatedPostgres::start_version(18, &[]);
    let services = Services::shared().with_postgres(&server);
    let schema = format!("{OUTBOX_DDL} {}", insert("old", 50));
    let mut fixture = Fixture::create(services, &schema, Role::Reader).await;
    let name = &fixture.database.name;
    let own = format!("ALTER PUBLICATION {name} OWNER TO {name}");
    fixture.database.execute(&own).await;
    for millions in [1_100, 2_200] {
        server.skip_to_transaction(millions << 20).await;
    }
    fixture.database.reconnect().await;
    let database = &fixture.database;

    // Another connector has been reading the slot.
    fixture.create_slot().await;
    let delete = "DELETE FROM outbox WHERE aggregate_id = 'earlier-1'";
    fixture
        .run_in_new_session(&format!("{}; {delete}", insert("earlier", 1)))
        .await;
    let consume = format!(
        "SELECT FROM pg_logical_slot_get_binary_changes('{0}', NULL, NULL,
             'proto_version', '1', 'publication_names', '{0}')",
        database.name
    );
    fixture.run_in_new_session(&consume).await;
    fixture.wait_for_counter("n_tup_del", 1).await;

    let mut outboxd = fixture.setup.start().await;
    let recent = database
        .query_text("SELECT pg_current_xact_id()::text")
        .await
        .unwrap();
    fixture.deliver("recent").await;
    assert!(open_gaps(&outboxd).await.is_empty(), "{}", outboxd.log());
    let warnings = warnings_and_errors(&outboxd.log());
    assert!(!warnings.concat().contains("was changed"), "{warnings:?}");

    let audit_since = |xid: &str| {
        let arguments = ["--since-xid", xid, "--json"];
        fixture.setup.run_command("audit", &arguments)
    };
    let audit = audit_since(&recent);
    let report: Value = serde_json::from_str(&audit.stdout).expect("JSON");
    assert!(
        report["delivered"] == 1 && report["missing"] == 0,
        "{audit}"
    );

    // A transaction that has not begun has written nothing.
    let future = recent.parse::<u32>().unwrap() + 1_000;
    let audit = audit_since(&future.to_string());
    assert!(audit.stderr.contains("no outbox row matches"), "{audit}");

    // After an update, nothing but their age tells the old rows from those of the gap.
    assert_eq!(outboxd.stop().await, 0);
    database.wait_until_slot_is_free().await;
    let update = "UPDATE outbox SET type = 'T' WHERE aggregate_id = 'recent-1'";
    fixture
        .run_in_new_session(&format!("{}; {update}", insert("lost", 4)))
        .await;
    fixture.wait_for_counter("n_tup_upd", 1).await;
    fixture.advance_slot().await;

    let outboxd = fixture.setup.start().await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    fixture.assert_repairs(&outboxd, &gap, 4).await;
}
