//! The logs from which the contract's events come.

use uuid::Uuid;

use crate::sqlserver::cdc::cdc_setup;
use crate::sqlserver_mock::MockSqlServer;
use crate::sqlserver_mock::table::Table;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;

/// A database whose connector reads a log. [`super::Subject`] describes the methods.
pub(super) trait Log: Sized {
    /// Returns the log, and a connector that sends its events to `destination`.
    fn create(database: TestDatabase, destination: &str) -> (Self, Setup);

    async fn write(&self, events: &[(String, usize)]) -> Vec<String>;

    async fn is_confirmed(&self) -> bool;

    async fn wait_until_confirmed(&self) {
        let is_confirmed = async || self.is_confirmed().await.then_some(());
        eventually("the position passes the last event", is_confirmed).await;
    }
}

fn payload(size: usize) -> String {
    format!(r#"{{"x": "{}"}}"#, "x".repeat(size))
}

impl Log for TestDatabase {
    fn create(database: TestDatabase, _: &str) -> (Self, Setup) {
        let setup = Setup::new(&database);
        (database, setup)
    }

    async fn write(&self, events: &[(String, usize)]) -> Vec<String> {
        let ids = Vec::from_iter(events.iter().map(|_| Uuid::new_v4().to_string()));
        let rows = ids.iter().zip(events);
        let rows = rows.map(|(id, (key, size))| {
            format!("('{id}', 'claim', '{key}', 't', '{}')", payload(*size))
        });
        let rows = Vec::from_iter(rows).join(", ");
        let sql = format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload) VALUES {rows}"
        );
        self.execute(&sql).await;
        ids
    }

    async fn is_confirmed(&self) -> bool {
        TestDatabase::is_confirmed(self, &self.wal_end().await).await
    }

    async fn wait_until_confirmed(&self) {
        self.wait_for_confirmed_lsn().await;
    }
}

impl Log for MockSqlServer {
    fn create(_: TestDatabase, destination: &str) -> (Self, Setup) {
        let mock = Self::start(vec![Table::outbox_messages()]);
        mock.enable_cdc();
        let mut setup = cdc_setup(&mock);
        setup.set("outboxd.topic.map", &format!("*={destination}"));
        (mock, setup)
    }

    async fn write(&self, events: &[(String, usize)]) -> Vec<String> {
        let transaction = self.begin();
        let write =
            |(key, size): &(String, usize)| transaction.write_payload(key, "t", &payload(*size)).id;
        let ids = events.iter().map(write).collect();
        transaction.commit();
        self.run_capture();
        ids
    }

    async fn is_confirmed(&self) -> bool {
        let cdc = &self.state().cdc;
        let stored = cdc.positions.iter().flat_map(|it| it.values()).min();
        stored >= cdc.commit_times.keys().next_back()
    }
}

mod change_tables {
    super::super::contract_tests!(super::MockSqlServer, super::super::kafka::Kafka<false>);
}
