//! The combinations in which outboxd still loses events.
//!
//! The random seeds excuse only the events that one of these can hit. Scripts do not, and
//! `tests::known_losses` shows each loss. The fix for one removes its variant, and inverts its script.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KnownLoss {
    /// A slot with a new name starts after the events that waited in the old one. Only a snapshot can
    /// send them, and only if their rows exist.
    NewSlotName,
}
