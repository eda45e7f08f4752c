//! Hides the regex engine's types from the compiler's proofs of `Send` and `Sync`.
//!
//! Nearly every session and its futures contain a pattern, through their settings. For each
//! `#[async_trait]` method, the compiler would walk the engine's hundreds of types again.

use fancy_regex::Regex;

/// A [`Regex`] behind a trait object.
pub(super) struct OpaqueRegex(Box<dyn AsRegex>);

trait AsRegex: Send + Sync {
    fn as_regex(&self) -> &Regex;
}

impl AsRegex for Regex {
    fn as_regex(&self) -> &Regex {
        self
    }
}

impl OpaqueRegex {
    pub(super) fn new(regex: Regex) -> Self {
        Self(Box::new(regex))
    }

    pub(super) fn get(&self) -> &Regex {
        self.0.as_regex()
    }
}

impl Clone for OpaqueRegex {
    fn clone(&self) -> Self {
        Self::new(self.get().clone())
    }
}
