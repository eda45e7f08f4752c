//! Chooses the login that the file gets, and lists the commands that create a role of outboxd's own.
//!
//! A login that can do the job is kept, so that `run` can follow `init` at once. Any other is taken for
//! the application's, and must not be given access to every change on the server.

use super::database_url::DatabaseUrl;
use super::draft::{ConfigDraft, sanitize_name};
use super::{InitArgs, Mode};
use crate::config::Connector;
use crate::infer::dialect::SqlFlavour;
use crate::infer::setting::Setting;
use crate::model::{HostPort, shell_word};
use crate::source::table::survey::{LogAccess, Surveyor};

pub(super) const PASSWORD_VARIABLE: &str = "RELAY_PASSWORD";
pub(super) const USER_OPTION: &str = "database.user";
pub(super) const PASSWORD_OPTION: &str = "database.password";

/// MySQL's limit, which is the lowest.
const MAX_NAME_LENGTH: usize = 32;

/// A role that the file names instead of the login of `--database`, and that `setup` creates.
#[derive(Debug, Clone)]
pub(super) struct OwnRole {
    pub(super) name: String,
    /// Whether it logs in with a password instead of a cloud identity's tokens.
    pub(super) has_password: bool,
    /// PostgreSQL's address, for `--as`. Other databases have no `--apply`.
    server: Option<HostPort>,
    /// The login of `--database`, if it can create the role.
    administrator: Option<String>,
}

impl InitArgs {
    /// Returns the role of outboxd's own, or `None` to keep the login. `login` is its configuration.
    pub(super) async fn choose_role(
        &self,
        url: &DatabaseUrl,
        login: &Connector,
        surveyor: &dyn Surveyor,
        mode: Mode,
    ) -> Option<OwnRole> {
        let has_tokens = login.has_token_login();
        // `init` cannot create a cloud identity, and polling needs no more than the application may do.
        let is_login_chosen = has_tokens || mode == Mode::Poll || self.sets(USER_OPTION);
        if is_login_chosen && self.role.is_none() {
            return None;
        }

        // If the server does not answer that, the login stays, and its check reports the reason.
        let access = surveyor.log_access().await.ok();
        let name = match &self.role {
            Some(name) => name.clone(),
            None if access == Some(LogAccess::Denied) => propose_name(&url.database),
            None => return None,
        };

        let port = url.port.filter(|_| url.dialect == SqlFlavour::Postgres);
        Some(OwnRole {
            name,
            has_password: !has_tokens,
            server: port.map(|port| HostPort::new(&url.host, port)),
            administrator: (access == Some(LogAccess::Administrator) && !has_tokens)
                .then(|| url.user.clone()),
        })
    }

    fn sets(&self, option: &str) -> bool {
        let mut settings = self
            .overrides
            .iter()
            .filter_map(|text| text.split_once('='));
        settings.any(|(key, _)| key.trim() == option)
    }
}

fn propose_name(database: &str) -> String {
    let database = sanitize_name(database)
        .to_ascii_lowercase()
        .replace('-', "_");
    let mut name = format!("outboxd_{database}");
    name.truncate(MAX_NAME_LENGTH);
    name
}

impl OwnRole {
    /// Returns the draft with this role in place of its login.
    pub(super) fn replace_login(&self, draft: &ConfigDraft) -> ConfigDraft {
        let mut settings = Vec::new();
        for setting in &draft.0 {
            match setting.key.as_str() {
                USER_OPTION => settings.extend(self.settings()),
                PASSWORD_OPTION => {}
                _ => settings.push(setting.clone()),
            }
        }
        ConfigDraft(settings)
    }

    fn settings(&self) -> Vec<Setting> {
        let user = Setting::new(USER_OPTION, &self.name);
        let mut settings =
            vec![user.explain("A role of outboxd's own. `outboxd setup` has the SQL for it.")];
        if self.has_password {
            let reference = format!("${{env:{PASSWORD_VARIABLE}}}");
            settings.push(Setting::new(PASSWORD_OPTION, reference));
        }
        settings
    }

    /// Returns whether `setup` logs in as `init` did, and so needs the same password.
    pub(super) fn is_created_by_login(&self) -> bool {
        self.server.is_some() && self.administrator.is_some()
    }

    /// Returns the shell lines that create the role and check it. `file` is already quoted.
    pub(super) fn creation_steps(&self, file: &str) -> Vec<String> {
        let role = shell_word(&self.name);
        let mut steps = Vec::new();
        if self.has_password
            && std::env::var_os(PASSWORD_VARIABLE).is_none_or(|value| value.is_empty())
        {
            steps.push(format!(
                "read -rs {PASSWORD_VARIABLE}; export {PASSWORD_VARIABLE}     # choose a password for the new role {role}"
            ));
        }

        match &self.server {
            Some(server) => steps.extend(self.apply_steps(file, server)),
            None => steps.extend([
                format!("outboxd setup {file}"),
                format!("# As an administrator, create {role} as that SQL says, and run it. Then:"),
            ]),
        }
        steps.push(format!("outboxd check {file}"));
        steps
    }

    fn apply_steps(&self, file: &str, server: &HostPort) -> Vec<String> {
        let mut steps = Vec::new();
        let url = if let Some(name) = &self.administrator {
            let name = String::from_iter(form_urlencoded::byte_serialize(name.as_bytes()));
            let url = format!("postgres://{}@{server}", name.replace('+', "%20"));
            shell_word(&url).into_owned()
        } else {
            steps.extend([
                "read -r ADMIN     # enter the name of a database administrator".to_owned(),
                "read -rs PGPASSWORD; export PGPASSWORD     # enter that administrator's password"
                    .to_owned(),
            ]);
            format!("postgres://\"$ADMIN\"@{}", shell_word(&server.to_string()))
        };

        steps.push(format!(
            "outboxd setup {file} --apply --as {url}     # without --apply, prints the SQL for review"
        ));
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposed_name_is_valid_in_every_database() {
        assert_eq!(propose_name("My Claims"), "outboxd_my_claims");
        assert_eq!(propose_name(&"é".repeat(40)).len(), MAX_NAME_LENGTH);
    }

    #[test]
    fn administrators_name_stays_text_in_the_command() {
        let role = OwnRole {
            name: "relay".to_owned(),
            has_password: false,
            server: Some(HostPort::new("db", 5432)),
            administrator: Some("a@b; c".to_owned()),
        };
        let steps = role.creation_steps("FILE");
        let expected = "outboxd setup FILE --apply --as postgres://a%40b%3B%20c@db:5432 ";
        assert!(steps[0].starts_with(expected), "{steps:?}");
    }
}
