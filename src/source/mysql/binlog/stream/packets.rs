//! Finds the protocol's packets in the receive buffer, without copying them.
//!
//! A packet arrives in chunks, each with a length and a sequence number. A chunk of the greatest
//! length is followed by another. The library's codec copies each packet and yields only whole
//! ones, whereas a compressed transaction must be consumed while it arrives.

use crate::source::mysql::error::MySqlError;
use crate::source::mysql::login::MAX_PACKET_BYTES;

/// The buffer's usual size, which is also the most that one turn of the stream processes.
pub(super) const BUFFER_BYTES: usize = 256 * 1024;
pub(super) const MAX_CHUNK_BYTES: usize = 0xFF_FFFF;
const CHUNK_HEADER_BYTES: usize = 4;

#[derive(Default)]
pub(super) struct Packets {
    buffer: Vec<u8>,
    /// The index of the first byte that has not been consumed.
    start: usize,
    /// The number of unconsumed bytes in the chunks whose headers have been read.
    announced: usize,
    /// Whether the header of the current packet's last chunk has been read.
    has_last_chunk: bool,
    /// The sequence number of the next chunk.
    pub(super) sequence: u8,
}

impl Packets {
    /// Returns the buffer, with spare capacity for the next read.
    pub(super) fn prepare_input(&mut self) -> &mut Vec<u8> {
        self.buffer.drain(..self.start);
        self.start = 0;
        let capacity = self.buffer.len().max(self.announced) + BUFFER_BYTES;
        if self.buffer.capacity() > 4 * capacity {
            self.buffer.shrink_to(capacity);
        }
        self.buffer.reserve(BUFFER_BYTES);
        &mut self.buffer
    }

    /// Reads the chunk headers that have arrived, and returns whether the whole packet has.
    #[inline]
    pub(super) fn gather(&mut self) -> Result<bool, MySqlError> {
        while !self.has_last_chunk {
            let at = self.start + self.announced;
            let header = self.buffer.get(at..).and_then(<[u8]>::first_chunk);
            let Some(&[low, middle, high, sequence]) = header else {
                return Ok(false);
            };
            if sequence != self.sequence || self.announced > 2 * MAX_PACKET_BYTES {
                return Err(MySqlError::Protocol("a packet is out of order".to_owned()));
            }
            self.sequence = sequence.wrapping_add(1);
            match self.announced {
                0 => self.start += CHUNK_HEADER_BYTES,
                _ => drop(self.buffer.drain(at..at + CHUNK_HEADER_BYTES)),
            }
            let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
            self.announced += length;
            self.has_last_chunk = length < MAX_CHUNK_BYTES;
        }
        Ok(self.start + self.announced <= self.buffer.len())
    }

    /// Returns the unconsumed part of the current packet, as far as it has been gathered.
    #[inline]
    pub(super) fn peek(&self) -> &[u8] {
        let end = self.buffer.len().min(self.start + self.announced);
        self.buffer.get(self.start..end).unwrap_or_default()
    }

    /// Consumes the first bytes of what [`Self::peek`] returns.
    pub(super) fn consume(&mut self, length: usize) {
        self.start += length;
        self.announced -= length;
    }

    /// Consumes and returns the rest of a packet that has arrived completely.
    #[inline]
    pub(super) fn finish(&mut self) -> &[u8] {
        let start = self.start;
        self.consume(self.announced);
        self.has_last_chunk = false;
        self.buffer.get(start..self.start).unwrap_or_default()
    }

    #[cfg(test)]
    pub(super) const fn buffer_bytes(&self) -> usize {
        self.buffer.capacity()
    }

    /// Returns whether bytes have arrived that no packet has consumed.
    pub(super) fn has_input(&self) -> bool {
        self.start < self.buffer.len()
    }
}
