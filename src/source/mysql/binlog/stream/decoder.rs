//! Turns the bytes of a dump connection into verified events with 64-bit offsets. It does no I/O.

use super::omission::{Interest, OmittedEvent, RowsFilter};
use super::packets::{BUFFER_BYTES, Packets};
use super::payload::{BAD_CHECKSUM, Defect, Inflater, InflationProgress};
use super::socket::parse_error;
use crate::source::mysql::binlog::event::{
    BinlogEvent, Body, EventHeader, FORMAT_DESCRIPTION, HEADER_BYTES, HEARTBEAT, HEARTBEAT_V2,
    TRANSACTION_PAYLOAD, parse_heartbeat,
};
use crate::source::mysql::error::{DumpRefusal, MySqlError};

const CHECKSUM_BYTES: usize = 4;

/// An event up to this size is gathered whole. A larger compressed transaction is verified only
/// before its last event is returned, and the contents of other events may be omitted.
const GATHERED_BYTES: usize = 1024 * 1024;

pub(super) struct Decoder {
    pub(super) packets: Packets,
    place: Place,
    /// Whether the current file's events end with a checksum.
    has_checksums: bool,
    /// The requested offset in the first file. Any events before it are discarded.
    first_offset: u64,
    inflater: Inflater,
    /// The offsets of the compressed transaction that is being inflated.
    payload: Option<(u64, u64)>,
    /// The bytes that have been inflated in this turn.
    inflated: usize,
    /// The event that is being passed over, in the payload if there is one.
    omission: Option<OmittedEvent>,
    pub(super) state: DecoderState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DecoderState {
    /// Another event may be in the buffer.
    Ready,
    /// There is more to do, but other tasks or the reader must have a turn first.
    Paused,
    NeedsInput,
    /// The server has ended the stream.
    Ended,
}

/// The end of the last event.
#[derive(Default)]
struct Place {
    file: String,
    offset: u64,
    /// Whether the server omits transactions, which it does for a request by GTIDs.
    has_gaps: bool,
}

/// Where the next event is.
enum Found {
    Packet(EventHeader, (u64, u64)),
    Inflated(EventHeader, (u64, u64)),
    Omitted((u64, u64)),
}

impl Decoder {
    /// Creates the decoder for a session that has declared CRC-32, which the first event then has.
    pub(super) fn new(packets: Packets, first_offset: u64, has_gaps: bool) -> Self {
        Self {
            packets,
            place: Place {
                has_gaps,
                ..Place::default()
            },
            has_checksums: true,
            first_offset,
            inflater: Inflater::default(),
            payload: None,
            inflated: 0,
            omission: None,
            state: DecoderState::Ready,
        }
    }

    #[cfg(test)]
    pub(super) const fn buffer_bytes(&self) -> usize {
        self.packets.buffer_bytes() + self.inflater.buffer_bytes()
    }

    pub(super) const fn begin_turn(&mut self) {
        self.inflated = 0;
        self.state = DecoderState::Ready;
    }

