//! Writes the body of an expanded payload, without building its value.

use super::AvroError;
use super::binary::{
    END_OF_BLOCKS, FIRST_BRANCH, Layout, SECOND_BRANCH, push_block_count, push_bytes, push_long,
};
use crate::convert::expand::{JsonNumber, Output};

/// An output that appends the same bytes as [`Layout::push_data`].
pub(super) struct AvroOutput<'o> {
    out: &'o mut Vec<u8>,
    /// The layout of the outermost struct, until that has started.
    root: Option<Layout>,
    has_forbidden_null: bool,
}

impl<'o> AvroOutput<'o> {
    pub(super) const fn new(out: &'o mut Vec<u8>, root: Layout) -> Self {
        Self {
            out,
            root: Some(root),
            has_forbidden_null: false,
        }
    }

    /// Fails if a value could not be represented.
    pub(super) fn finish(self) -> Result<(), AvroError> {
        if self.has_forbidden_null {
            return Err(AvroError::NullInRequired);
        }
        Ok(())
    }
}

impl Output for AvroOutput<'_> {
    fn size(&self) -> usize {
        self.out.len()
    }

    fn push_null(&mut self, is_allowed: bool) {
        self.has_forbidden_null |= !is_allowed;
        self.out.push(FIRST_BRANCH);
    }

    fn push_boolean(&mut self, value: bool) {
        self.out.extend([SECOND_BRANCH, u8::from(value)]);
    }

    fn push_number(&mut self, value: JsonNumber, _: &str) {
        self.out.push(SECOND_BRANCH);
        match value {
            JsonNumber::Int32(value) | JsonNumber::Int64(value) => push_long(self.out, value),
            JsonNumber::Float64(value) => self.out.extend_from_slice(&value.to_le_bytes()),
        }
    }

    fn push_string(&mut self, text: &str) {
        self.out.push(SECOND_BRANCH);
        push_bytes(self.out, text.as_bytes());
    }

    fn start_array(&mut self, length: usize) {
        self.out.push(SECOND_BRANCH);
        push_block_count(self.out, length);
    }

    fn end_array(&mut self) {
        self.out.push(END_OF_BLOCKS);
    }

    fn start_struct(&mut self, _: usize, is_optional: bool) {
        match self.root.take() {
            Some(root) => root.push_branch(self.out),
            None if is_optional => self.out.push(SECOND_BRANCH),
            None => {}
        }
    }
}
