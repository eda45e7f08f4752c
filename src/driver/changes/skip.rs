//! Skips poison events and obstacles in a change log.

use super::ChangeDatabase;
use crate::driver::{CommandError, SkipTarget};
use crate::ops::ConnectorStatus;
use crate::relay::changes::skip_obstacle;
use crate::relay::{self, ChangeSkipError, ChangeSkipRequest, Stop};

pub(super) async fn skip(
    config: &dyn ChangeDatabase,
    target: SkipTarget,
    stop: &Stop,
    status: &ConnectorStatus,
) -> Result<String, CommandError> {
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
    let Some(events) = target.events else {
        let place = commit.ok_or_else(|| {
            CommandError::usage(
                "--transaction needs the --position from the error message; to skip events, give --id for each",
            )
        })?;
        let skip = skip_obstacle(config, stop, status, place.clone(), target.reason);
        let recovery = Box::pin(skip).await.map_err(to_command_error)?;
        return Ok(format!(
            "Skipped the log at {place}. All earlier events were delivered, and the stored position has \
             advanced past it, and past any later transactions that are unreadable for the same reason. {recovery}"
        ));
    };
    let ids = events.join(", ");
    let request = ChangeSkipRequest {
        events,
        table: target.table,
        commit,
        reason: target.reason,
    };
    let skip = relay::skip_changes(config, stop, status, request);
    let count = Box::pin(skip).await.map_err(to_command_error)?;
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

fn to_command_error(error: ChangeSkipError) -> CommandError {
    match error {
        ChangeSkipError::Run(error) => error.into(),
        error => CommandError::failed(error),
    }
}
