//! The IDs that distinguish one run of a connector from another.

use uuid::Uuid;

/// Returns a new ID. Like all randomness in `relay`, in unit tests it comes only from `fastrand`'s
/// generator for the thread, so `fastrand::seed` makes a test repeatable.
pub(super) fn new_run_id() -> Uuid {
    match cfg!(test) {
        true => Uuid::from_u128(fastrand::u128(..)),
        // Instances are told apart by this ID, so it needs the system's entropy.
        false => Uuid::now_v7(),
    }
}
