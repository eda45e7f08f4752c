//! What a scenario needs from a polled database, and an adapter for each.

mod cosmos;
mod mysql;
mod postgres;
mod sqlserver;

use std::any::Any;

use async_trait::async_trait;

pub use self::cosmos::Cosmos;
pub use self::mysql::MySql;
pub use self::postgres::Postgres;
pub use self::sqlserver::SqlServer;
use super::deployment::{Columns, OUTBOX, SECOND};
use crate::guarantee::oracle::Event;
use crate::support::outboxd::Setup;
use crate::support::statement_filter::StatementFilter;

/// The SQL that differs between the databases.
pub struct Syntax {
    /// The type of a time, and the current time.
    pub time: &'static str,
    pub now: &'static str,
    /// An expression for the field `key` of the column `meta`, which fails if that is not JSON.
    pub meta_key: &'static str,
}

/// What a row has besides its event.
#[derive(Clone, Copy)]
pub struct Extras<'e> {
    pub key_column: &'e str,
    pub aggregate_type: &'e str,
    /// JSON with the event's key, unless a scenario breaks it.
    pub meta: &'e str,
    pub state: &'e str,
    pub mark: &'e str,
}

/// A database of one test. Its methods act as the administrator or as the application, whereas the
/// connector has the role that `outboxd setup` describes. The provided methods use SQL.
#[async_trait(?Send)]
pub trait Source {
    /// Returns a name that is unique to the test, with which the names of its topics start.
    fn name(&self) -> &str;

    fn syntax(&self) -> Syntax;

    /// Returns a connector that polls the tables, and detects all that it can.
    fn connector(&self) -> Setup;

    /// Returns whether a standby can see the active instance's address.
    fn shows_address(&self) -> bool {
        true
    }

    /// Returns whether the active instance can see those that stand by.
    fn shows_standbys(&self) -> bool {
        true
    }

    /// Passes the connector's statements through a filter, for as long as the result is kept.
    async fn filter_statements(&self, setup: &mut Setup, filter: StatementFilter) -> Box<dyn Any>;

    /// Gives the connector's role the privileges that this file needs.
    async fn grant(&self, setup: &mut Setup);

    async fn execute(&self, sql: &str);

    /// Like [`Self::execute`], with the application's own role.
    async fn execute_as_application(&self, sql: &str);

    /// Returns a line for each object that the application owns, and for each of its privileges.
    async fn application_rights(&self) -> Vec<String>;

    /// Creates or alters a table of the application.
    async fn migrate(&self, _table: &str, sql: &str) {
        self.execute_as_application(sql).await;
    }

    /// Does everything but an insert that an application does to [`OUTBOX`], using a delivered row.
    async fn update_delete_and_migrate(&self, id: usize) {
        let sql = format!(
            "UPDATE {OUTBOX} SET meta = NULL WHERE id = {id}; DELETE FROM {OUTBOX} WHERE id = {id}"
        );
        self.execute_as_application(&sql).await;
        self.migrate(OUTBOX, &format!("ALTER TABLE {OUTBOX} ADD added int NULL"))
            .await;
    }

    /// Runs statements that must fail in a session of their own, and returns the error.
    async fn expect_error(&self, _sql: &str) -> String {
        unreachable!("a mock fails the test at an error")
    }

    /// Makes every update and deletion of a row of [`OUTBOX`] fail.
    async fn refuse_writes(&self, id: usize);

    async fn allow_writes(&self);

    /// Updates a row of [`OUTBOX`] in a transaction that stays open until the result is dropped.
    async fn lock(&self, id: usize) -> Box<dyn Any>;

    /// Returns the table that continues if [`OUTBOX`] stops, which is the same if there can be only one.
    fn other_table(&self) -> &'static str {
        SECOND
    }

    fn type_column(&self) -> &'static str {
        "aggregatetype"
    }

    async fn create_tables(&self) {
        let Syntax { time, now, .. } = self.syntax();
        for table in [OUTBOX, SECOND] {
            let sql = format!(
                "CREATE TABLE {table} (id bigint NOT NULL PRIMARY KEY, aggregatetype varchar(64), \
                 aggregateid varchar(64), payload text, meta varchar(200), kind varchar(20), \
                 created_at {time} NOT NULL DEFAULT {now}, processed_at {time} NULL, \
                 attempts smallint NOT NULL DEFAULT 0, last_error varchar(500))"
            );
            self.migrate(table, &sql).await;
        }
    }

    /// Returns the options for the topic and the row states.
    fn options(&self, columns: Columns) -> Vec<(&'static str, String)> {
        let topic = format!("{}.{{aggregatetype}}", self.name());
        let mut options = vec![("outboxd.message.topic", topic)];
        if columns == Columns::Mapped {
            let mark = format!("processed_at = {}", self.syntax().now);
            let dead = "processed_at IS NULL AND last_error LIKE 'outboxd gave up:%'";
            let states = [
                (
                    "outboxd.poll.pending",
                    "processed_at IS NULL AND kind = 'NEW'",
                ),
                ("outboxd.poll.on.delivered", &mark),
                (
                    "outboxd.poll.on.failure",
                    "attempts = attempts + 1, last_error = :error",
                ),
                ("outboxd.poll.on.dead", "last_error = :error"),
                ("outboxd.poll.dead", dead),
                ("outboxd.poll.on.retry", "attempts = 0, last_error = NULL"),
                ("outboxd.poll.ignored", "kind = 'CANCELLED'"),
            ];
            options.extend(states.map(|(option, value)| (option, value.to_owned())));
        }
        options
    }

    /// Commits an event, as the application.
    async fn insert(&self, event: &Event, extras: Extras<'_>) {
        let Event {
            id,
            key,
            payload,
            table,
            ..
        } = event;
        let Extras {
            key_column,
            aggregate_type,
            meta,
            state,
            mark,
        } = extras;
        let sql = format!(
            "INSERT INTO {table} (id, aggregatetype, {key_column}, payload, meta, kind, processed_at) \
             VALUES ({id}, '{aggregate_type}', '{key}', '{payload}', '{meta}', '{state}', {mark})"
        );
        self.execute_as_application(&sql).await;
    }

    async fn set_default(&self, column: &str, value: &str) {
        let sql = format!("ALTER TABLE {OUTBOX} ALTER COLUMN {column} SET DEFAULT {value}");
        self.execute(&sql).await;
    }

    async fn rename_column(&self, column: &str, new_name: &str) {
        let sql = format!("ALTER TABLE {OUTBOX} RENAME COLUMN {column} TO {new_name}");
        self.execute(&sql).await;
    }

    /// Returns the number of rows of a table that meet a condition.
    async fn count(&self, table: &str, condition: &str) -> usize;
}
