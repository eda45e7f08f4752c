//! Configuration arguments shared by all commands, and configuration loading.

pub(super) mod local_file;
mod registered;

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;

use super::files::{ConfigFiles, FilesError, find_local_file, worker_file};
use super::{Exit, print_error};
use crate::config::{
    self, ConfigErrors, ConfigFinding, Connector, EnvFileError, Environment, Explanation,
    LoadedConnector, WorkerConfig,
};
use crate::model::{SubmittedConfig, registered_name};
use crate::ops::AccessSettings;
use crate::relay::recovery_command;
use crate::spelling::Spelling;

type Loader =
    fn(&Path, Option<&Path>, &[String], &Environment) -> Result<LoadedConnector, ConfigErrors>;

/// Sources of settings in addition to the connector file.
#[derive(Debug, Default, Args)]
pub(super) struct ConfigArgs {
    /// Kafka Connect worker configuration (bootstrap.servers, converters, producer.*). Defaults to
    /// OUTBOXD_WORKER.
    #[arg(long, value_name = "FILE")]
    worker: Option<PathBuf>,
    /// Read environment variables from a file of NAME=value lines (docker run format). These
    /// override the process environment.
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Override a setting. Can be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// The result of the first read, because an environment file can be a pipe.
    #[arg(skip)]
    environment: OnceLock<Environment>,
}

/// Arguments that locate the connector configuration.
#[derive(Debug, Args)]
pub(super) struct ConnectorArgs {
    /// Connector configuration file, or connector:NAME for a registered connector. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    pub(super) connector: Option<PathBuf>,
    #[command(flatten)]
    pub(super) sources: ConfigArgs,
}

