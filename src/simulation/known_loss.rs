//! The combinations in which outboxd still loses events.
//!
//! The random seeds excuse only the events that one of these can hit. Scripts do not, and
//! `tests::known_losses` shows each loss. The fix for one removes its variant, and inverts its script.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KnownLoss {
    /// The WAL's snapshot starts again at a later position, which lacks the rows that were inserted and
    /// deleted since the first attempt.
    InterruptedSnapshot,
    /// A slot with a new name starts after the events that waited in the old one. Only a snapshot can
    /// send them, and only if their rows exist.
    NewSlotName,
    /// A log's position has passed the events of a table that is listed only afterwards.
    OutboxListedLater,
    /// A change log's connector takes a snapshot instead of a stretch that is gone, and stores no gap
    /// for the rows that were deleted.
    ForgottenGap,
}
