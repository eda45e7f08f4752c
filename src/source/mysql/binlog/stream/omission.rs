//! Passes over a large event while it arrives, if the reader does not need its contents (rule R5).

use crc32fast::Hasher;

use crate::source::mysql::binlog::event::{Body, EventHeader, HEADER_BYTES, Rows, RowsKind};

/// What a reader wants of a large rows event that has begun to arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interest {
    Whole,
    /// The event without its rows. Its checksum is still verified.
    HeaderOnly,
    /// The stream must pause, and ask again.
    Undecided,
}

/// Returns the interest in an event of this kind and table ID. It can be asked repeatedly.
pub(super) type RowsFilter<'f> = dyn FnMut(RowsKind, u64) -> Interest + 'f;

/// An event of which only the header and the checksum are kept.
pub(super) struct OmittedEvent {
    pub(super) header: EventHeader,
    /// `None` for a harmless event, such as the text of the statement that changed the rows.
    pub(super) rows: Option<Rows<'static>>,
    /// The bytes that have not been passed, without the stored checksum.
    remaining: usize,
    checksum: Hasher,
}

impl OmittedEvent {
    /// Returns the omission of the event that starts with these bytes, if its type allows one and
    /// more of it is to come.
    pub(super) fn new(start: &[u8], checksum_bytes: usize) -> Option<Self> {
        let header =
            EventHeader::parse(start).filter(|header| header.size as usize > start.len())?;
        let rows = match Body::parse(&header, start.get(HEADER_BYTES..)?)? {
            Body::Rows(Rows { kind, table_id, .. }) => Some(Rows {
                kind,
                table_id,
                rest: &[],
            }),
            Body::Harmless => None,
            _ => return None,
        };

        Some(Self {
            header,
            rows,
            remaining: header.size as usize - checksum_bytes,
            checksum: Hasher::new(),
        })
    }

    /// Passes the next bytes, and returns how many of them belong to the event.
    pub(super) fn pass(&mut self, bytes: &[u8]) -> usize {
        let (own, _) = bytes.split_at(bytes.len().min(self.remaining));
        self.checksum.update(own);
        self.remaining -= own.len();
        own.len()
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.remaining == 0
    }

    pub(super) fn checksum(&self) -> u32 {
        self.checksum.clone().finalize()
    }
}
