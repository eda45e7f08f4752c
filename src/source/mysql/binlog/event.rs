//! Binlog events, which borrow from the receive buffer, and their parser.

mod gtids;

use super::fields::Fields;
use crate::source::mysql::gtid::{Gtid, GtidSet};

pub(super) use gtids::encode_set;

pub(super) const HEADER_BYTES: usize = 19;

pub(super) const ROTATE: u8 = 4;
pub(super) const FORMAT_DESCRIPTION: u8 = 15;
pub(super) const HEARTBEAT: u8 = 27;
pub(super) const TRANSACTION_PAYLOAD: u8 = 40;
pub(super) const HEARTBEAT_V2: u8 = 41;

/// The flag of an event that the server made up for this reader.
const ARTIFICIAL: u16 = 0x20;
/// The flag of an event that a reader may skip if it does not know the type.
const IGNORABLE: u16 = 0x80;

/// An event of the binlog. It has no `Debug`, because it can contain rows and statements.
pub(crate) struct BinlogEvent<'a> {
    /// When the statement began, in seconds since 1970.
    pub(crate) timestamp: u32,
    /// The server on which the event was first written.
    pub(crate) server_id: u32,
    /// The offsets in the current file. The events of a compressed transaction all have those of
    /// the whole payload. They are equal if the event is not at this place in the file: a
    /// heartbeat, or the rotation and format description with which a stream begins.
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// The CRC-32 of the event, which is computed if the log has none.
    pub(crate) checksum: u32,
    pub(crate) body: Body<'a>,
}

pub(crate) enum Body<'a> {
    /// The following events are from `offset` in `file`. The server announces each file in this
    /// way, also the first one, and most files twice.
    Rotate {
        file: &'a str,
        offset: u64,
    },
    /// The first event of a file. Its timestamp is the file's creation time.
    FormatDescription,
    /// The transactions in all earlier files.
    PreviousGtids(GtidSet),
    /// The start of a transaction.
    Gtid {
        /// `None` if GTIDs are off.
        gtid: Option<Gtid>,
        /// The commit time on the original server, in microseconds since 1970.
        commit_micros: Option<u64>,
    },
    /// A statement, including `BEGIN`, `COMMIT` and a logged `LOAD DATA`.
    Query {
        /// The session's default database, or empty.
        database: &'a str,
        /// The text, in the client's character set.
        sql: &'a [u8],
        /// The session's `sql_mode`, as a bit set.
        sql_mode: u64,
        /// The further status variables; see [`parse_accessed_databases`].
        variables: &'a [u8],
    },
    /// The commit of a transaction.
    Xid,
    /// The end of an XA transaction's changes.
    XaPrepare {
        /// Whether this is `XA COMMIT ... ONE PHASE`.
        is_one_phase: bool,
    },
    TableMap {
        table_id: u64,
        database: &'a str,
        table: &'a str,
        /// The description of the columns, starting with their number.
        rest: &'a [u8],
    },
    Rows(Rows<'a>),
    /// The server is idle, or is skipping transactions of the requested GTID set. In that case,
    /// the event's offset can be inside a transaction.
    Heartbeat,
    /// The server reports that changes may be missing from the log.
    Incident,
    /// The end of a file that the server closed when it was shut down.
    Shutdown,
    /// An event that neither changes a table nor ends a transaction.
    Harmless,
    /// An event of a type that outboxd does not know.
    Unknown(u8),
}

/// Changed rows of one table.
#[derive(Clone, Copy)]
pub(crate) struct Rows<'a> {
    pub(crate) kind: RowsKind,
    pub(crate) table_id: u64,
    /// The number of columns, the bitmap of those present (two for an update), and the images.
    pub(crate) rest: &'a [u8],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowsKind {
    Insert,
    Update,
    /// An update whose new images start with options, and may have differences of JSON values.
    PartialUpdate,
    Delete,
}

/// The part that all events have in common.
#[derive(Clone, Copy)]
pub(super) struct EventHeader {
    pub(super) timestamp: u32,
    pub(super) kind: u8,
    pub(super) server_id: u32,
    /// The length of the whole event.
    pub(super) size: u32,
    /// The low 32 bits of the offset of the event's end.
    pub(super) end: u32,
    flags: u16,
}

impl EventHeader {
    /// Returns `None` if `bytes` is shorter than a header.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut fields = Fields(bytes.first_chunk::<HEADER_BYTES>()?);
        Some(Self {
            timestamp: fields.u32()?,
            kind: fields.u8()?,
            server_id: fields.u32()?,
            size: fields.u32()?,
            end: fields.u32()?,
            flags: fields.u16()?,
        })
    }

    /// Returns whether the event is at its place in the file. An end of 0 alone does not tell,
    /// because offsets wrap.
    pub(super) const fn is_in_place(&self) -> bool {
        match self.kind {
            HEARTBEAT | HEARTBEAT_V2 => false,
            ROTATE => self.flags & ARTIFICIAL == 0,
            FORMAT_DESCRIPTION => self.end != 0,
            _ => true,
        }
    }
}

