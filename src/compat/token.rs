//! Deprecated items of the `token` module.

use std::sync::Arc;

use secrecy::SecretString;

/// A function that looks up a secret. No longer accepted by any API in this crate.
#[deprecated(
    note = "pass a `SecretString` instead, with a `model::Renewal` if it must be reloaded"
)]
pub type ReadSecret = Arc<dyn Fn() -> Result<SecretString, String> + Send + Sync>;
