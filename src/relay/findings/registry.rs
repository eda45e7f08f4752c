//! Findings about the schema registries. Nothing is registered.

mod fitness;

use std::sync::Arc;

use crate::config::Settings;
use crate::model::finding::{Finding, Severity};
use crate::model::{AvroConverter, Cause, SchemaSelection, TopicName, advice};
use crate::panics::describe_task_error;
use crate::registry::{RegistryClient, RegistryError};
use fitness::EventForm;

/// The number of topics whose subjects are checked.
const MAX_TOPICS: usize = 20;

/// Checks that each converter's registry can be used, and has the schemas that it must have.
pub(crate) async fn check_registries(
    config: &Settings,
    routed_topics: &[TopicName],
    table_topics: &[TopicName],
) -> Vec<Finding> {
    let destination = |topic: &TopicName| config.transforms.after_router(topic.as_str());
    let checks = config.avro.iter().map(|converter| {
        let converter = Arc::clone(converter);
        let topics = routed_topics.iter().filter_map(destination);
        // Beside a router, a selected schema is judged by its events alone.
        let of_tables = table_topics
            .iter()
            .filter(|_| !config.transforms.has_router());
        let topics = topics.chain(of_tables.cloned());
        let topics: Vec<TopicName> = topics.take(MAX_TOPICS).collect();
        let form = EventForm::of(config);
        tokio::task::spawn_blocking(move || {
            let mut findings = check_registry(&converter, &form, &topics);
            findings.extend(form.check_strategy(&converter));
            findings
        })
    });
    let mut findings = Vec::new();
    for check in checks.collect::<Vec<_>>() {
        findings.extend(check.await.unwrap_or_else(|error| {
            let reason = describe_task_error(error);
            let message = format!("Could not check the schema registry: {reason}.");
            vec![Finding::wait(message, advice("run the check again"))]
        }));
    }
    findings
}

fn check_registry(
    converter: &Arc<AvroConverter>,
    form: &EventForm,
    topics: &[TopicName],
) -> Vec<Finding> {
    let client = RegistryClient::new(converter);
    if let Err(error) = client.probe() {
        return vec![to_finding(Severity::Wait, converter, &error)];
    }
    let (part, registry) = (converter.part(), &converter.registry);
    let mut message = format!("The {part} converter can read from {registry}.");
    let mut findings = Vec::new();
    // Bytes bypass a delegate, which then needs no schema.
    let severity = match converter.is_delegate {
        true => Severity::Warning,
        false => Severity::Wait,
    };
    match converter.selection {
        SchemaSelection::Register | SchemaSelection::RegisterFirst => {
            message.push_str(" Its permission to register schemas was not tested.");
        }
        SchemaSelection::Id(id) => findings.extend(match client.require_id(id) {
            Ok(schema) => {
                form.check_schema(converter, (&format!("schema {id}"), &schema), severity)
            }
            Err(error) => Some(to_finding(Severity::Wait, converter, &error)),
        }),
        _ => {
            let subjects = (topics.iter()).filter_map(|it| converter.subject(it.as_str(), None));
            let subjects: Vec<_> = subjects.collect();
            if subjects.is_empty() {
                message.push_str(" Its subjects are not known yet, and were not tested.");
            }
            for subject in subjects {
                findings.extend(match client.require_subject(&subject) {
                    Ok(schema) => schema.and_then(|schema| {
                        let source = format!("the schema of {subject}");
                        form.check_schema(converter, (&source, &schema), severity)
                    }),
                    Err(error) => Some(to_finding(severity, converter, &error)),
                });
            }
            findings.dedup();
        }
    }
    findings.insert(0, Finding::ok(message));
    findings
}

fn to_finding(severity: Severity, converter: &AvroConverter, error: &RegistryError) -> Finding {
    let message = format!("For {}s, {}.", converter.part(), error.describe());
    let cause = match error.to_rejection() {
        Some(_) => Cause::SchemaRejected,
        None => Cause::RegistryUnavailable,
    };
    Finding::with_fix(severity, message, advice(error.fix())).with_cause(cause)
}
