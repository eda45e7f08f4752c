//! Inflates a compressed transaction while it arrives, one event at a time.
//!
//! It holds one event and zstd's window, which is 2 MiB at the server's default level of 3, 8 MiB
//! at level 19, and 128 MiB at level 22.

use crc32fast::Hasher;
use zstd::stream::raw::{Decoder, InBuffer, Operation, OutBuffer};

use super::packets::{BUFFER_BYTES, Packets};
use crate::source::mysql::binlog::event::{EventHeader, HEADER_BYTES};
use crate::source::mysql::binlog::fields::Fields;
use crate::source::mysql::login::MAX_PACKET_BYTES;

const ZSTD: u64 = 0;
const UNCOMPRESSED: u64 = 255;

/// A description of what is wrong with a payload.
pub(super) type Defect = &'static str;

pub(super) const BAD_CHECKSUM: Defect = "has a wrong checksum";
const BAD_LENGTH: Defect = "has a payload of the wrong length";

/// The state of a payload, and the buffers that are kept for the next one.
#[derive(Default)]
pub(super) struct Inflater {
    decoder: Option<Decoder<'static>>,
    is_compressed: bool,
    /// The payload's bytes that have not been consumed, without the checksum.
    remaining: usize,
    /// Whether the decoder has flushed a whole frame.
    is_flushed: bool,
    /// The checksum so far, if the event has one.
    checksum: Option<Hasher>,
    /// Whether the whole payload has been inflated and verified.
    is_complete: bool,
    output: Vec<u8>,
    /// The index of the first byte of `output` that has not been returned.
    start: usize,
}

/// The outcome of [`Inflater::advance`].
pub(super) enum InflationProgress {
    /// [`Inflater::take`] returns the next event, which has this header.
    Event(EventHeader),
    /// More output has been produced.
    Inflated(usize),
    NeedsInput,
    Done,
}

impl Inflater {
    /// Starts on the payload whose packet is next, of which at least the headers have arrived.
    pub(super) fn begin(
        &mut self,
        packets: &mut Packets,
        header: &EventHeader,
        has_checksum: bool,
    ) -> Result<(), Defect> {
        let event = packets.peek().get(1..).unwrap_or_default();
        let mut fields = Fields(event);
        let (algorithm, size) = parse_fields(&mut fields).ok_or("has an invalid payload header")?;
        let (headers, _) = event.split_at(event.len() - fields.0.len());
        let overhead = headers.len() + if has_checksum { 4 } else { 0 };
        self.remaining = (header.size as usize)
            .checked_sub(overhead)
            .ok_or(BAD_LENGTH)?;
        if size != self.remaining as u64 {
            return Err(BAD_LENGTH);
        }
        self.is_compressed = match algorithm {
            ZSTD => true,
            UNCOMPRESSED => false,
            _ => return Err("is compressed with an unknown algorithm"),
        };
        self.checksum = has_checksum.then(|| {
            let mut checksum = Hasher::new();
            checksum.update(headers);
            checksum
        });
        (self.is_flushed, self.is_complete) = (true, false);
        let length = 1 + headers.len();
        packets.consume(length);
        Ok(())
    }

    /// Makes one step. `has_all` says whether the rest of the packet has arrived.
    pub(super) fn advance(
        &mut self,
        packets: &mut Packets,
        has_all: bool,
    ) -> Result<InflationProgress, Defect> {
        let pending = self.peek();
        if let Some(header) = EventHeader::parse(pending) {
            let size = header.size as usize;
            if !(HEADER_BYTES..=2 * MAX_PACKET_BYTES).contains(&size) {
                return Err("contains an event of an impossible length");
            }
            // The last event is the commit, which must wait until the checksum has been verified.
            if size < pending.len() || (size == pending.len() && self.is_complete) {
                return Ok(InflationProgress::Event(header));
            }
        }
        if self.is_complete {
            if !pending.is_empty() {
                return Err("ends inside an event");
            }
            self.output.clear();
            self.output.shrink_to(2 * BUFFER_BYTES);
            self.start = 0;
            return Ok(InflationProgress::Done);
        }
        if self.remaining > 0 || !self.is_flushed {
            return self.inflate(packets, has_all);
        }
        if !has_all {
            return Ok(InflationProgress::NeedsInput);
        }
        match (self.checksum.take(), packets.finish()) {
            (None, []) => {}
            (Some(checksum), stored) if checksum.clone().finalize().to_le_bytes() == stored => {}
            _ => return Err(BAD_CHECKSUM),
        }
        self.is_complete = true;
        Ok(InflationProgress::Inflated(0))
    }

    fn inflate(
        &mut self,
        packets: &mut Packets,
        has_all: bool,
    ) -> Result<InflationProgress, Defect> {
        const DAMAGED: Defect = "cannot be decompressed";
        self.output.drain(..self.start);
        self.start = 0;
        if self.output.len() == self.output.capacity() || self.output.capacity() < BUFFER_BYTES {
            self.output.reserve(BUFFER_BYTES);
        }
        let input = packets.peek();
        let (input, _) = input.split_at(input.len().min(self.remaining));
        let before = self.output.len();
        let mut consumed = input.len();
        if self.is_compressed {
            let decoder = match &mut self.decoder {
                Some(decoder) => decoder,
                none => none.insert(Decoder::new().map_err(|_| DAMAGED)?),
            };
            let mut input = InBuffer::around(input);
            let mut output = OutBuffer::around_pos(&mut self.output, before);
            // zstd fails after several calls that can make no progress.
            if self.remaining == 0 || !input.src.is_empty() {
                let hint = decoder.run(&mut input, &mut output).map_err(|_| DAMAGED)?;
                self.is_flushed = hint == 0;
            }
            consumed = input.pos();
        } else {
            self.output.extend_from_slice(input);
        }
        if let Some(checksum) = &mut self.checksum {
            checksum.update(input.split_at(consumed).0);
        }
        packets.consume(consumed);
        self.remaining -= consumed;
        match self.output.len() - before {
            0 if consumed == 0 && (has_all || self.remaining == 0) => Err(DAMAGED),
            0 if consumed == 0 => Ok(InflationProgress::NeedsInput),
            produced => Ok(InflationProgress::Inflated(produced)),
        }
    }

    #[cfg(test)]
    pub(super) const fn buffer_bytes(&self) -> usize {
        self.output.capacity()
    }

    /// Returns the output that has not been consumed.
    pub(super) fn peek(&self) -> &[u8] {
        self.output.get(self.start..).unwrap_or_default()
    }

    /// Consumes the first bytes of what [`Self::peek`] returns.
    pub(super) const fn consume(&mut self, length: usize) {
        self.start += length;
    }

    /// Returns the event that [`Self::advance`] has announced.
    pub(super) fn take(&mut self, header: &EventHeader) -> &[u8] {
        let start = self.start;
        self.start += header.size as usize;
        self.output.get(start..self.start).unwrap_or_default()
    }
}

/// Reads the headers of a payload event, and returns its algorithm and its compressed size.
fn parse_fields(fields: &mut Fields<'_>) -> Option<(u64, u64)> {
    fields.take(HEADER_BYTES)?;
    let (mut algorithm, mut size) = (None, None);
    loop {
        match fields.packed()? {
            0 => return algorithm.zip(size),
            1 => size = Fields(fields.packed_bytes()?).packed(),
            2 => algorithm = Fields(fields.packed_bytes()?).packed(),
            _ => drop(fields.packed_bytes()?),
        }
    }
}
