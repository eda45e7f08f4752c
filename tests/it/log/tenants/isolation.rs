//! One tenant's problem stops the others only if continuing would lose events (rule R8).

use super::fixture::{Tenants, insert};
use crate::support::missing_events::{wait_for_open_gap, wait_until_gaps_close};
use crate::support::outboxd::State;

#[tokio::test(flavor = "multi_thread")]
async fn removed_tenant_has_a_gap_with_exactly_its_missed_events() {
    let tenants = Tenants::new().await;
    let outboxd = tenants.setup.start().await;
    tenants.run(&[insert(1, 1, 2)]).await;
    let name = &tenants.database.name;
    let remove = format!("ALTER PUBLICATION {name} DROP TABLE t1.outbox;");
    tenants.run(&[remove, insert(1, 3, 5)]).await;
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    assert!(
        gap.description.contains("does not include table t1.outbox"),
        "{gap:?}"
    );
    tenants.assert_delivers(&outboxd, 1).await;
    tenants
        .setup
        .run_command("status", &[])
        .assert_exit(1, &[&gap.id]);

    tenants.run(&[tenants.publish(1)]).await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    gap.repair();
    assert_eq!(tenants.delivered(1).await, [1, 2, 3, 4, 5]);
    wait_until_gaps_close(&outboxd).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unlogged_tenant_opens_a_gap() {
    let tenants = Tenants::new().await;
    let outboxd = tenants.setup.start().await;
    let unlogged = "ALTER TABLE t2.outbox SET UNLOGGED;".to_owned();
    tenants.run(&[tenants.owned(2), unlogged]).await;
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    assert!(gap.description.contains("SET LOGGED"), "{gap:?}");
    tenants.assert_delivers(&outboxd, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_tenant_stops_the_stream_only_at_its_next_event() {
    for column in ["type", "payload"] {
        let tenants = Tenants::new().await;
        let mut outboxd = tenants.setup.start().await;
        let rename = format!("ALTER TABLE t1.outbox RENAME {column} TO renamed;");
        tenants.run(&[rename]).await;
        outboxd
            .wait_for_problem("table_at_risk", "Delivery continues until")
            .await;
        tenants.assert_delivers(&outboxd, 1).await;
        assert_eq!(outboxd.stop().await, 0);
        let outboxd = tenants.setup.start().await;
        tenants.assert_delivers(&outboxd, 2).await;

        tenants.run(&[insert(1, 1, 1)]).await;
        let end = tenants.database.wal_end().await;
        outboxd.wait_for_state(State::Failed).await;
        assert!(!tenants.database.is_confirmed(&end).await);
    }
}
