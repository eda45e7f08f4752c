//! Tests of the SQL Server source.
//!
//! The tests in `any_server` can also run against a real server. The others inject faults into the
//! mock in `tests/mocks/sqlserver`.

mod any_server;
pub mod cdc;
mod changed_rows;
pub mod columns;
mod connections;
mod contract;
mod errors;
pub mod events;
mod existing_database;
mod faults;
mod gaps;
mod in_flight;
mod init;
mod isolation;
mod kills;
mod large_rows;
mod mapping_faults;
mod migrations;
mod offsets_topic;
mod privileges;
mod queue;
mod restrictions;
mod server;
mod skip;
mod takeover;
mod time_bounds;
mod time_zones;

use serde_json::json;

use crate::sqlserver_mock::{DATABASE, MockSqlServer, PASSWORD, USER};
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::polled::Sequences;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;

/// Returns a connector that reads the mock's outbox table.
fn setup(mock: &MockSqlServer) -> Setup {
    let connector = json!({
        "connector.class": "io.debezium.connector.sqlserver.SqlServerConnector",
        "database.hostname": "localhost",
        "database.port": mock.port.to_string(),
        "database.names": DATABASE,
        "database.user": USER,
        "database.password": PASSWORD,
        "driver.encrypt": "strict",
        "driver.trustServerCertificate": "true",
        "table.include.list": "dbo.OutboxMessages",
        "outboxd.http.port": "0",
    });
    let serde_json::Value::Object(connector) = connector else {
        unreachable!("the literal is a JSON object")
    };
    Setup::from_connector(connector, Services::shared())
}

/// Returns the setup of an instance that polls the table and sends to Service Bus.
pub fn instance_setup(mock: &MockSqlServer, instances: &str, bus: &MockServiceBus) -> Setup {
    configure_polling(setup(mock), instances, bus)
}

fn configure_polling(mut setup: Setup, instances: &str, bus: &MockServiceBus) -> Setup {
    setup.set("outboxd.source.mode", "poll");
    setup.set("outboxd.poll.instances", instances);
    let log_filter = "info,outboxd::sent=debug".to_owned();
    setup
        .environment
        .push(("OUTBOXD_LOG".to_owned(), log_filter));
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", "claim-events");
    setup
}

/// Returns the expected message ids of each claim, in order.
fn expected_ids(mock: &MockSqlServer) -> Sequences {
    let mut sequences = Sequences::new();
    for (claim, id, _) in mock.messages() {
        sequences.entry(claim).or_default().push(id);
    }
    sequences
}

pub async fn wait_until_all_marked(mock: &MockSqlServer) {
    eventually("every row is marked", async || {
        let messages = mock.messages();
        messages
            .iter()
            .all(|(_, _, is_marked)| *is_marked)
            .then_some(())
    })
    .await;
}