    /// Finds the next event without consuming it, or else sets the state to the reason why not.
    fn find(&mut self, filter: &mut RowsFilter<'_>) -> Result<Option<Found>, MySqlError> {
        while self.state == DecoderState::Ready {
            let has_all = self.packets.gather()?;
            let found = match self.payload {
                Some(span) => self.find_in_payload(has_all, span, filter),
                None if self.omission.is_some() => self.pass_omitted_packet(has_all),
                None => match self.packets.peek() {
                    packet @ [0xFF, ..] if has_all => return Err(parse_error(packet)),
                    _ => self.find_in_packet(has_all, filter),
                },
            };
            if let Some(found) = found.map_err(|it| self.place.blame(it))? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn find_in_packet(
        &mut self,
        has_all: bool,
        filter: &mut RowsFilter<'_>,
    ) -> Result<Option<Found>, Defect> {
        let packet = self.packets.peek();
        if !has_all && packet.len() <= GATHERED_BYTES {
            self.state = DecoderState::NeedsInput;
            return Ok(None);
        }
        let event = match packet {
            [0, event @ ..] => event,
            [0xFE, ..] => {
                self.state = DecoderState::Ended;
                return Ok(None);
            }
            _ => return Err("is in a packet of an unknown kind"),
        };
        let header = EventHeader::parse(event).ok_or("is too short")?;
        if has_all && header.size as usize != event.len() {
            return Err("does not fill its packet");
        }
        let is_payload = header.kind == TRANSACTION_PAYLOAD;
        if !has_all && !is_payload {
            let omission = OmittedEvent::new(event, self.checksum_bytes());
            match self.offer_omission(omission, filter) {
                Interest::Whole => self.state = DecoderState::NeedsInput,
                // The byte that gives the kind of the packet.
                Interest::HeaderOnly => self.packets.consume(1),
                Interest::Undecided => self.state = DecoderState::Paused,
            }
            return Ok(None);
        }
        let span = self.place.locate(&header)?;
        if !is_payload {
            return Ok(Some(Found::Packet(header, span)));
        }
        if has_all && self.has_checksums {
            verify(event)?;
        }
        (self.inflater).begin(&mut self.packets, &header, self.has_checksums)?;
        self.payload = Some(span);
        Ok(None)
    }

    const fn checksum_bytes(&self) -> usize {
        if self.has_checksums {
            CHECKSUM_BYTES
        } else {
            0
        }
    }

    /// Returns the reader's interest in a large event, and begins its omission if that suffices.
    fn offer_omission(
        &mut self,
        omission: Option<OmittedEvent>,
        filter: &mut RowsFilter<'_>,
    ) -> Interest {
        let Some(omission) = omission else {
            return Interest::Whole;
        };

        let interest = match omission.rows {
            Some(rows) if self.place.offset >= self.first_offset => {
                filter(rows.kind, rows.table_id)
            }
            _ => Interest::HeaderOnly,
        };
        self.omission = (interest == Interest::HeaderOnly).then_some(omission);
        interest
    }

    /// Consumes what has arrived of an omitted event, except for its checksum, which it verifies.
    fn pass_omitted_packet(&mut self, has_all: bool) -> Result<Option<Found>, Defect> {
        let checksum_bytes = self.checksum_bytes();
        let Some(omission) = &mut self.omission else {
            return Ok(None);
        };
        let length = omission.pass(self.packets.peek());
        self.packets.consume(length);

        let stored = self.packets.peek();
        if stored.len() > checksum_bytes || (has_all && !omission.is_complete()) {
            return Err("does not fill its packet");
        }
        if !has_all {
            self.state = DecoderState::NeedsInput;
            return Ok(None);
        }
        if self.has_checksums && omission.checksum().to_le_bytes() != stored {
            return Err(BAD_CHECKSUM);
        }
        Ok(Some(Found::Omitted(self.place.locate(&omission.header)?)))
    }

    fn take_omitted(&mut self, (start, end): (u64, u64)) -> Option<BinlogEvent<'static>> {
        let omission = self.omission.take()?;
        if self.payload.is_none() {
            self.packets.finish();
            self.place.offset = end;
        }

        Some(BinlogEvent {
            timestamp: omission.header.timestamp,
            server_id: omission.header.server_id,
            start,
            end,
            checksum: omission.checksum(),
            body: omission.rows.map_or(Body::Harmless, Body::Rows),
        })
    }

    fn find_in_payload(
        &mut self,
        has_all: bool,
        span: (u64, u64),
        filter: &mut RowsFilter<'_>,
    ) -> Result<Option<Found>, Defect> {
        if self.omission.is_none() && self.inflater.peek().len() > GATHERED_BYTES {
            let omission = OmittedEvent::new(self.inflater.peek(), 0);
            if self.offer_omission(omission, filter) == Interest::Undecided {
                self.state = DecoderState::Paused;
                return Ok(None);
            }
        }

        if let Some(omission) = &mut self.omission {
            let length = omission.pass(self.inflater.peek());
            self.inflater.consume(length);
            if omission.is_complete() {
                return Ok(Some(Found::Omitted(span)));
            }
        }

        match self.inflater.advance(&mut self.packets, has_all)? {
            InflationProgress::Event(header) => return Ok(Some(Found::Inflated(header, span))),
            InflationProgress::Inflated(bytes) => {
                self.inflated += bytes;
                if self.inflated >= BUFFER_BYTES {
                    self.state = DecoderState::Paused;
                }
            }
            InflationProgress::NeedsInput => self.state = DecoderState::NeedsInput,
            InflationProgress::Done if self.omission.is_some() => {
                return Err("ends inside an event");
            }
            InflationProgress::Done => (self.place.offset, self.payload) = (span.1, None),
        }
        Ok(None)
    }

    /// Returns whether [`Self::try_next`] has an event, after discarding any before the start.
    pub(super) fn has_event(&mut self, filter: &mut RowsFilter<'_>) -> Result<bool, MySqlError> {
        Ok(self.find_wanted(filter)?.is_some())
    }

    #[inline]
    fn find_wanted(&mut self, filter: &mut RowsFilter<'_>) -> Result<Option<Found>, MySqlError> {
        loop {
            let found = self.find(filter)?;
            if self.place.offset >= self.first_offset || self.place.file.is_empty() {
                return Ok(found);
            }
            let refusal = match found {
                None if self.state != DecoderState::Ended => return Ok(None),
                Some(Found::Packet(header, _)) if header.kind == FORMAT_DESCRIPTION => {
                    return Ok(found);
                }
                Some(
                    Found::Packet(_, (_, end))
                    | Found::Inflated(_, (_, end))
                    | Found::Omitted((_, end)),
                ) if end > self.first_offset => DumpRefusal::Unreadable,
                Some(Found::Packet(header, (_, end))) if header.is_in_place() => {
                    self.packets.finish();
                    self.place.offset = end;
                    continue;
                }
                Some(Found::Inflated(header, _)) => {
                    self.inflater.take(&header);
                    continue;
                }
                Some(Found::Omitted(span)) => {
                    self.take_omitted(span);
                    continue;
                }
                _ => DumpRefusal::PastEnd,
            };
            let message = format!("{} has no event at {}", self.place.file, self.first_offset);
            return Err(MySqlError::Dump { refusal, message });
        }
    }

    #[inline]
    pub(super) fn try_next(
        &mut self,
        filter: &mut RowsFilter<'_>,
    ) -> Result<Option<BinlogEvent<'_>>, MySqlError> {
        let (header, (mut start, mut end), checksum, bytes) = match self.find_wanted(filter)? {
            None => return Ok(None),
            Some(Found::Omitted(span)) => return Ok(self.take_omitted(span)),
            Some(Found::Inflated(header, span)) => {
                let event = self.inflater.take(&header);
                (header, span, crc32fast::hash(event), event)
            }
            Some(Found::Packet(header, span)) => {
                let event = self.packets.finish().get(1..).unwrap_or_default();
                let verified = match header.kind {
                    FORMAT_DESCRIPTION => verify_description(event, &mut self.has_checksums),
                    _ if self.has_checksums => verify(event),
                    _ => Ok((crc32fast::hash(event), event)),
                };
                let (checksum, bytes) = verified.map_err(|it| self.place.blame(it))?;
                (header, span, checksum, bytes)
            }
        };
        let bytes = bytes.get(HEADER_BYTES..);
        let parsed = bytes.and_then(|bytes| Some((bytes, Body::parse(&header, bytes)?)));
        let (bytes, mut body) = parsed.ok_or_else(|| self.place.blame("is malformed"))?;
        if self.payload.is_none() {
            self.place.offset = end;
            match &mut body {
                Body::Rotate { file, offset } => {
                    if !self.place.file.is_empty() {
                        self.first_offset = 0;
                    }
                    (*file).clone_into(&mut self.place.file);
                    self.place.offset = *offset;
                    *offset = self.first_offset.max(*offset);
                    if start == end {
                        (start, end) = (*offset, *offset);
                    }
                }
                Body::Heartbeat => {
                    self.place.follow_heartbeat(&header, bytes);
                    (start, end) = (self.place.offset, self.place.offset);
                }
                _ => {}
            }
            if start < self.first_offset {
                (start, end) = (self.first_offset, self.first_offset);
            }
        }
        Ok(Some(BinlogEvent {
            timestamp: header.timestamp,
            server_id: header.server_id,
            start,
            end,
            checksum,
            body,
        }))
    }
}

impl Place {
    /// Returns the offsets of the next event. Its header has only 32 bits of them, but a large
    /// transaction can take a file beyond 4 GiB.
    #[inline]
    fn locate(&self, header: &EventHeader) -> Result<(u64, u64), Defect> {
        if !header.is_in_place() {
            return Ok((self.offset, self.offset));
        }
        let gap = (header.end.wrapping_sub(header.size)).wrapping_sub(self.offset as u32);
        let start = self.offset.checked_add(gap.into());
        let span = start.and_then(|start| Some((start, start.checked_add(header.size.into())?)));
        let is_plausible = self.has_gaps || gap.cast_signed() >= 0;
        span.filter(|_| is_plausible).ok_or("has an earlier offset")
    }

