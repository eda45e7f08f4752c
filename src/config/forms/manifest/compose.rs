//! Reads the container environment variables in a Docker Compose file.

use std::path::Path;
use std::sync::Arc;

use crate::config::environment::file::{self, EnvLine};
use crate::config::forms::document::{Diagnostic, Document, Input, Value};
use crate::config::forms::env_file::to_diagnostic;
use crate::config::forms::variables::{self, ContainerVariable};
use crate::config::forms::yaml::{Node, YamlSchema};

mod interpolation;

use interpolation::Interpolation;

/// Reads the services that run a Debezium Server or a Connect worker.
pub(super) fn read(root: &Node, input: &Input<'_>) -> Result<Document, Diagnostic> {
    let directory = input.path.parent().unwrap_or(Path::new(""));
    let dotenv = std::fs::read_to_string(directory.join(".env")).unwrap_or_default();
    let dotenv = file::parse(&dotenv).unwrap_or_default();
    let compose = Compose {
        directory,
        interpolation: Interpolation::new(input.environment, &dotenv),
    };
    let mut document = Document {
        form: "a Compose file",
        ..Document::default()
    };
    for service in root.get("services").map(Node::pairs).unwrap_or_default() {
        let mut warnings = Vec::new();
        let variables = compose.environment(&service.node, &mut warnings)?;
        let image = service.node.get("image").and_then(Node::text);
        let mut service_document = variables::document(variables, image);
        if service_document.has_config() {
            service_document.warnings.extend(warnings);
        }
        document.add(service_document);
    }
    Ok(document)
}

struct Compose<'a> {
    directory: &'a Path,
    interpolation: Interpolation<'a>,
}

impl Compose<'_> {
    /// Returns a service's variables, with `environment` overriding `env_file`. Adds a warning to
    /// `warnings` for each env file that cannot be read.
    fn environment(
        &self,
        service: &Node,
        warnings: &mut Vec<Diagnostic>,
    ) -> Result<Vec<ContainerVariable>, Diagnostic> {
        let mut variables = Vec::new();
        if let Some(files) = service.get("env_file") {
            let files = match files.items() {
                [] => std::slice::from_ref(files),
                files => files,
            };
            for file in files {
                warnings.extend(self.load_env_file(file, &mut variables)?);
            }
        }
        let environment = service.get("environment");
        for pair in environment.map(Node::pairs).unwrap_or_default() {
            let value = pair
                .node
                .scalar()
                .and_then(|text| text.read(YamlSchema::Compose));
            self.set_variable(pair.key.text(), value.as_deref(), pair.line, &mut variables)?;
        }
        for item in environment.map(Node::items).unwrap_or_default() {
            let raw = item.scalar().map(|text| text.text()).unwrap_or_default();
            let (name, value) = match raw.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (raw, None),
            };
            self.set_variable(name, value, item.line, &mut variables)?;
        }
        Ok(variables)
    }

    /// Adds a variable, replacing any earlier one with the same name.
    fn set_variable(
        &self,
        name: &str,
        value: Option<&str>,
        line: usize,
        variables: &mut Vec<ContainerVariable>,
    ) -> Result<(), Diagnostic> {
        let value = match value {
            Some(text) => self.interpolation.value(text, line)?,
            None => match self.interpolation.variable(name) {
                Some(text) => Value::External(text.to_owned()),
                // The variable would be unset in the container too.
                None => return Ok(()),
            },
        };
        variables.retain(|variable| variable.name != name);
        variables.push(ContainerVariable {
            name: name.to_owned(),
            value,
            line,
            file: None,
        });
        Ok(())
    }

    /// Adds the variables from an env file. Returns a warning if the file cannot be read.
    fn load_env_file(
        &self,
        node: &Node,
        variables: &mut Vec<ContainerVariable>,
    ) -> Result<Option<Diagnostic>, Diagnostic> {
        let Some(raw) = node.get("path").unwrap_or(node).text() else {
            return Ok(None);
        };
        let name = self.interpolation.text(raw, node.line)?;
        let path = self.directory.join(name);
        let is_required = node.get("required").and_then(Node::text) != Some("false");
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if !is_required && error.kind() == std::io::ErrorKind::NotFound => {
                return Ok(None);
            }
            Err(error) => {
                let message = format!(
                    "could not read env_file {}: {}",
                    path.display(),
                    error.kind()
                );
                return Ok(Some(Diagnostic::new(
                    node.line,
                    message,
                    "make the file available at that path",
                )));
            }
        };
        let file_name: Arc<str> = path.to_string_lossy().into();
        let lines = file::parse(&text).map_err(|error| {
            let Diagnostic {
                line, message, fix, ..
            } = to_diagnostic(error);
            Diagnostic::new(
                node.line,
                format!("{file_name}, line {line}: {message}"),
                fix,
            )
        })?;
        for EnvLine {
            name,
            value,
            number,
            is_literal,
        } in lines
        {
            let value = match value {
                Some(text) if is_literal => Value::Text(text),
                Some(text) => self.interpolation.value(&text, node.line)?,
                None => match self.interpolation.variable(&name) {
                    Some(text) => Value::External(text.to_owned()),
                    None => continue,
                },
            };
            variables.retain(|variable| variable.name != name);
            variables.push(ContainerVariable {
                name,
                value,
                line: number,
                file: Some(Arc::clone(&file_name)),
            });
        }
        Ok(None)
    }
}
