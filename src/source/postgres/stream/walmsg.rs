//! Parsing and encoding of the messages inside the CopyData frames of a replication stream.
//!
//! The module performs no I/O. See the PostgreSQL documentation, "Streaming Replication Protocol",
//! START_REPLICATION.

use bytes::{BufMut, BytesMut};

use crate::model::{ConfirmedLsn, Lsn};
use crate::source::postgres::stream::pgoutput::cursor::MessageCursor;
use crate::source::postgres::stream::pgoutput::{DecodeError, Timestamp};

/// A message from the walsender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WalMessage<'a> {
    /// One message of the output plugin.
    XLogData(XLogData<'a>),
    /// A keepalive with the server's position.
    Keepalive(Keepalive),
}

/// One message of the output plugin.
///
/// The header's WAL end field is omitted deliberately. It does not imply that everything before it
/// was sent, so it must never be confirmed (rule R1).
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct XLogData<'a> {
    /// The change's WAL position, for error messages. It must not be confirmed, because it is
    /// neither monotonic nor unique within the stream.
    pub start: Lsn,
    /// The send time, according to the server's clock.
    pub send_time: Timestamp,
    /// The plugin's message, for [`decode`](crate::source::postgres::stream::pgoutput::decode).
    pub data: &'a [u8],
}

/// A primary keepalive message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keepalive {
    /// The position up to which the server has decoded the WAL and sent all relevant changes. It
    /// can be confirmed when nothing is in flight (rule R2).
    pub wal_end: Lsn,
    /// The send time, according to the server's clock.
    pub send_time: Timestamp,
    /// Whether the server requires an immediate status update to keep the connection open.
    pub reply_requested: bool,
}

/// A standby status update.
///
/// The written, flushed and applied positions are all set to the position that the broker has
/// acknowledged (rule R1). [`ConfirmedLsn::NONE`] does not advance the slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatusUpdate {
    /// The position before which the server can discard WAL.
    pub confirmed: ConfirmedLsn,
    /// The send time, according to the local clock.
    pub send_time: Timestamp,
    /// Whether the server should reply with a keepalive immediately.
    pub reply_requested: bool,
}

/// Parses the content of one CopyData frame.
///
/// # Errors
/// Fails unless the content is an XLogData or a keepalive of the documented length.
pub fn parse(content: &[u8]) -> Result<WalMessage<'_>, DecodeError> {
    let (kind, mut cursor) = MessageCursor::new(content)?;
    match kind {
        b'w' => {
            let start = cursor.lsn()?;
            // The WAL end is skipped, because it must never be confirmed.
            cursor.lsn()?;
            let send_time = cursor.timestamp()?;
            Ok(WalMessage::XLogData(XLogData {
                start,
                send_time,
                data: cursor.remainder(),
            }))
        }
        b'k' => {
            let keepalive = Keepalive {
                wal_end: cursor.lsn()?,
                send_time: cursor.timestamp()?,
                reply_requested: cursor.u8("reply request")? != 0,
            };
            cursor.expect_end()?;
            Ok(WalMessage::Keepalive(keepalive))
        }
        _ => Err(DecodeError::UnknownKind { kind }),
    }
}

impl XLogData<'_> {
    /// Appends the message as a complete CopyData frame.
    pub(super) fn encode(&self, out: &mut BytesMut) {
        /// The length field itself, the kind, two positions and the time.
        const HEADER_LENGTH: usize = 4 + 1 + 2 * 8 + 8;

        out.put_u8(b'd');
        // The server's messages are shorter than 1 GB.
        out.put_u32((HEADER_LENGTH + self.data.len()) as u32);

        out.put_u8(b'w');
        for _ in ["start", "WAL end"] {
            out.put_u64(self.start.offset());
        }
        out.put_i64(self.send_time.0);
        out.put_slice(self.data);
    }
}

impl Keepalive {
    /// Appends the message as a complete CopyData frame.
    pub(super) fn encode(&self, out: &mut BytesMut) {
        /// The length field itself, the kind, the position, the time and the reply flag.
        const FRAME_LENGTH: u32 = 4 + 1 + 8 + 8 + 1;

        out.put_u8(b'd');
        out.put_u32(FRAME_LENGTH);

        out.put_u8(b'k');
        out.put_u64(self.wal_end.offset());
        out.put_i64(self.send_time.0);
        out.put_u8(u8::from(self.reply_requested));
    }
}

