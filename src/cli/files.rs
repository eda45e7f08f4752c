//! Discovery of connector and worker configuration files.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use crate::config::{self, Environment};

/// Default configuration directory, typically a container mount.
const DEFAULT_CONFIG_DIR: &str = "/etc/outboxd";

/// The file that `init` writes by default, in the working directory.
const LOCAL_FILE: &str = "connector.properties";

/// The configuration files to read.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConfigFiles {
    /// One file per connector; never empty.
    pub(super) connectors: Vec<PathBuf>,
    /// The Kafka Connect worker configuration.
    pub(super) worker: Option<PathBuf>,
}

/// An error that occurs while locating the configuration files.
#[derive(Debug, thiserror::Error)]
pub(super) enum FilesError {
    /// No configuration was specified or found.
    #[error(
        "no configuration given: pass a FILE, set OUTBOXD_CONFIG, put a *.json, *.properties or *.yaml file \
         in {}, or set Debezium Server's environment variables, including DEBEZIUM_SINK_TYPE. To start \
         empty like Kafka Connect, give outboxd a worker's settings, including its config storage topic",
        .0.display()
    )]
    NotFound(PathBuf),
    /// The only configuration is in the working directory, and has to be named.
    #[error(
        "no configuration given: pass {file} as FILE to use the one in this directory. It is the \
         default only for commands that change nothing, and only without a worker file",
        file = LOCAL_FILE
    )]
    LocalFileNotNamed,
    /// The command requires a single connector, but several were found.
    #[error(
        "this command requires a single connector, but several were found: {0}. Pass one of them as FILE"
    )]
    Ambiguous(String),
    /// The directory cannot be read.
    #[error("cannot read configuration directory {}: {source}", .dir.display())]
    Unreadable {
        dir: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
}

impl FilesError {
    /// Replaces an error about a missing configuration if the working directory has one.
    pub(super) fn suggest_local_file(self) -> Self {
        match self {
            Self::NotFound(_) if find_local_file().is_some() => Self::LocalFileNotNamed,
            error => error,
        }
    }
}

impl ConfigFiles {
    /// Locates the files. The command line takes precedence over `OUTBOXD_CONFIG` (colon-separated,
    /// like `PATH`) and `OUTBOXD_WORKER`, which take precedence over the files in `/etc/outboxd`.
    ///
    /// # Errors
    /// Fails if no connector configuration is found.
    pub(super) fn find(
        connectors: Vec<PathBuf>,
        worker: Option<PathBuf>,
        environment: &Environment,
    ) -> Result<Self, FilesError> {
        Self::find_in(
            Path::new(DEFAULT_CONFIG_DIR),
            connectors,
            worker,
            environment,
        )
    }

    /// Returns the only connector file.
    ///
    /// # Errors
    /// Fails if there is more than one connector file.
    pub(super) fn single_connector(&self) -> Result<&Path, FilesError> {
        match self.connectors.as_slice() {
            [connector] => Ok(connector),
            paths => {
                let names: Vec<_> = paths.iter().map(|path| path.to_string_lossy()).collect();
                Err(FilesError::Ambiguous(names.join(", ")))
            }
        }
    }

    fn find_in(
        dir: &Path,
        mut connectors: Vec<PathBuf>,
        worker: Option<PathBuf>,
        environment: &Environment,
    ) -> Result<Self, FilesError> {
        let worker = worker_file(worker, environment);
        if connectors.is_empty() {
            connectors = match non_empty_variable(environment, "OUTBOXD_CONFIG") {
                Some(paths) => std::env::split_paths(paths).collect(),
                None => match connector_files(dir, worker.as_deref()) {
                    // An empty path represents an environment-only configuration.
                    Err(FilesError::NotFound(_)) if environment.is_debezium_server() => {
                        vec![PathBuf::new()]
                    }
                    result => result?,
                },
            };
        }
        Ok(Self { connectors, worker })
    }
}

/// Returns the file that `init` writes by default, if the working directory has it.
pub(super) fn find_local_file() -> Option<PathBuf> {
    Some(PathBuf::from(LOCAL_FILE)).filter(|path| path.is_file())
}

/// Returns the given worker file, or else the one in `OUTBOXD_WORKER`.
pub(super) fn worker_file(given: Option<PathBuf>, environment: &Environment) -> Option<PathBuf> {
    given.or_else(|| non_empty_variable(environment, "OUTBOXD_WORKER").map(PathBuf::from))
}

/// Many deployment tools set a variable to the empty string instead of omitting it.
fn non_empty_variable<'e>(environment: &'e Environment, name: &str) -> Option<&'e str> {
    environment.get(name).filter(|value| !value.is_empty())
}

