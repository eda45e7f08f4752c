//! Resolves the SQL Server authentication method.

use super::connection_string::ConnectionProperty;
use super::properties::ConnectionProperties;
use super::{ConfigReader, tokens};
use crate::source::sqlserver::SqlServerLogin;
use crate::token::{AzureIdentity, Provider, Tokens};

const LOGIN: &str = "outboxd.database.login";
/// The Microsoft Entra token scope, which is the same for every server.
const SCOPE: &str = "https://database.windows.net/.default";

pub(super) fn resolve_auth(reader: &mut ConfigReader<'_>) -> Option<SqlServerAuth> {
    let properties = ConnectionProperties::read(reader)?;
    login(reader, &properties)
}

pub(super) enum SqlServerAuth {
    Password { user: String, password: String },
    Tokens(Provider),
}

impl SqlServerAuth {
    pub(super) fn into_login(self, tokens: impl FnOnce(Provider) -> Tokens) -> SqlServerLogin {
        match self {
            Self::Password { user, password } => SqlServerLogin::Password {
                user,
                password: password.into(),
            },
            Self::Tokens(provider) => SqlServerLogin::Tokens(tokens(provider)),
        }
    }
}

/// Selects the method from `driver.authentication` or `outboxd.database.login`. The default is
/// password authentication.
pub(super) fn login(
    reader: &mut ConfigReader<'_>,
    properties: &ConnectionProperties,
) -> Option<SqlServerAuth> {
    #[derive(Clone, Copy, PartialEq)]
    enum AuthKind {
        Password,
        ManagedIdentity,
        ServicePrincipal,
        User,
    }
    let uses_integrated_security =
        properties.boolean(reader, ConnectionProperty::IntegratedSecurity, &["sspi"])?;
    if uses_integrated_security
        && let Some(text) = properties.get(ConnectionProperty::IntegratedSecurity)
    {
        let message = "Windows and Kerberos authentication are not supported";
        let fix = format!(
            "create a login with a password and set database.user and database.password; on Azure, set \
             {LOGIN}=azure"
        );
        reader.problem(&text.key.clone(), message, fix);
        return None;
    }
    let kind = properties.choice(
        reader,
        ConnectionProperty::Authentication,
        AuthKind::Password,
        &[
            (&["sqlpassword", "notspecified"], AuthKind::Password),
            (
                &[
                    "activedirectorymanagedidentity",
                    "activedirectorymsi",
                    "activedirectorydefault",
                    "activedirectoryworkloadidentity",
                ],
                AuthKind::ManagedIdentity,
            ),
            (
                &["activedirectoryserviceprincipal"],
                AuthKind::ServicePrincipal,
            ),
            (
                &[
                    "activedirectorypassword",
                    "activedirectoryintegrated",
                    "activedirectoryinteractive",
                    "activedirectorydevicecodeflow",
                ],
                AuthKind::User,
            ),
        ],
    )?;
    let token_request = tokens::TokenTarget {
        key: LOGIN,
        azure_scope: Some(SCOPE.to_owned()),
        aws: None,
        aws_region: None,
    };
    if let Some(provider) = tokens::provider(reader, &token_request)? {
        return Some(SqlServerAuth::Tokens(provider));
    }
    let user = properties.text(ConnectionProperty::User).map(str::to_owned);
    let reject = |reader: &mut ConfigReader<'_>, message: &str, fix: &str| {
        let key = properties
            .get(ConnectionProperty::Authentication)
            .map(|value| value.key.clone());
        reader.problem(key.as_deref().unwrap_or(LOGIN), message, fix);
    };
    match kind {
        AuthKind::Password => {
            let password = properties
                .get(ConnectionProperty::Password)
                .map(|value| value.text.clone());
            for (key, message, is_set) in [
                ("database.user", "specify the login name", user.is_some()),
                (
                    "database.password",
                    "specify the login's password",
                    password.is_some(),
                ),
            ] {
                if !is_set && reader.has_no_error(key) {
                    reader.problem(
                        key,
                        "this option is required",
                        format!("{message}, or set {LOGIN}=azure"),
                    );
                }
            }
            Some(SqlServerAuth::Password {
                user: user?,
                password: password?,
            })
        }
        AuthKind::ManagedIdentity => {
            let mut azure = tokens::azure(reader, &token_request)?;
            let configured_id = properties
                .text(ConnectionProperty::IdentityClientId)
                .map(str::to_owned)
                .or(user);
            if let AzureIdentity::AppService { client_id, .. }
            | AzureIdentity::Machine { client_id, .. } = &mut azure.identity
                && client_id.is_none()
            {
                *client_id = configured_id;
            }
            Some(SqlServerAuth::Tokens(Provider::Azure(azure)))
        }
        AuthKind::ServicePrincipal => {
            let message = "a service principal requires a tenant ID, which only the JDBC driver obtains \
                from the server";
            let fix = "set outboxd.database.login=azure, outboxd.azure.tenant.id, \
                outboxd.azure.client.id and outboxd.azure.client.secret instead";
            reject(reader, message, fix);
            None
        }
        AuthKind::User => {
            let message = "an unattended process cannot authenticate to Microsoft Entra as a user";
            let fix = "use ActiveDirectoryManagedIdentity, or a login with a password";
            reject(reader, message, fix);
            None
        }
    }
}
