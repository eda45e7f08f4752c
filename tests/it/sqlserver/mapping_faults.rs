//! Races, triggers and missing privileges on a mapped table, which only the mock can arrange.

use super::configure_polling;
use super::events::{Events, UUID_KEY};
use super::server::TestServer;
use crate::sqlserver_mock::value::Value;
use crate::support::outboxd::Setup;
use crate::support::service_bus::MockServiceBus;

const PAYLOAD: usize = 2;
const STATUS: usize = 4;

async fn start() -> (Events, MockServiceBus, Setup) {
    let events = Events::create_on(TestServer::on_mock().await, UUID_KEY).await;
    let bus = MockServiceBus::start(&["--queue", "claim-events"]);
    let setup = configure_polling(events.setup(), "single", &bus);
    (events, bus, setup)
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_during_either_scan_keeps_rows_in_order() {
    for earlier_scans in [0, 1] {
        let (events, bus, setup) = start().await;
        // Without a visible row, there would be no second scan.
        let mut written = vec![events.insert("a").await];
        let (ids, insert) = events.insert_sql(&["a"], 2);
        written.extend(ids);
        let transaction = events.server.mock().begin();
        transaction.run(&insert);
        transaction.commit_during_scan(earlier_scans);
        let _outboxd = setup.spawn();
        events.wait_for("Status = 'SENT'", &written).await;
        let sent: Vec<String> = bus.accepted().into_iter().map(|it| it.id).collect();
        assert_eq!(sent, written, "after {earlier_scans} scans");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_changed_in_flight_is_resent() {
    let (events, bus, setup) = start().await;
    let id = events.insert("a").await;
    events.server.mock().state().tables[0].before_next_write =
        Some(|row| row.values[PAYLOAD] = Value::Text("corrected".to_owned()));
    let mut outboxd = setup.spawn();
    events.wait_for("Status = 'SENT'", &[id]).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(bus.accepted_count(), 2);
    assert_eq!(bus.accepted()[1].body, "corrected");
    assert!(
        !outboxd.log().contains("still pending after"),
        "{}",
        outboxd.log()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn trigger_that_undoes_the_mark_stops_delivery_until_it_is_dropped() {
    let (events, bus, setup) = start().await;
    let id = events.insert("a").await;
    let mock = events.server.mock();
    mock.state().tables[0].update_trigger =
        Some(|row| row.values[STATUS] = Value::Text("NEW".to_owned()));
    let outboxd = setup.spawn();
    outboxd
        .wait_for_problem("other", "is still pending after it is marked")
        .await;
    assert_eq!(
        events.ids("SentAt IS NULL").await,
        [&*id],
        "the mark should be undone"
    );
    mock.state().tables[0].update_trigger = None;
    events.wait_for("Status = 'SENT'", &[id]).await;
    assert_eq!(bus.accepted_count(), 1, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn setup_grants_the_assigned_columns_and_nothing_more() {
    let (events, _bus, mut setup) = start().await;
    let id = events.insert("a").await;
    let mock = events.server.mock();
    setup.preparation = None;
    mock.run(&format!(
        "GRANT VIEW DEFINITION TO {}",
        events.server.user()
    ));
    let privileges = "GRANT SELECT, UPDATE ([Reason], [SentAt], [Status], [Tries]) ON";
    setup
        .run_command("check", &[])
        .assert_exit(3, &[privileges]);
    let script = setup.run_command("setup", &[]);
    script.assert_exit(0, &[privileges]);
    mock.run(&script.stdout);
    assert_eq!(mock.state().tables.len(), 1, "no table should be created");
    assert_eq!(mock.state().permissions.entries.len(), 6);
    let _outboxd = setup.spawn();
    events.wait_for("Status = 'SENT'", &[id]).await;
    mock.assert_no_unknown_statements();
}
