//! Loads a generated configuration, with the secrets that it only refers to.

use std::path::Path;

use secrecy::ExposeSecret;

use super::draft::ConfigDraft;
use super::{InitArgs, Secret, usage_error};
use crate::cli::Exit;
use crate::config::{self, ConfigErrors, Connector, Environment};

impl InitArgs {
    /// Loads the written file. An error has already been printed.
    pub(super) fn load_file(&self, secret: Secret<'_>) -> Result<Connector, Exit> {
        self.load(secret, &self.file, &[]).map_err(usage_error)
    }

    /// Loads a draft that has not been written yet.
    pub(super) fn load_draft(
        &self,
        secret: Secret<'_>,
        draft: &ConfigDraft,
    ) -> Result<Connector, ConfigErrors> {
        let mut overrides = draft.overrides();
        // The loader accepts an empty file only if a prefix is set elsewhere.
        overrides.push("topic.prefix=init".to_owned());
        self.load(secret, Path::new("/dev/null"), &overrides)
    }

    /// Loads a configuration without `OUTBOXD_*` variables, and with the secrets of the command line.
    fn load(
        &self,
        (variable, secret): Secret<'_>,
        file: &Path,
        overrides: &[String],
    ) -> Result<Connector, ConfigErrors> {
        let process = Environment::from_process();
        let variables = process
            .iter()
            .filter(|(name, _)| !name.starts_with("OUTBOXD_"));
        let destination = self.destination();
        let environment: Environment = variables
            .chain(secret.map(|secret| (variable, secret.expose_secret())))
            .chain(destination.secret().map(|it| (it.variable, it.value)))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        Ok(config::load_connector(file, None, overrides, &environment)?.config)
    }
}
