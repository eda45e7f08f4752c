//! The parts of a row's state that a column can record.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InferredRole {
    Status,
    /// A status whose name refers to something other than the message, such as `order_status`.
    ForeignStatus,
    /// A flag or time that is set on delivery.
    Mark,
    /// A flag or time that is the mark only in a table without a better one, such as `acked_at`.
    WeakMark,
    /// A time that is either the mark or the due time, such as `publish_date`.
    MarkOrDue,
    /// A time that is named like a mark, but that is set in every row.
    FixedMark,
    /// A flag or time that is set on a failure, which may not be the last one.
    Failed,
    /// A flag or time that is set on a row that will never be sent.
    Abandoned,
    /// A flag or time of soft deletion.
    Deleted,
    /// The earliest time at which to send the row.
    Due,
    /// The end of a worker's lease.
    LeaseEnd,
    /// The start of a worker's lease.
    LeaseStart,
    /// A flag or worker name that is set during a lease.
    LeaseHolder,
    Attempts,
    MaxAttempts,
    AttemptsLeft,
    Error,
    Created,
    Occurred,
    /// Other bookkeeping, such as `updated_at`.
    Unused,
    /// Not recognised as state. The column may be a part of the message.
    Unknown,
}
