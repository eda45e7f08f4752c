//! The check of the logical decoding messages that are sent beside change events.

use super::registry::check_registries;
use crate::config::PostgresSettings;
use crate::model::finding::{Finding, Severity};
use crate::model::{Fix, NameFilter, TopicName, advice};
use crate::relay::event::translation;
use crate::router::{TransformChain, ValueKind};
use crate::sink::CheckScope;

const OPT_OUT: &str = "if no consumer needs them, set message.prefix.exclude.list=.*";

/// Checks that a message could be delivered. `earlier` has the findings about everything else.
///
/// Most databases have no messages, so a failure is only a warning, unless the file lists prefixes
/// or writes messages itself.
pub(crate) async fn check_messages(config: &PostgresSettings, earlier: &[Finding]) -> Vec<Finding> {
    if !config.has_unrouted_messages() || earlier.iter().any(Finding::is_failure) {
        return Vec::new();
    }

    let finding = match check_translation(config) {
        Some(rejection) => Some(rejection),
        None => check_destination(config, earlier).await,
    };
    let finding = finding.map(|finding| {
        if config.expects_messages() || has_heartbeat_messages(config) {
            finding
        } else {
            make_optional(finding)
        }
    });
    Vec::from_iter(finding)
}

fn has_heartbeat_messages(config: &PostgresSettings) -> bool {
    let heartbeat = config.heartbeat.as_ref();
    let action = heartbeat.and_then(|heartbeat| heartbeat.action.as_ref());

    // A list of prefixes may leave them out.
    matches!(config.source.messages, Some(NameFilter::All))
        && action.is_some_and(|sql| sql.to_lowercase().contains("pg_logical_emit_message"))
}

fn check_translation(config: &PostgresSettings) -> Option<Finding> {
    let translator = translation::translator(config, "").ok()?;
    let reason = translator.message_rejection()?;

    let topic = TransformChain::message_topic(&config.topic_prefix);
    Some(Finding::error(
        format!(
            "Logical decoding messages cannot be sent, so the first would be a poison event: {reason}."
        ),
        advice(format!(
            "use converters that accept a structure, and give each transform that needs a column a predicate \
             that excludes topic {topic}"
        )),
    ))
}

/// Returns the most serious finding about the messages' topic, if that is known and is not an event's.
async fn check_destination(config: &PostgresSettings, earlier: &[Finding]) -> Option<Finding> {
    let topic = predict_topic(config)?;
    let topics = [topic.clone()];
    let scope = CheckScope {
        topics: topics.to_vec(),
        ..CheckScope::default()
    };

    let mut findings = config.sink.check(Box::pin(async { scope })).await;
    findings.extend(check_registries(config, &[], &topics).await);
    findings.retain(|finding| finding.what.contains(topic.as_str()) && !earlier.contains(finding));

    let worst = findings
        .into_iter()
        .max_by_key(|finding| finding.severity)?;
    Some(Finding {
        what: format!("For logical decoding messages: {}", worst.what),
        ..worst
    })
}

fn predict_topic(config: &PostgresSettings) -> Option<TopicName> {
    let chain = &config.transforms;
    let source_topic = TransformChain::message_topic(&config.topic_prefix);
    let prediction = chain.predict_any(&source_topic, ValueKind::Message).ok()?;
    chain.destination(prediction.topic()?.to_owned()).ok()
}

/// Turns a failure into a warning, and offers to do without messages.
fn make_optional(finding: Finding) -> Finding {
    match finding.mend {
        Some(Fix::Do(fix)) if finding.severity >= Severity::Warning => {
            Finding::warning(finding.what, advice(format!("{OPT_OUT}; otherwise: {fix}")))
        }
        _ => finding,
    }
}
