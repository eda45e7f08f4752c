//! Configures exactly-once delivery, and recognises it in the log.

use super::database::TestDatabase;
use super::outboxd::Setup;

/// The text that is logged when a transactional producer is ready.
pub const READY_MESSAGE: &str = "Delivering exactly once";
/// The text that is logged on a fallback.
pub const FALLBACK_MESSAGE: &str = "delivered at least once";
/// The failpoints that each Kafka transaction passes, in order.
pub const COMMIT_FAILPOINTS: [&str; 4] = [
    "before-position",
    "before-commit",
    "during-commit",
    "after-commit",
];

/// Requests exactly-once delivery. The transactional ID and the position topic contain the name of
/// the database, so that tests on the shared broker do not fence each other.
pub fn enable(setup: &mut Setup, database: &TestDatabase) {
    setup.set("exactly.once.support", "required");
    setup.set("offsets.storage.topic", &position_topic(database));
    let group = format!("group.id={}", database.name);
    setup.arguments.extend(["--set".to_owned(), group]);
}

pub fn position_topic(database: &TestDatabase) -> String {
    // With "offset" in its name, other tests' first starts would wait for its open transactions.
    format!("{}.positions", database.name)
}

pub fn transactional_id(database: &TestDatabase) -> String {
    format!("{}-test-0", database.name)
}

/// Returns why the log of a run shows that it did not use transactions throughout, if it does.
pub fn find_fallback(log: &str) -> Option<String> {
    match log.lines().find(|line| line.contains(FALLBACK_MESSAGE)) {
        Some(line) => Some(format!("outboxd fell back: {line}")),
        None if log.contains(READY_MESSAGE) => None,
        None => Some(format!("outboxd never logged '{READY_MESSAGE}'")),
    }
}
