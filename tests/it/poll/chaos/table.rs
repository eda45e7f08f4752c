//! The application's outbox table, its mapping, and queries of its state.

use std::str::FromStr;
use std::time::{Duration, Instant};

use tokio::time::sleep;
use tokio_postgres::Client;
use tokio_postgres::types::ToSql;

use super::verdict::{Kind, Row};
use crate::support::WAIT_TIMEOUT;

/// The table, and the functions that hide its migrations from the writers and the verdict.
///
/// `write_events` runs as its owner, so the writers can share a pool with outboxd's role although
/// that has no INSERT privilege. A migration that changes the payload's type replaces `to_payload`.
const SCHEMA: &str = "
    CREATE TABLE outbox (
        id uuid PRIMARY KEY,
        aggregate_type text NOT NULL DEFAULT 'load',
        aggregate_id text NOT NULL,
        type text NOT NULL,
        payload text NOT NULL,
        status text NOT NULL,
        created_at timestamptz NOT NULL,
        available_at timestamptz,
        sent_at timestamptz,
        retries int NOT NULL,
        last_error varchar(200)
    );
    CREATE FUNCTION to_payload(text) RETURNS text LANGUAGE sql AS 'SELECT $1';
    CREATE FUNCTION payload_text(text) RETURNS text LANGUAGE sql AS 'SELECT $1';
    CREATE FUNCTION payload_text(json) RETURNS text LANGUAGE sql AS 'SELECT $1::text';
    CREATE FUNCTION payload_text(bytea) RETURNS text LANGUAGE sql AS $$SELECT convert_from($1, 'UTF8')$$;
    CREATE FUNCTION write_events(events json) RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
        INSERT INTO outbox (id, aggregate_id, type, payload, status, created_at, available_at, retries, last_error)
        SELECT id, key, kind, to_payload(payload), CASE kind WHEN 'Abandoned' THEN 'FAILED' ELSE 'NEW' END,
               'epoch'::timestamptz + created * interval '1 microsecond', clock_timestamp() + delay * interval '1 ms',
               CASE kind WHEN 'Abandoned' THEN 5000 ELSE 0 END, CASE kind WHEN 'Abandoned' THEN 'timed out' END
        FROM json_to_recordset(events) AS r (id uuid, key text, kind text, payload text, created bigint, delay bigint);
    END $$";

/// The columns that the verdict needs, which no migration changes.
pub const VERDICT_COLUMNS: &str = "id, aggregate_id, type, payload_text(payload) AS payload, created_at, available_at, status, sent_at";

const MAPPING: [(&str, &str); 7] = [
    ("pending", "status = 'NEW'"),
    ("on.delivered", "status = 'SENT', sent_at = now()"),
    ("on.failure", "retries = retries + 1, last_error = :error"),
    ("on.dead", "status = 'FAILED', last_error = :error"),
    ("on.retry", "status = 'NEW', last_error = NULL"),
    (
        "dead",
        "status = 'FAILED' AND last_error LIKE 'outboxd gave up:%'",
    ),
    // The broker rejects rows only temporarily, so none may be given up.
    ("max.attempts", "1000"),
];

/// The condition for the rows that have yet to be delivered during the run.
const IS_OUTSTANDING: &str = "status = 'NEW' AND type <> 'Postponed'";

/// What orders the rows, which determines outboxd's read strategy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// Random ids and a creation time. Rows can be scheduled for later.
    Uuid,
    /// A sequence number. All rows are due immediately.
    Sequence,
}

