//! Cancellable execution of librdkafka's blocking calls.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::panics::inherit_watch;
use crate::sink::{BrokerError, BrokerErrorKind};

/// The time for which the runtime's shutdown waits for a cancelled call.
const CANCELLATION_GRACE: Duration = Duration::from_secs(1);
/// The timeout of a request while there may be no connection, whose errors should show soon.
pub(super) const CONNECTING_TIMEOUT: Duration = Duration::from_millis(500);

/// A guard that cancels a blocking call when the future that awaits it is dropped.
struct CancelOnDrop {
    is_cancelled: Arc<AtomicBool>,
    /// A channel that is closed when the call returns, unless that is known to have happened.
    running: Option<mpsc::Receiver<()>>,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
        if let Some((running, runtime)) = self.running.take().zip(Handle::try_current().ok()) {
            runtime.spawn_blocking(move || running.recv_timeout(CANCELLATION_GRACE));
        }
    }
}

/// Returns the timeout for repeating a metadata request that has failed with `error`.
///
/// Without a connection, the error is a transport failure. A timeout means that the broker is slow.
/// It still answers the abandoned request first, so further short attempts would only queue up.
pub(super) fn retry_timeout(error: &KafkaError, deadline: Instant) -> Duration {
    match is_unanswered(error) {
        true => (deadline.saturating_duration_since(Instant::now())).max(CONNECTING_TIMEOUT),
        false => CONNECTING_TIMEOUT,
    }
}

/// Returns whether a request was sent to a connected broker, which did not respond in time.
pub(super) fn is_unanswered(error: &KafkaError) -> bool {
    error.rdkafka_error_code() == Some(RDKafkaErrorCode::OperationTimedOut)
}

/// Runs `call` on another thread. It must start no request after its flag is set. A request cannot
/// be interrupted, so the thread is not one of the runtime's, whose shutdown would wait for it.
pub(super) async fn run_blocking<T: Send + 'static>(
    call: impl FnOnce(&AtomicBool) -> T + Send + 'static,
) -> Result<T, BrokerError> {
    let failure = |error: &dyn std::fmt::Display| BrokerError {
        kind: BrokerErrorKind::Unreachable,
        reasons: format!("a thread of the Kafka client has failed: {error}"),
    };
    let ((sender, result), (alive, running)) = (oneshot::channel(), mpsc::channel());
    let mut guard = CancelOnDrop {
        is_cancelled: Arc::default(),
        running: Some(running),
    };
    let (is_cancelled, runtime) = (Arc::clone(&guard.is_cancelled), Handle::current());
    let thread = std::thread::Builder::new().spawn(inherit_watch(move || {
        let (_alive, _context) = (alive, runtime.enter());
        let _ = sender.send(call(&is_cancelled));
    }));
    thread.map_err(|error| failure(&error))?;
    let result = result.await;
    guard.running.take();
    result.map_err(|error| failure(&error))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn shutdown_does_not_wait_for_an_abandoned_request() {
        let (respond, response) = mpsc::channel();
        let (report, reported) = mpsc::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(async {
            let request = run_blocking(move |is_cancelled| {
                let has_response = response.recv_timeout(Duration::from_secs(60)).is_ok();
                report.send((has_response, is_cancelled.load(Ordering::Relaxed)))
            });
            assert!(request.now_or_never().is_none());
        });
        respond.send(()).unwrap();
        assert_eq!(reported.recv(), Ok((true, true)));
    }
}
