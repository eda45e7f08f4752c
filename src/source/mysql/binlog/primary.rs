//! Follows the primary after a switchover that has left the connection open.
//!
//! The connector moves only to a server with a better [`ReplicationRole`], so a load balancer over equal replicas
//! never makes it flap.

use super::findings::Logging;
use super::server::ReplicationRole;
use crate::model::{Cause, Problem};
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;

/// Returns the problem of a server that receives no events. `own` describes it.
///
/// # Errors
/// Fails, so that the connector reconnects, if the address leads to a better server that has all of
/// this one's transactions.
pub(super) async fn follow_primary(
    options: &MySqlOptions,
    own: &Logging,
) -> Result<Option<Problem>, MySqlError> {
    if own.role == ReplicationRole::Writable {
        return Ok(None);
    }

    // Delivery from this server continues while no other is reachable.
    let other = async { Logging::read(&Connection::open(options).await?).await };
    let other = other.await.ok();
    let better = other.filter(|other| other.role > own.role.max(ReplicationRole::ReadOnly));

    let gtids = &own.end.gtids;
    if (better.as_ref()).is_some_and(|other| !gtids.is_empty() && gtids.is_subset(&other.end.gtids))
    {
        let message = "the address leads to a server that is closer to the application's writes; reconnecting";
        return Err(MySqlError::NotYet(message.to_owned()));
    }

    let Some(finding) = own.role.to_finding() else {
        return Ok(None);
    };
    Ok(match better {
        None => finding
            .cause
            .map(|cause| Problem::new(cause, finding.to_string())),
        Some(_) => Some(Problem::new(
            Cause::PrimaryMoved,
            "The server receives no more events, and its address leads to another one, whose GTIDs do not show \
             that it has the same transactions. Once none are pending here, restart outboxd, and follow the \
             steps that it prints.",
        )),
    })
}
