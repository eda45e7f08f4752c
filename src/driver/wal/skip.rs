//! Skips a poison event or transaction in the WAL.

use std::ops::ControlFlow;
use std::sync::Arc;

use crate::config::{OnFatal, PostgresSettings};
use crate::driver::{CommandError, SkipTarget};
use crate::model::Lsn;
use crate::ops::ConnectorStatus;
use crate::relay::wal::SkipChoice;
use crate::relay::{self, PendingEvent, SkipRequest, Stop};
use crate::source::postgres::NetworkServer;

pub(super) async fn skip(
    config: &PostgresSettings,
    target: SkipTarget,
    stop: &Stop,
    status: &ConnectorStatus,
) -> Result<String, CommandError> {
    let position = target.position.map(|text| text.parse::<Lsn>()).transpose();
    let mut events = target.events.unwrap_or_default();
    let (lsn, choice) = match (position, &events[..], &target.table) {
        (Ok(Some(lsn)), [], None) => (lsn, SkipChoice::Only),
        // The stream finds a shared id only at its second event. With exactly-once delivery, a committed
        // position could have passed the first by then.
        (Ok(Some(lsn)), [id], None) if config.transactions.is_none() => {
            let mut found = None;
            if config.source.tables.has_unrouted() {
                found = Box::pin(find_transaction(config, id, None, Some(lsn)))
                    .await
                    .ok();
            }
            found.unwrap_or((lsn, SkipChoice::Only))
        }
        (Ok(lsn), [id], table) => {
            Box::pin(find_transaction(config, id, table.as_ref(), lsn)).await?
        }
        _ => {
            return Err(CommandError::usage(
                "for PostgreSQL's WAL, skip accepts one --id, and --transaction requires --lsn with a position \
                 such as 0/16B3748; take them from the error message",
            ));
        }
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
    let skip = relay::wal::skip(
        servers,
        Some(relay::judge_older_rows),
        &config,
        stop,
        status,
        request.clone(),
        choice,
    );
    match Box::pin(skip).await? {
        true => Ok(success_message(&request)),
        false => Err(CommandError::failed("stopped before anything was skipped")),
    }
}

/// Returns the commit position of the only pending event that matches, or of a row's changes at
/// the given position.
async fn find_transaction(
    config: &PostgresSettings,
    id: &str,
    table: Option<&String>,
    lsn: Option<Lsn>,
) -> Result<(Lsn, SkipChoice), CommandError> {
    let mut matches = Vec::new();
    let mut in_other_tables = Vec::new();
    let mut are_changes = true;
    let mut previous = None;
    let mut on_event = |event: PendingEvent| {
        if lsn.is_some_and(|lsn| event.lsn > lsn) {
            return ControlFlow::Break(());
        }
        if event.id == id && lsn.is_none_or(|lsn| lsn == event.lsn) {
            if table.is_none() || event.table.as_ref() == table {
                let is_further_part =
                    previous.is_some_and(|(at, part)| at == event.at && part < event.part);
                previous = Some((event.at, event.part));
                are_changes &= event.operation.is_some();
                matches.extend((!is_further_part).then_some(event.lsn));
            } else {
                in_other_tables.push(event.lsn);
            }
        }
        ControlFlow::Continue(())
    };
    relay::wal::peek(config, &mut on_event).await?;

    let mut choice = SkipChoice::Only;
    // Only the command in a rejection's message has a position, and only Kafka is sure to answer.
    let expects_rejection = lsn.is_some() && config.sink.records().is_ok();
    if expects_rejection && are_changes && matches.len() > 1 {
        choice = SkipChoice::Rejected;
        matches.dedup();
    }
    Ok((select_only_match(id, &matches, &in_other_tables)?, choice))
}

/// Returns the position of the only match. A skip cannot tell events with one id and position apart.
fn select_only_match(
    id: &str,
    matches: &[Lsn],
    in_other_tables: &[Lsn],
) -> Result<Lsn, CommandError> {
    let reason = match *matches {
        [lsn] if !in_other_tables.contains(&lsn) => return Ok(lsn),
        [] => format!("event {id} is not pending in the slot"),
        _ => format!(
            "several pending events have the id {id}; start outboxd, which then skips only the one that blocks it"
        ),
    };
    Err(CommandError::failed(format!(
        "nothing was skipped: {reason}"
    )))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skip_is_refused_if_it_could_omit_another_event_with_the_id() {
        let [first, second] = [1, 2].map(Lsn::new);
        let select = |matches: &[Lsn], others: &[Lsn]| select_only_match("7", matches, others).ok();

        assert_eq!(select(&[first], &[second]), Some(first));
        assert_eq!(select(&[first], &[first]), None);
        assert_eq!(select(&[first, first], &[]), None);
        assert_eq!(select(&[first, second], &[]), None);
    }
}
