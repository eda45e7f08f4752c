//! Former method names in `token`.

use crate::token::{Token, TokenError, Tokens};
use std::sync::Arc;

impl Token {
    alias!(fn is => is_same_as(self: &Self, other: &Token) -> bool);
}

impl Tokens {
    alias!(fn now => try_get(self: &Self) -> Result<Arc<Token>, TokenError>);
    alias!(fn place => source_name(self: &Self) -> String);
    alias!(fn was_refused => mark_rejected(self: &Self));
}