/// An error that occurs while loading the configuration.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    /// The configuration files cannot be located.
    #[error(transparent)]
    Files(#[from] FilesError),
    /// An environment file cannot be read.
    #[error(transparent)]
    EnvFile(#[from] EnvFileError),
    /// The configuration is invalid.
    #[error(transparent)]
    Invalid(#[from] ConfigErrors),
    /// A registered connector cannot be read or selected.
    #[error("{0}")]
    Registered(String),
}

/// The configurations of all connectors in a process.
#[derive(Default)]
pub(super) struct LoadedConnectors {
    pub(super) configs: Vec<Connector>,
    pub(super) warnings: Vec<ConfigFinding>,
    /// Invalid files and their errors.
    pub(super) invalid_files: Vec<(PathBuf, ConfigErrors)>,
}

/// The source of one connector's configuration.
enum Selected {
    /// The connector's file and the worker's.
    File(PathBuf, Option<PathBuf>),
    Registered(Box<WorkerConfig>, String, SubmittedConfig),
}

impl ConfigArgs {
    /// Loads a single connector, from the given file or from the default locations. Later output is
    /// spelt for it.
    ///
    /// # Errors
    /// Fails if several connectors are found or the configuration is invalid, listing all errors.
    pub(super) fn load(&self, connector: Option<PathBuf>) -> Result<LoadedConnector, LoadError> {
        self.load_with(config::load_connector, connector)
    }

    /// Like [`Self::load`], but refuses a value that cannot be verified instead of assuming it.
    ///
    /// # Errors
    /// Also fails for such a value.
    pub(super) fn load_verified(&self, connector: PathBuf) -> Result<LoadedConnector, LoadError> {
        self.load_with(config::load_verified, Some(connector))
    }

    fn load_with(
        &self,
        load: Loader,
        connector: Option<PathBuf>,
    ) -> Result<LoadedConnector, LoadError> {
        recovery_command::remember_flags(&self.env_file, &self.overrides);
        // A command can load several connectors in turn.
        Spelling::default().select_for_process();
        let environment = self.environment()?;
        let loaded = match self.select(connector, &environment)? {
            Selected::File(file, worker) => {
                load(&file, worker.as_deref(), &self.overrides, &environment)?
            }
            Selected::Registered(worker, name, config) => worker.load_connector(&name, &config)?,
        };
        recovery_command::spelling(&loaded.config).select_for_process();
        Ok(loaded)
    }

    /// Loads one or more connectors, from the given files or from the default locations. An invalid
    /// file, or a conflict between files, does not prevent the others from being loaded.
    ///
    /// # Errors
    /// Fails if every file is invalid or conflicts with another.
    pub(super) fn load_all(&self, connectors: Vec<PathBuf>) -> Result<LoadedConnectors, LoadError> {
        recovery_command::remember_flags(&self.env_file, &self.overrides);
        let environment = self.environment()?;
        let files = self.files(connectors, &environment)?;
        let worker = files.worker.as_deref();
        let load = |files: &[PathBuf]| {
            config::load_connectors(files, worker, &self.overrides, &environment)
        };
        let errors = match load(&files.connectors) {
            Ok((configs, warnings)) => {
                return Ok(LoadedConnectors {
                    configs,
                    warnings,
                    invalid_files: Vec::new(),
                });
            }
            Err(errors) => errors,
        };
        let (mut loaded, mut invalid_files) = (Vec::new(), Vec::new());
        for file in files.connectors {
            match load(std::slice::from_ref(&file)) {
                Ok((configs, _)) => loaded.extend(configs.into_iter().map(|it| (file.clone(), it))),
                Err(errors) => invalid_files.push((file, errors)),
            }
        }
        // Both sides of a conflict are invalid, because either of them may be the mistake.
        let mut valid_files = Vec::new();
        for (file, config) in &loaded {
            let others = loaded.iter().map(|(_, other)| other);
            let others = others.filter(|other| !std::ptr::eq(*other, config));
            match config::check_conflicts(config, others) {
                Ok(()) => valid_files.push(file.clone()),
                Err(errors) => invalid_files.push((file.clone(), errors)),
            }
        }
        if valid_files.is_empty() || invalid_files.is_empty() {
            return Err(errors.into());
        }
        let (configs, warnings) = load(&valid_files)?;
        Ok(LoadedConnectors {
            configs,
            warnings,
            invalid_files,
        })
    }

    /// Loads the settings of a distributed worker, if the worker file or the variables have them.
    ///
    /// # Errors
    /// Fails if they are invalid.
    pub(super) fn load_worker(&self) -> Result<Option<WorkerConfig>, LoadError> {
        let environment = self.environment()?;
        let file = worker_file(self.worker.clone(), &environment);
        Ok(WorkerConfig::load(
            file.as_deref(),
            &self.overrides,
            &environment,
        )?)
    }

    /// Returns the worker that `run` would start without a connector file.
    pub(super) fn sole_worker(&self) -> Option<WorkerConfig> {
        let files = self.files(Vec::new(), &self.environment().ok()?);
        files.err().and_then(|_| self.load_worker().ok()?)
    }

    /// Returns that worker's HTTP address, as this host reaches it.
    pub(super) fn worker_address(&self) -> Option<String> {
        Some(self.sole_worker()?.settings.http?.local_address())
    }

    /// Returns the given connectors or, if there are none, the files in the default locations, or else
    /// the worker's registered connectors, or else the file in the working directory.
    ///
    /// # Errors
    /// Fails if no connector is found.
    pub(super) fn connectors(&self, paths: Vec<PathBuf>) -> Result<Vec<PathBuf>, LoadError> {
        match self.files(paths, &self.environment()?) {
            Err(missing @ FilesError::NotFound(_)) => match self.load_worker()? {
                Some(worker) => registered::list(&worker),
                None => Ok(vec![self.take_local_file(missing)?]),
            },
            files => Ok(files?.connectors),
        }
    }

    /// Returns the file in the working directory and says so, if this command may use it.
    fn take_local_file(&self, missing: FilesError) -> Result<PathBuf, LoadError> {
        let has_worker = worker_file(self.worker.clone(), &self.environment()?).is_some();
        let is_permitted = local_file::is_permitted() && !has_worker;
        let Some(file) = find_local_file().filter(|_| is_permitted) else {
            return Err(missing.suggest_local_file().into());
        };

        print_error(&format_args!("using ./{}", file.display()), Exit::Clean);
        Ok(file)
    }

    /// Runs a command for each of [those connectors](Self::connectors), and tells it whether that is the
    /// only one. Returns the first exit code that is not clean.
    pub(super) fn for_each_connector(
        &self,
        paths: Vec<PathBuf>,
        mut command: impl FnMut(&Connector, bool) -> Exit,
    ) -> Exit {
        let paths = match self.connectors(paths) {
            Ok(paths) => paths,
            Err(error) => return print_error(&error, Exit::Usage),
        };

        let is_alone = paths.len() == 1;
        let exits = Vec::from_iter(paths.into_iter().map(|path| match self.load(Some(path)) {
            Ok(loaded) => command(&loaded.config, is_alone),
            Err(errors) => print_error(&errors, Exit::Usage),
        }));
        exits
            .into_iter()
            .find(|exit| *exit != Exit::Clean)
            .unwrap_or(Exit::Clean)
    }

    /// Returns the given connector, or else the only one.
    fn select(
        &self,
        connector: Option<PathBuf>,
        environment: &Environment,
    ) -> Result<Selected, LoadError> {
        let files = self.files(self.connectors(Vec::from_iter(connector))?, environment)?;
        let connector = files.single_connector()?;
        let name = registered_name(connector).filter(|_| !connector.exists());
        let Some(name) = name else {
            return Ok(Selected::File(connector.to_owned(), files.worker.clone()));
        };
        let worker = self
            .load_worker()?
            .ok_or_else(|| registered::needs_worker(name))?;
        let config = registered::find(&worker, name)?;
        Ok(Selected::Registered(
            Box::new(worker),
            name.to_owned(),
            config,
        ))
    }

    /// Explains how each property of a connector's configuration is interpreted.
    ///
    /// # Errors
    /// Fails if the configuration cannot be located.
    pub(super) fn explain(&self, connector: Option<PathBuf>) -> Result<Explanation, LoadError> {
        Spelling::default().select_for_process();
        let environment = self.environment()?;
        Ok(match self.select(connector, &environment)? {
            Selected::File(file, worker) => {
                config::explain(&file, worker.as_deref(), &self.overrides, &environment)
            }
            Selected::Registered(worker, name, config) => worker.explain(&name, &config),
        })
    }

    /// Reads the access settings of the HTTP server from the environment.
    ///
    /// # Errors
    /// Fails if an environment file cannot be read or a setting is malformed.
    pub(super) fn http_access(&self) -> anyhow::Result<AccessSettings> {
        let environment = self.environment()?;
        Ok(AccessSettings::from_variables(|name| {
            environment.get(name)
        })?)
    }

    /// Returns the environment of the process, with the environment files applied.
    pub(super) fn environment(&self) -> Result<Environment, EnvFileError> {
        if let Some(environment) = self.environment.get() {
            return Ok(environment.clone());
        }
        let mut files = self.env_file.iter();
        let environment = files.try_fold(Environment::from_process(), |environment, file| {
            environment.with_file(file)
        })?;
        Ok(self.environment.get_or_init(|| environment).clone())
    }

    fn files(
        &self,
        connectors: Vec<PathBuf>,
        environment: &Environment,
    ) -> Result<ConfigFiles, FilesError> {
        ConfigFiles::find(connectors, self.worker.clone(), environment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_file_is_read_only_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let arguments = ConfigArgs {
            env_file: vec![file.path().to_owned()],
            ..ConfigArgs::default()
        };
        // A pipe is empty after its first read.
        for content in ["FROM_FILE=1", ""] {
            std::fs::write(&file, content).unwrap();
            assert_eq!(arguments.environment().unwrap().get("FROM_FILE"), Some("1"));
        }
    }
}
