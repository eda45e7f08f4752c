//! Findings about whether the brokers allow exactly-once delivery.

use super::check_namesakes;
use crate::config::{PostgresSettings, Settings};
use crate::model::advice;
use crate::model::finding::{Finding, Severity};
use crate::relay::delivery::exactly_once::{Guarantee, is_exactly_once_position};
use crate::relay::gaps::wal::WalStore;
use crate::sink::{TransactionEvidence, TransactionOptions};
use crate::source::postgres::Database;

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

/// Tests what exactly-once delivery needs, if it is requested. Stores nothing in any topic.
///
/// `was_provided` is awaited only if the position cannot be read.
pub(crate) async fn check_exactly_once(
    config: &Settings,
    guarantee: Option<Guarantee>,
    was_provided: impl Future<Output = bool>,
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
    if evidence.is_position_hidden {
        evidence.has_own_position = was_provided.await;
    }
    build_report(evidence, &options)
}

/// Returns whether the stored state records exactly-once delivery. Other findings report its errors.
pub(crate) async fn has_delivered_exactly_once(config: &PostgresSettings) -> bool {
    let Ok(database) = Database::connect(&config.source).await else {
        return false;
    };
    let state = WalStore::for_command(config).read(&database).await;
    state.is_ok_and(|state| state.stored.gaps.exactly_once)
}

/// Decides as `run` does: it falls back only if it may, and has stored no position.
fn build_report(evidence: TransactionEvidence, options: &TransactionOptions) -> GuaranteeReport {
    let option = TransactionOptions::FALLBACK;
    let (outlook, severity, consequence) = match (options.may_fall_back, evidence.has_own_position)
    {
        (true, false) => (
            Outlook::AtLeastOnce,
            Severity::Warning,
            "Events will be delivered at least once, not exactly once".to_owned(),
        ),
        (true, true) => (
            Outlook::Refused,
            Severity::Error,
            "This connector has delivered exactly once and does not fall back, but cannot continue"
                .to_owned(),
        ),
        (false, _) => (
            Outlook::Refused,
            Severity::Error,
            format!("{option} is none, but events could only be delivered at least once"),
        ),
    };
    let outlook = match (evidence.obstacles.is_empty(), evidence.doubts.is_empty()) {
        (false, _) => outlook,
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
        Finding::with_fix(severity, format!("{consequence}, because {reason}."), fix)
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
    use crate::sink::TransactionSetupError::{Transient, Unsupported};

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
            let mut evidence = TransactionEvidence {
                has_own_position,
                ..TransactionEvidence::default()
            };
            errors.iter().for_each(|error| evidence.add_error(error));
            let report = build_report(
                evidence,
                &TransactionOptions {
                    may_fall_back,
                    ..TransactionOptions::new("id".to_owned())
                },
            );
            let severity = report.findings.iter().map(|it| it.severity).max();
            assert_eq!((report.outlook, severity.unwrap()), expected);
        }
    }
}
