//! Findings about the schema registries. Nothing is registered.

use std::sync::Arc;

use crate::config::Common;
use crate::model::{AvroConverter, Finding, SchemaSelection, Severity, TopicName, advice};
use crate::ops::Runbook;
use crate::registry::{RegistryClient, RegistryError};
use crate::router::TransformRecord;

/// The number of topics whose subjects are checked.
const MAX_TOPICS: usize = 20;

/// Checks that each converter's registry can be used, and has the subjects that it must have.
pub(crate) async fn check_registries(config: &Common, routed_topics: &[TopicName]) -> Vec<Finding> {
    let chain = &config.transforms;
    let destination = |topic: &TopicName| {
        let mut record = TransformRecord {
            is_event: true,
            ..TransformRecord::bare(topic.as_str().to_owned())
        };
        chain
            .apply_after_router(&mut record)
            .ok()
            .filter(|is_sent| *is_sent)?;
        chain.destination(record.topic).ok()
    };
    let checks = config.avro().iter().map(|converter| {
        let converter = Arc::clone(converter);
        let topics = routed_topics.iter().filter_map(destination);
        let topics: Vec<TopicName> = topics.take(MAX_TOPICS).collect();
        tokio::task::spawn_blocking(move || check_registry(&converter, &topics))
    });
    let mut findings = Vec::new();
    for check in checks.collect::<Vec<_>>() {
        findings.extend(check.await.unwrap_or_else(|error| {
            let message = format!("Could not check the schema registry: {error}.");
            vec![Finding::wait(message, advice("run the check again"))]
        }));
    }
    findings
}

fn check_registry(converter: &Arc<AvroConverter>, topics: &[TopicName]) -> Vec<Finding> {
    let client = RegistryClient::new(converter);
    if let Err(error) = client.probe() {
        return vec![to_finding(Severity::Wait, converter, &error)];
    }
    let (part, registry) = (converter.part(), &converter.registry);
    let mut message = format!("The {part} converter can read from {registry}.");
    let mut findings = Vec::new();
    match converter.selection {
        SchemaSelection::Register => {
            message.push_str(" Its permission to register schemas was not tested.");
        }
        SchemaSelection::Id(id) => {
            let result = client.require_id(id).err();
            findings.extend(result.map(|error| to_finding(Severity::Wait, converter, &error)));
        }
        _ => {
            // Bytes bypass a delegate, which then needs no subject.
            let severity = match converter.is_delegate {
                true => Severity::Warning,
                false => Severity::Wait,
            };
            let subjects = (topics.iter()).filter_map(|it| converter.subject(it.as_str(), None));
            let errors = subjects.filter_map(|subject| client.require_subject(&subject).err());
            findings.extend(errors.map(|error| to_finding(severity, converter, &error)));
            findings.dedup();
        }
    }
    findings.insert(0, Finding::ok(message));
    findings
}

fn to_finding(severity: Severity, converter: &AvroConverter, error: &RegistryError) -> Finding {
    let message = format!("For {}s, {}.", converter.part(), error.describe());
    Finding::with_fix(severity, message, advice(error.fix())).with_runbook(Runbook::SCHEMA_REGISTRY)
}