/// Returns the configuration files in `dir`, except the worker file, sorted by name.
fn connector_files(dir: &Path, worker: Option<&Path>) -> Result<Vec<PathBuf>, FilesError> {
    let mut paths = list_config_files(dir).map_err(|source| FilesError::Unreadable {
        dir: dir.to_owned(),
        source,
    })?;
    paths.retain(|path| Some(path.as_path()) != worker);
    if paths.is_empty() {
        return Err(FilesError::NotFound(dir.to_owned()));
    }
    paths.sort();
    Ok(paths)
}

fn list_config_files(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut paths = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let is_connector = match path.extension().and_then(OsStr::to_str) {
            Some("json" | "properties") => true,
            // Many unrelated files have these extensions.
            Some("yaml" | "yml" | "env") => config::mentions_connector(&path),
            _ => false,
        };
        // `is_file` follows symlinks, which is how Kubernetes mounts files.
        if is_connector && path.is_file() {
            paths.push(path);
        }
    }
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create_config_dir(names: &[&str]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for name in names {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        dir
    }

    fn find(dir: &Path, variables: &[(&'static str, &Path)]) -> Result<ConfigFiles, FilesError> {
        let text =
            |(name, path): &(&'static str, &Path)| (*name, path.to_str().unwrap().to_owned());
        let variables: Vec<_> = variables.iter().map(text).collect();
        ConfigFiles::find_in(dir, Vec::new(), None, &variables.into_iter().collect())
    }

    #[test]
    fn arguments_override_environment_which_overrides_default_directory() {
        let dir = create_config_dir(&["claims.json"]);
        let files = find(dir.path(), &[]).unwrap();
        assert_eq!(files.connectors, [dir.path().join("claims.json")]);
        let env_paths = Path::new("/other.json:/more.json");
        let files = find(dir.path(), &[("OUTBOXD_CONFIG", env_paths)]).unwrap();
        assert_eq!(
            files.connectors,
            [Path::new("/other.json"), Path::new("/more.json")]
        );
        let arg_paths = vec![PathBuf::from("given.json")];
        let environment = Environment::from([("OUTBOXD_CONFIG", "x"), ("OUTBOXD_WORKER", "y")]);
        let files = ConfigFiles::find_in(dir.path(), arg_paths, None, &environment).unwrap();
        assert_eq!(files.connectors, [Path::new("given.json")]);
        assert_eq!(files.worker.as_deref(), Some(Path::new("y")));
    }

    #[test]
    fn debezium_server_variables_need_no_file() {
        let server_variables = [("DEBEZIUM_SINK_TYPE", Path::new("kafka"))];
        let files = find(create_config_dir(&[]).path(), &server_variables).unwrap();
        assert_eq!(files.connectors, [PathBuf::new()]);
        let dir = create_config_dir(&["application.properties"]);
        let files = find(dir.path(), &server_variables).unwrap();
        assert_eq!(
            files.connectors,
            [dir.path().join("application.properties")]
        );
    }

    #[test]
    fn empty_variable_is_ignored() {
        let dir = create_config_dir(&["claims.json"]);
        let files = find(dir.path(), &[("OUTBOXD_WORKER", Path::new(""))]).unwrap();
        assert_eq!(files.worker, None);
    }

    #[test]
    fn worker_file_is_not_treated_as_a_connector() {
        let dir = create_config_dir(&["claims.json", "worker.properties", "README.md"]);
        let worker = dir.path().join("worker.properties");
        let files = find(dir.path(), &[("OUTBOXD_WORKER", &worker)]).unwrap();
        assert_eq!(files.connectors, [dir.path().join("claims.json")]);
        assert_eq!(files.worker.as_deref(), Some(worker.as_path()));
    }

    #[test]
    fn yaml_is_included_only_if_it_defines_a_connector() {
        let dir = create_config_dir(&["claims.json", "alerts.yaml"]);
        let claims = dir.path().join("kafka-connector.yaml");
        let class = "class: io.debezium.connector.postgresql.PostgresConnector";
        std::fs::write(&claims, class).unwrap();
        let files = find(dir.path(), &[]).unwrap();
        assert_eq!(files.connectors, [dir.path().join("claims.json"), claims]);
    }

    #[test]
    fn multiple_files_are_listed_when_one_is_required() {
        let dir = create_config_dir(&["b.properties", "a.json"]);
        let files = find(dir.path(), &[]).unwrap();
        let names = ["a.json", "b.properties"];
        assert_eq!(files.connectors, names.map(|name| dir.path().join(name)));
        let message = files.single_connector().unwrap_err().to_string();
        assert!(
            message.contains("a.json, ") && message.contains("FILE"),
            "{message}"
        );
    }

    #[test]
    fn error_names_the_empty_or_missing_directory() {
        let dir = create_config_dir(&["notes.txt"]);
        for dir in [dir.path(), &dir.path().join("missing")] {
            let message = find(dir, &[]).unwrap_err().to_string();
            assert!(message.contains(dir.to_str().unwrap()), "{message}");
        }
    }
}
