//! Input and output types shared by all format readers.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use crate::config::dialect::Notation;
use crate::config::environment::Environment;
use crate::config::limits::Limit;
use crate::config::text::{ENCODING_FIX, INVALID_UTF8};

/// The text of a candidate configuration file.
pub(super) struct CandidateFile<'a> {
    pub(super) text: &'a str,
    /// The file path. It is only a hint, because files can be saved under any name.
    pub(super) path: &'a Path,
    /// The environment, for formats that expand variables.
    pub(super) environment: &'a Environment,
}

impl<'a> CandidateFile<'a> {
    /// Returns the text after any leading blank lines and `/* */`, `//`, `#` or `--` comments.
    pub(super) fn skip_leading_comments(&self) -> &'a str {
        let mut rest = self.text.trim_start();
        loop {
            let end = if rest.starts_with("/*") {
                rest.find("*/").map(|at| at + 2)
            } else if ["//", "#", "--"]
                .iter()
                .any(|prefix| rest.starts_with(prefix))
            {
                rest.find('\n')
            } else {
                return rest;
            };
            rest = rest.get(end.unwrap_or(rest.len())..).unwrap_or_default();
            rest = rest.trim_start();
        }
    }
}

/// A format reader. Returns `None` if the input is in a different format.
pub(super) type FormatReader = fn(&CandidateFile<'_>) -> Option<Result<Document, Diagnostic>>;

/// Parses a file that is embedded in another, and may be in any format.
pub(super) type EmbeddedReader = fn(&CandidateFile<'_>) -> Result<Document, Diagnostic>;

/// A parsed configuration file.
#[derive(Debug, Default)]
pub(super) struct Document {
    /// A human-readable description of the format, such as "connector JSON".
    pub(super) form: &'static str,
    pub(super) notation: Notation,
    /// The properties of each connector, including duplicates.
    pub(super) connectors: Vec<Vec<RawProperty>>,
    /// The names of the containers that run connectors, by index in `connectors`.
    pub(super) container_names: BTreeMap<usize, String>,
    /// The Connect worker properties that belong to no container, if the file has any.
    pub(super) worker: Option<Vec<RawProperty>>,
    /// The services, containers or resources that may be the Connect worker.
    pub(super) workers: Vec<WorkerCandidate>,
    /// Warnings about content that has no effect.
    pub(super) warnings: Vec<Diagnostic>,
}

/// A worker's properties by key.
pub(super) type Settings = BTreeMap<String, RawProperty>;

/// A service, container or resource that may be the Connect worker.
#[derive(Debug, Default)]
pub(super) struct WorkerCandidate {
    /// What the file calls it, such as "service".
    pub(super) kind: &'static str,
    /// The name that selects it, as in `compose.yml#connect`.
    pub(super) name: String,
    pub(super) line: usize,
    /// Whether it may be something else, such as an application, or may not be running.
    pub(super) is_doubtful: bool,
    pub(super) settings: Settings,
    /// Warnings that apply only if this worker is selected.
    pub(super) warnings: Vec<Diagnostic>,
    /// An error that applies only if this worker is selected.
    pub(super) error: Option<Diagnostic>,
}

impl WorkerCandidate {
    pub(super) fn describe(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }
}

/// A key-value pair and its location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RawProperty {
    pub(super) key: String,
    pub(super) value: DocumentValue,
    /// The 1-based line number.
    pub(super) line: usize,
    /// The source file, if it differs from the file being read.
    pub(super) file: Option<Arc<str>>,
}

/// The value of a property.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum DocumentValue {
    /// The contents of a string, or the literal text of a number or boolean.
    Text(String),
    /// Text that includes an environment variable. Messages never quote it.
    External(String),
    /// Text that includes a variable whose name suggests a secret. It is never displayed.
    Secret(String),
    /// A null value, which is equivalent to omitting the key, as in Kafka Connect.
    Null,
    /// An object or a list. Neither is a valid configuration value.
    Nested,
    /// A value that only another program can evaluate.
    Unknown { message: String, fix: String },
    /// A value that cannot be verified, and that nothing in the file contradicts.
    Assumed {
        /// `None` if the option is assumed not to be set.
        value: Option<Box<DocumentValue>>,
        message: String,
        fix: String,
    },
}

/// An error or warning about a line. It never quotes a value, because values may be secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Diagnostic {
    pub(super) line: usize,
    /// The affected key, or an empty string if the diagnostic does not concern a key.
    pub(super) key: String,
    pub(super) message: String,
    pub(super) fix: String,
}

