//! Takeover from a publisher that is frozen but still connected.

use serde_json::json;

use super::{instance_setup, wait_until_all_marked};
use crate::sqlserver::server::{administrator_connection_string, options};
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::{DATABASE, MockSqlServer};
use crate::support::eventually;
use crate::support::service_bus::MockServiceBus;

async fn replace_frozen_instance(instances: &str) {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    let bus = MockServiceBus::start(&["--queue", "claim-events"]);
    let setups = [(); 2].map(|()| instance_setup(&mock, instances, &bus));
    let delay = json!({"fault": "delay-disposition", "seconds": 600});
    bus.send_control("/faults", &delay).await;
    let first_id = mock.write("CLM-1", "ClaimSubmitted").id;
    let first = setups[0].spawn();
    eventually("the broker has the message", async || {
        (bus.accepted_count() > 0).then_some(())
    })
    .await;
    let second = setups[1].spawn();
    second.wait_for_ready_status(200).await;
    let status = setups[1].run_command("status", &[]).stdout;
    assert!(
        status.contains("pending") && !status.contains("KILL"),
        "{status}"
    );

    first.signal("STOP");
    let frozen_session = *mock.state().locks.values().min().unwrap();
    let kill = format!("KILL {frozen_session}");
    eventually("the frozen session is named", async || {
        // Advance repeatedly, because a request that was already sent can still arrive.
        mock.state().lock_clock_offset += 10;
        second.log().contains(&kill).then_some(())
    })
    .await;
    let body = second.wait_for_ready_status(503).await;
    let verdict = r#""runbook":"instance-frozen","cause":"instance_frozen""#;
    assert!(body.contains(verdict), "{body}");
    let status = setups[1].run_command("status", &[]);
    assert!(status.stdout.contains(&kill), "{status}");
    let administrator = options(&administrator_connection_string(&mock), DATABASE);
    let administrator = outboxd::internals::sqlserver::Session::connect(&administrator, DATABASE);
    administrator
        .await
        .unwrap()
        .batch("ending a session", &kill)
        .await
        .unwrap();
    let second_id = mock.write("CLM-1", "ClaimApproved").id;
    wait_until_all_marked(&mock).await;
    second.wait_for_ready_status(200).await;
    let ids: Vec<String> = bus.accepted().into_iter().map(|it| it.id).collect();
    if instances != "any" {
        assert_eq!(
            crate::support::deduplicate(ids.into_iter()),
            [first_id, second_id]
        );
    }

    first.signal("CONT");
    first
        .wait_for_error("database_unavailable", "the connection to SQL Server")
        .await;
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_instance_is_named_and_replaced_once_its_session_is_killed() {
    for instances in ["single", "any"] {
        replace_frozen_instance(instances).await;
    }
}
