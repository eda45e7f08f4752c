//! Text that needs no allocation if it is as short as a UUID.

use std::ops::Deref;

use smallvec::SmallVec;

/// The ID or key of an event in flight. Thousands of small strings that outlive their rows would
/// fragment the heap, which slows down every other allocation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct InlineText(SmallVec<[u8; 39]>);

impl From<&str> for InlineText {
    fn from(text: &str) -> Self {
        Self(SmallVec::from_slice(text.as_bytes()))
    }
}

impl Deref for InlineText {
    type Target = str;

    fn deref(&self) -> &str {
        // The bytes are those of a string.
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}
