//! Failpoints that let a test crash the process, or violate a rule, at an exact point.
//!
//! They are no-ops without the `failpoints` feature, which release builds never enable.
//!
//! The `FAILPOINTS` variable configures them: `after-enqueue=500*off->return` ignores 500 hits and
//! crashes on the next one (see the `fail` crate for the syntax). At the same points,
//! `1*panic(TEXT)` panics once, and `sleep(MILLISECONDS)` blocks the thread.
//!
//! `OUTBOXD_TEST_STALLS=1` enables every [`Stall`], whatever `FAILPOINTS` says. Some signals follow
//! each other so closely that a test can wait for the first, rely on the second, and fail only on a
//! busy machine. With a pause between them, it fails for its author. `dev/it` therefore enables the
//! stalls when it selects tests by name. They cannot expose a race inside a server.

/// A point at which the process can crash, as if by `kill -9`.
#[derive(Debug, Clone, Copy)]
pub(super) enum CrashPoint {
    /// A row message has been decoded but not yet handled.
    AfterDecode,
    /// A record has been enqueued in the producer.
    AfterEnqueue,
    /// An acknowledgement has been recorded in the window but not yet confirmed.
    AfterAcknowledgement,
    /// A position is about to be reported to the server.
    BeforeConfirmation,
    /// An automatic audit has started.
    DuringAudit,
    /// Earlier producers have been fenced, and the position has not been read.
    AfterFence,
    /// The records of a Kafka transaction have been enqueued, but not its position.
    BeforePosition,
    /// The records and the position have been delivered.
    BeforeCommit,
    /// The commit has been requested, and its result is unknown.
    DuringCommit,
    /// The commit has succeeded, and nothing has been confirmed or marked.
    AfterCommit,
    /// The heartbeat's task, which nothing joins, is about to emit one.
    BeforeHeartbeat,
}

/// A pause between two signals, so that a test fails if it waits for the first and relies on the second.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stall {
    /// The HTTP port is open, and the connector has not registered the metrics of its source.
    Metrics,
    /// Consumers can read a record, and its acknowledgement has not been applied.
    Acknowledgement,
    /// A lost slot has been reported, and no position is held.
    HeldPosition,
    /// The connector is no longer ready, and is not yet reported as paused.
    Pause,
}

#[cfg(feature = "failpoints")]
mod points {
    use std::sync::LazyLock;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use super::{CrashPoint, Stall};

    const STALL_DURATION: Duration = Duration::from_millis(500);
    /// The number of times that a process stalls at each point, so that a test under load still ends.
    const MAX_STALLS: u64 = 10;

    /// Enables failpoints for the lifetime of the process. Call before any connector runs.
    pub(crate) fn arm() -> impl Sized {
        fail::FailScenario::setup()
    }

    fn is_reached(name: &str) -> bool {
        fail::eval(name, |_| ()).is_some()
    }

    pub(crate) fn maybe_crash(point: CrashPoint) {
        let name = match point {
            CrashPoint::AfterDecode => "after-decode",
            CrashPoint::AfterEnqueue => "after-enqueue",
            CrashPoint::AfterAcknowledgement => "after-acknowledgement",
            CrashPoint::BeforeConfirmation => "before-confirmation",
            CrashPoint::DuringAudit => "during-audit",
            CrashPoint::AfterFence => "after-fence",
            CrashPoint::BeforePosition => "before-position",
            CrashPoint::BeforeCommit => "before-commit",
            CrashPoint::DuringCommit => "during-commit",
            CrashPoint::AfterCommit => "after-commit",
            CrashPoint::BeforeHeartbeat => "before-heartbeat",
        };
        if is_reached(name) {
            if matches!(point, CrashPoint::DuringCommit) {
                // Another thread sends the request, which may or may not arrive in this time.
                std::thread::sleep(Duration::from_micros(fastrand::u64(..1000)));
            }
            std::process::abort();
        }
    }

    pub(crate) fn stall_before(point: Stall) {
        static IS_ENABLED: LazyLock<bool> =
            LazyLock::new(|| std::env::var("OUTBOXD_TEST_STALLS").is_ok_and(|value| value == "1"));
        static HITS: [AtomicU64; 4] = [const { AtomicU64::new(0) }; 4];

        let hits = HITS.get(point as usize).filter(|_| *IS_ENABLED);
        if hits.is_some_and(|hits| hits.fetch_add(1, Ordering::Relaxed) < MAX_STALLS) {
            std::thread::sleep(STALL_DURATION);
        }
    }

    pub(crate) fn acknowledges_on_enqueue() -> bool {
        is_reached("confirm-on-enqueue")
    }

    pub(crate) fn withholds_event() -> bool {
        is_reached("withhold-event")
    }
}

#[cfg(not(feature = "failpoints"))]
mod points {
    use super::{CrashPoint, Stall};

    pub(crate) const fn arm() -> impl Sized {}

    pub(crate) const fn maybe_crash(_: CrashPoint) {}

    pub(crate) const fn stall_before(_: Stall) {}

    pub(crate) const fn acknowledges_on_enqueue() -> bool {
        false
    }

    pub(crate) const fn withholds_event() -> bool {
        false
    }
}

pub(super) use points::{acknowledges_on_enqueue, maybe_crash, withholds_event};
pub(crate) use points::{arm, stall_before};
