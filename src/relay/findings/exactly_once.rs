//! Findings about whether the brokers allow exactly-once delivery.
//!
//! Nothing here may use the connector's transactional ID, which would fence a running instance.

use std::time::Duration;

use super::check_namesakes;
use crate::config::{PostgresSettings, RelayMode};
use crate::model::{Finding, Fix, Severity, advice};
use crate::relay::delivery::exactly_once::{Guarantee, is_own_position};
use crate::relay::log::gaps::Stored;
use crate::sink::TransactionSetupError::{Denied, Transient, Unsupported};
use crate::sink::{
    self, Compaction, KafkaOptions, PositionTopic, SinkOptions, StoredValue, TopicReader,
    TransactionOptions, TransactionSetupError,
};
use crate::source::postgres::{Database, SourceError};

const BROKER_TIMEOUT: Duration = Duration::from_secs(10);
/// The suffix of the transactional ID that is tried. A connector's own ID ends in a number.
const PROBE_SUFFIX: &str = "-check";

/// How `run` would deliver events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outlook {
    NotRequested,
    ExactlyOnce,
    Unknown,
    AtLeastOnce,
    /// `run` would neither deliver exactly once nor fall back.
    Refused,
}

/// The result of [`check_exactly_once`].
pub(crate) struct GuaranteeReport {
    pub(crate) outlook: Outlook,
    pub(crate) findings: Vec<Finding>,
}

/// What the probes have shown. Each text is a clause.
#[derive(Default)]
struct Evidence {
    /// The reasons why exactly-once delivery is unavailable.
    obstacles: Vec<(String, Fix)>,
    /// The reasons why it may be.
    doubts: Vec<(String, Fix)>,
    has_own_position: bool,
    is_topic_readable: bool,
    /// Whether the client may not read the position.
    is_position_hidden: bool,
    /// The topic on which a permission could not be tested.
    untested_topic: Option<String>,
    findings: Vec<Finding>,
}

/// Tests what exactly-once delivery needs, if it is requested. Stores nothing in any topic.
pub(crate) async fn check_exactly_once(mode: RelayMode<'_>) -> GuaranteeReport {
    let (SinkOptions::Kafka(kafka), Some(Guarantee { options, topic, .. })) =
        (&mode.common().sink, Guarantee::requested(mode))
    else {
        return GuaranteeReport {
            outlook: Outlook::NotRequested,
            findings: Vec::new(),
        };
    };
    let mut evidence = Evidence::default();
    match TopicReader::open(kafka, BROKER_TIMEOUT).await {
        Ok(reader) => {
            evidence.probe_transactions(kafka, &options).await;
            evidence.probe_topic(kafka, &reader, &topic).await;
            if evidence.is_topic_readable {
                evidence.findings.extend(check_namesakes(mode).await);
            }
        }
        Err(_) => {
            let fix = advice("check again once the brokers respond");
            evidence
                .doubts
                .push(("Kafka is unavailable".to_owned(), fix));
        }
    }
    if let RelayMode::Log(config) = mode
        && evidence.is_position_hidden
    {
        evidence.has_own_position = was_provided(config).await.unwrap_or_default();
    }
    evidence.into_report(&options)
}

/// Returns whether the database remembers exactly-once delivery. Other findings report its errors.
async fn was_provided(config: &PostgresSettings) -> Result<bool, SourceError> {
    let database = Database::connect(&config.source).await?;
    let publication = database.stream_facts(&config.source).await?.publication;
    let comment = publication.and_then(|publication| publication.comment);
    let stored = Stored::parse(comment.as_deref(), &config.source.slot);
    Ok(stored.gaps.exactly_once)
}

