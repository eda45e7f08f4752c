//! Paces requests so that they consume no more than a number of request units per second.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// The time for which unused request units are saved up. It absorbs late timers, and is short
/// because the server measures consumption per second.
const BURST: Duration = Duration::from_millis(200);
/// The assumed charge until a request of the same kind has succeeded.
const INITIAL_ESTIMATE: f64 = 10.0;

/// A group of requests with similar charges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestKind {
    Read,
    Query,
    Write,
}

/// A token bucket of request units.
///
/// Only the response tells what a request costs. The previous charge of its kind is therefore
/// reserved, and corrected afterwards. The balance can be negative, which delays later requests.
pub(super) struct Budget {
    state: Mutex<BudgetState>,
    /// Admits waiting requests in their order of arrival.
    queue: tokio::sync::Mutex<()>,
}

struct BudgetState {
    /// The request units per second, or `None` if there is no limit.
    rate: Option<f64>,
    balance: f64,
    refilled_at: Instant,
    read_charge: f64,
    query_charge: f64,
    write_charge: f64,
}

impl BudgetState {
    fn estimate_mut(&mut self, kind: RequestKind) -> &mut f64 {
        match kind {
            RequestKind::Read => &mut self.read_charge,
            RequestKind::Query => &mut self.query_charge,
            RequestKind::Write => &mut self.write_charge,
        }
    }
}

impl Budget {
    pub(super) fn new(rate: Option<f64>) -> Self {
        Self {
            state: Mutex::new(BudgetState {
                rate,
                balance: 0.0,
                refilled_at: Instant::now(),
                read_charge: INITIAL_ESTIMATE,
                query_charge: INITIAL_ESTIMATE,
                write_charge: INITIAL_ESTIMATE,
            }),
            queue: tokio::sync::Mutex::new(()),
        }
    }

    /// Locks the state and adds the request units that have accrued.
    fn refill(&self) -> MutexGuard<'_, BudgetState> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let seconds = (now - std::mem::replace(&mut state.refilled_at, now)).as_secs_f64();
        state.balance = state.rate.map_or(0.0, |rate| {
            (state.balance + rate * seconds).min(rate * BURST.as_secs_f64())
        });
        state
    }

    /// Returns the request units per second, or `None` if there is no limit.
    pub(super) fn rate(&self) -> Option<f64> {
        self.refill().rate
    }

    pub(super) fn set_rate(&self, rate: Option<f64>) {
        self.refill().rate = rate;
    }

    /// Returns how many writes per second the budget allows, or `None` if there is no limit.
    pub(super) fn writes_per_second(&self) -> Option<f64> {
        let state = self.refill();
        Some(state.rate? / state.write_charge.max(1.0))
    }

    /// Waits until earlier requests are paid for. Returns the request units that it has reserved.
    pub(super) async fn reserve(&self, kind: RequestKind) -> f64 {
        // The debt and the rate can change during a long wait.
        const MAX_WAIT_SECONDS: f64 = 1.0;
        const MIN_WAIT_SECONDS: f64 = 0.001;
        let _turn = self.queue.lock().await;
        loop {
            let seconds = {
                let mut state = self.refill();
                match state.rate {
                    Some(rate) if state.balance < 0.0 => -state.balance / rate,
                    _ => {
                        let estimate = *state.estimate_mut(kind);
                        state.balance -= estimate;
                        return estimate;
                    }
                }
            };
            let seconds = seconds.clamp(MIN_WAIT_SECONDS, MAX_WAIT_SECONDS);
            tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
        }
    }

    /// Replaces a reservation with the actual charge.
    pub(super) fn settle(&self, reserved: f64, charge: f64) {
        self.refill().balance += reserved - charge;
    }

    /// Sets the charge that is expected of the next request of this kind.
    pub(super) fn set_estimate(&self, kind: RequestKind, charge: f64) {
        *self.refill().estimate_mut(kind) = charge;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt, stream};

    use super::*;

    /// Sends writes with these charges, 16 at a time. Returns the charge in each second.
    async fn spend(budget: &Budget, charges: Vec<f64>) -> Vec<f64> {
        let start = Instant::now();
        let requests = stream::iter(charges).map(async |charge| {
            let reserved = budget.reserve(RequestKind::Write).await;
            let second = start.elapsed().as_secs();
            tokio::time::sleep(Duration::from_millis(30)).await;
            budget.settle(reserved, charge);
            budget.set_estimate(RequestKind::Write, charge);
            (usize::try_from(second).unwrap(), charge)
        });
        let mut seconds = Vec::new();
        for (second, charge) in requests.buffer_unordered(16).collect::<Vec<_>>().await {
            seconds.resize(seconds.len().max(second + 1), 0.0);
            seconds[second] += charge;
        }
        seconds
    }

    #[tokio::test(start_paused = true)]
    async fn budget_is_used_but_not_exceeded_even_after_idling() {
        for charge in [2.0, 6.29, 40.0] {
            let budget = Budget::new(Some(100.0));
            tokio::time::sleep(Duration::from_secs(3600)).await;
            let seconds = spend(&budget, vec![charge; 500]).await;
            let expected_seconds = 500.0 * charge / 100.0;
            assert!((seconds.len() as f64 - expected_seconds).abs() <= 1.5);
            // The first requests are sent before their charge is known.
            assert!(seconds[0] <= 120.0 + 2.0 * charge, "{seconds:?}");
            assert!(seconds[1..].iter().all(|it| *it <= 100.0 + charge));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn charge_without_reservation_delays_later_requests() {
        let budget = Budget::new(Some(100.0));
        budget.settle(0.0, 550.0);
        let seconds = spend(&budget, vec![1.0]).await;
        assert_eq!(seconds, [0.0, 0.0, 0.0, 0.0, 0.0, 1.0]);
    }

    #[tokio::test(start_paused = true)]
    async fn unlimited_requests_do_not_wait_or_leave_debt() {
        let budget = Budget::new(None);
        assert_eq!(spend(&budget, vec![1000.0; 100]).await, [100_000.0]);
        assert_eq!(budget.writes_per_second(), None);
        budget.set_rate(Some(500.0));
        assert_eq!(budget.writes_per_second(), Some(0.5));
        assert_eq!(spend(&budget, vec![1000.0]).await, [1000.0]);
    }
}
