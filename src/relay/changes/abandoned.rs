//! Warns a polling connector that has read the log before, whether or not its account still may.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::ChangeConfig;
use super::store::Positions;
use crate::model::finding::Finding;
use crate::model::{ErrorClass, advice};
use crate::relay::error::Failure;

const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Returns a finding unless the connector is known to have no position in the log.
pub(crate) async fn check_abandoned_position(config: &dyn ChangeConfig) -> Option<Finding> {
    to_finding(&has_position(config).await)
}

/// Logs that finding. A transient failure is retried, because a relay may start before its database.
pub(crate) async fn warn_about_abandoned_position(config: &dyn ChangeConfig) {
    loop {
        let outcome = has_position(config).await;
        if let Some(finding) = to_finding(&outcome) {
            tracing::warn!("{finding}");
        }

        if !outcome.is_err_and(|error| error.class() == ErrorClass::Retry) {
            return;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn has_position(config: &dyn ChangeConfig) -> Result<bool, Failure> {
    let source = config.change_source();
    let search = async {
        let mut session = source.connect().await?;
        let positions = Positions::for_command(config.settings(), &*source);
        positions.has_former(&mut *session).await
    };

    let outcome = timeout(SEARCH_TIMEOUT, Box::pin(search)).await;
    let reason = "the database or the brokers have not responded";
    outcome.unwrap_or_else(|_| Err(Failure::NotYet(reason.to_owned())))
}

fn to_finding(has_position: &Result<bool, Failure>) -> Option<Finding> {
    match has_position {
        Ok(false) => None,
        Ok(true) => Some(Finding::warning(
            "This connector has a position in the database's log. Polling does not send the later events whose \
             rows were deleted.",
            advice(
                "unless the log had caught up before the switch, run the connector with outboxd.source.mode=log until it \
                 has; only then end this warning, by polling under another name",
            ),
        )),
        Err(error) => Some(Finding::unknown(
            format!(
                "Cannot tell whether this connector has read the database's log before: {error}."
            ),
            advice("if it has, make sure that the log had caught up before the switch"),
        )),
    }
}