impl Evidence {
    async fn probe_transactions(&mut self, kafka: &KafkaOptions, options: &TransactionOptions) {
        let probe = TransactionOptions {
            id: format!("{}{PROBE_SUFFIX}", options.id),
            ..options.clone()
        };
        match sink::probe_transactions(kafka, &probe).await {
            Ok(()) => {}
            Err(Denied(_)) => {
                let reason = format!(
                    "the Kafka client is not authorised to use transactional ID {}, which is tested in place of {} \
                     so as not to interrupt a running instance; without the permission for the latter, events \
                     are not delivered exactly once",
                    probe.id, options.id
                );
                let ids = [&options.id, &probe.id];
                let command = kafka.grant_command(&["Write"], "transactional-id", &ids);
                self.doubts.push((reason, advice(command)));
            }
            Err(error) => self.add_error(&error),
        }
    }

    async fn probe_topic(
        &mut self,
        kafka: &KafkaOptions,
        reader: &TopicReader,
        topic: &PositionTopic,
    ) {
        let name = &topic.name;
        let (denied, may_be_missing) = match topic.read(kafka).await {
            Ok(Some(stored)) => return self.probe_existing(kafka, reader, topic, &stored).await,
            Ok(None) => match topic.validate_creation(kafka).await {
                Ok(()) => {
                    self.untested_topic = Some(name.clone());
                    let message = format!("Topic {name} will be created to store the position.");
                    return self.findings.push(Finding::ok(message));
                }
                Err(Denied(_)) => ("create the missing", true),
                Err(error) => return self.add_error(&error),
            },
            // Without any permission, the client cannot tell whether the topic exists.
            Err(Denied(_)) => {
                self.is_position_hidden = true;
                let cluster = sink::inspect_kafka(kafka, BROKER_TIMEOUT).await;
                (
                    "read",
                    !cluster.is_ok_and(|it| it.topics.contains_key(name)),
                )
            }
            Err(error) => return self.add_error(&error),
        };
        self.add_denial(kafka, name, denied, may_be_missing);
    }

    async fn probe_existing(
        &mut self,
        kafka: &KafkaOptions,
        reader: &TopicReader,
        topic: &PositionTopic,
        stored: &StoredValue,
    ) {
        let name = &topic.name;
        self.is_topic_readable = true;
        self.has_own_position = stored.value.as_deref().is_some_and(is_own_position);
        self.findings.push(Finding::ok(match &stored.value {
            Some(_) if self.has_own_position => format!("Topic {name} has outboxd's position."),
            Some(_) => format!("Topic {name} has Debezium's offset, from which outboxd resumes."),
            None => format!("Topic {name} has no position for this connector yet."),
        }));
        let compaction = reader
            .compaction(std::slice::from_ref(name))
            .await
            .remove(name);
        if !matches!(compaction, Some(Compaction::Enabled { .. })) {
            self.untested_topic = Some(name.clone());
        }
        match compaction {
            Some(Compaction::Enabled { .. }) => match topic.probe_write(kafka, stored.partition).await {
                Ok(()) => {}
                Err(Denied(_)) => self.add_denial(kafka, name, "write to", false),
                Err(error) => self.add_error(&error),
            },
            Some(Compaction::Disabled) => self.findings.push(Finding::warning(
                format!(
                    "Topic {name} is not compacted, so it grows with every transaction, and its retention can \
                     delete the position, which causes duplicates."
                ),
                advice("set the topic's cleanup.policy to compact"),
            )),
            Some(Compaction::Withheld) | None => self.findings.push(Finding::warning(
                format!("Cannot tell whether topic {name} is compacted."),
                match kafka.tokens {
                    Some(_) => advice("make sure that the topic's cleanup.policy is compact"),
                    None => grant_topic(kafka, name, false),
                },
            )),
        }
    }

    fn add_denial(
        &mut self,
        kafka: &KafkaOptions,
        topic: &str,
        action: &str,
        may_be_missing: bool,
    ) {
        let reason = format!(
            "the Kafka client is not authorised to {action} topic {topic}, which stores the position"
        );
        self.obstacles
            .push((reason, grant_topic(kafka, topic, may_be_missing)));
    }

