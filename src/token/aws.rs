//! AWS IAM authentication tokens for Amazon RDS and Amazon MSK.
//!
//! A token is a presigned request that is never sent; it is used as the password instead. See "IAM
//! database authentication" in the RDS documentation and "IAM access control" in the MSK
//! documentation.

mod context;
mod credentials;

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_executor::block_on;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqsign_aws_v4::{Credential, EMPTY_STRING_SHA256, PayloadHash, RequestSigner};
use reqsign_core::SignRequest;
use reqsign_core::time::Timestamp;
use secrecy::SecretString;
use ureq::http::Request;

use super::{Token, TokenError};
pub use credentials::{Authorization, AwsCredentials};

/// The lifetime of a presigned request. This is the maximum that AWS accepts.
const TOKEN_LIFETIME: Duration = Duration::from_secs(900);
/// The characters that AWS's SDKs encode in a query.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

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
        self.build_token(credentials, Timestamp::now())
    }

    fn build_token(
        &self,
        mut credentials: Credential,
        now: Timestamp,
    ) -> Result<Token, TokenError> {
        // The signer would refuse credentials that expire before the token's lifetime ends.
        let lifetime_end = now + TOKEN_LIFETIME;
        let expires_at = lifetime_end.min(credentials.expires_in.take().unwrap_or(lifetime_end));

        let (url, service) = match &self.service {
            AwsService::Database { host, port, user } => {
                let user = utf8_percent_encode(user, RESERVED);
                let url = format!("https://{host}:{port}/?Action=connect&DBUser={user}");
                (url, "rds-db")
            }
            AwsService::Kafka => {
                let host = format!("kafka.{}.amazonaws.com", self.region);
                let url = format!("https://{host}/?Action=kafka-cluster%3AConnect");
                (url, "kafka-cluster")
            }
        };
        let signed_url = self.presign(&url, service, &credentials, now);
        let signed_url = signed_url.map_err(|error| TokenError::Malformed {
            place: "AWS Signature Version 4".to_owned(),
            why: error.to_string(),
        })?;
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
            expires: expires_at.as_system_time(),
            is_dated: true,
            principal: "outboxd".to_owned(),
        })
    }

    /// Appends a signature to the URL's query string (AWS documentation, "Signature Version 4").
    fn presign(
        &self,
        url: &str,
        service: &str,
        credentials: &Credential,
        now: Timestamp,
    ) -> reqsign_core::Result<String> {
        let request = Request::get(url).extension(PayloadHash::new(EMPTY_STRING_SHA256)?);
        let (mut request, ()) = request.body(())?.into_parts();
        let signer = RequestSigner::new(service, &self.region).with_time(now);
        let (context, lifetime) = (context::create(true), Some(TOKEN_LIFETIME));
        block_on(signer.sign_request(&context, &mut request, Some(credentials), lifetime))?;
        Ok(request.uri.to_string())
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
        aws.build_token(credentials, now()).unwrap()
    }

    fn now() -> Timestamp {
        "2026-12-10T00:00:00Z".parse().unwrap()
    }

    #[test]
    fn token_expires_with_its_credentials() {
        let aws = aws(AwsService::Kafka);
        let mut credentials = aws.credentials.fetch(&aws.region).unwrap();
        let expiry = now() + Duration::from_secs(60);
        credentials.expires_in = Some(expiry);

        let token = aws.build_token(credentials, now()).unwrap();
        assert_eq!(token.expires, expiry.as_system_time());
    }

    /// The signature is that of botocore.
    #[test]
    fn user_name_is_encoded() {
        let token = token(AwsService::Database {
            host: "db.example.eu-central-1.rds.amazonaws.com".to_owned(),
            port: 5432,
            user: "jo doe+x@corp".to_owned(),
        });
        let secret = token.secret.expose_secret();
        let signature = "6172e5f6720f7bbdbd89d5db3442f9025c2dbd564104075b1f6cd097a149e16a";
        assert!(secret.contains("DBUser=jo%20doe%2Bx%40corp&"), "{secret}");
        assert!(secret.contains(signature), "{secret}");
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
        // As botocore signs it.
        let signature = "d026394a5000ccbc72c6c1768a56741b2f04590d4106506603ef3ddd1d074a99";
        assert!(secret.contains(signature), "{secret}");
    }
}
