//! Findings about whether the brokers allow exactly-once delivery.

use super::check_namesakes;
use crate::config::Settings;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::relay::delivery::exactly_once::{Guarantee, is_exactly_once_position};
use crate::sink::{TransactionEvidence, TransactionOptions};

/// How `run` would deliver events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outlook {
    NotRequested,
    ExactlyOnce,
    Unknown,
    /// `run` would deliver nothing.
    Refused,
}

/// The result of [`check_exactly_once`].
pub(crate) struct GuaranteeReport {
    pub(crate) outlook: Outlook,
    pub(crate) findings: Vec<Finding>,
}

/// Tests what exactly-once delivery needs, if it is requested. Stores nothing in any topic.
pub(crate) async fn check_exactly_once(
    config: &Settings,
    guarantee: Option<Guarantee>,
) -> GuaranteeReport {
    let (Ok(broker), Some(guarantee)) = (config.sink.transactions(), guarantee) else {
        return GuaranteeReport {
            outlook: Outlook::NotRequested,
            findings: Vec::new(),
        };
    };
    let options = guarantee.options.clone();
    let check = broker.check_transactions(&options, &guarantee.topic, is_exactly_once_position);
    let mut evidence = check.await;
    if let reader @ Some(_) = evidence.position_reader.take() {
        evidence
            .findings
            .extend(check_namesakes(config, guarantee, reader).await);
    }
    build_report(evidence, &options)
}

fn build_report(evidence: TransactionEvidence, options: &TransactionOptions) -> GuaranteeReport {
    let outlook = match (evidence.obstacles.is_empty(), evidence.doubts.is_empty()) {
        (false, _) => Outlook::Refused,
        (true, false) => Outlook::Unknown,
        (true, true) => Outlook::ExactlyOnce,
    };
    let mut findings = evidence.findings;
    findings.extend(evidence.doubts.into_iter().map(|(reason, fix)| {
        let message =
            format!("Cannot tell whether events will be delivered exactly once, because {reason}.");
        Finding {
            may_be_consequence: reason == TransactionEvidence::UNAVAILABLE,
            ..Finding::warning(message, fix)
        }
    }));
    findings.extend(evidence.obstacles.into_iter().map(|(reason, fix)| {
        let message = format!("Events cannot be delivered exactly once, because {reason}.");
        Finding::error(message, fix)
    }));
    if outlook == Outlook::ExactlyOnce {
        let promise = format!(
            "Events will be delivered exactly once, with transactional ID {}, to consumers that set \
             isolation.level=read_committed",
            options.id
        );
        findings.push(match evidence.untested_topic {
            None => Finding::ok(format!("{promise}.")),
            Some(topic) => Finding::unknown(
                format!("{promise}, provided that the client may read and write topic {topic}, which only `run` can test."),
                advice("run outboxd status FILE after the start"),
            ),
        });
    }
    GuaranteeReport { outlook, findings }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::finding::Severity;
    use crate::sink::TransactionSetupError::{Transient, Unsupported};

    #[test]
    fn obstacle_is_an_error_and_a_doubt_is_a_warning() {
        let unsupported = Unsupported("old brokers; upgrade".to_owned());
        let transient = Transient("no coordinator".to_owned());
        for (error, expected) in [
            (None, (Outlook::ExactlyOnce, Severity::Ok)),
            (Some(transient), (Outlook::Unknown, Severity::Warning)),
            (Some(unsupported), (Outlook::Refused, Severity::Error)),
        ] {
            let mut evidence = TransactionEvidence::default();
            error.iter().for_each(|error| evidence.add_error(error));

            let report = build_report(evidence, &TransactionOptions::new("id".to_owned()));

            let severity = report.findings.iter().map(|finding| finding.severity).max();
            assert_eq!((report.outlook, severity.unwrap()), expected);
        }
    }
}
