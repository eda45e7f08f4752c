//! Cancellable execution of librdkafka's blocking calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::model::ExponentialBackoff;
use crate::sink::{BrokerError, BrokerErrorKind};

/// A guard that cancels a blocking call when the future that awaits it is dropped.
#[derive(Default)]
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns the timeouts for the attempts of a blocking request. They grow, so that a cancellation
/// is noticed soon but a slow broker can still answer.
pub(super) const fn request_timeouts(first: Duration) -> ExponentialBackoff {
    ExponentialBackoff::new(first, Duration::from_secs(8))
}

/// Runs `call` on another thread. It must return soon after its flag is set.
pub(super) async fn run_blocking<T: Send + 'static>(
    call: impl FnOnce(&AtomicBool) -> T + Send + 'static,
) -> Result<T, BrokerError> {
    let guard = CancelOnDrop::default();
    let is_cancelled = Arc::clone(&guard.0);
    let task = tokio::task::spawn_blocking(move || call(&is_cancelled));
    task.await.map_err(|error| BrokerError {
        kind: BrokerErrorKind::Refused,
        reasons: error.to_string(),
    })
}
