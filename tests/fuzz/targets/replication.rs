//! Fuzzes the replication protocol parsers.
//!
//! `Inbound` splits the bytes into messages, `walmsg::parse` parses each CopyData body, and the
//! pgoutput target checks the plugin's data. The first two are compared with an independent
//! implementation of the protocol in this file.

use outboxd::internals::model::Timestamp;
use outboxd::internals::postgres::Inbound;
use outboxd::internals::postgres::{Keepalive, WalMessage, XLogData, parse};

use super::pgoutput;

/// Kind, start, WAL end and time.
const XLOG_DATA_HEADER_BYTES: usize = 1 + 8 + 8 + 8;
/// Kind, WAL end, time and the reply flag.
const KEEPALIVE_BYTES: usize = 1 + 8 + 8 + 1;

/// Parses the input twice: as a byte stream from the connection, and as one CopyData body.
pub fn target(input: &[u8]) {
    check_stream(input);
    check_copy_data(input);
}

fn check_stream(input: &[u8]) {
    let mut inbound = Inbound::holding(input);
    let mut rest = input;
    loop {
        assert_eq!(inbound.unread(), rest);
        let frame = match (inbound.copy_data(), parse_frame(rest)) {
            (Err(_), Frame::Malformed) => return,
            (Ok(None), frame @ (Frame::Incomplete | Frame::Complete(..))) => frame,
            (Ok(Some(body)), Frame::Complete(b'd', expected, _)) => {
                assert_eq!(body, expected);
                check_copy_data(body);
                parse_frame(rest)
            }
            (found, _) => panic!("{found:?} at the front of {}", rest.escape_ascii()),
        };
        match frame {
            Frame::Complete(b'd', _, remaining) => {
                inbound.consume_copy_data().unwrap();
                rest = remaining;
            }
            Frame::Complete(_, _, remaining) => match inbound.pass_over() {
                Ok(true) => rest = remaining,
                Ok(false) => panic!("a complete message was not consumed"),
                Err(_) => return,
            },
            Frame::Incomplete | Frame::Malformed => {
                assert!(matches!(inbound.pass_over(), Ok(false)));
                return;
            }
        }
    }
}

/// The first frame in a buffer: a tag, a length that includes itself, and a body.
enum Frame<'a> {
    Incomplete,
    Malformed,
    /// The tag, the body and the remaining bytes.
    Complete(u8, &'a [u8], &'a [u8]),
}

fn parse_frame(bytes: &[u8]) -> Frame<'_> {
    let Some((&[tag, a, b, c, d], remaining)) = bytes.split_first_chunk() else {
        return Frame::Incomplete;
    };
    let length = i32::from_be_bytes([a, b, c, d]);
    let Some(length) = usize::try_from(length).ok().and_then(|l| l.checked_sub(4)) else {
        return Frame::Malformed;
    };
    match remaining.split_at_checked(length) {
        Some((body, remaining)) => Frame::Complete(tag, body, remaining),
        None => Frame::Incomplete,
    }
}

fn check_copy_data(bytes: &[u8]) {
    let number = |at: usize| {
        let number = bytes.get(at..at + 8).expect("the length was checked");
        u64::from_be_bytes(number.try_into().unwrap())
    };
    let time = |at| Timestamp(number(at).cast_signed());
    match (parse(bytes), bytes.first()) {
        (Ok(WalMessage::XLogData(message)), Some(b'w'))
            if bytes.len() >= XLOG_DATA_HEADER_BYTES =>
        {
            let XLogData {
                start,
                send_time,
                data,
            } = message;
            assert_eq!((start.offset(), send_time), (number(1), time(17)));
            let (_, expected) = bytes.split_at(XLOG_DATA_HEADER_BYTES);
            assert_eq!(data.as_ptr_range(), expected.as_ptr_range());
            pgoutput::target(data);
        }
        (Ok(WalMessage::Keepalive(message)), Some(b'k')) if bytes.len() == KEEPALIVE_BYTES => {
            let Keepalive {
                wal_end,
                send_time,
                reply_requested,
            } = message;
            assert_eq!((wal_end.offset(), send_time), (number(1), time(9)));
            assert_eq!(reply_requested, bytes.last() != Some(&0));
        }
        (Err(_), Some(b'w')) if bytes.len() < XLOG_DATA_HEADER_BYTES => {}
        (Err(_), Some(b'k')) if bytes.len() != KEEPALIVE_BYTES => {}
        (Err(_), first) if !matches!(first, Some(b'w' | b'k')) => {}
        (found, _) => panic!("unexpectedly parsed as {found:?}"),
    }
}
