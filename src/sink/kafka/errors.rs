//! Classification of librdkafka error codes (rule R9).

use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use crate::model::{Cause, ErrorClass};
use crate::sink::failure::{DeliveryFailure, FailureRank, RetryDelay};

const SEGMENT_HINT: &str = "; increase the topic's segment.bytes or reduce max.request.size";

impl DeliveryFailure {
    /// Returns the topic's setting that a rejected batch has exceeded, if its size was the reason.
    pub(super) fn exceeded_batch_limit(&self) -> Option<&'static str> {
        if self.hint == SEGMENT_HINT {
            return Some("segment.bytes");
        }
        self.is_too_large.then_some("max.message.bytes")
    }

    /// Creates a failure for a rejected record.
    pub(super) fn from_record_error(error: &KafkaError, topic: &str) -> Self {
        let summary = format!("could not deliver a record to topic {topic}");
        let (code, reason) = match error.rdkafka_error_code() {
            Some(code) => (code, code.to_string()),
            None => (RDKafkaErrorCode::Unknown, error.to_string()),
        };
        let is_too_large = code == RDKafkaErrorCode::MessageSizeTooLarge;
        Self {
            is_too_large,
            destination: is_too_large.then(|| topic.to_owned()),
            ..Self::from_code(code, summary, reason)
        }
    }

    /// Creates a failure for a topic whose records are blocked.
    pub(super) fn from_topic_error(code: RDKafkaErrorCode, topic: &str, reason: String) -> Self {
        let summary = format!("records for topic {topic} are not being delivered");
        Self::from_code(code, summary, reason)
    }

    /// Creates a failure for a fatal client error, regardless of any pending records
    /// (`rd_kafka_fatal_error`).
    pub(super) fn from_producer_error(code: RDKafkaErrorCode, reason: &str) -> Self {
        let summary = "the Kafka producer cannot continue".to_owned();
        Self {
            // The error is not specific to an event, and recovery requires a new producer.
            class: ErrorClass::Rewind,
            rank: FailureRank::Producer,
            ..Self::from_code(code, summary, reason.to_owned())
        }
    }

    /// Creates a failure for a transaction that cannot be committed, or whose result is unknown.
    pub(super) fn from_transaction_error(error: &KafkaError) -> Self {
        let (code, reason) = transaction_error_parts(error);
        let failure = Self::from_code(code, "the Kafka transaction failed".to_owned(), reason);
        Self {
            cause: match failure.cause {
                Cause::EventRejected | Cause::ProducerFailed => Cause::ExactlyOnceFailed,
                cause => cause,
            },
            // A record's own report is more specific.
            rank: FailureRank::Producer,
            is_event_specific: false,
            ..failure
        }
    }

    /// Creates a failure for a topic that has disappeared. A new producer treats it like any other
    /// missing topic, and has it created.
    pub(super) fn from_deleted_topic(topic: &str) -> Self {
        Self {
            hint: "; retrying, which will create the topic again if the brokers allow it",
            pause: RetryDelay::Short,
            ..Self::from_producer_error(
                RDKafkaErrorCode::UnknownTopic,
                &format!("topic {topic} no longer exists"),
            )
        }
    }

    fn from_code(code: RDKafkaErrorCode, summary: String, reason: String) -> Self {
        let Classification {
            class,
            cause,
            is_event_specific,
            retry_delay,
            hint,
        } = classify(code);
        Self {
            summary,
            reason,
            hint,
            class,
            cause,
            is_event_specific,
            pause: retry_delay,
            rank: rank(code),
            destination: None,
            is_too_large: false,
            next_batch_bytes: None,
        }
    }
}

/// Returns the code and the description of an error from a transactional call.
pub(super) fn transaction_error_parts(error: &KafkaError) -> (RDKafkaErrorCode, String) {
    match error {
        KafkaError::Transaction(error) => (error.code(), error.string()),
        error => {
            let code = error.rdkafka_error_code();
            (code.unwrap_or(RDKafkaErrorCode::Unknown), error.to_string())
        }
    }
}

struct Classification {
    class: ErrorClass,
    cause: Cause,
    is_event_specific: bool,
    retry_delay: RetryDelay,
    hint: &'static str,
}

