//! The problems of a replication slot. The limits are the defaults of `outboxd alerts`.

use crate::model::{Cause, Problem, SlotView, WalStatus, format_size};
use crate::ops::health::ConnectorHealthState;

const MAX_RETAINED_BYTES: u64 = 5 << 30;
const MIN_SAFE_BYTES: u64 = 2 << 30;
const MAX_CATALOG_XMIN_AGE: u64 = 500_000_000;

/// Returns the slot's most urgent problem. `view` is `None` if the slot does not exist.
pub(super) fn problem(
    name: &str,
    view: Option<&SlotView>,
    state: &ConnectorHealthState,
) -> Option<Problem> {
    let Some(view) = view else {
        // In any other state, the connector creates the slot or reports that it is missing.
        let detail = format!(
            "Replication slot {name} does not exist, so the server is not retaining events for it. Run \
             outboxd check FILE for next steps."
        );
        return (*state == ConnectorHealthState::Paused)
            .then(|| Problem::new(Cause::PositionLost, detail));
    };
    if view.is_lost() {
        return Some(Problem::new(Cause::PositionLost, describe_loss(name, view)));
    }
    if let Some(age) = view
        .catalog_xmin_age
        .filter(|age| *age > MAX_CATALOG_XMIN_AGE)
    {
        let detail = format!(
            "Replication slot {name} holds back vacuum by {age} transactions. At about two billion, the \
             server stops accepting writes."
        );
        return Some(Problem::new(Cause::LogRetention, detail));
    }
    let cause = match is_retention_dangerous(view) {
        true => Cause::LogRetention,
        false if view.wal_limit.is_none() && is_beyond_max_wal_size(view) => Cause::LogGrowing,
        false => return None,
    };
    Some(Problem::new(cause, describe_retention(name, view)?))
}

fn is_beyond_max_wal_size(view: &SlotView) -> bool {
    matches!(
        view.wal_status,
        Some(WalStatus::Extended | WalStatus::Unreserved)
    )
}

fn is_retention_dangerous(view: &SlotView) -> bool {
    let limits = view.safe_wal_size.zip(view.wal_limit);
    let is_near_limit = limits.is_some_and(|(safe, limit)| {
        u64::try_from(safe).unwrap_or(0) < MIN_SAFE_BYTES.min(limit / 4)
    });
    is_near_limit
        || view.wal_status == Some(WalStatus::Unreserved)
        || view.retained_wal > Some(MAX_RETAINED_BYTES)
}

fn describe_loss(name: &str, view: &SlotView) -> String {
    let reason = view.invalidation_reason.as_deref();
    let missing_events = view.confirmed_flush.map_or_else(String::new, |confirmed| {
        format!(" Events committed after {confirmed} may be missing.")
    });
    format!(
        "The server has invalidated replication slot {name} ({}).{missing_events} Run outboxd check FILE for next steps.",
        reason.unwrap_or("wal_status=lost")
    )
}

/// Describes the WAL that the slot retains, and what happens if it grows.
pub(in crate::ops) fn describe_retention(name: &str, view: &SlotView) -> Option<String> {
    let retained = format_size(view.retained_wal?);
    let remaining = view.safe_wal_size.and_then(|it| u64::try_from(it).ok());
    let is_unreserved = view.wal_status == Some(WalStatus::Unreserved);
    let outlook = match (view.wal_limit, remaining) {
        (None, _) if is_beyond_max_wal_size(view) => {
            ", which exceeds max_wal_size. No limit is set, so the server's disk may fill up."
                .to_owned()
        }
        (None, _) => ". No limit is set.".to_owned(),
        (Some(_), Some(remaining @ 1..)) if !is_unreserved => format!(
            ". If another {} accumulates, the server will invalidate the slot (max_slot_wal_keep_size), \
             and undelivered events will be lost.",
            format_size(remaining)
        ),
        (Some(limit), _) => format!(
            ", which exceeds max_slot_wal_keep_size ({}). The slot will be invalidated at an upcoming \
             checkpoint, and undelivered events will be lost.",
            format_size(limit)
        ),
    };
    let hint = long_transaction_hint(view);
    Some(format!(
        "The server retains {retained} of WAL for replication slot {name}{outlook}{hint}"
    ))
}

/// Returns a hint about long-running transactions if most of the retained WAL is confirmed.
fn long_transaction_hint(view: &SlotView) -> &'static str {
    let (Some(retained), Some(lag)) = (view.retained_wal, view.confirmed_lag) else {
        return "";
    };
    match lag < retained / 2 {
        true => {
            " Most of this WAL has already been processed. If it is not released, look for a long-running transaction: \
             SELECT pid, xact_start, query FROM pg_stat_activity WHERE xact_start IS NOT NULL ORDER BY xact_start"
        }
        false => "",
    }
}