    fn add_error(&mut self, error: &TransactionSetupError) {
        let text = error.to_string();
        let (reason, fix) = text.rsplit_once("; ").unwrap_or((&text, "check again"));
        let entry = (reason.to_owned(), advice(fix));
        match error {
            Denied(_) | Unsupported(_) => self.obstacles.push(entry),
            Transient(_) => self.doubts.push(entry),
        }
    }

    /// Decides as `run` does: it falls back only if it may, and has stored no position.
    fn into_report(self, options: &TransactionOptions) -> GuaranteeReport {
        let option = TransactionOptions::FALLBACK;
        let (outlook, severity, consequence) = match (options.may_fall_back, self.has_own_position) {
            (true, false) => (
                Outlook::AtLeastOnce,
                Severity::Warning,
                "Events will be delivered at least once, not exactly once".to_owned(),
            ),
            (true, true) => (
                Outlook::Refused,
                Severity::Error,
                "This connector has delivered exactly once and does not fall back, but cannot continue".to_owned(),
            ),
            (false, _) => (
                Outlook::Refused,
                Severity::Error,
                format!("{option} is none, but events could only be delivered at least once"),
            ),
        };
        let outlook = match (self.obstacles.is_empty(), self.doubts.is_empty()) {
            (false, _) => outlook,
            (true, false) => Outlook::Unknown,
            (true, true) => Outlook::ExactlyOnce,
        };
        let mut findings = self.findings;
        findings.extend(self.doubts.into_iter().map(|(reason, fix)| {
            let message = format!(
                "Cannot tell whether events will be delivered exactly once, because {reason}."
            );
            Finding::warning(message, fix)
        }));
        findings.extend(self.obstacles.into_iter().map(|(reason, fix)| {
            Finding::with_fix(severity, format!("{consequence}, because {reason}."), fix)
        }));
        if outlook == Outlook::ExactlyOnce {
            let proviso = self.untested_topic.map_or_else(String::new, |topic| {
                format!(", provided that the client may read and write topic {topic}, which only `run` can test")
            });
            findings.push(Finding::ok(format!(
                "Events will be delivered exactly once, with transactional ID {}, to consumers that set \
                 isolation.level=read_committed{proviso}.",
                options.id
            )));
        }
        GuaranteeReport { outlook, findings }
    }
}

fn grant_topic(kafka: &KafkaOptions, topic: &str, may_be_missing: bool) -> Fix {
    let mut operations = vec!["Read", "Write", "DescribeConfigs"];
    operations.extend(may_be_missing.then_some("Create"));
    advice(kafka.grant_command(&operations, "topic", &[topic]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_permitted_fallback_is_a_mere_warning() {
        use Severity::{Error, Ok, Warning};
        let unsupported = || vec![Unsupported("old brokers; upgrade".to_owned())];
        let transient = || vec![Transient("no coordinator".to_owned())];
        for (errors, may_fall_back, has_own_position, expected) in [
            (Vec::new(), false, true, (Outlook::ExactlyOnce, Ok)),
            (transient(), false, true, (Outlook::Unknown, Warning)),
            (unsupported(), true, false, (Outlook::AtLeastOnce, Warning)),
            (unsupported(), true, true, (Outlook::Refused, Error)),
            (unsupported(), false, false, (Outlook::Refused, Error)),
        ] {
            let mut evidence = Evidence {
                has_own_position,
                ..Evidence::default()
            };
            errors.iter().for_each(|error| evidence.add_error(error));
            let report = evidence.into_report(&TransactionOptions {
                id: "id".to_owned(),
                timeout: TransactionOptions::DEFAULT_TIMEOUT,
                may_fall_back,
            });
            let severity = report.findings.iter().map(|it| it.severity).max();
            assert_eq!((report.outlook, severity.unwrap()), expected);
        }
    }
}