/// Returns the error class, cause and hint for an error code. For an unlisted code, the relay
/// rewinds to the confirmed position with a new producer, which never loses events.
///
/// The codes come from `rd_kafka_resp_err_t` in librdkafka's rdkafka.h, and
/// `rd_kafka_handle_Produce_error` determines which of them fail a record permanently. librdkafka
/// retries many of the listed codes internally, so they only occur with older brokers or a proxy.
fn classify(code: RDKafkaErrorCode) -> Classification {
    use RDKafkaErrorCode::*;
    let retry_later = |cause, hint| Classification {
        class: ErrorClass::Rewind,
        cause,
        is_event_specific: false,
        retry_delay: RetryDelay::Long,
        hint,
    };
    // The record is rejected, and later records must not overtake it.
    let blocked = |hint| Classification {
        class: ErrorClass::Poison,
        ..retry_later(Cause::DestinationUnavailable, hint)
    };
    let poison = |hint| Classification {
        is_event_specific: true,
        cause: Cause::EventRejected,
        ..blocked(hint)
    };
    match code {
        // Poison: the event itself is invalid.
        MessageSizeTooLarge | InvalidMessageSize => poison(
            "; a record or its batch exceeds max.request.size or the topic's max.message.bytes",
        ),
        InvalidRecord => poison(
            "; the broker rejected the record: a compacted topic (cleanup.policy) requires a key in every event",
        ),
        InvalidTimestamp => poison(
            "; the event's timestamp is outside the range allowed by the topic's \
             message.timestamp.before.max.ms and message.timestamp.after.max.ms",
        ),

        // Problems with the event's topic. The client has already waited for the topic to appear
        // (topic.metadata.propagation.max.ms).
        UnknownPartition => blocked(
            "; the partition does not exist: add partitions to the topic, or check the partition placement",
        ),
        UnknownTopic | UnknownTopicOrPartition | UnknownTopicId => {
            blocked("; create the topic, or let the broker create it (auto.create.topics.enable)")
        }
        // Syntactically invalid names are rejected before they reach the client.
        InvalidTopic => blocked(
            "; the broker cannot create a topic with this name: it may collide with a topic that differs only \
             in '.' and '_', or a policy may forbid it",
        ),
        TopicAuthorizationFailed => blocked("; grant the client Write and Describe on the topic"),
        MessageBatchTooLarge => blocked(SEGMENT_HINT),
        UnsupportedForMessageFormat => blocked(
            "; idempotent producers and headers require a topic with message.format.version 0.11 or newer",
        ),

        // Fatal configuration errors.
        UnsupportedCompressionType => Classification {
            class: ErrorClass::Fatal,
            ..retry_later(
                Cause::ProducerFailed,
                "; the broker does not support this compression.type; choose another",
            )
        },

        // Errors that an operator must fix.
        TransactionalIdAuthorizationFailed => retry_later(
            Cause::ExactlyOnceFailed,
            "; grant the client Write and Describe on its transactional ID; retrying",
        ),
        ClusterAuthorizationFailed | DelegationTokenAuthorizationFailed => retry_later(
            Cause::DestinationUnavailable,
            "; grant the client Write on the connector's topics; brokers older than Kafka 2.8 also require \
             IdempotentWrite on the cluster, and MSK requires WriteDataIdempotently; retrying",
        ),
        Authentication
        | SaslAuthenticationFailed
        | UnsupportedSASLMechanism
        | IllegalSASLState
        | SecurityDisabled
        | UnacceptableCredential
        | PrincipalDeserializationFailure
        | DelegationTokenAuthDisabled
        | DelegationTokenNotFound
        | DelegationTokenOwnerMismatch
        | DelegationTokenRequestNotAllowed
        | DelegationTokenExpired => retry_later(
            Cause::AuthenticationFailed,
            "; check security.protocol, sasl.mechanism and the credentials; retrying",
        ),
        SSL => retry_later(
            Cause::AuthenticationFailed,
            "; check security.protocol and ssl.ca.location; retrying",
        ),
        UnsupportedFeature | UnsupportedVersion => retry_later(
            Cause::ProducerFailed,
            "; idempotent producers and headers require Kafka 0.11 or newer; retrying",
        ),

        // The next attempt waits for the source, so it stands by if another instance is active.
        Fenced | ProducerFenced | InvalidProducerEpoch => Classification {
            retry_delay: RetryDelay::Short,
            ..retry_later(
                Cause::ExactlyOnceFailed,
                "; another producer has taken over the transactional ID, or the transaction exceeded \
                 transaction.timeout.ms; if this repeats, check that no other connector has the same name",
            )
        },

        // Throttling by the cluster.
        PolicyViolation | ThrottlingQuotaExceeded => retry_later(
            Cause::BrokerThrottling,
            "; the broker is throttling this client or a policy rejected the request; retrying",
        ),

        // Transient leader and replica errors.
        LeaderNotAvailable
        | NotLeaderForPartition
        | FencedLeaderEpoch
        | UnknownLeaderEpoch
        | PreferredLeaderNotAvailable
        | EligibleLeadersNotAvailable
        | BrokerNotAvailable
        | ReplicaNotAvailable
        | NotController
        | StaleControllerEpoch
        | StaleBrokerEpoch
        | ReassignmentInProgress
        | RebootstrapRequired => retry_later(
            Cause::BrokerUnavailable,
            "; the partition currently has no leader; retrying",
        ),
        NotEnoughReplicas | NotEnoughReplicasAfterAppend | ISRInsufficient => retry_later(
            Cause::BrokerUnavailable,
            "; fewer replicas are in sync than the topic's min.insync.replicas; retrying",
        ),
        KafkaStorageError | LogDirNotFound => retry_later(
            Cause::BrokerUnavailable,
            "; the broker cannot access its disk; retrying",
        ),

        // Network errors.
        BrokerTransportFailure
        | Resolve
        | AllBrokersDown
        | UnknownBroker
        | DestroyBroker
        | NetworkException
        | OperationTimedOut
        | RequestTimedOut
        | MessageTimedOut
        | TimedOutQueue
        | WaitingForCoordinator
        | CoordinatorLoadInProgress
        | CoordinatorNotAvailable
        | NotCoordinator => retry_later(
            Cause::BrokerUnavailable,
            "; check bootstrap.servers and network connectivity to the brokers; retrying",
        ),

        // Local resource exhaustion.
        CriticalSystemResource | FileSystem => retry_later(
            Cause::Other,
            "; this machine is out of memory, threads or file descriptors; retrying",
        ),

        _ => Classification {
            retry_delay: RetryDelay::Short,
            ..retry_later(Cause::ProducerFailed, "; retrying")
        },
    }
}

fn rank(code: RDKafkaErrorCode) -> FailureRank {
    use RDKafkaErrorCode::{InvalidDifferentRecord, PurgeInflight, PurgeQueue};
    match code {
        // Records that were purged after a fatal error.
        PurgeQueue | PurgeInflight => FailureRank::Consequence,
        // Another record in the same batch was rejected (KIP-467).
        InvalidDifferentRecord => FailureRank::Consequence,
        _ => FailureRank::Cause,
    }
}

#[cfg(test)]
mod tests;
