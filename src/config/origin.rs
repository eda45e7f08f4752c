//! The location at which a setting was specified.

use std::fmt;
use std::sync::Arc;

use super::environment::Environment;

/// The input that a key was read from. Later layers take precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    /// The Connect worker's properties (`--worker`).
    Worker,
    /// The connector's file.
    Connector,
    /// A `--set key=value` argument, or an equivalent environment variable.
    Set,
}

/// The location of a key, displayed as `claims-outbox.json:7`, `OUTBOXD_HTTP_PORT` or `--set`.
/// Ordered by layer, then by position.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    layer: Layer,
    file: Arc<str>,
    position: usize,
}

/// The origin of a default value.
impl Default for Origin {
    fn default() -> Self {
        Self {
            layer: Layer::Connector,
            file: Arc::from("the default"),
            position: 0,
        }
    }
}

impl Origin {
    /// Creates the origin for a 1-based line in a file. The file name is stored as specified.
    pub(super) fn line(layer: Layer, file: &Arc<str>, line: usize) -> Self {
        Self {
            layer,
            file: Arc::clone(file),
            position: line,
        }
    }

    /// Creates the origin for a whole file, used to report missing keys.
    pub(super) fn file(layer: Layer, file: &Arc<str>) -> Self {
        Self::line(layer, file, 0)
    }

    /// Creates the origin for the `--set` argument with this 1-based index.
    pub(super) fn set(index: usize) -> Self {
        Self {
            layer: Layer::Set,
            file: Arc::from(""),
            position: index,
        }
    }

    /// Creates the origin for an environment variable: the env file and line that define it, or
    /// otherwise its name.
    pub(super) fn variable(name: &str, environment: &Environment) -> Self {
        let (file, position) = environment.location(name);
        Self {
            layer: Layer::Set,
            file,
            position,
        }
    }

    /// Returns the input layer.
    pub fn layer(&self) -> Layer {
        self.layer
    }

    /// Returns whether this is the connector's file, and not a line in it.
    pub(super) fn is_whole_connector(&self) -> bool {
        self.layer == Layer::Connector && self.position == 0
    }

    /// Returns whether this is a `--set` argument, which also overrides environment variables.
    pub(super) fn is_argument(&self) -> bool {
        self.layer == Layer::Set && self.file.is_empty()
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.layer, self.position) {
            (Layer::Set, 1..) if self.file.is_empty() => f.write_str("--set"),
            (_, 0) => f.write_str(&self.file),
            (_, line) => write!(f, "{}:{line}", self.file),
        }
    }
}
