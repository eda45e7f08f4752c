//! The events that an application writes to an outbox in a log, and their SQL.

use super::oracle::{Event, Promise};

/// Whether the application deletes an event's row in the transaction that inserts it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rows {
    Kept,
    Deleted,
}

/// Returns the statement that creates an outbox on PostgreSQL.
pub fn postgres_table_sql(table: &str) -> String {
    format!(
        "CREATE TABLE {table} (id bigint PRIMARY KEY, aggregatetype text, aggregateid text, \
         payload text, created_at timestamptz NOT NULL DEFAULT now())"
    )
}

pub fn new_event(id: usize, key: &str, table: &str, rows: Rows) -> Event {
    Event {
        id,
        key: key.to_owned(),
        payload: format!("event {id}"),
        table: table.to_owned(),
        has_row: rows == Rows::Kept,
        promise: Promise::InOrder,
    }
}

/// Returns the statements of an event's transaction.
pub fn transaction_sql(event: &Event, aggregate_type: &str, payload_column: &str) -> String {
    let Event {
        id,
        key,
        payload,
        table,
        ..
    } = event;

    let mut sql = format!(
        "INSERT INTO {table} (id, aggregatetype, aggregateid, {payload_column}) \
         VALUES ({id}, '{aggregate_type}', '{key}', '{payload}')"
    );
    if !event.has_row {
        sql += &format!("; DELETE FROM {table} WHERE id = {id}");
    }
    sql
}
