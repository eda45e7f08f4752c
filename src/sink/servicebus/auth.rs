//! Shared access signatures and Entra tokens for Service Bus authentication.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fe2o3_amqp::types::primitives::Timestamp;
use fe2o3_amqp_cbs::token::CbsToken;
use form_urlencoded::byte_serialize;
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::sign::Signer;
use secrecy::{ExposeSecret, SecretString};

use super::options::ServiceBusCredential;
use crate::token::TokenError;

/// A time-limited token that authorises access to one queue or topic.
pub(super) struct EntityToken {
    secret: SecretString,
    kind: &'static str,
    expires_at: SystemTime,
}

const JWT: &str = "jwt";
/// The lifetime of a shared access signature, the same as in Microsoft's clients.
const SAS_LIFETIME: Duration = Duration::from_secs(3600);

impl EntityToken {
    /// Obtains a token for `address`, such as `sb://claims.servicebus.windows.net/events`.
    pub(super) async fn acquire(
        credential: &ServiceBusCredential,
        address: &str,
    ) -> Result<Self, TokenError> {
        match credential {
            ServiceBusCredential::Key { policy, key } => {
                let expires_at = SystemTime::now() + SAS_LIFETIME;
                Ok(Self {
                    secret: create_sas_token(address, policy, key.expose_secret(), expires_at)
                        .into(),
                    kind: "servicebus.windows.net:sastoken",
                    expires_at,
                })
            }
            ServiceBusCredential::Tokens(tokens) => {
                let token = tokens.get().await?;
                Ok(Self {
                    secret: token.secret.clone(),
                    kind: JWT,
                    expires_at: token.expires,
                })
            }
        }
    }

    /// Returns the time at which to renew the token. By then, the next Entra token is available,
    /// because it is fetched after two thirds of the current token's lifetime.
    pub(super) fn renew_at(&self) -> SystemTime {
        let remaining = self.expires_at.duration_since(SystemTime::now());
        SystemTime::now() + remaining.unwrap_or_default().mul_f64(0.8)
    }

    /// Returns the value of the HTTP `Authorization` header.
    pub(super) fn authorization(&self) -> String {
        let scheme = if self.kind == JWT { "Bearer " } else { "" };
        format!("{scheme}{}", self.secret.expose_secret())
    }

    pub(super) fn as_token(&self) -> CbsToken<'_> {
        let expires_at = self
            .expires_at
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let millis = i64::try_from(expires_at.as_millis()).unwrap_or(i64::MAX);
        let expires_at = Timestamp::from_milliseconds(millis);
        CbsToken::new(self.secret.expose_secret(), self.kind, expires_at)
    }
}

/// Creates a shared access signature. The key is used verbatim, not base64-decoded. See "Service
/// Bus access control with Shared Access Signatures" in the Azure documentation.
fn create_sas_token(address: &str, policy: &str, key: &str, expires_at: SystemTime) -> String {
    let url_encode = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
    let resource = url_encode(address);
    let expires_at = expires_at.duration_since(UNIX_EPOCH).unwrap_or_default();
    let expires_at = expires_at.as_secs();
    let signature = hmac_sha256(key, &format!("{resource}\n{expires_at}"));
    format!(
        "SharedAccessSignature sr={resource}&sig={}&se={expires_at}&skn={}",
        // Signing only fails if memory is exhausted. The service rejects an empty signature.
        url_encode(
            &signature
                .map(|bytes| STANDARD.encode(bytes))
                .unwrap_or_default()
        ),
        url_encode(policy)
    )
}

fn hmac_sha256(key: &str, text: &str) -> Result<Vec<u8>, ErrorStack> {
    let key = PKey::hmac(key.as_bytes())?;
    Signer::new(MessageDigest::sha256(), &key)?.sign_oneshot_to_vec(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_matches_the_azure_sdk() {
        // Generated with `azure.servicebus._pyamqp.utils.generate_sas_token` (azure-servicebus 7.15.0).
        let expires_at = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        assert_eq!(
            create_sas_token(
                "sb://claims.servicebus.windows.net/events",
                "send-only",
                "a+b/c=",
                expires_at
            ),
            "SharedAccessSignature sr=sb%3A%2F%2Fclaims.servicebus.windows.net%2Fevents&sig=oVcZUsYpjlGRhiDmI7cndnE8MgnPj9fQ%2BPB0h6SQ6os%3D&se=1800000000&skn=send-only"
        );
    }
}
