//! A container and its environment variables, as any file format describes them.

use std::sync::Arc;

use super::document::{Diagnostic, RawProperty, Value};

/// An environment variable and the location of its definition.
#[derive(Debug, Clone)]
pub(super) struct ContainerVariable {
    pub(super) name: String,
    pub(super) value: Value,
    pub(super) line: usize,
    /// The source file, if it differs from the file being read.
    pub(super) file: Option<Arc<str>>,
}

/// A container, or the variables in an env file, a script or the process.
#[derive(Default)]
pub(super) struct Container {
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

impl Container {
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

    pub(super) fn set_unread(&mut self, cause: Diagnostic, effect: UnreadEffect) {
        (self.unread, self.unread_effect) = (Some(cause), effect);
    }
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