impl RawProperty {
    pub(super) fn text(key: impl Into<String>, text: impl Into<String>, line: usize) -> Self {
        Self {
            key: key.into(),
            value: DocumentValue::Text(text.into()),
            line,
            file: None,
        }
    }
}

impl Document {
    /// Returns whether the document contains a connector or a worker.
    pub(super) fn has_config(&self) -> bool {
        self.worker.is_some() || !self.workers.is_empty() || !self.connectors.is_empty()
    }

    /// Merges in another part of the same file. The first part with a connector determines `form`
    /// and `notation`.
    pub(super) fn add(&mut self, part: Self) {
        let adds_config = self.connectors.is_empty() && part.has_config();
        if adds_config
            && !part.form.is_empty()
            && (self.form.is_empty() || !part.connectors.is_empty())
        {
            self.form = part.form;
        }
        if self.connectors.is_empty() {
            self.notation = part.notation;
        }
        for (index, name) in part.container_names {
            self.container_names
                .insert(self.connectors.len() + index, name);
        }
        self.connectors.extend(part.connectors);
        self.workers.extend(part.workers);
        if let Some(worker) = part.worker {
            self.worker.get_or_insert_default().extend(worker);
        }
        self.warnings.extend(part.warnings);
    }

    /// Applies a mapping to every line number.
    pub(super) fn renumber(&mut self, map_line: impl Fn(usize) -> usize) {
        let properties = self.connectors.iter_mut().chain(&mut self.worker).flatten();
        let workers = self.workers.iter_mut();
        let properties = properties.chain(workers.flat_map(|it| it.settings.values_mut()));
        let properties = properties.filter(|property| property.file.is_none());
        let lines = properties.map(|property| &mut property.line);
        for line in lines.chain(self.warnings.iter_mut().map(|warning| &mut warning.line)) {
            *line = map_line(*line);
        }
    }
}

impl Diagnostic {
    /// Creates a diagnostic for a whole line.
    pub(super) fn new(line: usize, message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            line,
            key: String::new(),
            message: message.into(),
            fix: fix.into(),
        }
    }

    /// Creates the warning for a line that pauses or stops the connector. A file is often exported
    /// in that state, which the connector must have while outboxd reads from its slot.
    pub(super) fn suspension(line: usize) -> Self {
        let message =
            "this line pauses or stops the connector in Kafka Connect but has no effect on outboxd";
        let fix = "stop the outboxd process, or pause delivery with PUT /connectors/NAME/pause";
        Self::new(line, message, fix)
    }

    pub(super) fn code_fence(line: usize) -> Self {
        let message = "this line is a Markdown code fence";
        Self::new(line, message, "keep only the text inside the fence")
    }

    pub(super) fn invalid_byte(line: usize) -> Self {
        Self::new(line, INVALID_UTF8, ENCODING_FIX)
    }

    pub(super) fn limit(line: usize, limit: Limit) -> Self {
        Self::new(line, limit.to_string(), limit.fix())
    }
}

impl DocumentValue {
    pub(super) fn unknown(message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::Unknown {
            message: message.into(),
            fix: fix.into(),
        }
    }

    pub(super) fn assumed(value: Option<Self>, cause: &Diagnostic) -> Self {
        Self::Assumed {
            value: value.map(Box::new),
            message: cause.message.clone(),
            fix: cause.fix.clone(),
        }
    }

    /// Returns whether the value is unknown or only assumed.
    pub(super) fn is_uncertain(&self) -> bool {
        matches!(self, Self::Unknown { .. } | Self::Assumed { .. })
    }

    /// Returns a part of this value, which is as confidential as the whole.
    pub(super) fn with_text(&self, text: String) -> Self {
        match self {
            Self::Text(_) => Self::Text(text),
            Self::External(_) => Self::External(text),
            Self::Assumed {
                value: Some(value),
                message,
                fix,
            } => Self::assumed(
                Some(value.with_text(text)),
                &Diagnostic::new(0, message, fix),
            ),
            _ => Self::Secret(text),
        }
    }

    /// Returns the text of the value, if it has any.
    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) | Self::External(text) | Self::Secret(text) => Some(text),
            Self::Assumed { value, .. } => value.as_ref()?.text(),
            Self::Null | Self::Nested | Self::Unknown { .. } => None,
        }
    }
}

/// Prints only the variant, because the text may be a secret.
impl fmt::Debug for DocumentValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text(_) => "Text",
            Self::External(_) => "External",
            Self::Secret(_) => "Secret",
            Self::Null => "Null",
            Self::Nested => "Nested",
            Self::Unknown { .. } => "Unknown",
            Self::Assumed { .. } => "Assumed",
        })
    }
}
