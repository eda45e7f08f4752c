//! Skips poison events in a change log.

use super::ChangeDatabase;
use crate::driver::{CommandError, SkipTarget};
use crate::ops::ConnectorStatus;
use crate::relay::{self, ChangeSkipError, ChangeSkipRequest, Stop};

pub(super) async fn skip(
    config: &dyn ChangeDatabase,
    target: SkipTarget,
    stop: &Stop,
    status: &ConnectorStatus,
) -> Result<String, CommandError> {
    let Some(events) = target.events else {
        return Err(CommandError::usage(
            "--transaction applies only to PostgreSQL's WAL; give --id for each event to skip",
        ));
    };
    let commit = target
        .position
        .map(|text| config.normalise_position(&text))
        .transpose();
    let commit = commit.map_err(|error| {
        let noun = config.log_name().noun;
        CommandError::Usage(format!(
            "--lsn is not valid: {error}; it is optional for {noun}"
        ))
    })?;
    let ids = events.join(", ");
    let request = ChangeSkipRequest {
        events,
        commit,
        reason: target.reason,
    };
    let count = match Box::pin(relay::skip_changes(config, stop, status, request)).await {
        Ok(count) => count,
        Err(ChangeSkipError::Run(error)) => return Err(error.into()),
        Err(error) => return Err(CommandError::failed(error)),
    };
    let unsent = if count == 1 {
        "event was"
    } else {
        "events were"
    };
    Ok(format!(
        "Skipped {ids}; {count} {unsent} not sent. All earlier events were delivered, and the \
         stored position has advanced past the transaction."
    ))
}
