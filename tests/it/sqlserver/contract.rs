//! Polling interface contract tests for SQL Server, against the mock.

use outboxd::internals::poll::{PollSource, Polling};

use super::setup;
use crate::poll::contract::{Fixture, cases, contract_tests, load};
use crate::sqlserver_mock::MockSqlServer;
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::value::Value;

const PAYLOAD: usize = 3;

struct SqlServerFixture(MockSqlServer);

impl Fixture for SqlServerFixture {
    const COLUMNS: [&str; 3] = ["MessageId", "PartitionKey", "Payload"];

    async fn create() -> Self {
        Self(MockSqlServer::start(vec![Table::outbox_messages()]))
    }

    fn settings(&self) -> (Box<dyn PollSource>, Polling) {
        let mut setup = setup(&self.0);
        setup.set("outboxd.poll.keep.days", "7");
        load(setup).into_polled()
    }

    async fn insert(&self, key: &str) -> String {
        self.0.write(key, "ClaimSubmitted");
        self.0.messages().pop().unwrap().1
    }

    async fn set_payload(&self, id: &str, payload: &str) {
        let index = self
            .0
            .messages()
            .iter()
            .position(|message| message.1 == id)
            .unwrap();
        let mut state = self.0.state();
        let row = state.tables[0].rows.values_mut().nth(index).unwrap();
        row.values[PAYLOAD] = Value::Text(payload.to_owned());
    }
}

contract_tests!(SqlServerFixture);

#[tokio::test(flavor = "multi_thread")]
async fn instance_whose_locks_were_killed_cannot_mark() {
    let fixture = SqlServerFixture::create().await;
    let kill = async || {
        let session = *fixture.0.state().locks.values().next().unwrap();
        fixture.0.kill(session);
    };
    cases::replaced_instance_cannot_mark(&fixture, kill).await;
}
