//! The process's limit of open files: raises it, and reports when it is reached.
//!
//! A client that gets no descriptor rarely says so. librdkafka reports an unreachable broker or an
//! unknown topic instead. The descriptors are therefore counted, and a shortage replaces the
//! problems that it can cause.

mod reserve;

use std::io;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::{Monitor, Runbook};
use crate::clock;
use crate::model::{Cause, Problem};
pub(super) use reserve::FileReserve;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of free descriptors below which the limit counts as reached. A connector that cannot
/// get all that it needs returns the others, so some are usually free.
const MIN_FREE_FILES: u64 = 16;
/// The time for which a shortage is still reported, which covers the longest delay between retries.
const SHORTAGE_MEMORY: Duration = Duration::from_secs(35);

/// Raises the soft limit to the hard one, as a JVM does. systemd's default soft limit is 1,024.
pub(crate) fn raise_limit() {
    let result = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    if let Err(error) = result {
        tracing::info!("Keeping the soft limit of open files, which cannot be raised: {error}.");
    }
}

/// Returns whether an error means that the process has reached its limit.
pub(crate) fn is_exhaustion(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::EMFILE as i32)
}

/// Tells all connectors whether the limit is reached. Runs until dropped.
pub(crate) async fn watch(monitor: Monitor) {
    let mut shortage = None;
    let mut last_seen_at = clock::now();
    loop {
        if let Some(limit) = find_reached_limit() {
            last_seen_at = clock::now();
            shortage.get_or_insert_with(|| announce_shortage(limit));
        } else if clock::elapsed(last_seen_at) > SHORTAGE_MEMORY {
            shortage = None;
        }

        for connector in monitor.connectors() {
            connector
                .verdict_state()
                .file_shortage
                .clone_from(&shortage);
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns whether a lack of descriptors can look like this cause.
pub(super) const fn can_cause(cause: Cause) -> bool {
    matches!(
        cause,
        Cause::DatabaseUnavailable
            | Cause::AuthenticationFailed
            | Cause::BrokerUnavailable
            | Cause::RegistryUnavailable
            | Cause::DestinationUnavailable
            | Cause::ExactlyOnceFailed
            | Cause::ProducerFailed
            | Cause::Unacknowledged
            | Cause::StartBlocked
            | Cause::Other
    )
}

fn find_reached_limit() -> Option<u64> {
    let (limit, _) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    let is_reached = match std::fs::read_dir("/dev/fd") {
        Ok(files) => files.count() as u64 + MIN_FREE_FILES > limit,
        Err(error) => is_exhaustion(&error),
    };
    is_reached.then_some(limit)
}

fn announce_shortage(limit: u64) -> Problem {
    let detail = format!(
        "the process is at its limit of {limit} open files, so new connections can fail; raise the hard \
         limit (LimitNOFILE in systemd, --ulimit nofile in Docker) and restart outboxd, or give it fewer \
         connectors"
    );
    let problem = Runbook::refer(Problem::new(Cause::OpenFilesExhausted, detail));
    tracing::error!(
        error = problem.detail,
        cause = %problem.cause,
        "Too many open files. This can also cause errors about brokers, topics and databases."
    );
    problem
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::ConnectorInfo;

    #[test]
    fn shortage_replaces_only_the_problems_that_it_can_cause() {
        let status = Monitor::new("2").connector(ConnectorInfo::named("claims"));
        let stoppage = || Some(status.verdict(clock::now()).stoppage?.cause);
        status.verdict_state().file_shortage = Some(announce_shortage(64));

        status.report_streaming(None);
        assert_eq!(stoppage(), None);
        status.report_failed(Problem::new(Cause::EventRejected, "too large"));
        assert_eq!(stoppage(), Some(Cause::EventRejected));
        status.report_waiting(Problem::new(Cause::DestinationUnavailable, "no topic"));
        assert_eq!(stoppage(), Some(Cause::OpenFilesExhausted));

        status.verdict_state().file_shortage = None;
        assert_eq!(stoppage(), Some(Cause::DestinationUnavailable));
    }
}
