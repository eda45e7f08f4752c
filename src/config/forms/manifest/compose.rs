//! Reads the services of a Docker Compose file that run Debezium Server or a Connect worker.

mod environment;
mod interpolation;
mod launch;
mod service;

use std::path::Path;

use crate::config::environment::file;
use crate::config::forms::container::ContainerDefinition;
use crate::config::forms::document::{CandidateFile, Diagnostic, Document};
use crate::config::forms::yaml::YamlNode;
use crate::config::limits::Expansions;
use crate::config::text::ENCODING_FIX;
use environment::ServiceEnvironment;
use interpolation::Interpolation;
use launch::Launch;
use service::{Project, Service};

/// Reads the services that run a Debezium Server or a Connect worker.
pub(super) fn read(
    root: &YamlNode,
    input: &CandidateFile<'_>,
    expansions: &Expansions,
) -> Result<Document, Diagnostic> {
    let directory = input.path.parent().unwrap_or(Path::new(""));
    let dotenv = read_dotenv(&directory.join(".env"))?;
    let interpolation = &Interpolation::new(input.environment, &dotenv, expansions);
    let mut document = Document {
        form: "a Compose file",
        ..Document::default()
    };
    let mut first_error = None;
    for service in Project::new(interpolation).services(root, input, &mut document.warnings) {
        let (container, error) = read_service(&service, interpolation);
        // Many services can share variables through `extends` or `env_file`.
        interpolation.count(0, service.line)?;
        let mut part = container.into_document();
        // An error in another service does not matter.
        match (part.workers.first_mut(), error) {
            (Some(worker), error) => {
                worker.error = error;
                worker.is_doubtful |= !is_enabled(&service, interpolation);
            }
            (None, Some(error)) if !part.connectors.is_empty() => return Err(error),
            (None, error) => first_error = first_error.or(error).or(service.unread),
        }
        document.add(part);
    }
    if document.has_config() {
        return Ok(document);
    }
    let message = "no service in this Compose file is Debezium Server or a Kafka Connect worker";
    let fix =
        "specify the connector's own file, and pass the worker's properties file with --worker";
    let unread_include = document.warnings.pop();
    let cause = first_error.or(unread_include);
    Err(cause.unwrap_or_else(|| Diagnostic::new(0, message, fix)))
}

/// Returns the variables of the project's `.env` file, or none if it is absent or malformed.
///
/// # Errors
/// Fails if a name or a value has an invalid byte.
fn read_dotenv(path: &Path) -> Result<Vec<file::EnvLine>, Diagnostic> {
    let text = service::read_text(path).unwrap_or_default();
    match file::parse(&text) {
        Err(error @ file::LineError::InvalidByte { line }) => {
            let message = format!("{}, line {line}: {error}", path.display());
            Err(Diagnostic::new(0, message, ENCODING_FIX))
        }
        lines => Ok(lines.unwrap_or_default()),
    }
}

/// Returns a service's container, and the first error in its variables.
fn read_service(
    service: &Service,
    interpolation: &Interpolation<'_>,
) -> (ContainerDefinition, Option<Diagnostic>) {
    let environment = ServiceEnvironment::read(service, interpolation);
    let mut container = ContainerDefinition {
        kind: "service",
        name: service.name.clone(),
        line: service.line,
        variables: environment.variables.into_values().collect(),
        unread: service.unread.clone().or(environment.unread),
        warnings: environment.warnings,
        ..ContainerDefinition::default()
    };
    container.variables.sort_by_key(|variable| variable.line);
    let launch = Launch {
        service,
        interpolation,
    };
    launch.apply(&mut container);
    if service.has_merge_tags {
        let message =
            "the service is merged with !reset or !override, which outboxd does not apply";
        let fix = "pass the output of docker compose config instead";
        container.discard_settings(Diagnostic::new(service.line, message, fix));
    }
    (container, environment.error)
}

/// Returns `false` if `COMPOSE_PROFILES` excludes the service. Without that variable, any profile
/// may have been enabled on the command line.
fn is_enabled(service: &Service, interpolation: &Interpolation<'_>) -> bool {
    let profiles = service.last("profiles").map(|(list, _)| list.items());
    let profiles = profiles.unwrap_or_default();
    let Some(enabled) = interpolation.variable("COMPOSE_PROFILES") else {
        return true;
    };
    let is_listed = |name: &str| name == "*" || profiles.iter().any(|it| it.text() == Some(name));
    profiles.is_empty() || enabled.split(',').map(str::trim).any(is_listed)
}
