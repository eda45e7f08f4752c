//! A bounds-checked reader for the fields of a replication message.
//!
//! Fields are in network byte order (PostgreSQL documentation, "Message Data Types"). The reader
//! never panics.

use super::message::Timestamp;
use crate::model::Lsn;

/// An unexpected or malformed replication message. Subsequent messages cannot be trusted, so the
/// stream must stop without advancing the position.
///
/// Offsets are in bytes from the start of the message. Errors never include message content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The message is empty.
    #[error("the server sent an empty replication message")]
    Empty,
    /// The kind byte is not a documented message type.
    #[error(
        "the server sent a replication message of unknown kind '{}'; please report this, including the server version",
        .kind.escape_ascii()
    )]
    UnknownKind {
        /// The kind byte.
        kind: u8,
    },
    /// The message type requires a higher protocol version than was requested.
    #[error(
        "the server sent a replication message '{}' ({name}), which requires proto_version {version}, but version 1 was requested",
        .kind.escape_ascii()
    )]
    NeedsProtocol {
        /// The kind byte.
        kind: u8,
        /// The message's name in PostgreSQL's documentation.
        name: &'static str,
        /// The lowest protocol version that supports the message.
        version: u8,
    },
    /// A column value arrived in binary format although text was requested.
    #[error(
        "replication message '{}' contains a binary value at byte {offset}; the 'binary' option must be off",
        .kind.escape_ascii()
    )]
    BinaryValue {
        /// The kind byte.
        kind: u8,
        /// The offset of the value's tag.
        offset: usize,
    },
    /// The message does not match the format of its type.
    #[error(
        "invalid replication message '{}': expected {expected} at byte {offset}; please report this, including the server version",
        .kind.escape_ascii()
    )]
    Malformed {
        /// The kind byte.
        kind: u8,
        /// The expected field.
        expected: &'static str,
        /// The offset of the expected field.
        offset: usize,
    },
}

/// The unread remainder of one message.
pub(crate) struct MessageCursor<'a> {
    kind: u8,
    length: usize,
    rest: &'a [u8],
}

impl<'a> MessageCursor<'a> {
    /// Reads the leading kind byte and returns it with a cursor over the rest.
    pub(crate) fn new(message: &'a [u8]) -> Result<(u8, Self), DecodeError> {
        let (&kind, rest) = message.split_first().ok_or(DecodeError::Empty)?;
        let length = message.len();
        Ok((kind, Self { kind, length, rest }))
    }

    pub(crate) fn lsn(&mut self) -> Result<Lsn, DecodeError> {
        Ok(Lsn::new(u64::from_be_bytes(self.array("LSN")?)))
    }

    pub(crate) fn timestamp(&mut self) -> Result<Timestamp, DecodeError> {
        Ok(Timestamp(i64::from_be_bytes(self.array("time")?)))
    }

    /// Reads a NUL-terminated string.
    pub(crate) fn string(&mut self, expected: &'static str) -> Result<&'a str, DecodeError> {
        let rest = self.rest;
        let end = rest.iter().position(|byte| *byte == 0);
        let (text, rest) = end
            .and_then(|end| Some((rest.get(..end)?, rest.get(end + 1..)?)))
            .ok_or(self.malformed_error(expected))?;
        let text = str::from_utf8(text).map_err(|_| self.malformed_error(expected))?;

        self.rest = rest;
        Ok(text)
    }

    /// Reads a byte string with a 4-byte length prefix.
    pub(crate) fn length_prefixed_bytes(
        &mut self,
        expected: &'static str,
    ) -> Result<&'a [u8], DecodeError> {
        let length = self.u32(expected)?;
        let (bytes, rest) = usize::try_from(length)
            .ok()
            .and_then(|length| self.rest.split_at_checked(length))
            .ok_or(self.malformed_error(expected))?;
        self.rest = rest;
        Ok(bytes)
    }

    pub(crate) fn u8(&mut self, expected: &'static str) -> Result<u8, DecodeError> {
        self.array(expected).map(u8::from_be_bytes)
    }

    pub(crate) fn u16(&mut self, expected: &'static str) -> Result<u16, DecodeError> {
        self.array(expected).map(u16::from_be_bytes)
    }

    pub(crate) fn i32(&mut self, expected: &'static str) -> Result<i32, DecodeError> {
        self.array(expected).map(i32::from_be_bytes)
    }

    pub(crate) fn u32(&mut self, expected: &'static str) -> Result<u32, DecodeError> {
        self.array(expected).map(u32::from_be_bytes)
    }

    /// Reads one byte and checks that it equals `byte`.
    pub(crate) fn expect_byte(
        &mut self,
        byte: u8,
        expected: &'static str,
    ) -> Result<(), DecodeError> {
        if self.u8(expected)? == byte {
            Ok(())
        } else {
            Err(self.unexpected_byte_error(expected))
        }
    }

    fn array<const N: usize>(&mut self, expected: &'static str) -> Result<[u8; N], DecodeError> {
        let (bytes, rest) = self
            .rest
            .split_first_chunk()
            .ok_or(self.malformed_error(expected))?;
        self.rest = rest;
        Ok(*bytes)
    }

    /// Returns the unread bytes.
    pub(crate) fn remainder(self) -> &'a [u8] {
        self.rest
    }

    /// Checks that the whole message was consumed.
    pub(crate) fn expect_end(self) -> Result<(), DecodeError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(self.malformed_error("end of the message"))
        }
    }

    fn offset(&self) -> usize {
        self.length - self.rest.len()
    }

    /// Returns the error for a missing or invalid field at the current offset.
    fn malformed_error(&self, expected: &'static str) -> DecodeError {
        DecodeError::Malformed {
            kind: self.kind,
            expected,
            offset: self.offset(),
        }
    }

    /// Returns the error for a binary value tag in the last byte read.
    pub(crate) fn binary_value_error(&self) -> DecodeError {
        DecodeError::BinaryValue {
            kind: self.kind,
            offset: self.offset() - 1,
        }
    }

    /// Returns the error for an unexpected value in the last byte read.
    pub(crate) fn unexpected_byte_error(&self, expected: &'static str) -> DecodeError {
        DecodeError::Malformed {
            kind: self.kind,
            expected,
            offset: self.offset() - 1,
        }
    }
}
