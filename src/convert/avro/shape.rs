//! Encodes a JSON object as Avro in one pass, without building its schema or a tree.
//!
//! The scan also yields the object's shape: its member names and types. Objects with the same
//! shape have the same schema. The scan handles only regular input, and leaves everything else,
//! including all errors, to [`Expansion::read`].

use std::collections::HashSet;
use std::ops::Range;

use super::binary::{
    END_OF_BLOCKS, FIRST_BRANCH, SECOND_BRANCH, insert_length, push_bytes, push_long,
};
use super::number::fits_double;
use crate::convert::expand::JsonNumber;
use crate::convert::{EmptyArrays, Expansion, NullMembers};

const MAX_DEPTH: usize = 64;

/// The members that a scan found: the offset of each one's object, and the range of its name.
pub(super) type Members = Vec<(usize, Range<usize>)>;

/// A scan of one JSON text. Its methods return `None` if the input is not regular.
pub(super) struct Scan<'s> {
    pub(super) expansion: Expansion,
    pub(super) text: &'s str,
    pub(super) offset: usize,
    pub(super) body: &'s mut Vec<u8>,
    pub(super) shape: &'s mut Vec<u8>,
    /// Receives the members, for [`has_regular_names`].
    pub(super) members: Option<&'s mut Members>,
}

/// Returns whether every member keeps its name, and no object has two members with one name.
/// This depends only on the shape, so it is checked once for each.
pub(super) fn has_regular_names(text: &str, members: &Members, expansion: Expansion) -> bool {
    let mut seen = HashSet::new();
    members.iter().all(|(object, range)| {
        text.get(range.clone()).is_some_and(|name| {
            expansion.field_names.adjust(name) == name && seen.insert((object, name))
        })
    })
}

impl<'s> Scan<'s> {
    /// Appends the fields of the object of which the text consists.
    pub(super) fn scan(mut self) -> Option<()> {
        self.text.starts_with('{').then_some(())?;
        self.scan_object(0)?;
        self.peek().is_none().then_some(())
    }

    fn scan_object(&mut self, depth: usize) -> Option<()> {
        let object = self.offset;
        self.offset += 1;
        self.shape.push(b'{');
        let mut has_more = !self.accept(b'}');
        while has_more {
            self.accept(b'"').then_some(())?;
            let start = self.offset;
            let (name, b'"') = self.take_unescaped()? else {
                return None;
            };
            if let Some(members) = &mut self.members {
                members.push((object, start..start + name.len()));
            }
            self.shape.push(b'"');
            push_bytes(self.shape, name);
            self.accept(b':').then_some(())?;
            self.scan_member(depth)?;
            has_more = self.has_next_item(b'}')?;
        }
        self.shape.push(b'}');
        Some(())
    }

    fn scan_member(&mut self, depth: usize) -> Option<()> {
        if self.accept_word("null") {
            self.shape.push(b'0');
            if self.expansion.null_members == NullMembers::OptionalBytes {
                self.body.push(FIRST_BRANCH);
            }
            return Some(());
        }
        let start = self.offset;
        if self.accept(b'[') && self.accept(b']') {
            self.shape.push(b'e');
            if self.expansion.empty_arrays == EmptyArrays::OptionalString {
                self.body.extend([SECOND_BRANCH, END_OF_BLOCKS]);
            }
            return Some(());
        }
        self.offset = start;
        self.scan_value(depth)
    }

    /// Scans a value other than null or an empty array.
    fn scan_value(&mut self, depth: usize) -> Option<()> {
        self.body.push(SECOND_BRANCH);
        match self.peek()? {
            b'"' => self.scan_string(),
            b'{' if depth < MAX_DEPTH => self.scan_object(depth + 1),
            b'[' if depth < MAX_DEPTH => self.scan_array(depth + 1),
            b'-' | b'0'..=b'9' => self.scan_number(),
            _ => {
                let is_true = self.accept_word("true");
                (is_true || self.accept_word("false")).then_some(())?;
                self.shape.push(b'b');
                self.body.push(u8::from(is_true));
                Some(())
            }
        }
    }

    /// Scans an array whose elements are null or all have one shape.
    fn scan_array(&mut self, depth: usize) -> Option<()> {
        self.offset += 1;
        self.shape.push(b'[');
        let (body_start, shape_start) = (self.body.len(), self.shape.len());
        let (mut count, mut has_more) = (0, true);
        while has_more {
            if self.accept_word("null") {
                self.body.push(FIRST_BRANCH);
            } else {
                let shape_end = self.shape.len();
                self.scan_value(depth)?;
                if shape_end > shape_start {
                    let (first, current) = self.shape.split_at_checked(shape_end)?;
                    (first.get(shape_start..)? == current).then_some(())?;
                    self.shape.truncate(shape_end);
                }
            }
            count += 1;
            has_more = self.has_next_item(b']')?;
        }
        insert_length(self.body, body_start, count);
        self.body.push(END_OF_BLOCKS);
        (self.shape.len() > shape_start).then_some(())
    }

