//! The familiar values of a status column, in lower case and separated by spaces.

/// The statuses of a row that is waiting to be sent.
pub(super) const PENDING_VALUES: &str = "new n pending created initial ready queued enqueued waiting open todo \
    retry retrying unsent unprocessed unpublished notsent notprocessed notpublished not_sent \
    not_processed not_published";
/// The statuses of a row that has been sent.
pub(super) const DELIVERED_VALUES: &str = "sent processed published dispatched delivered relayed handled \
    completed complete done success succeeded true";
/// The initial statuses of a row that the application has yet to release.
pub(super) const WITHHELD_VALUES: &str = "draft staged prepared held hold on_hold paused blocked";
/// The statuses of a row that a worker has claimed.
pub(super) const CLAIMED_VALUES: &str = "sending processing publishing dispatching delivering \
    claimed locked leased reserved running in_progress inprogress in_flight inflight";
/// The statuses that say nothing against sending a row.
pub(super) const NEUTRAL_VALUES: &str = "active enabled live normal valid";
/// Parts of the statuses of a row that was given up.
const ABANDONED_STEMS: &str =
    "fail err dead cancel abandon abort discard reject skip ignor expire poison delete";

/// Returns whether a status in lower case suggests that its row must not be sent.
pub(super) fn forbids_sending(value: &str) -> bool {
    [DELIVERED_VALUES, WITHHELD_VALUES, CLAIMED_VALUES]
        .iter()
        .any(|list| is_listed(value, list))
        || ABANDONED_STEMS.split(' ').any(|stem| value.contains(stem))
}

pub(super) fn is_listed(value: &str, list: &str) -> bool {
    list.split(' ').any(|it| it.eq_ignore_ascii_case(value))
}
