//! The creation of a topic with given settings, by the first login that may do so.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rdkafka::error::RDKafkaErrorCode;

use super::access::KafkaClientSettings;
use super::admin::{self, AdminError};
use super::creation::TopicSettings;
use super::remedies::grant_command;
use crate::sink::BrokerError;

#[derive(Debug, thiserror::Error)]
pub(super) enum CreationError {
    #[error(transparent)]
    Unanswered(#[from] BrokerError),
    #[error("{login} lacks the permission Create")]
    Denied { login: &'static str, grant: String },
    #[error(transparent)]
    Refused(AdminError),
}

impl CreationError {
    /// Returns what to do about a topic that `topic.creation.*` describes.
    pub(super) fn fix(&self) -> String {
        let fix = match self {
            Self::Unanswered(_) => "check the brokers and the login",
            Self::Denied { grant, .. } => return format!("create the topic, or run: {grant}"),
            Self::Refused(error) if error.code == RDKafkaErrorCode::UnsupportedFeature => {
                "replace -1 with a number in topic.creation.*, as brokers before Kafka 2.4 require"
            }
            Self::Refused(_) => "correct topic.creation.* and restart the connector",
        };
        format!("create the topic, or {fix}")
    }

    /// Returns whether a later attempt with the same settings would be refused as well.
    pub(super) fn is_lasting(&self) -> bool {
        use RDKafkaErrorCode::*;
        let codes = [
            PolicyViolation,
            InvalidConfig,
            InvalidTopic,
            InvalidRequest,
            UnsupportedVersion,
        ];
        matches!(self, Self::Refused(error) if codes.contains(&error.code))
    }
}

pub(super) struct NewTopic<'t> {
    pub(super) name: &'t str,
    pub(super) settings: &'t TopicSettings,
    /// Whether the brokers only test the creation.
    pub(super) is_dry_run: bool,
}

impl NewTopic<'_> {
    /// Creates the topic with the login of `admin.*`, as Kafka Connect does, or else with the
    /// producer's. Returns `false` if it exists already. Blocks.
    pub(super) fn create(
        &self,
        producer: &KafkaClientSettings,
        timeout: Duration,
        is_cancelled: &AtomicBool,
    ) -> Result<bool, CreationError> {
        let attempt = |client: &KafkaClientSettings, login| {
            self.create_as(client, login, timeout, is_cancelled)
        };
        let as_producer = || {
            // During a rotation, either the files or the brokers have the new credentials first.
            let current = producer.reload();
            match attempt(&current, "the Kafka client") {
                Err(CreationError::Unanswered(_)) if current != *producer => {
                    attempt(producer, "the Kafka client")
                }
                outcome => outcome,
            }
        };

        let Some(admin) = producer.load_admin() else {
            return as_producer();
        };
        let admin_error = match attempt(&admin, "the login of admin.*") {
            Err(CreationError::Unanswered(mut error)) => {
                error.reasons.insert_str(0, "with the login of admin.*: ");
                error.into()
            }
            Err(error @ CreationError::Denied { .. }) => error,
            outcome => return outcome,
        };
        as_producer().map_err(|error| match error {
            CreationError::Denied { .. } => admin_error,
            error => error,
        })
    }

    fn create_as(
        &self,
        client: &KafkaClientSettings,
        login: &'static str,
        timeout: Duration,
        is_cancelled: &AtomicBool,
    ) -> Result<bool, CreationError> {
        use RDKafkaErrorCode::*;
        if is_cancelled.load(Ordering::Relaxed) {
            return Err(BrokerError::unavailable("the request was cancelled").into());
        }

        let topic = (self.name, self.settings);
        let refusal = admin::create_topic(client, topic, self.is_dry_run, timeout, is_cancelled)?;
        let Some(refusal) = refusal else {
            return Ok(true);
        };

        match refusal.code {
            TopicAlreadyExists => Ok(false),
            TopicAuthorizationFailed | ClusterAuthorizationFailed => {
                let grant = grant_command(&client.config, &["Create"], "topic", &[self.name]);
                Err(CreationError::Denied { login, grant })
            }
            NotController | RequestTimedOut | ThrottlingQuotaExceeded => {
                Err(BrokerError::unavailable(refusal).into())
            }
            _ => Err(CreationError::Refused(refusal)),
        }
    }
}
