//! Loads a generated configuration, with the secrets that it only refers to.

use std::path::Path;

use secrecy::ExposeSecret;

use super::draft::ConfigDraft;
use super::own_role::{OwnRole, PASSWORD_OPTION, PASSWORD_VARIABLE, USER_OPTION};
use super::{InitArgs, Secret, usage_error};
use crate::cli::Exit;
use crate::config::{self, ConfigErrors, Connector, Environment};
use crate::infer::setting::Setting;

impl InitArgs {
    /// Loads the written file. An error has already been printed.
    pub(super) fn load_file(&self, secret: Secret<'_>) -> Result<Connector, Exit> {
        load(&self.file, &[], self.list_variables(secret)).map_err(usage_error)
    }

    /// Loads the written file with the draft's login, because a role of outboxd's own does not exist yet.
    pub(super) fn load_with_login(
        &self,
        secret: Secret<'_>,
        draft: &ConfigDraft,
        role: Option<&OwnRole>,
    ) -> Result<Connector, Exit> {
        let Some(role) = role else {
            return self.load_file(secret);
        };

        let restore = |option| {
            let value = Setting::find(&draft.0, option).unwrap_or_default();
            format!("{option}={value}")
        };
        let mut overrides = vec![restore(USER_OPTION)];
        overrides.extend(role.has_password.then(|| restore(PASSWORD_OPTION)));

        // The loader also resolves the references that are overridden.
        let mut variables = self.list_variables(secret);
        if std::env::var_os(PASSWORD_VARIABLE).is_none() {
            variables.push((PASSWORD_VARIABLE.to_owned(), "not chosen yet".to_owned()));
        }
        load(&self.file, &overrides, variables).map_err(usage_error)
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
        load(
            Path::new("/dev/null"),
            &overrides,
            self.list_variables(secret),
        )
    }

    /// Returns the environment without `OUTBOXD_*` variables, and with the secrets of the command line.
    fn list_variables(&self, (variable, secret): Secret<'_>) -> Vec<(String, String)> {
        let process = Environment::from_process();
        let variables = process
            .iter()
            .filter(|(name, _)| !name.starts_with("OUTBOXD_"));
        let destination = self.destination();
        variables
            .chain(secret.map(|secret| (variable, secret.expose_secret())))
            .chain(destination.secret().map(|it| (it.variable, it.value)))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }
}

fn load(
    file: &Path,
    overrides: &[String],
    variables: Vec<(String, String)>,
) -> Result<Connector, ConfigErrors> {
    let environment = Environment::from_iter(variables);
    Ok(config::load_connector(file, None, overrides, &environment)?.config)
}
