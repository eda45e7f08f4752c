//! The reasons for which an event is confirmed or marked without being sent (rule R18).

/// A reason for not sending an event. `docs/reference/guarantees.md` names the proof that each relies on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnsentReason {
    /// This process has handled it on an earlier connection.
    AlreadySent,
    /// It precedes outboxd's position in Kafka.
    KafkaPosition,
    /// It precedes Debezium's offset.
    DebeziumOffset,
    /// The position in Kafka lists the polled row.
    RowDigest,
    /// Its table is published, but is not one of the connector's.
    OtherTable,
    /// Its table is ignored on purpose.
    IgnoredTable,
    /// It is a logical decoding message with another prefix.
    OtherMessage,
    /// It is an update of an outbox row.
    Update,
    /// It is an update or a delete that the settings leave out.
    SkippedOperation,
    /// A transform drops it.
    Transform,
    /// Its value is null, and the sink omits such records.
    NullValue,
    /// Its row is older than the stream, and the snapshot settings leave it out.
    NotInSnapshot,
    /// A dead letter was sent in its place.
    DeadLetter,
    /// The broker has returned it because no queue receives it, and the settings drop such events.
    Unroutable,
    /// `outboxd skip` has skipped it.
    Operator,
    /// It may be in a part of the log that cannot be read, and an operator or the settings have
    /// accepted that. Each such part counts as one event.
    AcceptedGap,
}

impl UnsentReason {
    /// Each reason with its label.
    pub(crate) const LABELS: [(Self, &str); 16] = [
        (Self::AlreadySent, "already_sent"),
        (Self::KafkaPosition, "kafka_position"),
        (Self::DebeziumOffset, "debezium_offset"),
        (Self::RowDigest, "row_digest"),
        (Self::OtherTable, "other_table"),
        (Self::IgnoredTable, "ignored_table"),
        (Self::OtherMessage, "other_message"),
        (Self::Update, "update"),
        (Self::SkippedOperation, "skipped_operation"),
        (Self::Transform, "transform"),
        (Self::NullValue, "null_value"),
        (Self::NotInSnapshot, "not_in_snapshot"),
        (Self::DeadLetter, "dead_letter"),
        (Self::Unroutable, "unroutable"),
        (Self::Operator, "operator"),
        (Self::AcceptedGap, "accepted_gap"),
    ];
}
