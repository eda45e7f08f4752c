//! Reads JSON Web Token claims and creates unsecured tokens.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::Token;

/// The lifetime of an unsecured token, which matches librdkafka's default.
const UNSECURED_TOKEN_LIFETIME: Duration = Duration::from_secs(3600);

/// The claims of a token. They are not verified here; that is the recipient's responsibility.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Claims {
    pub(super) expires: Option<SystemTime>,
    pub(super) subject: Option<String>,
}

/// Parses the claims of a JSON Web Token (RFC 7519). Returns empty claims for any other input.
pub(super) fn claims(token: &str) -> Claims {
    let decode_payload = || -> Option<Value> {
        let mut parts = token.split('.');
        let (_, payload, _) = (parts.next()?, parts.next()?, parts.next()?);
        let payload = URL_SAFE_NO_PAD.decode(payload.trim_end_matches('=')).ok()?;
        serde_json::from_slice(&payload).ok()
    };
    let Some(payload) = decode_payload() else {
        return Claims::default();
    };
    let expires = payload.get("exp").and_then(Value::as_f64);
    let expires = expires.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let subject = payload.get("sub").and_then(Value::as_str);
    Claims {
        expires: expires.and_then(|seconds| UNIX_EPOCH.checked_add(seconds)),
        subject: subject.map(str::to_owned),
    }
}

/// Creates an unsigned token (RFC 7519, section 6), as accepted by Kafka's test login handler.
pub(super) fn unsecured_token(principal: &str) -> Token {
    let now = SystemTime::now();
    let expires = now + UNSECURED_TOKEN_LIFETIME;
    let seconds = |time: SystemTime| {
        time.duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs()
    };
    let encode = |part: Value| URL_SAFE_NO_PAD.encode(part.to_string());
    let header = encode(json!({"alg": "none"}));
    let payload = encode(json!({"sub": principal, "iat": seconds(now), "exp": seconds(expires)}));
    Token {
        secret: format!("{header}.{payload}.").into(),
        expires,
        is_dated: true,
        principal: principal.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;

    use super::*;

    #[test]
    fn unsecured_token_claims_round_trip() {
        let token = unsecured_token("relay");
        let claims = claims(token.secret.expose_secret());
        assert_eq!(claims.subject.as_deref(), Some("relay"));
        let remaining = claims.expires.unwrap().duration_since(SystemTime::now());
        assert!(remaining.unwrap() > Duration::from_secs(3590));
    }

    #[test]
    fn invalid_token_has_no_claims() {
        for text in ["", "abc", "a.b", "a.!.c", "a.e30.c", "...."] {
            assert_eq!(claims(text), Claims::default(), "{text}");
        }
    }
}
