//! Tests for the classification of librdkafka error codes.

use super::*;
use rdkafka::types::RDKafkaRespErr;

fn failure(code: RDKafkaErrorCode) -> DeliveryFailure {
    DeliveryFailure::from_record_error(&KafkaError::MessageProduction(code), "t")
}

/// Compares the classification of every librdkafka error code with `codes.txt`. When an upgrade
/// adds codes, review each one and add it to the file.
#[test]
fn every_code_of_the_client_library_is_classified() {
    let mut table = String::new();
    for number in -200..=200 {
        let Ok(native_code) = RDKafkaRespErr::try_from(number) else {
            continue;
        };
        let code = RDKafkaErrorCode::from(native_code);
        let failure = failure(code);
        // Only poison failures can be specific to the event.
        assert!(!failure.is_event_specific() || failure.class() == ErrorClass::Poison);
        let topic_suffix = match failure.class() {
            ErrorClass::Poison if !failure.is_event_specific() => " by its topic",
            _ => "",
        };
        table += &format!(
            "{number:>4} {code:?}: {:?}{topic_suffix} {:?} {:?}\n",
            failure.class(),
            failure.pause(),
            failure.rank(),
        );
    }
    let expected = include_str!("codes.txt");
    let mismatches: Vec<&str> = table
        .lines()
        .filter(|line| !expected.lines().any(|other| other == *line))
        .collect();
    assert!(mismatches.is_empty(), "not in codes.txt: {mismatches:#?}");
    assert_eq!(table.lines().count(), expected.lines().count());
}

#[test]
fn code_selects_the_cause() {
    use RDKafkaErrorCode::*;
    for (code, cause) in [
        (MessageSizeTooLarge, Cause::EventRejected),
        (UnknownTopic, Cause::DestinationUnavailable),
        (UnknownPartition, Cause::DestinationUnavailable),
        (InvalidTopic, Cause::DestinationUnavailable),
        (TopicAuthorizationFailed, Cause::DestinationUnavailable),
        (SaslAuthenticationFailed, Cause::AuthenticationFailed),
        (ProducerFenced, Cause::ExactlyOnceFailed),
        (PolicyViolation, Cause::BrokerThrottling),
        (NotEnoughReplicas, Cause::BrokerUnavailable),
        (OutOfOrderSequenceNumber, Cause::ProducerFailed),
    ] {
        assert_eq!(failure(code).cause(), cause, "{code:?}");
    }
}

#[test]
fn unlisted_code_rewinds_with_short_backoff() {
    let failure = failure(RDKafkaErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(failure.class(), ErrorClass::Rewind);
    assert_eq!(failure.pause(), RetryDelay::Short);
}

#[test]
fn oversized_record_is_poison_and_names_the_limit() {
    let failure = failure(RDKafkaErrorCode::MessageSizeTooLarge);
    assert_eq!(failure.class(), ErrorClass::Poison);
    assert!(
        failure.to_string().contains("max.message.bytes"),
        "{failure}"
    );
}

#[test]
fn throttling_rewinds_with_long_backoff() {
    for code in [
        RDKafkaErrorCode::PolicyViolation,
        RDKafkaErrorCode::ThrottlingQuotaExceeded,
    ] {
        assert_eq!(failure(code).class(), ErrorClass::Rewind);
        assert_eq!(failure(code).pause(), RetryDelay::Long);
    }
}

#[test]
fn fatal_producer_error_always_rewinds() {
    let failure = DeliveryFailure::from_producer_error(RDKafkaErrorCode::InvalidRecord, "why");
    assert_eq!(failure.class(), ErrorClass::Rewind);
    assert!(
        failure.to_string().starts_with("the Kafka producer"),
        "{failure}"
    );
}
