//! The errors with which a simulated broker answers, classified like a real one's.

use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use crate::sink::DeliveryFailure;

#[derive(Debug, Clone, Copy)]
pub(crate) enum SampleError {
    TooLarge,
    UnknownTopic,
    NotEnoughReplicas,
    Fenced,
    InvalidTransactionState,
}

impl SampleError {
    pub(crate) fn to_failure(self, topic: &str) -> DeliveryFailure {
        let code = match self {
            Self::TooLarge => RDKafkaErrorCode::MessageSizeTooLarge,
            Self::UnknownTopic => RDKafkaErrorCode::UnknownTopicOrPartition,
            Self::NotEnoughReplicas => RDKafkaErrorCode::NotEnoughReplicas,
            Self::Fenced => RDKafkaErrorCode::ProducerFenced,
            Self::InvalidTransactionState => RDKafkaErrorCode::InvalidTransactionalState,
        };
        DeliveryFailure::from_record_error(&KafkaError::MessageProduction(code), topic)
    }
}
