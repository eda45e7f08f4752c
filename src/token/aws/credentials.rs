//! Obtains AWS credentials from static keys, web identity, or a container or instance role.
//!
//! reqsign's default chain is not used, because it would answer a provider's error by silently
//! trying the next identity.

use std::error::Error as _;

use futures_executor::block_on;
use reqsign_aws_v4::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, ECSCredentialProvider,
    IMDSv2CredentialProvider,
};
use reqsign_core::{Context, Error, ErrorKind, ProvideCredential};
use secrecy::{ExposeSecret, SecretString};

use super::context;
use crate::token::TokenError;

/// A source of AWS credentials (AWS documentation, "Standardized credential providers").
pub enum AwsCredentials {
    /// Static keys (`AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN`).
    Keys {
        /// The access key ID.
        id: String,
        /// The secret access key.
        secret: SecretString,
        /// The session token, for temporary credentials.
        session: Option<SecretString>,
    },
    /// An IAM role for a Kubernetes service account, assumed with the cluster's token
    /// (`AWS_WEB_IDENTITY_TOKEN_FILE`, `AWS_ROLE_ARN`).
    WebIdentity {
        /// The token file, which the cluster keeps up to date.
        file: String,
        /// The ARN of the role.
        role: String,
        /// The STS endpoint. Defaults to `https://sts.REGION.amazonaws.com`.
        endpoint: Option<String>,
    },
    /// A task or pod role (`AWS_CONTAINER_CREDENTIALS_FULL_URI` or `..._RELATIVE_URI`).
    Container {
        /// The URL of the credentials endpoint.
        url: String,
        /// The authorization token (`AWS_CONTAINER_AUTHORIZATION_TOKEN` or its `_FILE` variant).
        authorization: Option<Authorization>,
    },
    /// An EC2 instance role (IMDSv2).
    Machine {
        /// The metadata endpoint, normally `http://169.254.169.254`.
        endpoint: String,
    },
}

/// The authorization token for the container credentials endpoint.
pub enum Authorization {
    /// A literal token.
    Text(SecretString),
    /// A token file that is rotated externally.
    File(String),
}

impl AwsCredentials {
    pub(super) fn fetch(&self, region: &str) -> Result<Credential, TokenError> {
        let is_local = !matches!(self, Self::WebIdentity { .. });
        self.fetch_in(&context::create(is_local), region)
    }

    fn fetch_in(&self, context: &Context, region: &str) -> Result<Credential, TokenError> {
        let credentials = block_on(self.request(context, region));
        let credentials = credentials.map_err(|error| self.describe(&error))?;
        credentials.ok_or_else(|| TokenError::Missing {
            what: format!("{} has no credentials", self.source_name()),
        })
    }

    async fn request(&self, context: &Context, region: &str) -> Result<Option<Credential>, Error> {
        match self {
            Self::Keys {
                id,
                secret,
                session,
            } => Ok(Some(Credential {
                access_key_id: id.clone(),
                secret_access_key: secret.expose_secret().to_owned(),
                session_token: session.as_ref().map(|it| it.expose_secret().to_owned()),
                expires_in: None,
            })),
            Self::WebIdentity {
                file,
                role,
                endpoint,
            } => {
                let mut provider = AssumeRoleWithWebIdentityCredentialProvider::new()
                    .with_role_arn(role)
                    .with_role_session_name("outboxd".to_owned())
                    .with_web_identity_token_file(file)
                    .with_region(region.to_owned())
                    .with_regional_sts_endpoint();
                if let Some(endpoint) = endpoint {
                    provider = provider.with_sts_endpoint(endpoint);
                }
                provider.provide_credential(context).await
            }
            Self::Container { url, authorization } => {
                let provider = ECSCredentialProvider::new().with_endpoint(url);
                let provider = match authorization {
                    None => provider,
                    Some(Authorization::Text(it)) => provider.with_auth_token(it.expose_secret()),
                    Some(Authorization::File(file)) => provider.with_auth_token_file(file),
                };
                provider.provide_credential(context).await
            }
            Self::Machine { endpoint } => {
                let provider =
                    IMDSv2CredentialProvider::new().with_endpoint(endpoint.trim_end_matches('/'));
                provider.provide_credential(context).await
            }
        }
    }

    /// Only STS denies a role for good. The metadata services also refuse while a newly attached
    /// role propagates, and the cluster renews a token that STS finds invalid.
    fn describe(&self, error: &Error) -> TokenError {
        let place = self.source_name();
        // Any other cause is a parser's, and could quote the credentials.
        let why = match error.source().and_then(|it| it.downcast_ref::<Error>()) {
            Some(cause) => format!("{error}: {cause}"),
            None => error.to_string(),
        };
        match (self, error.kind()) {
            (Self::WebIdentity { .. }, ErrorKind::PermissionDenied) => {
                TokenError::Denied { place, why }
            }
            _ => TokenError::Unreachable { place, why },
        }
    }

    pub(in crate::token) fn source_name(&self) -> String {
        let source = match self {
            Self::Keys { .. } => "access keys",
            Self::WebIdentity { .. } => "web identity",
            Self::Container { .. } => "container credentials",
            Self::Machine { .. } => "instance metadata",
        };
        format!("AWS ({source})")
    }
}

#[cfg(test)]
mod tests;
