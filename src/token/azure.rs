//! Obtains Microsoft Entra access tokens.
//!
//! See "Microsoft identity platform and the OAuth 2.0 client credentials flow" and "How to use
//! managed identities" in the Azure documentation.
//!
//! azure_identity would need more glue than it saves. It takes the endpoint of a managed identity
//! only from the process's variables or a constant, so an HTTP adapter would have to rewrite its
//! requests for our options and env files. It also retries for a minute on a runtime of its own.

use std::path::PathBuf;

use secrecy::{ExposeSecret, SecretString};

use super::{Token, TokenError, http, read_file, response};

/// A Microsoft Entra token provider.
pub struct Azure {
    /// The token scope, such as `https://NAMESPACE.servicebus.windows.net/.default`.
    pub scope: String,
    /// The identity to authenticate as.
    pub identity: AzureIdentity,
}

/// An Azure identity and the endpoint that issues its tokens.
pub enum AzureIdentity {
    /// An application with a client secret.
    Secret {
        /// The authority, such as `https://login.microsoftonline.com` (`AZURE_AUTHORITY_HOST`).
        authority: String,
        /// The tenant ID (`AZURE_TENANT_ID`).
        tenant: String,
        /// The client ID (`AZURE_CLIENT_ID`).
        client_id: String,
        /// The client secret (`AZURE_CLIENT_SECRET`).
        secret: SecretString,
    },
    /// A Kubernetes workload identity, which authenticates with a token issued by the cluster.
    Federated {
        /// The authority (`AZURE_AUTHORITY_HOST`).
        authority: String,
        /// The tenant ID (`AZURE_TENANT_ID`).
        tenant: String,
        /// The client ID (`AZURE_CLIENT_ID`).
        client_id: String,
        /// The token file, which the cluster keeps up to date (`AZURE_FEDERATED_TOKEN_FILE`).
        file: PathBuf,
    },
    /// A managed identity in Container Apps, App Service or Functions.
    AppService {
        /// The token endpoint (`IDENTITY_ENDPOINT`).
        endpoint: String,
        /// The secret header value (`IDENTITY_HEADER`).
        header: SecretString,
        /// The client ID, which selects an identity if several are assigned.
        client_id: Option<String>,
    },
    /// A virtual machine's managed identity.
    Machine {
        /// The metadata endpoint, normally `http://169.254.169.254`.
        endpoint: String,
        /// The client ID, which selects an identity if several are assigned.
        client_id: Option<String>,
    },
}

const JWT_ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

impl Azure {
    pub(super) fn fetch(&self) -> Result<Token, TokenError> {
        let token_url = self.token_endpoint();
        let response = match &self.identity {
            AzureIdentity::Secret {
                client_id, secret, ..
            } => {
                let form = [
                    ("grant_type", "client_credentials"),
                    ("client_id", client_id),
                    ("client_secret", secret.expose_secret()),
                    ("scope", &self.scope),
                ];
                http::post_form(
                    &http::agent(&token_url),
                    &token_url,
                    &token_url,
                    None,
                    &form,
                )?
            }
            AzureIdentity::Federated {
                client_id, file, ..
            } => {
                // The file is rotated externally about once an hour.
                let assertion = read_file(file).map_err(|what| TokenError::Missing { what })?;
                let form = [
                    ("grant_type", "client_credentials"),
                    ("client_id", client_id),
                    ("client_assertion_type", JWT_ASSERTION_TYPE),
                    ("client_assertion", assertion.trim()),
                    ("scope", &self.scope),
                ];
                http::post_form(
                    &http::agent(&token_url),
                    &token_url,
                    &token_url,
                    None,
                    &form,
                )?
            }
            AzureIdentity::AppService {
                endpoint,
                header,
                client_id,
            } => {
                let url = self.managed_identity_url(endpoint, "2019-08-01", client_id.as_deref());
                let headers = [("X-IDENTITY-HEADER", header.expose_secret())];
                http::get(&http::local_agent(), &token_url, &url, &headers)?
            }
            AzureIdentity::Machine { client_id, .. } => {
                let url = self.managed_identity_url(&token_url, "2018-02-01", client_id.as_deref());
                http::get(
                    &http::local_agent(),
                    &token_url,
                    &url,
                    &[("Metadata", "true")],
                )?
            }
        };
        self.parse_response(&response)
    }

    fn parse_response(&self, response: &http::TokenResponse) -> Result<Token, TokenError> {
        let transient_statuses: &[u16] = match &self.identity {
            AzureIdentity::Secret { .. } | AzureIdentity::Federated { .. } => &[],
            // The service is updated periodically, and a newly assigned identity takes time to
            // propagate ("How to use managed identities", "Retry guidance").
            AzureIdentity::AppService { .. } | AzureIdentity::Machine { .. } => &[404, 410],
        };
        let mut result =
            response::parse_response(&self.token_endpoint(), response, transient_statuses);
        if let Err(TokenError::Refused {
            status: 400, said, ..
        }) = &mut result
            && let AzureIdentity::AppService {
                client_id: None, ..
            }
            | AzureIdentity::Machine {
                client_id: None, ..
            } = self.identity
        {
            *said = format!(
                "{}; to use a user-assigned identity, set AZURE_CLIENT_ID to its client ID",
                said.trim_end_matches('.')
            );
        }
        result
    }

    /// Builds the managed identity URL, which takes a resource instead of a scope.
    fn managed_identity_url(
        &self,
        endpoint: &str,
        version: &str,
        client_id: Option<&str>,
    ) -> String {
        let resource = self.scope.strip_suffix("/.default");
        let mut query = form_urlencoded::Serializer::new(String::new());
        query
            .append_pair("api-version", version)
            .append_pair("resource", resource.unwrap_or(&self.scope));
        if let Some(client_id) = client_id {
            query.append_pair("client_id", client_id);
        }
        format!("{endpoint}?{}", query.finish())
    }

    pub(super) fn token_endpoint(&self) -> String {
        match &self.identity {
            AzureIdentity::Secret {
                authority, tenant, ..
            }
            | AzureIdentity::Federated {
                authority, tenant, ..
            } => format!(
                "{}/{tenant}/oauth2/v2.0/token",
                authority.trim_end_matches('/')
            ),
            AzureIdentity::AppService { endpoint, .. } => endpoint.clone(),
            AzureIdentity::Machine { endpoint, .. } => format!(
                "{}/metadata/identity/oauth2/token",
                endpoint.trim_end_matches('/')
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managed_identity_error_has_its_reason_and_a_fix() {
        let response = http::TokenResponse {
            status: 400,
            body: r#"{"statusCode": 400, "message": "No such identity."}"#.to_owned(),
        };
        for (client_id, has_fix) in [(None, true), (Some("id".to_owned()), false)] {
            let azure = Azure {
                scope: String::new(),
                identity: AzureIdentity::AppService {
                    endpoint: "endpoint".to_owned(),
                    header: "".into(),
                    client_id,
                },
            };
            let error = azure.parse_response(&response).err().unwrap().to_string();
            assert!(error.contains("No such identity"), "{error}");
            assert_eq!(error.contains("AZURE_CLIENT_ID"), has_fix, "{error}");
        }
    }
}
