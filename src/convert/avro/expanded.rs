//! Writes the body of an expanded payload, without building its value.

use super::AvroError;
use super::binary::{
    END_OF_BLOCKS, FIRST_BRANCH, Layout, SECOND_BRANCH, push_block_count, push_bytes, push_long,
};
use super::number::fits_double;
use crate::convert::expand::Output;

/// An output that appends the same bytes as [`Layout::push_data`].
pub(super) struct AvroOutput<'o> {
    out: &'o mut Vec<u8>,
    /// The layout of the outermost struct, until that has started.
    root: Option<Layout>,
    has_rounded_number: bool,
}

impl<'o> AvroOutput<'o> {
    pub(super) const fn new(out: &'o mut Vec<u8>, root: Layout) -> Self {
        Self {
            out,
            root: Some(root),
            has_rounded_number: false,
        }
    }

    /// Fails if a value could not be represented.
    pub(super) fn finish(self) -> Result<(), AvroError> {
        if self.has_rounded_number {
            return Err(AvroError::RoundedNumber);
        }
        Ok(())
    }
}

impl Output for AvroOutput<'_> {
    const NEEDS_TYPES: bool = true;

    fn size(&self) -> usize {
        self.out.len()
    }

    fn push_null(&mut self) {
        self.out.push(FIRST_BRANCH);
    }

    fn push_boolean(&mut self, value: bool) {
        self.out.extend([SECOND_BRANCH, u8::from(value)]);
    }

    fn push_integer(&mut self, value: i64, is_widened: bool) {
        self.out.push(SECOND_BRANCH);
        if is_widened {
            self.out.extend_from_slice(&(value as f64).to_le_bytes());
        } else {
            push_long(self.out, value);
        }
    }

    fn push_decimal(&mut self, written: &str, nearest: f64) {
        self.has_rounded_number |= !fits_double(written);
        self.out.push(SECOND_BRANCH);
        self.out.extend_from_slice(&nearest.to_le_bytes());
    }

    fn push_string(&mut self, text: &str) {
        self.out.push(SECOND_BRANCH);
        push_bytes(self.out, text.as_bytes());
    }

    fn push_json(&mut self, json: &str) {
        self.push_string(json);
    }

    fn start_array(&mut self, length: usize) {
        self.out.push(SECOND_BRANCH);
        push_block_count(self.out, length);
    }

    fn end_array(&mut self) {
        self.out.push(END_OF_BLOCKS);
    }

    fn start_struct(&mut self, _: usize) {
        match self.root.take() {
            Some(root) => root.push_branch(self.out),
            None => self.out.push(SECOND_BRANCH),
        }
    }
}
