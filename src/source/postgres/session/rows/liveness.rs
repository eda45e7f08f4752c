//! Has the server end a reader that holds table locks and has gone silent (rule R11).
//!
//! A migration waits for those locks, and the application's inserts wait behind the migration. The
//! limits apply on the server, so they also work if outboxd is frozen or cannot connect. A reader that
//! merely waits for a broker shows that it is alive.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::sync::Mutex;
use tokio::time::sleep;
use tokio_postgres::SimpleQueryRow;

use crate::source::postgres::database::{Pinger, TextRows};
use crate::source::table::FetchSize;

/// This is a quarter of the time in [`SILENCE_LIMITS`](crate::source::postgres::settings::SILENCE_LIMITS).
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// The state that a reader shares with the task that keeps it alive.
#[derive(Default)]
pub(super) struct ReaderState {
    /// A `FETCH` that is ahead, or the rest of one that exceeded the byte limit. The server waits until it is read.
    pub(super) unread_rows: Mutex<Option<TextRows>>,
    /// Whether the current transaction has the limits. It must have them before it locks a table.
    pub(super) has_limits: AtomicBool,
}

/// Shows the server regularly that the reader is alive. Never returns.
pub(super) async fn keep_alive(pinger: Pinger, state: Arc<ReaderState>) {
    loop {
        sleep(PING_INTERVAL).await;
        if !state.has_limits.load(Ordering::Relaxed) {
            continue;
        }

        // The server would take a result that stays unread for a lost client.
        let mut unread_rows = state.unread_rows.lock().await;
        if let Some(rows) = unread_rows.take() {
            *unread_rows = Some(read_ahead(rows, FetchSize::MAX_BYTES).await);
        }
        // This only sends the request. It must precede the next `FETCH`, whose rows may stay unread.
        let answer = pinger.ping().await;
        drop(unread_rows);

        // No ping follows an unanswered one, so silence in either direction ends the session.
        if let Some(answer) = answer {
            answer.await;
        }
    }
}

/// Returns the same rows, of which up to about `max_bytes` have been moved into memory.
pub(super) async fn read_ahead(mut rows: TextRows, max_bytes: usize) -> TextRows {
    let mut buffered = Vec::new();
    let mut bytes = 0;

    while bytes < max_bytes {
        match rows.next().await {
            Some(Ok(row)) => {
                bytes += row_size(&row);
                buffered.push(Ok(row));
            }
            // A lost connection would yield errors for ever.
            last => {
                buffered.extend(last);
                return stream::iter(buffered).boxed();
            }
        }
    }
    stream::iter(buffered).chain(rows).boxed()
}

fn row_size(row: &SimpleQueryRow) -> usize {
    let values = (0..row.len()).filter_map(|index| row.try_get(index).ok().flatten());
    values.map(str::len).sum()
}
