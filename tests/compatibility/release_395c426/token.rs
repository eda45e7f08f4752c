//! What 395c426 added to `outboxd::token`. Never edit this file.

use std::sync::Arc;

use outboxd::token::{ReadSecret, Token, TokenError, Tokens};
use secrecy::SecretString;

same_type!(
    ReadSecret,
    Arc<dyn Fn() -> Result<SecretString, String> + Send + Sync>
);

function!(Token::is_same_as(this: &Token, other: &Token) -> bool);

function!(Tokens::try_get(this: &Tokens) -> Result<Arc<Token>, TokenError>);
function!(Tokens::mark_rejected(this: &Tokens));
function!(Tokens::source_name(this: &Tokens) -> String);
