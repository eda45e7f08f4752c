//! Environment variables from the process and from env files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) mod file;

use super::text::{ENCODING_FIX, INVALID_UTF8, read_text};
use file::LineError;

/// The process's environment variables at startup, optionally overridden by env files.
#[derive(Clone, Default)]
pub struct Environment {
    variables: BTreeMap<String, EnvVariable>,
}

#[derive(Clone)]
struct EnvVariable {
    value: String,
    /// The file name and line number, if the variable comes from an env file.
    location: Option<(Arc<str>, usize)>,
}

/// An error loading an env file.
#[derive(Debug, thiserror::Error)]
pub enum EnvFileError {
    /// The file cannot be read.
    #[error("could not read env file {}: {source}", .file.display())]
    Unreadable {
        file: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// A name or a value has a byte that could not be decoded.
    #[error("{}:{line}: {}; {}", .file.display(), INVALID_UTF8, ENCODING_FIX)]
    InvalidByte { file: PathBuf, line: usize },
    /// The file has a syntax error.
    #[error("{}:{}: {reason}. An env file must contain one NAME=value assignment per line", .file.display(), .reason.line())]
    Malformed {
        file: PathBuf,
        /// The location and cause of the error.
        reason: MalformedLine,
    },
}

/// A syntax error in a line of an env file.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct MalformedLine(#[from] LineError);

impl MalformedLine {
    fn line(&self) -> usize {
        self.0.line()
    }
}

impl Environment {
    /// Captures the environment of this process. Variables that are not valid Unicode are ignored.
    pub fn from_process() -> Self {
        let to_strings = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        std::env::vars_os().filter_map(to_strings).collect()
    }

    /// Adds the variables of an env file, as `docker run --env-file` does, overriding existing
    /// ones.
    ///
    /// # Errors
    /// Fails if the file cannot be read or has a malformed line.
    pub fn with_file(mut self, path: &Path) -> Result<Self, EnvFileError> {
        let file = || path.to_owned();
        let text = read_text(path).map_err(|source| EnvFileError::Unreadable {
            file: file(),
            source,
        })?;
        let lines = file::parse(&text).map_err(|error| match error {
            LineError::InvalidByte { line } => EnvFileError::InvalidByte { file: file(), line },
            _ => EnvFileError::Malformed {
                file: file(),
                reason: error.into(),
            },
        })?;
        let name: Arc<str> = path.to_string_lossy().into();
        for line in lines {
            // A name without a value inherits the variable from the process.
            if let Some(value) = line.value {
                let location = Some((Arc::clone(&name), line.number));
                self.variables
                    .insert(line.name, EnvVariable { value, location });
            }
        }
        Ok(self)
    }

    /// Returns the value of a variable.
    pub fn get(&self, name: &str) -> Option<&str> {
        let variable = self.variables.get(name)?;
        Some(&variable.value)
    }

    /// Iterates over all variables, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let variables = self.variables.iter();
        variables.map(|(name, variable)| (name.as_str(), variable.value.as_str()))
    }

    /// Returns whether `DEBEZIUM_SINK_TYPE`, which Debezium Server requires, is set.
    pub fn is_debezium_server(&self) -> bool {
        let mut names = self.variables.keys();
        names.any(|name| name.to_uppercase().replace('.', "_") == "DEBEZIUM_SINK_TYPE")
    }

    /// Returns the file and line that define a variable, or the variable's name and line 0 if it
    /// does not come from a file.
    pub(super) fn location(&self, name: &str) -> (Arc<str>, usize) {
        let variable = self.variables.get(name);
        let location = variable.and_then(|variable| variable.location.clone());
        location.unwrap_or_else(|| (name.into(), 0))
    }
}

impl<const N: usize> From<[(&str, &str); N]> for Environment {
    fn from(variables: [(&str, &str); N]) -> Self {
        let variables = variables.into_iter();
        variables
            .map(|(name, value)| (name, value.to_owned()))
            .collect()
    }
}

impl<N: Into<String>> FromIterator<(N, String)> for Environment {
    fn from_iter<T: IntoIterator<Item = (N, String)>>(variables: T) -> Self {
        let to_entry = |(name, value): (N, String)| {
            let location = None;
            (name.into(), EnvVariable { value, location })
        };
        Self {
            variables: variables.into_iter().map(to_entry).collect(),
        }
    }
}

/// Omits the values, because any of them may be a secret.
impl std::fmt::Debug for Environment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.variables.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn env_file_overrides_process_variables_and_records_line_numbers() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("outbox.env");
        std::fs::write(&path, "# ours\nA=file\nB\n").unwrap();
        let environment = Environment::from([("A", "process"), ("B", "b"), ("C", "c")]);
        let environment = environment.with_file(&path).unwrap();
        let values = ["A", "B", "C"].map(|name| environment.get(name));
        assert_eq!(values, [Some("file"), Some("b"), Some("c")]);
        let (file, line) = environment.location("A");
        assert_eq!((&*file, line), (path.to_str().unwrap(), 2));
        assert_eq!(environment.location("C"), ("C".into(), 0));
    }

    #[test]
    fn invalid_env_file_is_reported_with_line_number() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("outbox.env");
        let error_message = |path: &Path| {
            Environment::default()
                .with_file(path)
                .unwrap_err()
                .to_string()
        };
        assert!(
            error_message(&path).contains("outbox.env"),
            "{}",
            error_message(&path)
        );
        std::fs::write(&path, "A=1\nhunter2 hunter3\n").unwrap();
        let message = error_message(&path);
        assert!(message.contains("outbox.env:2: "), "{message}");
        assert!(!message.contains("hunter2"), "{message}");
    }
}
