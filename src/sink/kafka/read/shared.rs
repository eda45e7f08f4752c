//! Runs a read on the client that callers with equal settings share.

use std::time::Duration;

use super::error::ReadError;
use super::lookup::Operation;
use crate::sink::BrokerError;
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::admin::{self, FetchMode};
use crate::sink::kafka::blocking::run_blocking;

/// Gives `read` the exclusive use of a client. If that has had earlier callers and fails, `read` is
/// called again with a new one: librdkafka keeps the leaders of a topic that has been recreated.
pub(super) async fn run<T: Send + 'static>(
    settings: KafkaClientSettings,
    mode: FetchMode,
    timeout: Duration,
    mut read: impl FnMut(&Operation<'_>) -> Result<T, ReadError> + Send + 'static,
) -> Result<T, ReadError> {
    let outcome = run_blocking(move |is_cancelled| {
        admin::with_reader(
            &settings,
            mode,
            timeout,
            is_cancelled,
            |connection, limit| {
                let operation = Operation {
                    connection,
                    timeout: limit,
                    transaction_timeout: timeout,
                    is_cancelled,
                };
                // The inner result is one that a new client would have too.
                match read(&operation) {
                    outcome @ (Ok(_) | Err(ReadError::OpenTransaction { .. })) => Ok(outcome),
                    outcome @ Err(ReadError::Denied(_)) => {
                        // A client reports that only once, and keeps asking for a denied topic.
                        connection.retire();
                        Ok(outcome)
                    }
                    Err(ReadError::Connection(error)) => Err(error),
                    Err(error) => Err(BrokerError::unavailable(error)),
                }
            },
        )
    });
    outcome.await??
}