    fn scan_string(&mut self) -> Option<()> {
        self.offset += 1;
        self.shape.push(b's');
        let (mut run, mut delimiter) = self.take_unescaped()?;
        if delimiter == b'"' {
            push_bytes(self.body, run);
            return Some(());
        }
        let start = self.body.len();
        while delimiter == b'\\' {
            self.body.extend_from_slice(run);
            let c = self.take_escape()?;
            (self.body).extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            (run, delimiter) = self.take_unescaped()?;
        }
        self.body.extend_from_slice(run);
        insert_length(self.body, start, self.body.len() - start);
        Some(())
    }

    /// Consumes part of a string up to a quote or backslash, and returns it with that delimiter.
    fn take_unescaped(&mut self) -> Option<(&'s [u8], u8)> {
        let rest = self.rest();
        let length = (rest.iter()).position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
        self.offset += length + 1;
        let delimiter = rest.get(length).filter(|byte| **byte >= b' ')?;
        Some((rest.get(..length)?, *delimiter))
    }

    /// Consumes an escape sequence after its backslash.
    fn take_escape(&mut self) -> Option<char> {
        let letter = *self.rest().first()?;
        self.offset += 1;
        Some(match letter {
            b'"' | b'\\' | b'/' => char::from(letter),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let unit = self.take_code_unit()?;
                if let Some(c) = char::from_u32(unit.into()) {
                    return Some(c);
                }
                self.rest().starts_with(br"\u").then_some(())?;
                self.offset += 2;
                let pair = [unit, self.take_code_unit()?];
                char::decode_utf16(pair).next()?.ok()?
            }
            _ => return None,
        })
    }

    fn take_code_unit(&mut self) -> Option<u16> {
        let digits = self.rest().first_chunk::<4>()?;
        self.offset += digits.len();
        digits.iter().try_fold(0, |unit: u16, digit| {
            let value = char::from(*digit).to_digit(16)?;
            Some(unit << 4 | u16::try_from(value).ok()?)
        })
    }

    fn scan_number(&mut self) -> Option<()> {
        let start = self.offset;
        self.accept_any(b"-");
        if !self.accept_any(b"0") {
            self.take_digits()?;
        }
        if self.accept_any(b".") {
            self.take_digits()?;
        }
        if self.accept_any(b"eE") {
            self.accept_any(b"+-");
            self.take_digits()?;
        }

        let written = self.text.get(start..self.offset)?;
        match JsonNumber::parse(written).ok()? {
            JsonNumber::Int32(number) => {
                self.shape.push(b'i');
                push_long(self.body, number);
            }
            JsonNumber::Int64(number) => {
                self.shape.push(b'l');
                push_long(self.body, number);
            }
            JsonNumber::Float64(number) => {
                fits_double(written).then_some(())?;
                self.shape.push(b'd');
                self.body.extend_from_slice(&number.to_le_bytes());
            }
        }
        Some(())
    }

    fn take_digits(&mut self) -> Option<()> {
        let digits = self.rest().iter().take_while(|byte| byte.is_ascii_digit());
        let count = digits.count();
        self.offset += count;
        (count > 0).then_some(())
    }

    /// Consumes a comma or the closing bracket, and returns whether it was a comma.
    fn has_next_item(&mut self, bracket: u8) -> Option<bool> {
        let has_comma = self.accept(b',');
        (has_comma || self.accept(bracket)).then_some(has_comma)
    }

    fn rest(&self) -> &'s [u8] {
        self.text.as_bytes().get(self.offset..).unwrap_or_default()
    }

    /// Skips whitespace and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.offset)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.offset += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Skips whitespace, and consumes `byte` if it is next.
    fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.offset += usize::from(is_next);
        is_next
    }

    /// Skips whitespace, and consumes `word` if it is next.
    fn accept_word(&mut self, word: &str) -> bool {
        let is_next = self.peek().is_some() && self.rest().starts_with(word.as_bytes());
        self.offset += if is_next { word.len() } else { 0 };
        is_next
    }

    /// Consumes the next byte if it is one of `bytes`.
    fn accept_any(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.rest().first().is_some_and(|next| bytes.contains(next));
        self.offset += usize::from(is_next);
        is_next
    }
}
