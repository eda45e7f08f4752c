//! The non-event WAL traffic and large events that a mixed workload produces.

use std::fmt::Write as _;

use tokio_postgres::Transaction;
use uuid::Uuid;

use super::{PgResult, random_id};

/// A payload size just below the default record size limits.
pub const LARGE_PAYLOAD_BYTES: usize = 900_000;

/// Occasionally runs a schema change or emits a logical message before a transaction's events.
pub(super) async fn maybe_add_noise(
    transaction: &Transaction<'_>,
    rng: &mut fastrand::Rng,
) -> PgResult<()> {
    let statement = match rng.u16(..) {
        // Schema changes and each kind of logical message occur in about 1 in 250 transactions.
        0..=130 => "ALTER TABLE outbox ADD COLUMN IF NOT EXISTS extra text DEFAULT 'x'",
        131..=262 => "ALTER TABLE outbox DROP COLUMN IF EXISTS extra",
        263..=524 => "SELECT pg_logical_emit_message(true, 'app', repeat('m', 5000))",
        525..=786 => "SELECT pg_logical_emit_message(false, 'app', 'now')",
        _ => return Ok(()),
    };
    transaction.batch_execute(statement).await
}

/// Returns the number of padding bytes for the next payload, which is almost always zero.
pub(super) fn random_padding(rng: &mut fastrand::Rng) -> usize {
    match rng.u16(..) {
        0..=20 => LARGE_PAYLOAD_BYTES,
        21..=400 => 20_000,
        _ => 0,
    }
}

/// Appends the statement that inserts one event with the given number of padding bytes.
pub(super) fn add_event(sql: &mut String, key: usize, event: Uuid, padding: usize) {
    let _ = match padding {
        0 => write!(sql, "EXECUTE event('k{key}', '{event}');"),
        _ => write!(sql, "EXECUTE filled('k{key}', '{event}', {padding});"),
    };
}

/// Writes a large event in its own transaction.
pub async fn insert_large_event(
    session: &mut tokio_postgres::Client,
    rng: &mut fastrand::Rng,
) -> PgResult<()> {
    session.batch_execute(super::PREPARE_STATEMENTS).await?;
    let mut sql = String::new();
    let (key, event) = (rng.usize(..super::KEY_COUNT), random_id(rng));
    add_event(&mut sql, key, event, LARGE_PAYLOAD_BYTES);
    session.batch_execute(&sql).await
}