    fn follow_heartbeat(&mut self, header: &EventHeader, body: &[u8]) {
        let gap = header.end.wrapping_sub(self.offset as u32).cast_signed();
        let reported = match header.kind {
            HEARTBEAT => self
                .offset
                .checked_add_signed(gap.into())
                .map(|it| (body, it)),
            HEARTBEAT_V2 => parse_heartbeat(body),
            _ => None,
        };
        if let Some((file, offset)) = reported
            && self.has_gaps
            && file == self.file.as_bytes()
        {
            self.offset = self.offset.max(offset);
        }
    }

    #[cold]
    fn blame(&self, defect: Defect) -> MySqlError {
        MySqlError::Event {
            file: self.file.clone(),
            offset: self.offset,
            defect,
        }
    }
}

/// Returns an event's checksum, and the event without it.
#[inline]
fn verify(event: &[u8]) -> Result<(u32, &[u8]), Defect> {
    let (bytes, stored) = event.split_last_chunk().ok_or(BAD_CHECKSUM)?;
    let checksum = crc32fast::hash(bytes);
    match checksum == u32::from_le_bytes(*stored) {
        true => Ok((checksum, bytes)),
        false => Err(BAD_CHECKSUM),
    }
}

/// Verifies a format description, which ends with its file's algorithm and room for a checksum.
fn verify_description<'a>(
    event: &'a [u8],
    has_checksums: &mut bool,
) -> Result<(u32, &'a [u8]), Defect> {
    let (bytes, _) = event
        .split_last_chunk::<CHECKSUM_BYTES>()
        .ok_or(BAD_CHECKSUM)?;
    *has_checksums = match bytes.last() {
        Some(0) => false,
        Some(1) => true,
        _ => return Err("names an unknown checksum algorithm"),
    };
    match *has_checksums {
        true => verify(event),
        false => Ok((crc32fast::hash(bytes), bytes)),
    }
}
