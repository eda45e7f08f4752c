//! AWS IAM authentication tokens for Amazon RDS and Amazon MSK.
//!
//! A token is a presigned request that is never sent; it is used as the password instead. See "IAM
//! database authentication" in the RDS documentation and "IAM access control" in the MSK
//! documentation.

mod credentials;

use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign,
};
use aws_sigv4::sign::v4;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use secrecy::SecretString;

use super::{Token, TokenError};
pub use credentials::{Authorization, AwsCredentials};

/// The lifetime of a presigned request. This is the maximum that AWS accepts.
const TOKEN_LIFETIME: Duration = Duration::from_secs(900);

/// A token provider that uses the AWS credentials from the environment.
pub struct Aws {
    /// The AWS region, such as `eu-central-1`.
    pub region: String,
    /// The service to authenticate to.
    pub service: AwsService,
    /// The source of the signing credentials.
    pub credentials: AwsCredentials,
}

/// An AWS service that supports IAM authentication.
pub enum AwsService {
    /// An Amazon RDS or Aurora database.
    Database {
        /// The database endpoint. It is part of the signature, so a DNS alias is not accepted.
        host: String,
        /// The database port.
        port: u16,
        /// The database role, which must have been granted `rds_iam`.
        user: String,
    },
    /// An Amazon MSK cluster.
    Kafka,
}

impl Aws {
    pub(super) fn fetch(&self) -> Result<Token, TokenError> {
        let credentials = self.credentials.fetch(&self.region)?;
        self.build_token(credentials, SystemTime::now())
    }

    fn build_token(&self, credentials: Credentials, now: SystemTime) -> Result<Token, TokenError> {
        let expires_at =
            (now + TOKEN_LIFETIME).min(credentials.expiry().unwrap_or(now + TOKEN_LIFETIME));
        let (host, path, service, parameters) = match &self.service {
            AwsService::Database { host, port, user } => {
                let parameters = [("Action", "connect"), ("DBUser", user.as_str())];
                let host = format!("{host}:{port}");
                (host, "/", "rds-db", parameters.to_vec())
            }
            AwsService::Kafka => {
                let parameters = [("Action", "kafka-cluster:Connect")];
                let host = format!("kafka.{}.amazonaws.com", self.region);
                (host, "/", "kafka-cluster", parameters.to_vec())
            }
        };
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(&parameters);
        let url = format!("https://{host}{path}?{}", query.finish());
        let signed_url = self.presign(&url, service, credentials, now)?;
        let secret = match &self.service {
            // The password is the URL without its scheme.
            AwsService::Database { .. } => signed_url.trim_start_matches("https://").to_owned(),
            AwsService::Kafka => {
                let agent = concat!("outboxd/", env!("CARGO_PKG_VERSION"));
                URL_SAFE_NO_PAD.encode(format!("{signed_url}&User-Agent={agent}"))
            }
        };
        Ok(Token {
            secret: SecretString::from(secret),
            expires: expires_at,
            is_dated: true,
            principal: "outboxd".to_owned(),
        })
    }

    /// Appends a signature to the URL's query string (AWS documentation, "Signature Version 4").
    fn presign(
        &self,
        url: &str,
        service: &str,
        credentials: Credentials,
        now: SystemTime,
    ) -> Result<String, TokenError> {
        let signing_error = |error: String| TokenError::Malformed {
            place: "AWS Signature Version 4".to_owned(),
            why: error,
        };
        let mut settings = SigningSettings::default();
        settings.expires_in = Some(TOKEN_LIFETIME);
        settings.signature_location = SignatureLocation::QueryParams;
        let identity = credentials.into();
        let parameters = v4::SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name(service)
            .time(now)
            .settings(settings)
            .build()
            .map_err(|error| signing_error(error.to_string()))?
            .into();
        let request =
            SignableRequest::new("GET", url, std::iter::empty(), SignableBody::Bytes(&[]))
                .map_err(|error| signing_error(error.to_string()))?;
        let (instructions, _) = sign(request, &parameters)
            .map_err(|error| signing_error(error.to_string()))?
            .into_parts();
        let mut query = form_urlencoded::Serializer::new(String::new());
        for (name, value) in instructions.params() {
            query.append_pair(name, value);
        }
        Ok(format!("{url}&{}", query.finish()))
    }

    pub(super) fn source_name(&self) -> String {
        format!("AWS ({})", self.credentials.source_name())
    }
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;

    use super::*;

    fn aws(service: AwsService) -> Aws {
        Aws {
            region: "eu-central-1".to_owned(),
            service,
            credentials: AwsCredentials::Keys {
                id: "AKIDEXAMPLE".to_owned(),
                secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".into(),
                session: Some("session/token+=".into()),
            },
        }
    }

    fn token(service: AwsService) -> Token {
        let aws = aws(service);
        let credentials = aws.credentials.fetch(&aws.region).unwrap();
        // 2026-12-10T00:00:00Z
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_796_860_800);
        aws.build_token(credentials, now).unwrap()
    }

    /// The signature was checked against botocore's `generate_db_auth_token`.
    #[test]
    fn database_token_is_a_presigned_url() {
        let token = token(AwsService::Database {
            host: "db.example.eu-central-1.rds.amazonaws.com".to_owned(),
            port: 5432,
            user: "relay".to_owned(),
        });
        let secret = token.secret.expose_secret();
        let prefix = "db.example.eu-central-1.rds.amazonaws.com:5432/?Action=connect&DBUser=relay&";
        assert!(secret.starts_with(prefix), "{secret}");
        for part in [
            "X-Amz-Algorithm=AWS4-HMAC-SHA256",
            "X-Amz-Credential=AKIDEXAMPLE%2F20261210%2Feu-central-1%2Frds-db%2Faws4_request",
            "X-Amz-Date=20261210T000000Z",
            "X-Amz-Expires=900",
            "X-Amz-SignedHeaders=host",
            "X-Amz-Security-Token=session%2Ftoken%2B%3D",
        ] {
            assert!(secret.contains(part), "{part} is missing from {secret}");
        }
        assert!(secret.contains(DATABASE_SIGNATURE), "{secret}");
    }

    const DATABASE_SIGNATURE: &str =
        "X-Amz-Signature=77e0d733bef487a97b91d35ca600163ca37ccde4349e29504490d99fc86a8fa0";

    #[test]
    fn kafka_token_is_a_base64_encoded_presigned_url() {
        let token = token(AwsService::Kafka);
        let decoded = URL_SAFE_NO_PAD
            .decode(token.secret.expose_secret())
            .unwrap();
        let secret = String::from_utf8(decoded).unwrap();
        let prefix =
            "https://kafka.eu-central-1.amazonaws.com/?Action=kafka-cluster%3AConnect&X-Amz-";
        assert!(secret.starts_with(prefix), "{secret}");
        assert!(secret.contains("&User-Agent=outboxd/"), "{secret}");
    }
}
