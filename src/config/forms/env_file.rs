//! Reads env files that configure a Debezium Server or Kafka Connect worker container.

use std::sync::Arc;

use super::container::{ContainerDefinition, ContainerVariable};
use super::document::{CandidateFile, Diagnostic, Document, DocumentValue, RawProperty};
use super::variables;
use crate::config::environment::Environment;
use crate::config::environment::file::{self, EnvLine, LineError};
use crate::config::text::ENCODING_FIX;

/// Reads the input if it is named like an env file or all of its keys look like environment
/// variable names.
pub(super) fn read(input: &CandidateFile<'_>) -> Option<Result<Document, Diagnostic>> {
    let name = input.path.file_name()?.to_string_lossy();
    let has_env_file_name = name.ends_with(".env") || name.starts_with(".env");
    let lines = match file::parse(input.text) {
        Ok(lines) => lines,
        Err(error) => return has_env_file_name.then(|| Err(to_diagnostic(error))),
    };
    let is_variable = |line: &EnvLine| {
        let is_name_char = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
        line.name.chars().all(is_name_char)
    };
    if !(has_env_file_name || lines.iter().all(is_variable) && lines.iter().any(is_config_variable))
    {
        return None;
    }
    let variable = |line: EnvLine| {
        let value = match line.value {
            Some(text) => DocumentValue::Text(text),
            None => DocumentValue::External(input.environment.get(&line.name)?.to_owned()),
        };
        Some(ContainerVariable {
            name: line.name,
            value,
            line: line.number,
            file: None,
        })
    };
    let variables = lines.into_iter().filter_map(variable).collect();
    let document = variables::document(variables);
    Some(match document.has_config() {
        true => Ok(Document {
            form: "an env file",
            ..document
        }),
        false => {
            let message = "none of these variables configures Debezium Server or a Connect worker";
            let fix = "use variable names that start with DEBEZIUM_ or CONNECT_";
            Err(Diagnostic::new(0, message, fix))
        }
    })
}

fn is_config_variable(line: &EnvLine) -> bool {
    variables::is_config_variable(&line.name)
}

pub(super) fn to_diagnostic(error: LineError) -> Diagnostic {
    let fix = match error {
        LineError::InvalidAssignment { .. } => "correct the line, or comment it out with #",
        LineError::UnclosedQuote { .. } => "add the closing quote",
        LineError::InvalidByte { .. } => ENCODING_FIX,
    };
    Diagnostic::new(error.line(), error.to_string(), fix)
}

/// Returns the Connect worker properties set in the process environment, or `None` if there are
/// none. A broker address alone does not count, because it could belong to any application.
pub(super) fn worker_from_env(environment: &Environment) -> Option<Vec<RawProperty>> {
    let variables = process_variables(environment);
    let is_worker_variable = |variable: &ContainerVariable| {
        variable.name.starts_with("CONNECT_")
            || ["KEY_CONVERTER", "VALUE_CONVERTER"].contains(&variable.name.as_str())
    };
    let has_worker_variables = variables.iter().any(is_worker_variable);
    has_worker_variables.then(|| worker_properties(environment))
}

/// Returns the properties that a Connect image would derive from the process environment.
pub(super) fn worker_properties(environment: &Environment) -> Vec<RawProperty> {
    let container = ContainerDefinition::from_variables(process_variables(environment));
    let settings = container.worker_settings(&mut Vec::new());
    settings.into_values().collect()
}

/// Returns the brokers from `BOOTSTRAP_SERVERS`, a variable that many applications use.
pub(super) fn brokers_from_env(environment: &Environment) -> Option<RawProperty> {
    let mut variables = process_variables(environment).into_iter();
    let brokers = variables.find(|variable| variable.name == "BOOTSTRAP_SERVERS")?;
    let is_set = brokers
        .value
        .text()
        .is_some_and(|text| !text.trim().is_empty());
    is_set.then(|| brokers.to_property("bootstrap.servers".to_owned()))
}

fn process_variables(environment: &Environment) -> Vec<ContainerVariable> {
    let variable = |(name, value): (&str, &str)| {
        let (file, line) = environment.location(name);
        ContainerVariable {
            name: name.to_owned(),
            value: DocumentValue::Text(value.to_owned()),
            line,
            file: Some(Arc::clone(&file)),
        }
    };
    environment.iter().map(variable).collect()
}
