use std::time::Duration;

use crate::model::{ConfirmedLsn, Lsn, hurried};
use crate::sink::Pause;

/// Waiting times between attempts: doubled each time up to a cap, with jitter so that many
/// relays do not come back in step.
#[derive(Debug)]
pub(in crate::relay) struct Backoff {
    next: Duration,
}

impl Backoff {
    /// Short, because after a crash the server frees the slot within milliseconds.
    const FIRST: Duration = Duration::from_millis(50);
    const CAP: Duration = Duration::from_secs(30);
    /// Where more than a moment is needed, at least this.
    const LONG: Duration = Duration::from_secs(5);

    pub(in crate::relay) fn new() -> Self {
        Self { next: Self::FIRST }
    }

    /// The next waiting time.
    pub(in crate::relay) fn next(&mut self, pause: Pause) -> Duration {
        let now = match pause {
            Pause::Short => self.next,
            Pause::Long => self.next.max(hurried(Self::LONG)),
        };
        self.next = (now * 2).min(hurried(Self::CAP));
        // Between 75 and 100 per cent.
        now.mul_f64(0.75 + fastrand::f64() / 4.0)
    }

    /// Begins anew with short waits, after something worked.
    pub(in crate::relay) fn reset(&mut self) {
        self.next = Self::FIRST;
    }
}

/// How far streams have got: by that it is told whether trying again leads anywhere. What was sent
/// and comes again is no headway.
#[derive(Debug, Default)]
pub(in crate::relay) struct Headway {
    /// The furthest position that a stream got confirmed.
    furthest: Lsn,
    /// Where the present stream began, if there is one.
    from: Option<Lsn>,
}

impl Headway {
    /// A stream begins at this position.
    pub(in crate::relay) fn begins(&mut self, from: Lsn) {
        self.from = Some(from);
    }

    /// Positions of another log say nothing about this one's.
    pub(in crate::relay) fn forget(&mut self) {
        self.furthest = Lsn::ZERO;
    }

    /// An attempt has ended with this position confirmed. Whether it got further than those
    /// before it.
    pub(in crate::relay) fn ended(&mut self, confirmed: ConfirmedLsn) -> bool {
        let before = self.from.take().map(|from| from.max(self.furthest));
        let is_further = before.is_some_and(|before| confirmed.lsn() > before);
        if is_further {
            self.furthest = confirmed.lsn();
        }
        is_further
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stream_that_gets_further_makes_headway() {
        let confirmed = |lsn| ConfirmedLsn::everything_before(Lsn::new(lsn));
        let mut headway = Headway::default();
        assert!(!headway.ended(confirmed(100)), "a snapshot, and no slot");
        headway.begins(Lsn::new(200));
        assert!(!headway.ended(confirmed(200)), "a snapshot, and its slot");
        headway.begins(Lsn::new(200));
        assert!(headway.ended(confirmed(300)));
        for _ in 0..2 {
            // The server was not told, and sent the same again.
            headway.begins(Lsn::new(200));
            assert!(!headway.ended(confirmed(300)));
        }
        headway.begins(Lsn::new(300));
        assert!(headway.ended(confirmed(301)));
        headway.forget();
        headway.begins(Lsn::new(10));
        assert!(headway.ended(confirmed(11)));
    }

    /// Whether the wait is the nominal one, less up to a quarter of jitter.
    fn is_about(wait: Duration, nominal_ms: u64) -> bool {
        let nominal = Duration::from_millis(nominal_ms);
        (nominal.mul_f64(0.75)..=nominal).contains(&wait)
    }

    #[test]
    fn grows_to_the_cap_and_begins_anew() {
        let mut backoff = Backoff::new();
        let doubling = (0..10).map(|attempt| 50 << attempt);
        for nominal_ms in doubling.chain([30_000; 10]) {
            let wait = backoff.next(Pause::Short);
            assert!(is_about(wait, nominal_ms), "{wait:?} for {nominal_ms} ms");
        }
        backoff.reset();
        assert!(is_about(backoff.next(Pause::Short), 50));
    }

    #[test]
    fn a_long_pause_is_long_from_the_first_time_on() {
        let mut backoff = Backoff::new();
        assert!(is_about(backoff.next(Pause::Long), 5_000));
        assert!(is_about(backoff.next(Pause::Short), 10_000));
    }
}
