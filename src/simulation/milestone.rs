//! The important states, each of which the default seeds must reach.
//!
//! A peer records a state from what it sees. Without this list, a changed threshold or workload could
//! leave a whole path of the relay untested while every seed passes.

macro_rules! milestones {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Milestone {
            $($(#[$doc])* $name,)*
        }

        impl Milestone {
            pub(super) const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

milestones! {
    CreatedPublication,
    /// The WAL's snapshot has sent rows, and the slot has been created.
    SnapshotWithRows,
    RepeatedSnapshot,
    RecoverySlot,
    /// A failover has taken the recovery slot too.
    LostRecoverySlot,
    /// The rows of a lost slot have been sent.
    RepairedSlot,
    /// An operator has created a slot that lacks the events of the recovery slot.
    SlotCreatedByHand,
    /// A running connector has published a new outbox.
    Backfill,
    ResumedBackfill,
    /// Cleanup has deleted a row of a streamed table.
    CleanedRow,
    /// Retention has deleted a row of a polled table.
    ExpiredRow,
    /// An operator's command has passed a stretch of a change log that was gone.
    AcceptedGap,
    /// The offsets topic has a gap of the WAL.
    GapInTopic,
    /// An open gap has been written to another store.
    MovedGap,
    /// A running instance has skipped its blocker on an operator's order.
    LiveSkip,
    /// A Kafka client other than its producer's first has delivered a record.
    ExtraClient,
    /// A client has been given a record for a partition that it does not know yet.
    UnknownPartition,
    /// The WAL loop has detected a backlog, and Kafka has received the records that it gathered.
    GatheredFromWal,
    /// The same for the change loop.
    GatheredFromChanges,
    /// The same for the polling loop.
    GatheredFromTable,
    /// A batch of the WAL has continued from another.
    SecondBatch,
}
