//! The logs from which the contract's events come.

use uuid::Uuid;

use crate::sqlserver::cdc::cdc_setup;
use crate::sqlserver_mock::MockSqlServer;
use crate::sqlserver_mock::table::Table;
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::mysql::{OUTBOX_DDL, Outbox, Server};
use crate::support::outboxd::Setup;

/// A database whose connector reads a log. [`super::Subject`] describes the methods.
pub(super) trait Log: Sized {
    /// Returns the log, and a connector that sends its events to `destination`.
    async fn create(database: TestDatabase, destination: &str) -> (Self, Setup);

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
    async fn create(database: TestDatabase, _: &str) -> (Self, Setup) {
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
    async fn create(_: TestDatabase, destination: &str) -> (Self, Setup) {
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
        self.has_stored_last_commit()
    }
}

/// An outbox on MySQL, whose position is in the offsets topic.
struct Binlog {
    database: crate::support::mysql::Database,
    kafka: String,
    /// The end of the binlog after the last write. Other tests keep writing to the server.
    end: std::sync::Mutex<(String, u64)>,
}

impl Log for Binlog {
    async fn create(database: TestDatabase, destination: &str) -> (Self, Setup) {
        let services = database.services.clone();
        let Outbox {
            database,
            mut setup,
            kafka,
            ..
        } = Outbox::with_services(&Server::shared(), OUTBOX_DDL, services).await;
        setup.set("transforms.outbox.route.topic.replacement", destination);
        let end = Default::default();
        (
            Self {
                database,
                kafka,
                end,
            },
            setup,
        )
    }

    async fn write(&self, events: &[(String, usize)]) -> Vec<String> {
        let rows = events
            .iter()
            .map(|(key, size)| format!("('claim', '{key}', '{}')", payload(*size)));
        let rows = Vec::from_iter(rows).join(", ");
        let sql = format!("INSERT INTO outbox (aggregatetype, aggregateid, payload) VALUES {rows}");
        let first = self.database.insert_returning_id(&sql).await;
        let end = self.database.binlog_end().await;
        *self.end.lock().unwrap() = end;
        (first..)
            .take(events.len())
            .map(|id| id.to_string())
            .collect()
    }

    async fn is_confirmed(&self) -> bool {
        let end = self.end.lock().unwrap().clone();
        self.database.has_stored(&self.kafka, &end)
    }
}

mod binlog {
    super::super::contract_tests!(super::Binlog, super::super::kafka::Kafka<false>);
}

mod change_tables {
    super::super::contract_tests!(super::MockSqlServer, super::super::kafka::Kafka<false>);
}
