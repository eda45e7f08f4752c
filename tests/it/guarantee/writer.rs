//! The events that an application writes to an outbox in a log, and their SQL.

use super::oracle::{Event, Promise};

/// Whether the application deletes an event's row in the transaction that inserts it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rows {
    Kept,
    Deleted,
}

/// The type of an outbox's `id` column.
#[derive(Clone, Copy)]
pub enum IdType {
    Number,
    /// UUIDs that sort in no useful order, and end with the event's number.
    Uuid,
}

impl IdType {
    /// Returns an event's ID in SQL.
    pub fn literal(self, id: usize) -> String {
        match self {
            Self::Number => id.to_string(),
            Self::Uuid => {
                let scattered = (id as u32).wrapping_mul(0x9E37_79B9);
                format!("'{scattered:08x}-0000-4000-8000-{id:012}'")
            }
        }
    }
}

/// Returns the number of the event that has this ID, of either type.
pub fn parse_id(id: &str) -> usize {
    let number = id.rsplit_once('-').map_or(id, |(_, number)| number);
    number.parse().expect("an ID that ends with a number")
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
pub fn transaction_sql(
    event: &Event,
    id_type: IdType,
    aggregate_type: &str,
    payload_column: &str,
) -> String {
    let Event {
        id,
        key,
        payload,
        table,
        ..
    } = event;
    let id = id_type.literal(*id);

    let mut sql = format!(
        "INSERT INTO {table} (id, aggregatetype, aggregateid, {payload_column}) \
         VALUES ({id}, '{aggregate_type}', '{key}', '{payload}')"
    );
    if !event.has_row {
        sql += &format!("; DELETE FROM {table} WHERE id = {id}");
    }
    sql
}
