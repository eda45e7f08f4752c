//! Reads a Compose service's variables from `env_file` and `environment`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::interpolation::Interpolation;
use super::service::{AVAILABLE_FIX, ComposeFile, Service, read_text};
use crate::config::environment::file;
use crate::config::forms::container::ContainerVariable;
use crate::config::forms::document::{Diagnostic, DocumentValue};
use crate::config::forms::env_file::to_diagnostic;
use crate::config::forms::variables::{self, shapes_records};
use crate::config::forms::yaml::{YamlNode, YamlSchema};
use crate::config::options;

/// The variables of a service, and the problems with them.
#[derive(Default)]
pub(super) struct ServiceEnvironment {
    pub(super) variables: BTreeMap<String, ContainerVariable>,
    /// The reason that variables may be missing.
    pub(super) unread: Option<Diagnostic>,
    /// The first error, with which Compose would reject the file.
    pub(super) error: Option<Diagnostic>,
    pub(super) warnings: Vec<Diagnostic>,
}

/// A variable as it is written.
struct Assignment<'a> {
    name: &'a str,
    /// `None` passes on the variable of the same name.
    text: Option<&'a str>,
    line: usize,
    file: Option<&'a Arc<str>>,
}

impl ServiceEnvironment {
    /// Reads the variables. In any definition, `environment` overrides `env_file`.
    pub(super) fn read(service: &Service, interpolation: &Interpolation<'_>) -> Self {
        let mut result = Self::default();
        for (node, file) in service.all("env_file") {
            if let Err(error) = result.load_env_file(node, file, interpolation) {
                result.error.get_or_insert(error);
            }
        }
        for definition in &service.definitions {
            let Some(environment) = definition.get("environment") else {
                continue;
            };
            let mut set = |name: &str, text: Option<&str>, line| {
                let file = definition.file.name.as_ref();
                let assignment = Assignment {
                    name,
                    text,
                    line,
                    file,
                };
                result.set(&assignment, interpolation);
            };
            for pair in environment.pairs() {
                let text = pair.node.scalar();
                let text = text.and_then(|text| text.read(YamlSchema::Compose));
                set(pair.key.text(), text.as_deref(), pair.line);
            }
            for item in environment.items() {
                let raw = item.text().unwrap_or_default();
                match raw.split_once('=') {
                    Some((name, text)) => set(name, Some(text), item.line),
                    None => set(raw, None, item.line),
                }
            }
        }
        result
    }

    /// Adds a variable, replacing any earlier one with the same name.
    fn set(&mut self, assignment: &Assignment<'_>, interpolation: &Interpolation<'_>) {
        let &Assignment { name, line, .. } = assignment;
        interpolation.take_references();
        let value = match (assignment.text, interpolation.variable(name)) {
            (Some(text), _) => interpolation.value(text, line),
            (None, Some(text)) => Ok(DocumentValue::External(text.to_owned())),
            (None, None) if shapes_records(name) => {
                let message = format!("Compose may pass on the variable {name}, which is not set");
                let fix = format!("set {name} in the environment or in .env");
                self.unread
                    .get_or_insert(Diagnostic::new(line, message, fix));
                return;
            }
            // The variable would be unset in the container too.
            (None, None) => return,
        };
        let value = value.unwrap_or_else(|error| {
            let value = DocumentValue::unknown(&error.message, &error.fix);
            self.error.get_or_insert(error);
            value
        });
        let references = interpolation.take_references();
        let mut names = references.iter();
        let value = match names.find(|it| interpolation.variable(it).is_none()) {
            // Compose substitutes an empty string, but may have been run with the variable.
            Some(unset) if shapes_records(name) => DocumentValue::unknown(
                format!("the value depends on the variable {unset}, which is not set"),
                format!("set {unset} in the environment or in .env, or write $$ for a literal $"),
            ),
            Some(unset) if variables::is_config_variable(name) => {
                let message = format!("{name} uses the variable {unset}, which is not set");
                let fix = format!("set {unset} in the environment or in .env");
                self.warnings.push(Diagnostic::new(line, message, fix));
                value
            }
            _ if references.iter().any(|it| options::is_secret_variable(it)) => value
                .text()
                .map_or(value.clone(), |it| DocumentValue::Secret(it.to_owned())),
            _ => value,
        };
        self.insert(assignment, value);
    }

    fn insert(&mut self, assignment: &Assignment<'_>, value: DocumentValue) {
        let variable = ContainerVariable {
            name: assignment.name.to_owned(),
            value,
            line: assignment.line,
            file: assignment.file.cloned(),
        };
        self.variables.insert(variable.name.clone(), variable);
    }

    fn load_env_file(
        &mut self,
        node: &YamlNode,
        file: &ComposeFile,
        interpolation: &Interpolation<'_>,
    ) -> Result<(), Diagnostic> {
        let Some(raw) = node.get("path").unwrap_or(node).text() else {
            return Ok(());
        };
        let path = file.directory.join(interpolation.text(raw, node.line)?);
        if node.get("required").and_then(YamlNode::text) == Some("false") && !path.exists() {
            return Ok(());
        }
        let text = match read_text(&path) {
            Ok(text) => text,
            Err(message) => {
                let cause = Diagnostic::new(node.line, message, AVAILABLE_FIX);
                self.unread.get_or_insert(cause);
                return Ok(());
            }
        };
        interpolation.count(text.len(), node.line)?;
        let file_name: Arc<str> = path.to_string_lossy().into();
        let lines = file::parse(&text).map_err(|error| {
            let error = to_diagnostic(error);
            let message = format!("{file_name}, line {}: {}", error.line, error.message);
            Diagnostic::new(node.line, message, error.fix)
        })?;
        for line in &lines {
            let assignment = Assignment {
                name: &line.name,
                text: line.value.as_deref(),
                line: line.number,
                file: Some(&file_name),
            };
            match &line.value {
                Some(text) if line.is_literal => {
                    self.insert(&assignment, DocumentValue::Text(text.clone()))
                }
                _ => self.set(&assignment, interpolation),
            }
        }
        Ok(())
    }
}