impl<'a> Body<'a> {
    /// Parses what is between an event's header and its checksum. Returns `None` if it is invalid.
    pub(super) fn parse(header: &EventHeader, bytes: &'a [u8]) -> Option<Self> {
        let mut fields = Fields(bytes);
        Some(match header.kind {
            2 => parse_query(fields, 0)?,
            18 => parse_query(fields, 13)?,
            ROTATE => Self::Rotate {
                offset: fields.uint(8)?,
                file: str::from_utf8(fields.0).ok()?,
            },
            FORMAT_DESCRIPTION => Self::FormatDescription,
            16 => Self::Xid,
            19 => parse_table_map(fields)?,
            23 => parse_rows(fields, RowsKind::Insert, false)?,
            24 => parse_rows(fields, RowsKind::Update, false)?,
            25 => parse_rows(fields, RowsKind::Delete, false)?,
            30 => parse_rows(fields, RowsKind::Insert, true)?,
            31 => parse_rows(fields, RowsKind::Update, true)?,
            32 => parse_rows(fields, RowsKind::Delete, true)?,
            39 => parse_rows(fields, RowsKind::PartialUpdate, true)?,
            26 => Self::Incident,
            HEARTBEAT | HEARTBEAT_V2 => Self::Heartbeat,
            33 => gtids::parse_untagged(fields, true)?,
            34 => gtids::parse_untagged(fields, false)?,
            42 => gtids::parse_tagged(fields)?,
            35 => Self::PreviousGtids(gtids::parse_set(fields)?),
            38 => Self::XaPrepare {
                is_one_phase: fields.u8()? != 0,
            },
            3 => Self::Shutdown,
            // The variables and files of a statement that follows; a statement's text as a comment
            // on its rows; and Group Replication's bookkeeping.
            5 | 13 | 14 | 9 | 11 | 17 | 28 | 29 | 36 | 37 => Self::Harmless,
            _ if header.flags & IGNORABLE != 0 => Self::Harmless,
            kind => Self::Unknown(kind),
        })
    }
}

/// Parses a statement whose fixed part has `extra_bytes` more than that of a plain query.
fn parse_query(mut fields: Fields<'_>, extra_bytes: usize) -> Option<Body<'_>> {
    // The session's ID and the duration.
    fields.take(8)?;
    let database_length = fields.u8()?;
    let _error_code = fields.u16()?;
    let variables_length = fields.u16()?;
    fields.take(extra_bytes)?;
    let mut variables = Fields(fields.take(variables_length.into())?);
    let mut sql_mode = 0;
    // Variables have no length, but the server writes only its flags before the mode.
    while matches!(variables.0, [0 | 1, ..]) {
        match variables.u8()? {
            0 => drop(variables.take(4)?),
            _ => sql_mode = variables.uint(8)?,
        }
    }
    Some(Body::Query {
        database: take_name(&mut fields, database_length)?,
        sql: fields.0,
        sql_mode,
        variables: variables.0,
    })
}

/// Returns the databases whose tables a statement can read or write, also through triggers, views and
/// functions. The server does not list them if they are too many, or if a foreign key refers to a table.
pub(super) fn parse_accessed_databases(variables: &[u8]) -> Option<Vec<&str>> {
    const UPDATED_DB_NAMES: u8 = 12;
    const MAX_DATABASES: u8 = 16;

    // The variables before it are the session's settings, and the tables of a multi-table update.
    let mut fields = Fields(variables);
    loop {
        let length = match fields.u8()? {
            UPDATED_DB_NAMES => break,
            3 => 4,
            4 => 6,
            5 | 6 => fields.u8()?,
            7 | 8 => 2,
            9 => 8,
            _ => return None,
        };
        fields.take(length.into())?;
    }

    let count = fields
        .u8()
        .filter(|count| (1..=MAX_DATABASES).contains(count))?;
    let mut names = fields.0.split(|byte| *byte == 0);
    (0..count)
        .map(|_| str::from_utf8(names.next()?).ok())
        .collect()
}

fn parse_table_map(mut fields: Fields<'_>) -> Option<Body<'_>> {
    let table_id = fields.uint(6)?;
    let _flags = fields.u16()?;
    let length = fields.u8()?;
    let database = take_name(&mut fields, length)?;
    let length = fields.u8()?;
    let table = take_name(&mut fields, length)?;
    Some(Body::TableMap {
        table_id,
        database,
        table,
        rest: fields.0,
    })
}

/// Takes a name and the zero byte after it.
fn take_name<'a>(fields: &mut Fields<'a>, length: u8) -> Option<&'a str> {
    let name = str::from_utf8(fields.take(length.into())?).ok()?;
    (fields.u8()? == 0).then_some(name)
}

fn parse_rows(mut fields: Fields<'_>, kind: RowsKind, has_extra_data: bool) -> Option<Body<'_>> {
    let table_id = fields.uint(6)?;
    let _flags = fields.u16()?;
    if has_extra_data {
        // The length includes its own two bytes.
        let length = fields.u16()?.checked_sub(2)?;
        fields.take(length.into())?;
    }
    Some(Body::Rows(Rows {
        kind,
        table_id,
        rest: fields.0,
    }))
}

/// Returns the file and the offset that a heartbeat of the second version reports.
pub(super) fn parse_heartbeat(bytes: &[u8]) -> Option<(&[u8], u64)> {
    let mut fields = Fields(bytes);
    let (mut file, mut offset) = (None, None);
    while let Some(kind) = fields.packed().filter(|it| *it != 0) {
        let value = fields.packed_bytes()?;
        match kind {
            1 => file = Some(value),
            2 => offset = Fields(value).packed(),
            _ => {}
        }
    }
    file.zip(offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The variables are from MySQL 8.4.
    #[test]
    fn accessed_databases_are_known_only_if_the_server_lists_them() {
        let parse = parse_accessed_databases;
        let trigger = b"\x06\x03std\x04\xff\0\xff\0\xff\0\x0c\x02other\0app\0\x12\xff\0";
        assert_eq!(parse(trigger), Some(vec!["other", "app"]));

        let settings =
            b"\x03\x02\0\x01\0\x05\x06+01:00\x07\x04\0\x09\x01\0\0\0\0\0\0\0\x0c\x01other\0";
        assert_eq!(parse(settings), Some(vec!["other"]));

        assert_eq!(parse(b"\x0c\xfe\x12\xff\0"), None);
        assert_eq!(parse(b"\x63\x0c\x01other\0"), None);
    }
}
