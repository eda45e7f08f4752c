//! Transient SQL Server faults: lock timeouts, deadlocks, failovers and connection resets.

use super::{expected_ids, instance_setup, wait_until_all_marked};
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::{DEADLOCK, FAILOVER, FaultKind, LOCK_TIMEOUT, MockSqlServer};
use crate::support::eventually;
use crate::support::polled::{assert_sequences_eq, delivered_sequences};
use crate::support::service_bus::MockServiceBus;

const READ: &str = "SELECT TOP (@P1)";
const MARK: &str = "UPDATE [dbo].[OutboxMessages] SET [ProcessedOnUtc]";

#[tokio::test(flavor = "multi_thread")]
async fn transient_faults_do_not_lose_or_reorder_events() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let gateway = MockSqlServer::start(Vec::new());
    gateway.redirect_to(&mock);
    let bus = MockServiceBus::start(&["--topic", "claim-events,dedup"]);
    let mut outboxd = instance_setup(&gateway, "single", &bus).spawn();
    outboxd.wait_until_publishing().await;
    for (statement, fault) in [
        (READ, FaultKind::Error(LOCK_TIMEOUT)),
        (READ, FaultKind::ErrorAfterRows(FAILOVER)),
        (READ, FaultKind::ConnectionReset),
        (MARK, FaultKind::Error(DEADLOCK)),
        (MARK, FaultKind::ErrorAfterRows(FAILOVER)),
        (MARK, FaultKind::ConnectionReset),
        ("sp_getapplock", FaultKind::ConnectionReset),
        ("APPLOCK_TEST", FaultKind::Error(FAILOVER)),
    ] {
        // This statement only runs on a new connection, so force a reconnect.
        if statement == "sp_getapplock" {
            mock.inject_fault(READ, FaultKind::ConnectionReset);
        }
        mock.inject_fault(statement, fault);
        for claim in 0..5 {
            mock.write(&format!("CLM-{claim}"), "ClaimSubmitted");
        }
        eventually(
            &format!("the fault is triggered by {statement}"),
            async || mock.all_faults_triggered().then_some(()),
        )
        .await;
        wait_until_all_marked(&mock).await;
    }
    let received = bus.accepted();
    assert_sequences_eq(&delivered_sequences(&received), &expected_ids(&mock));
    // The producer and its delivery state outlive the database connection.
    assert_eq!(received.len(), 40, "there should be no duplicates");
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    mock.assert_no_unknown_statements();
    gateway.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_during_scan_keeps_rows_in_order() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let bus = MockServiceBus::start(&["--topic", "claim-events"]);
    let transaction = mock.begin();
    transaction.write("CLM-1", "ClaimSubmitted");
    transaction.write("CLM-1", "ClaimApproved");
    transaction.commit_during_scan(0);
    let _outboxd = instance_setup(&mock, "single", &bus).spawn();
    wait_until_all_marked(&mock).await;
    assert_sequences_eq(&delivered_sequences(&bus.accepted()), &expected_ids(&mock));
    mock.assert_no_unknown_statements();
}
