//! Database credentials: a password or an access token.

use std::fmt;

use secrecy::SecretString;

use crate::model::ErrorClass;
use crate::source::postgres::SourceError;
use crate::token::{TokenError, Tokens};

/// The credential that the role authenticates with.
#[derive(Clone)]
pub enum Password {
    /// A password.
    Text(SecretString),
    /// An access token that is sent as the password.
    Token(Tokens),
}

impl Password {
    /// Returns the current password or token.
    ///
    /// # Errors
    /// Fails if a token cannot be obtained. The error is retryable unless the token request was
    /// rejected permanently.
    pub async fn read(&self) -> Result<SecretString, SourceError> {
        match self {
            Self::Text(password) => Ok(password.clone()),
            Self::Token(tokens) => match tokens.get().await {
                Ok(token) => Ok(token.secret.clone()),
                Err(error) => Err(token_error(&error)),
            },
        }
    }

    /// Records that the server rejected the credential.
    pub fn mark_rejected(&self) {
        if let Self::Token(tokens) = self {
            tokens.mark_rejected();
        }
    }
}

fn token_error(error: &TokenError) -> SourceError {
    let message = format!("outboxd.database.login: {error}");
    match error.class() {
        ErrorClass::Fatal => SourceError::Login(message),
        _ => SourceError::NotYet(message),
    }
}

/// Redacts the credential.
impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}
