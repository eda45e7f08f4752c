//! Contract tests that every broker passes, with the relay reading the WAL.
//!
//! Each broker implements [`Fixture`] and invokes `contract_tests!`.

mod cases;
mod kafka;
mod service_bus;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;

/// A broker without destinations, which is read with a client other than outboxd's.
trait Fixture: Sized {
    /// Part of the reason that readiness gives for a missing destination.
    const MISSING_HINT: &str;

    /// Starts the broker, and a database with an outbox. Unless `will_fail` is set, the broker can
    /// be shared with other tests.
    async fn start(will_fail: bool) -> (Self, TestDatabase);

    /// Selects this broker as the sink. Sending must not create a destination.
    fn configure(&self, setup: &mut Setup);

    async fn create(&self, destination: &str);

    /// Creates a destination with a size limit, and returns the limit in bytes.
    async fn create_limited(&self, destination: &str) -> usize;

    /// Closes all connections and refuses new ones, or accepts them again.
    async fn set_available(&self, is_available: bool);

    /// Returns what a destination has stored, including duplicates, in order for each key.
    fn read(&self, destination: &str) -> Vec<Received>;
}

/// A stored message.
#[derive(Debug)]
struct Received {
    id: String,
    key: String,
}

/// Declares each case as a test of this fixture.
macro_rules! contract_tests {
    ($fixture:ty) => {
        super::contract_tests!(
            $fixture:
            events_arrive_once_and_in_key_order,
            rejected_event_is_neither_confirmed_nor_overtaken,
            only_event_over_size_limit_is_dead_lettered,
            outage_is_reported_and_loses_nothing,
            missing_destination_is_awaited_without_dead_letters
        );
    };
    ($fixture:ty: $($case:ident),*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $case() {
            Box::pin(super::cases::$case::<$fixture>()).await;
        }
    )*};
}
use contract_tests;