impl StatusUpdate {
    /// Appends the update as a complete CopyData frame.
    pub fn encode(&self, out: &mut BytesMut) {
        encode_at(
            self.confirmed.lsn(),
            self.send_time,
            self.reply_requested,
            out,
        );
    }
}

/// Implements [`StatusUpdate::encode`] for an arbitrary LSN, because only the ack window can create
/// a [`ConfirmedLsn`].
fn encode_at(position: Lsn, send_time: Timestamp, reply_requested: bool, out: &mut BytesMut) {
    /// The length field itself, the kind, three positions, the time and the reply flag.
    const FRAME_LENGTH: u32 = 4 + 1 + 3 * 8 + 8 + 1;

    out.put_u8(b'd');
    out.put_u32(FRAME_LENGTH);

    out.put_u8(b'r');
    for _ in ["written", "flushed", "applied"] {
        out.put_u64(position.offset());
    }
    out.put_i64(send_time.0);
    out.put_u8(u8::from(reply_requested));
}

/// Prints only the data's length, because payloads must not be logged.
impl std::fmt::Debug for XLogData<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("XLogData")
            .field("start", &self.start)
            .field("send_time", &self.send_time)
            .field("data_bytes", &self.data.len())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const XLOG_DATA: &[u8] =
        b"w\0\0\0\x16\xb3\x74\xd8\x48\0\0\0\x17\0\0\0\0\0\0\0\0\0\0\x03\xe8Idata";
    const KEEPALIVE: &[u8] = b"k\0\0\0\x16\xb3\x74\xd8\x48\0\0\0\0\0\0\x03\xe8\x01";

    #[test]
    fn parses_xlog_data() {
        let expected = WalMessage::XLogData(XLogData {
            start: Lsn::new(0x16_b374_d848),
            send_time: Timestamp(1000),
            data: b"Idata",
        });
        assert_eq!(parse(XLOG_DATA), Ok(expected));
        let output = format!("{expected:?}");
        assert!(
            output.contains("16/B374D848") && !output.contains("Idata"),
            "{output}"
        );
    }

    #[test]
    fn parse_keepalive_message() {
        let expected = WalMessage::Keepalive(Keepalive {
            wal_end: Lsn::new(0x16_b374_d848),
            send_time: Timestamp(1000),
            reply_requested: true,
        });
        assert_eq!(parse(KEEPALIVE), Ok(expected));
    }

    #[test]
    fn rejects_unknown_kinds_and_invalid_lengths() {
        assert_eq!(parse(b""), Err(DecodeError::Empty));
        assert_eq!(parse(b"x"), Err(DecodeError::UnknownKind { kind: b'x' }));
        assert!(parse(&[KEEPALIVE, b"\0"].concat()).is_err());
        for length in 1..KEEPALIVE.len() {
            assert!(parse(&KEEPALIVE[..length]).is_err(), "{length}");
        }
        for length in 1..25 {
            assert!(parse(&XLOG_DATA[..length]).is_err(), "{length}");
        }
    }

    #[test]
    fn status_update_repeats_position_in_all_three_fields() {
        let mut frame = BytesMut::new();
        encode_at(Lsn::new(0x16_b374_d848), Timestamp(1000), true, &mut frame);
        let position = b"\0\0\0\x16\xb3\x74\xd8\x48";
        let expected = [
            b"d\0\0\0\x26r",
            &position[..],
            position,
            position,
            b"\0\0\0\0\0\0\x03\xe8\x01",
        ]
        .concat();
        assert_eq!(frame, expected);
    }

    #[test]
    fn status_update_without_position_appends_complete_frame() {
        let update = StatusUpdate {
            confirmed: ConfirmedLsn::NONE,
            send_time: Timestamp(0),
            reply_requested: false,
        };
        let mut out = BytesMut::from(&b"before"[..]);
        update.encode(&mut out);
        assert_eq!(out, [b"befored\0\0\0\x26r", &[0; 33][..]].concat());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(kind in prop::sample::select(b"wk".to_vec()), rest: Vec<u8>) {
            let bytes = [vec![kind], rest].concat();
            let _ = parse(&bytes);
        }
    }
}
