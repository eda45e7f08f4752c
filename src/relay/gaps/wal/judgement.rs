//! Decides whether events can have bypassed the stream.
//!
//! Each judgement is a pure function of what is known and of one observation, and returns a named
//! reason. The `tracker` applies it.

mod publication;
mod slot;

pub(super) use publication::{PublicationChange, judge_publication, long_changes};
pub(super) use slot::{KnownSlot, SlotJudgement, SlotReason, judge_slot};

/// How strongly a change suggests that events were missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SuspicionLevel {
    /// The change has an ordinary explanation, which only an audit can verify.
    Tentative,
    Definite,
}
