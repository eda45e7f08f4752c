//! Finds the waiting events that predate a column which the options need, for `outboxd check`.

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::timeout;

use super::preflight::ChangePreflight;
use super::scan::{ScanEntry, scan};
use crate::model::advice;
use crate::model::finding::Finding;
use crate::source::changes::ChangeSession;
use crate::translate::EventTranslator;

/// The time for which the log is searched.
const SEARCH_TIME: Duration = Duration::from_secs(10);

/// Tries the oldest waiting event of each outbox whose columns may have changed since the position.
pub(super) async fn check_waiting_events(
    session: &mut dyn ChangeSession,
    preflight: &mut ChangePreflight<'_>,
) -> Option<Finding> {
    let after = preflight.stored.as_ref().and(preflight.log_start())?;
    let tables = preflight.tables.iter();
    let migrated = tables.filter(|table| session.may_have_migrated(table, &after));
    let mut untried = HashSet::<String>::from_iter(migrated.map(|table| table.name().to_string()));
    if untried.is_empty() {
        return None;
    }

    let mut finding = None;
    let try_event = |translator: &mut EventTranslator, entry: ScanEntry<'_, '_>| {
        if let ScanEntry::Event(event, _) = entry
            && let Some((_, outbox)) = translator.identify(event)
        {
            finding = translator.check_waiting_event(event);
            untried.remove(&outbox.name());
        }

        if finding.is_some() || untried.is_empty() {
            Ok(ControlFlow::Break(()))
        } else {
            Ok(ControlFlow::Continue(()))
        }
    };
    let search = scan(session, &mut preflight.planner, Some(&after), try_event);

    let outcome = timeout(SEARCH_TIME, Box::pin(search)).await;
    let reason = match outcome {
        Ok(Ok(())) => return finding,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the backlog is too long to search".to_owned(),
    };
    Some(Finding::unknown(
        format!("Cannot tell whether the waiting events have the configured columns: {reason}."),
        advice("run outboxd check again once fewer events are waiting"),
    ))
}
