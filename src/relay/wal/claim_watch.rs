//! Ends a snapshot whose session has lost its claim on the slot.
//!
//! That session notices nothing while it waits for the broker. Another replica can meanwhile take its
//! own snapshot and stream newer changes, which this one's rows would then overwrite.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::model::{SlotName, scale_interval};
use crate::relay::error::Failure;
use crate::source::postgres::{SlotSession, SourceError};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// This is less than the time after which the server ends the session of an unreachable client.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns as soon as the slot's claim is not known to be with this server process. `observer` must be
/// another session than the claimant's, which can have unread rows.
pub(super) async fn wait_for_lost_claim(
    observer: &dyn SlotSession,
    slot: &SlotName,
    claimant: Option<i32>,
) -> Failure {
    loop {
        sleep(scale_interval(CHECK_INTERVAL)).await;
        match timeout(CHECK_TIMEOUT, observer.slot_claimant(slot)).await {
            Ok(Ok(current)) if current.is_some() && current == claimant => {}
            Ok(Ok(_)) => {
                let reason = "the snapshot's database session has ended";
                return SourceError::NotYet(reason.to_owned()).into();
            }
            Ok(Err(error)) => return error.into(),
            Err(_) => {
                let seconds = CHECK_TIMEOUT.as_secs();
                return Failure::Silent { seconds };
            }
        }
    }
}