impl Shape {
    pub fn name(self) -> &'static str {
        match self {
            Self::Uuid => "uuid",
            Self::Sequence => "sequence",
        }
    }

    /// Returns the SQL that creates the table, and the archive for the rows that a swap leaves out.
    pub fn schema(self) -> String {
        let number = match self {
            Self::Uuid => "",
            Self::Sequence => "ALTER TABLE outbox ADD position bigserial UNIQUE;",
        };
        format!("{SCHEMA}; {number} CREATE TABLE archive AS SELECT {VERDICT_COLUMNS} FROM outbox")
    }

    /// Returns the `outboxd.poll.…` options that describe the table.
    pub fn mapping(self) -> Vec<(&'static str, &'static str)> {
        let order: &[_] = match self {
            Self::Uuid => &[
                ("order.by", "created_at"),
                ("due", "available_at IS NULL OR available_at <= now()"),
            ],
            Self::Sequence => &[("identity", "position"), ("order.by", "position")],
        };
        [order, &MAPPING].concat()
    }

    /// Returns the columns of the index on the pending rows.
    pub fn index_columns(self) -> &'static str {
        match self {
            Self::Uuid => "created_at, id",
            Self::Sequence => "position",
        }
    }
}

impl FromStr for Shape {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        let mut shapes = [Self::Uuid, Self::Sequence].into_iter();
        shapes.find(|shape| shape.name() == name).ok_or(())
    }
}

/// Waits until no row is left to deliver, or until their number has stopped falling. The verdict
/// reports any that remain.
pub async fn wait_until_delivered(session: &Client) {
    let sql = format!("SELECT count(*) FROM outbox WHERE {IS_OUTSTANDING}");
    wait_while_count_falls(session, &sql, &[]).await;
}

/// Waits for the delivery of the rows that are outstanding now. Returns the number that remain.
pub async fn wait_until_backlog_is_delivered(session: &Client) -> i64 {
    let sql = format!("SELECT id::text FROM outbox WHERE {IS_OUTSTANDING}");
    let rows = session.query(&sql, &[]).await.expect("read the backlog");
    let ids: Vec<String> = rows.iter().map(|row| row.get(0)).collect();
    let sql = format!(
        "SELECT count(*) FROM outbox WHERE {IS_OUTSTANDING} AND id IN (SELECT unnest($1::text[])::uuid)"
    );
    wait_while_count_falls(session, &sql, &[&ids]).await
}

/// Returns whether more than `rows` rows are outstanding, without a prepared statement.
pub async fn exceeds_backlog(session: &Client, rows: usize) -> Result<bool, tokio_postgres::Error> {
    let sql = format!("SELECT FROM outbox WHERE {IS_OUTSTANDING} OFFSET {rows} LIMIT 1");
    Ok(!session.query_typed(&sql, &[]).await?.is_empty())
}

/// Repeats a count until it is zero or has stopped falling, and returns its lowest value.
async fn wait_while_count_falls(
    session: &Client,
    sql: &str,
    parameters: &[&(dyn ToSql + Sync)],
) -> i64 {
    let (mut fewest, mut last_progress) = (i64::MAX, Instant::now());
    while fewest > 0 && last_progress.elapsed() < WAIT_TIMEOUT {
        let row = session.query_one(sql, parameters).await;
        let pending = row.expect("count the pending rows").get(0);
        if pending < fewest {
            (fewest, last_progress) = (pending, Instant::now());
        }
        sleep(Duration::from_millis(200)).await;
    }
    fewest
}

/// Returns the committed rows. outboxd's role can change only their state columns.
pub async fn read_rows(session: &Client) -> Vec<Row> {
    let sql = format!("SELECT id::text, aggregate_id, type, payload, (extract(epoch FROM created_at) * 1e6)::bigint,
                      floor(extract(epoch FROM available_at) * 1e3)::bigint, status, sent_at IS NOT NULL
               FROM (SELECT {VERDICT_COLUMNS} FROM outbox UNION ALL TABLE archive) AS committed");
    let rows = session.query(&sql, &[]).await;
    let convert = |row: &tokio_postgres::Row| Row {
        id: row.get(0),
        key: row.get(1),
        kind: Kind::from_name(row.get(2)),
        payload: row.get(3),
        created_micros: row.get(4),
        due_millis: row.get(5),
        status: row.get(6),
        has_sent_at: row.get(7),
    };
    rows.expect("read the table").iter().map(convert).collect()
}
