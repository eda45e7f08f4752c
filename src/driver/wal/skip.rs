//! Skips a poison event or transaction in the WAL.

use std::sync::Arc;

use crate::config::{OnFatal, PostgresSettings};
use crate::driver::{CommandError, SkipTarget};
use crate::model::Lsn;
use crate::ops::ConnectorStatus;
use crate::relay::{self, SkipRequest, Stop};
use crate::source::postgres::NetworkServer;

pub(super) async fn skip(
    config: &PostgresSettings,
    target: SkipTarget,
    stop: &Stop,
    status: &ConnectorStatus,
) -> Result<String, CommandError> {
    let lsn = target.position.and_then(|text| text.parse::<Lsn>().ok());
    let mut events = target.events.unwrap_or_default();
    let (Some(lsn), 0 | 1) = (lsn, events.len()) else {
        return Err(CommandError::usage(
            "for PostgreSQL's WAL, skip requires --lsn with a position such as 0/16B3748, \
             and accepts one --id; take both from the event's error message",
        ));
    };
    // The command is interactive: exit on a fatal error so that the user can fix it and retry.
    let mut config = config.clone();
    config.on_fatal = OnFatal::Exit;
    let request = SkipRequest {
        lsn,
        event: events.pop(),
        reason: target.reason,
    };
    let servers = Arc::new(NetworkServer);
    let skip = relay::log::skip(servers, &config, stop, status, request.clone());
    match Box::pin(skip).await? {
        true => Ok(success_message(&request)),
        false => Err(CommandError::failed("stopped before anything was skipped")),
    }
}

fn success_message(SkipRequest { lsn, event, .. }: &SkipRequest) -> String {
    match event {
        Some(event) => format!(
            "Skipped event {event} in the transaction that commits at {lsn}; 1 event was not sent. All earlier \
             events were delivered, and the slot has advanced past the transaction."
        ),
        None => format!(
            "Skipped the transaction that commits at {lsn}: its events were not sent, starting with the one that \
             PostgreSQL could not stream. All earlier transactions were delivered, and the slot has advanced \
             past this one. Events that are still in the outbox table can be sent with outboxd replay."
        ),
    }
}
