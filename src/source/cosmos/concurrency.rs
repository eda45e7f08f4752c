//! Limits the requests in flight, and lowers the limit while the server is throttling.

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// A limit that is halved by throttling, and grows by one with each round of successful requests.
pub(super) struct ConcurrencyLimit {
    max: usize,
    state: Mutex<LimitState>,
    /// Admits waiting requests in their order of arrival.
    queue: tokio::sync::Mutex<()>,
    /// Wakes the first request in the queue.
    released: Notify,
}

struct LimitState {
    limit: usize,
    in_flight: usize,
    /// The successful requests since the limit last changed.
    successes: usize,
    /// The number of times that the limit was lowered.
    reductions: u64,
}

/// The permission for one request. It is held during retries, so that a throttled request is not
/// replaced by another.
pub(super) struct Permit<'l> {
    owner: &'l ConcurrencyLimit,
    /// The value of [`LimitState::reductions`] that this request has seen.
    reductions: u64,
}

impl ConcurrencyLimit {
    pub(super) fn new(max: usize) -> Self {
        Self {
            max,
            state: Mutex::new(LimitState {
                limit: max,
                in_flight: 0,
                successes: 0,
                reductions: 0,
            }),
            queue: tokio::sync::Mutex::new(()),
            released: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, LimitState> {
        self.state.lock()
    }

    /// Waits until another request may be sent.
    pub(super) async fn acquire(&self) -> Permit<'_> {
        let _turn = self.queue.lock().await;
        loop {
            if let Some(permit) = self.try_acquire() {
                return permit;
            }
            self.released.notified().await;
        }
    }

    fn try_acquire(&self) -> Option<Permit<'_>> {
        let mut state = self.lock();
        (state.in_flight < state.limit).then(|| {
            state.in_flight += 1;
            Permit {
                owner: self,
                reductions: state.reductions,
            }
        })
    }
}

impl Permit<'_> {
    /// Halves the limit, once for all requests that were in flight together.
    pub(super) fn on_throttled(&mut self) {
        let mut state = self.owner.lock();
        if self.reductions == state.reductions {
            state.limit = (state.limit / 2).max(1);
            state.successes = 0;
            state.reductions += 1;
        }
        self.reductions = state.reductions;
    }

    pub(super) fn on_success(&self) {
        let mut state = self.owner.lock();
        state.successes += 1;
        if state.successes >= state.limit {
            state.limit = (state.limit + 1).min(self.owner.max);
            state.successes = 0;
        }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.owner.lock().in_flight -= 1;
        self.owner.released.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn acquire_all(limit: &ConcurrencyLimit) -> Vec<Permit<'_>> {
        std::iter::from_fn(|| limit.acquire().now_or_never()).collect()
    }

    #[test]
    fn limit_halves_with_each_throttled_round_and_recovers() {
        let limit = ConcurrencyLimit::new(4);
        let run_round = |is_throttled: bool| {
            let mut permits = acquire_all(&limit);
            permits.iter_mut().for_each(|permit| match is_throttled {
                true => permit.on_throttled(),
                false => permit.on_success(),
            });
            permits.len()
        };
        assert_eq!([true; 4].map(run_round), [4, 2, 1, 1]);
        assert_eq!([false; 5].map(run_round), [1, 2, 3, 4, 4]);
    }

    #[test]
    fn waiting_request_starts_when_fewer_than_the_limit_are_in_flight() {
        let limit = ConcurrencyLimit::new(4);
        let mut permits = acquire_all(&limit);
        permits[0].on_throttled();
        let mut waiting = Box::pin(limit.acquire());
        while permits.len() >= 2 {
            assert!(waiting.as_mut().now_or_never().is_none());
            permits.pop();
        }
        assert!(waiting.now_or_never().is_some());
    }
}
