//! The standard outbox table, and the application that writes to it.

use super::table::{Row, Table};
use super::value::Value;
use super::{DatabaseState, MockSqlServer, now, scripts, sql};

impl Table {
    /// Returns the `OutboxMessages` table of the setup script.
    pub fn outbox_messages() -> Self {
        let mut state = DatabaseState::new("", Vec::new(), Default::default());
        sql::execute(&mut state, 0, super::application::TABLES_SCRIPT, &[]).unwrap();
        state.tables.remove(0)
    }

    /// Returns the key, message ID and processed flag of each row.
    pub(super) fn messages(&self) -> impl Iterator<Item = (String, String, bool)> {
        self.rows.values().map(|Row { values, .. }| {
            let (key, id) = (values[4].to_string(), values[1].to_string());
            (key, id, !values[6].is_null())
        })
    }

    /// Allocates the next row number and builds the values of a message row.
    pub(super) fn new_message(
        &mut self,
        id: uuid::Uuid,
        kind: &str,
        payload: &str,
        key: &str,
    ) -> (i64, Vec<Value>) {
        let number = self.allocate_number();
        let text = |text: &str| Value::Text(text.to_owned());
        let mut values = vec![
            Value::Number(number),
            Value::Id(id),
            text(kind),
            text(payload),
            text(key),
            now(),
            Value::Null,
            Value::Number(0),
            Value::Null,
        ];
        values.resize(self.columns.len().max(values.len()), Value::Null);
        (number, values)
    }
}

/// An application transaction.
pub struct Transaction {
    mock: MockSqlServer,
    session: u64,
}

/// The row number and ID of a message written by the application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenMessage {
    pub number: i64,
    pub id: String,
}

impl MockSqlServer {
    /// Begins a transaction, which is rolled back if dropped.
    pub fn begin(&self) -> Transaction {
        let mut state = self.state();
        let session = state.begin_session();
        state.session(session).transaction_depth = 1;
        Transaction {
            mock: self.clone(),
            session,
        }
    }

    /// Runs a batch as the administrator in its own transaction, and returns its rows as text.
    #[track_caller]
    pub fn run(&self, batch: &str) -> Vec<Vec<String>> {
        let transaction = self.begin();
        let rows = transaction.run(batch);
        transaction.commit();
        rows
    }

    /// Like [`Self::run`], with the permissions of a user.
    pub fn run_as(&self, user: &str, batch: &str) {
        let transaction = self.begin();

        let mut state = self.state();
        state.permissions.current_user = Some(user.to_owned());
        let results = scripts::execute(&mut state, transaction.session, batch);
        state.permissions.current_user = None;
        drop(state);

        results.expect(batch);
        transaction.commit();
    }

    /// Writes a message in its own transaction.
    pub fn write(&self, claim: &str, kind: &str) -> WrittenMessage {
        let transaction = self.begin();
        let message = transaction.write(claim, kind);
        transaction.commit();
        message
    }

    /// Returns the key, message ID and processed flag of each row in the first table.
    pub fn messages(&self) -> Vec<(String, String, bool)> {
        self.state().tables[0].messages().collect()
    }
}

impl Transaction {
    /// Runs a batch, and returns the rows of its results as text.
    #[track_caller]
    pub fn run(&self, batch: &str) -> Vec<Vec<String>> {
        let results = scripts::execute(&mut self.mock.state(), self.session, batch);
        let rows = results
            .expect(batch)
            .into_iter()
            .flat_map(|result| result.rows);
        rows.map(|row| row.iter().map(Value::to_string).collect())
            .collect()
    }

    pub fn write(&self, claim: &str, kind: &str) -> WrittenMessage {
        let payload = format!(r#"{{"claimId": "{claim}", "amount": 10.50, "currency": "USD"}}"#);
        self.write_payload(claim, kind, &payload)
    }

    pub fn write_payload(&self, claim: &str, kind: &str, payload: &str) -> WrittenMessage {
        let id = uuid::Uuid::new_v4();
        let mut state = self.mock.state();
        let (number, values) = state.tables[0].new_message(id, kind, payload, claim);
        state.write_row(self.session, 0, number, Some(values));
        WrittenMessage {
            number,
            id: id.to_string().to_uppercase(),
        }
    }

    /// Commits the transaction as soon as a scan has skipped its first row, after `earlier_scans`
    /// other scans.
    pub fn commit_during_scan(&self, earlier_scans: usize) {
        self.mock.state().commit_during_scan = Some((self.session, earlier_scans));
    }

    pub fn commit(self) {
        self.mock.state().commit(self.session);
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.mock.state().end_session(self.session);
    }
}
