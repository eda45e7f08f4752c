//! A container and its environment variables, as any file format describes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::document::{Diagnostic, DocumentValue, RawProperty};

/// The prefix of the properties that describe Debezium's container instead of setting an option.
/// They travel with its settings until the inputs are merged.
pub(in crate::config) const FACT_PREFIX: &str = "outboxd.container.";

/// An environment variable and the location of its definition.
#[derive(Debug, Clone)]
pub(super) struct ContainerVariable {
    pub(super) name: String,
    pub(super) value: DocumentValue,
    pub(super) line: usize,
    /// The source file, if it differs from the file being read.
    pub(super) file: Option<Arc<str>>,
}

/// A container, or the variables in an env file, a script or the process.
#[derive(Default)]
pub(super) struct ContainerDefinition {
    /// What the file calls it, such as "service". Empty if there are only variables.
    pub(super) kind: &'static str,
    pub(super) name: String,
    pub(super) line: usize,
    /// The image, or the image that it is built from.
    pub(super) image: Option<String>,
    pub(super) variables: Vec<ContainerVariable>,
    /// The properties of a mounted configuration file, which the variables override.
    pub(super) mounted: Vec<RawProperty>,
    /// Whether the command starts Kafka Connect.
    pub(super) runs_connect: bool,
    /// Whether the image's entry point is bypassed, so that its defaults do not apply.
    pub(super) is_file_only: bool,
    /// The reason that the container may have settings that cannot be read.
    pub(super) unread: Option<Diagnostic>,
    pub(super) unread_effect: UnreadEffect,
    pub(super) warnings: Vec<Diagnostic>,
}

/// What the settings that cannot be read do to those that can.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnreadEffect {
    /// They may add to them, so the defaults are assumed.
    #[default]
    MayAdd,
    /// They may replace them, so those that can be read are assumed too.
    MayReplace,
    /// They are known to configure the converters, so nothing is assumed.
    SetsConverters,
}

impl ContainerDefinition {
    pub(super) fn from_variables(variables: Vec<ContainerVariable>) -> Self {
        Self {
            variables,
            ..Self::default()
        }
    }

    pub(super) fn find(&self, name: &str) -> Option<&ContainerVariable> {
        self.variables.iter().rfind(|it| it.name == name)
    }

    pub(super) fn defines(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    /// Returns the image, and the variables that select the libraries of Debezium's process.
    pub(super) fn facts(&self) -> Vec<RawProperty> {
        let is_fact = |name: &str| {
            let prefixes = ["ENABLE_", "OTEL_", "APICURIO_REGISTRY", "JAVA_"];
            prefixes.iter().any(|it| name.starts_with(it)) || name.ends_with("_OPTS")
        };
        let variables = self.variables.iter().filter(|it| is_fact(&it.name));
        let variables = variables.filter_map(|it| Some((it.name.as_str(), it.value.text()?)));
        let image = self.image.as_deref().map(|image| ("image", image));
        let facts = BTreeMap::from_iter(variables.chain(image)).into_iter();
        Vec::from_iter(facts.map(|(name, text)| fact(name, text, self.line)))
    }

    pub(super) fn set_unread(&mut self, cause: Diagnostic, effect: UnreadEffect) {
        (self.unread, self.unread_effect) = (Some(cause), effect);
    }
}

pub(super) fn fact(name: &str, text: &str, line: usize) -> RawProperty {
    RawProperty::text(format!("{FACT_PREFIX}{name}"), text, line)
}

impl ContainerVariable {
    pub(super) fn to_property(&self, key: String) -> RawProperty {
        RawProperty {
            key,
            value: self.value.clone(),
            line: self.line,
            file: self.file.clone(),
        }
    }
}
