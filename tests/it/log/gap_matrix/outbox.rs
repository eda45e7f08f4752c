//! The outbox table of a case, and the events that are written to it.

use std::collections::BTreeSet;

use super::case::{Case, Ids, Rows, Topic};
use crate::support::database::{TestDatabase, execute};
use crate::support::eventually;

#[derive(Debug, Clone)]
pub(super) struct Event {
    pub(super) id: String,
    pub(super) key: String,
    /// The payload, in the form in which `jsonb` prints it.
    pub(super) payload: String,
    /// Whether the application keeps the row.
    pub(super) is_kept: bool,
    /// Whether a later event has the same key.
    pub(super) has_successor: bool,
}

/// The events of a case, by the time at which they are written.
pub(super) struct Events {
    /// The events whose records retention removes, if the topic has any.
    pub(super) oldest: Vec<Event>,
    pub(super) before: Vec<Event>,
    pub(super) during: Vec<Event>,
    pub(super) after: Vec<Event>,
}

impl Events {
    pub(super) fn plan(case: Case) -> Self {
        // The order of two events of a key is known only while both rows exist.
        let earlier_key = if case.has_cleanup { "new" } else { "earlier" };
        let later_key = match case.topic {
            Topic::Compacted => "unrelated",
            _ => "later",
        };
        let mut random = fastrand::Rng::with_seed(case.seed);
        let mut number = 0;
        let mut create = |keys: &[&str], is_kept: bool| -> Vec<Event> {
            let event = |key: &&str| {
                number += 1;
                Event {
                    id: match case.ids {
                        Ids::Uuid => uuid::Uuid::from_u128(random.u128(..)).to_string(),
                        Ids::Serial => number.to_string(),
                        Ids::Text => format!("evt_{:x}", random.u64(..)),
                    },
                    key: (*key).to_owned(),
                    payload: format!(r#"{{"n": {number}}}"#),
                    is_kept,
                    has_successor: false,
                }
            };
            keys.iter().map(event).collect()
        };
        let (keeps_old, keeps_new) = (case.rows != Rows::Deleted, case.rows == Rows::Kept);
        let mut events = Self {
            oldest: create(&["first", "second"], keeps_old),
            before: create(&["earlier"], keeps_old),
            during: create(&[earlier_key, "alone", "later"], keeps_new),
            after: create(&[later_key, "last"], keeps_new),
        };
        events.during.retain(|_| case.has_events);
        for event in &mut events.during {
            event.has_successor = event.key == later_key;
        }
        events
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Event> {
        let phases = [&self.oldest, &self.before, &self.during, &self.after];
        phases.into_iter().flatten()
    }
}

pub(super) async fn create_table(database: &TestDatabase, case: Case) {
    let id = match case.ids {
        Ids::Uuid => "uuid",
        Ids::Serial => "bigserial",
        Ids::Text => "text",
    };
    let time = match case.has_time_column {
        true => ", created_at timestamptz NOT NULL DEFAULT now()",
        false => "",
    };
    database
        .execute(&format!(
            "CREATE TABLE outbox (id {id} PRIMARY KEY, aggregate_type text NOT NULL,
                 aggregate_id text NOT NULL, type text NOT NULL, payload jsonb{time})"
        ))
        .await;
}

/// Writes the events in one transaction.
pub(super) async fn write(database: &TestDatabase, events: &[Event]) {
    write_between(database, "", events, "").await;
}

/// Writes the events between two statements, all in one transaction, and waits until the server's
/// statistics include them.
pub(super) async fn write_between(
    database: &TestDatabase,
    first: &str,
    events: &[Event],
    last: &str,
) {
    let count_inserts = async || {
        let sql = "SELECT pg_stat_get_tuples_inserted('outbox'::regclass)::text";
        let count = database.query_text(sql).await.unwrap();
        count.parse::<usize>().unwrap()
    };
    let expected = count_inserts().await + events.len();
    let statements = events.iter().map(|event| {
        let Event {
            id,
            key,
            payload,
            is_kept,
            ..
        } = event;
        format!(
            "INSERT INTO outbox VALUES ('{id}', 'claim', '{key}', 'T', '{payload}');
             DELETE FROM outbox WHERE id = '{id}' AND NOT {is_kept}"
        )
    });
    let statements = statements.collect::<Vec<_>>().join(";");
    // A session reports its statistics reliably only when it exits.
    let session = database.open_session().await;
    execute(
        &session,
        &format!("BEGIN; {first}; {statements}; {last}; COMMIT"),
    )
    .await;
    drop(session);
    eventually("the statistics include the new rows", async || {
        (count_inserts().await >= expected).then_some(())
    })
    .await;
}

pub(super) async fn read_ids(database: &TestDatabase) -> BTreeSet<String> {
    let rows = database.client.query("SELECT id::text FROM outbox", &[]);
    let rows = rows.await.expect("read the outbox");
    rows.iter().map(|row| row.get(0)).collect()
}
