//! Marking or deleting affects only the intended row version (rule R13).

use super::{instance_setup, wait_until_all_marked};
use crate::sqlserver_mock::MockSqlServer;
use crate::sqlserver_mock::table::{Row, Table};
use crate::sqlserver_mock::value::Value;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::service_bus::MockServiceBus;

const PAYLOAD: usize = 3;
const PROCESSED: usize = 6;
const ATTEMPTS: usize = 7;

/// Creates a table with one row. Applies `prepare` to the row immediately, and `race` just before
/// outboxd first writes to the table.
fn prepare_race(
    prepare: fn(&mut Row),
    race: fn(&mut Row),
) -> (MockSqlServer, MockServiceBus, Setup) {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    mock.write("CLM-1", "ClaimSubmitted");
    mock.state().tables[0].rows.values_mut().for_each(prepare);
    mock.state().tables[0].before_next_write = Some(race);
    let bus = MockServiceBus::start(&["--queue", "claim-events"]);
    let setup = instance_setup(&mock, "single", &bus);
    (mock, bus, setup)
}

#[tokio::test(flavor = "multi_thread")]
async fn row_changed_in_flight_is_resent() {
    let (mock, bus, setup) = prepare_race(
        |_| (),
        |row| row.values[PAYLOAD] = Value::Text("corrected".to_owned()),
    );
    let mut outboxd = setup.spawn();
    wait_until_all_marked(&mock).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(bus.accepted_count(), 2);
    assert_eq!(bus.accepted()[1].body, "corrected");
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn cleanup_warns_and_keeps_row_that_became_pending() {
    let (mock, bus, mut setup) = prepare_race(
        |row| row.values[PROCESSED] = Value::Time(0),
        |row| row.values[PROCESSED] = Value::Null,
    );
    setup.set("outboxd.poll.keep.days", "7");
    let warning = "will delete 1 delivered row ";
    for command in ["check", "setup"] {
        setup.run_command(command, &[]).assert_exit(0, &[warning]);
    }
    let outboxd = setup.spawn();
    outboxd.wait_for_log(warning).await;
    eventually("the row is sent", async || {
        assert_eq!(mock.messages().len(), 1, "the row should not be deleted");
        (bus.accepted_count() == 1).then_some(())
    })
    .await;
    mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn row_that_is_no_longer_dead_is_not_discarded() {
    let (mock, _bus, setup) = prepare_race(
        |row| row.values[ATTEMPTS] = Value::Number(10),
        |row| row.values[ATTEMPTS] = Value::Number(0),
    );
    setup.run_subcommand(&["dead", "discard"], &["--all", "--reason", "test"]);
    assert!(
        mock.state().tables[0].before_next_write.is_none(),
        "the command should have attempted a write"
    );
    let (_, _, is_marked) = mock.messages()[0];
    assert!(!is_marked);
    mock.assert_no_unknown_statements();
}
