//! Reports the sessions that block a statement.

use std::time::Duration;

use futures_util::stream::{self, Stream, StreamExt};
use tokio::time::sleep;

use crate::source::postgres::{Blocker, Database, Facts, Server, SourceError, SourceOptions};
use crate::source::report_during;

/// Delay before the first check. Statements that are not blocked finish sooner.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Awaits `work`, which runs on `backend`, and reports any sessions that block it.
pub async fn with_blocker_reports<T>(
    source: &SourceOptions,
    server: &Server,
    backend: i32,
    report: impl Fn(&str),
    work: impl Future<Output = T>,
) -> T {
    let waits = lock_waits(source, server, backend);
    report_during(waits.boxed(), report, work).await
}

/// Yields a description of the sessions that block `backend`, whenever they change.
pub(in crate::source::postgres) fn lock_waits(
    source: &SourceOptions,
    server: &Server,
    backend: i32,
) -> impl Stream<Item = String> + Send + use<> {
    let state = (
        source.clone(),
        server.clone(),
        FIRST_CHECK_DELAY,
        String::new(),
    );
    stream::unfold(
        state,
        move |(source, server, mut delay, last_description)| async move {
            loop {
                sleep(std::mem::replace(&mut delay, CHECK_INTERVAL)).await;
                let description = match fetch_blockers(&source, &server, backend).await {
                    Ok(blockers) => describe_blockers(&blockers),
                    Err(error) => format!(
                        "a possible lock holder that could not be identified ({error}); to identify it, run \
                     SELECT pg_blocking_pids({backend})"
                    ),
                };
                if !description.is_empty() && description != last_description {
                    return Some((description.clone(), (source, server, delay, description)));
                }
            }
        },
    )
}

/// Collects the server facts. If a lock on a system catalog, or on an outbox with a row filter, delays
/// this, the lock holder is reported through the callback.
///
/// # Errors
/// Fails if a query fails.
pub async fn inspect_server(
    source: &SourceOptions,
    database: &Database,
    report: impl Fn(&str),
) -> Result<Facts, SourceError> {
    let backend = database.backend().await?;
    let report = |blockers: &str| {
        report(&format!(
            "The query for the outbox tables' columns is blocked by {blockers}"
        ))
    };
    with_blocker_reports(
        source,
        database.server(),
        backend,
        report,
        database.facts(source),
    )
    .await
}

/// Looks up the blockers in a separate session, because the blocked one is running a statement.
async fn fetch_blockers(
    source: &SourceOptions,
    server: &Server,
    backend: i32,
) -> Result<Vec<Blocker>, SourceError> {
    let database = Database::connect_to(source, server).await?;
    database.blockers_of(backend).await
}

fn describe_blockers(blockers: &[Blocker]) -> String {
    let join = |part: fn(&Blocker) -> &str, separator: &str| {
        let parts: Vec<&str> = blockers.iter().map(part).collect();
        parts.join(separator)
    };
    match blockers {
        [] => String::new(),
        _ => format!(
            "{}; the operation will continue once the lock is released. To release the lock now, run: {}",
            join(|blocker| &blocker.who, ", and "),
            join(|blocker| &blocker.end, "; ")
        ),
    }
}
