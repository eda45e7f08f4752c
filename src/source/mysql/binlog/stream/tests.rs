//! Tests of framing, against a scripted server.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::BytesMut;
use mysql_common::proto::codec::packet_to_chunks;
use tokio::io::{AsyncWriteExt, DuplexStream};

use super::packets::MAX_CHUNK_BYTES;
use super::*;
use crate::model::ErrorClass;
use crate::source::mysql::binlog::event::Body;
use crate::source::mysql::binlog::resume::is_lasting;
use crate::source::mysql::error::DumpRefusal;

const FILE: &str = "binlog.000001";
const GIB: u64 = 1 << 30;

/// The bytes that a server sends.
struct Script {
    bytes: BytesMut,
    sequence: u8,
    offset: u64,
    has_checksums: bool,
}

/// Returns an event without a checksum.
fn encode(kind: u8, end: u64, flags: u16, body: &[u8], checksum_bytes: usize) -> Vec<u8> {
    let size = (19 + body.len() + checksum_bytes) as u32;
    let numbers = [1, size, end as u32].map(u32::to_le_bytes).concat();
    [&[0; 4][..], &[kind], &numbers, &flags.to_le_bytes(), body].concat()
}

fn rows(images: &[u8]) -> Vec<u8> {
    [&[7, 0, 0, 0, 0, 0, 1, 0, 2, 0][..], images].concat()
}

/// Returns bytes that cannot be compressed.
fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes
}

impl Script {
    fn at(offset: u64, has_checksums: bool) -> Self {
        let mut script = Self {
            bytes: BytesMut::new(),
            sequence: 0,
            offset,
            has_checksums: true,
        };
        script.begin_file(FILE, offset, has_checksums);
        script
    }

    fn begin_file(&mut self, name: &str, offset: u64, has_checksums: bool) {
        let rotation = [&offset.to_le_bytes(), name.as_bytes()].concat();
        self.send(4, 0, 0x20, &rotation);
        self.has_checksums = true;
        self.send(15, 0, 0, &[4, 0, has_checksums.into()]);
        (self.offset, self.has_checksums) = (offset, has_checksums);
    }

    fn packet(&mut self, mut packet: &[u8]) {
        self.sequence = packet_to_chunks(self.sequence, &mut packet, &mut self.bytes);
    }

    fn send(&mut self, kind: u8, end: u64, flags: u16, body: &[u8]) {
        let mut event = encode(kind, end, flags, body, self.checksum_bytes());
        if self.has_checksums {
            event.extend(crc32fast::hash(&event).to_le_bytes());
        }
        self.packet(&[&[0][..], &event].concat());
    }

    fn checksum_bytes(&self) -> usize {
        if self.has_checksums { 4 } else { 0 }
    }

    fn event(&mut self, kind: u8, body: &[u8]) -> &mut Self {
        self.offset += (19 + body.len() + self.checksum_bytes()) as u64;
        self.send(kind, self.offset, 0, body);
        self
    }

    fn commit(&mut self) -> &mut Self {
        self.event(16, &[0; 8])
    }

    /// Adds a compressed transaction of `count` rows events.
    fn compressed(&mut self, images: &[u8], count: usize) -> &mut Self {
        let mut events = Vec::new();
        for images in images.chunks(images.len() / count) {
            events.extend(encode(30, 0, 0, &rows(images), 0));
        }
        events.extend(encode(16, 0, 0, &[0; 8], 0));
        self.payload(&zstd::encode_all(&events[..], 1).unwrap())
    }

    fn payload(&mut self, compressed: &[u8]) -> &mut Self {
        let size = (compressed.len() as u64).to_le_bytes();
        let fields = [&[2, 1, 0, 1, 9, 254][..], &size, &[0], compressed];
        self.event(40, &fields.concat())
    }

    fn end(&mut self) -> Vec<u8> {
        self.packet(&[0xFE, 0, 0, 0, 0]);
        self.bytes.to_vec()
    }
}

fn from_file(offset: u64) -> DumpStart {
    let name = FILE.to_owned();
    DumpStart::File { name, offset }
}

fn connect(start: DumpStart, follows: bool, buffer: usize) -> (EventStream, DuplexStream) {
    let (client, server) = tokio::io::duplex(buffer);
    let exchange = Exchange {
        socket: Socket::new(client, "db:3306".to_owned()),
        packets: Packets::default(),
    };
    let request = DumpRequest {
        start,
        server_id: 1,
        follows,
    };
    (EventStream::new(exchange, &request), server)
}

/// Returns a stream of file 1 that the server ends after one event, and the end of that event.
pub(in crate::source::mysql::binlog) async fn stream_of_one_event() -> (EventStream, u64) {
    let (stream, mut server) = connect(from_file(4), false, 4096);
    let mut script = Script::at(4, true);
    server.write_all(&script.commit().end()).await.unwrap();
    (stream, script.offset)
}

/// What a stream has returned.
#[derive(Default)]
struct Received {
    /// One letter for each event.
    kinds: String,
    spans: Vec<(u64, u64)>,
    images: Vec<u8>,
    error: Option<MySqlError>,
    /// The greatest size of the stream's buffers.
    peak_bytes: usize,
}

/// Reads the bytes, which arrive in pieces of at most `piece` bytes.
async fn receive(start: DumpStart, bytes: Vec<u8>, piece: usize) -> Received {
    receive_with(start, bytes, piece, Interest::Whole).await
}

/// Like [`receive`], for a reader that is undecided about large rows at first.
async fn receive_with(
    start: DumpStart,
    bytes: Vec<u8>,
    piece: usize,
    interest: Interest,
) -> Received {
    let mut answer = Interest::Undecided;
    let (mut stream, mut server) = connect(start, false, piece);
    tokio::spawn(async move { server.write_all(&bytes).await });
    let mut received = Received::default();
    loop {
        received.peak_bytes = received.peak_bytes.max(stream.decoder.buffer_bytes());
        received.error = stream.readable().await.err();
        if received.error.is_some() || stream.is_at_end() {
            return received;
        }

        let event = match stream.try_next(|_, _| std::mem::replace(&mut answer, interest)) {
            Ok(Some(event)) => event,
            Ok(None) => continue,
            Err(error) => {
                received.error = Some(error);
                return received;
            }
        };
        received.spans.push((event.start, event.end));
        received.kinds.push(match event.body {
            Body::Rotate { .. } => 'R',
            Body::FormatDescription => 'F',
            Body::Xid => 'X',
            Body::Heartbeat => 'H',
            Body::Harmless => '-',
            Body::Rows(rows) => {
                received.images.extend(rows.rest);
                'r'
            }
            _ => '?',
        });
    }
}

#[tokio::test]
async fn events_survive_any_fragmentation_with_and_without_checksums() {
    for (has_checksums, piece) in [(true, 1), (false, 1), (true, 7), (false, 4096)] {
        let mut script = Script::at(100, has_checksums);
        script
            .event(30, &rows(b"ab"))
            .commit()
            .compressed(b"cdef", 2);
        script.begin_file("binlog.000002", 4, !has_checksums);
        script.compressed(b"g", 1).event(29, b"").event(200, b"");
        let received = receive(from_file(100), script.end(), piece).await;
        assert!(received.error.is_none(), "{:?}", received.error);
        assert_eq!(received.kinds, "RFrXrrXRFrX-?");
        assert_eq!(received.images, b"abcdefg");
        assert_eq!(received.spans[..2], [(100, 100); 2]);
        assert_eq!(received.spans[4], received.spans[6]);
        assert_eq!(received.spans[4].0, received.spans[3].1);
        assert_eq!(received.spans[9].0, 4);
        assert_eq!(received.spans[12].1, script.offset);
    }
}

#[tokio::test]
async fn packets_of_16_mb_are_joined_and_their_memory_is_released() {
    // The first packet ends with an empty chunk.
    let overhead = 1 + 19 + 10 + 4;
    for length in [MAX_CHUNK_BYTES - overhead, MAX_CHUNK_BYTES + 9] {
        let (images, mut script) = (noise(length), Script::at(4, true));
        script.event(30, &rows(&images)).commit();
        let received = receive(from_file(4), script.end(), 100_000).await;
        assert_eq!(received.kinds, "RFrX");
        assert!(received.images == images);
    }
    let mut packets = Packets::default();
    packets.prepare_input().reserve(MAX_CHUNK_BYTES);
    assert!(packets.prepare_input().capacity() <= 2 * BUFFER_BYTES);
}

#[tokio::test]
async fn compressed_transaction_takes_bounded_memory() {
    // One spans two chunks, and the other inflates a thousandfold.
    for images in [noise(17_000_000), vec![0; 17_000_000]] {
        let mut script = Script::at(4, true);
        script.compressed(&images, 2000).commit();
        let received = receive(from_file(4), script.end(), 100_000).await;
        assert!(received.kinds.ends_with("rXX") && received.images == images);
        assert!(received.peak_bytes < 3 << 20, "{}", received.peak_bytes);
    }
}

#[tokio::test]
async fn unwanted_contents_take_bounded_memory() {
    // The first checksum spans two chunks.
    let images = vec![0xFF; MAX_CHUNK_BYTES - (1 + 19 + 10 + 2)];
    for has_checksums in [true, false] {
        let mut script = Script::at(4, has_checksums);
        script.event(31, &rows(&images)).event(29, &images);
        let start = script.compressed(&images[..12_000_000], 2).offset;
        let bytes = script.event(30, &rows(b"small")).end();

        // The second stream discards the events before its start.
        for (start, interest, kinds) in [
            (4, Interest::HeaderOnly, "RFr-rrXr"),
            (start, Interest::Whole, "RFr"),
        ] {
            let received = receive_with(from_file(start), bytes.clone(), 100_000, interest).await;
            assert_eq!(received.kinds, kinds);
            assert!(received.images == b"small");
            assert_eq!(received.spans.last().unwrap().1, script.offset);
            assert!(received.peak_bytes < 5 << 20, "{}", received.peak_bytes);
        }
    }
}

#[tokio::test]
async fn damage_in_unwanted_contents_is_an_error() {
    let body = rows(&vec![0; 5_000_000]);
    let event = encode(30, 4 + 19 + body.len() as u64, 0, &body, 0);
    let cut = &event[..event.len() - 1];

    let mut scripts = [true, false, false, false].map(|has_checksums| Script::at(4, has_checksums));
    scripts[0].event(30, &body).bytes[4_000_000] ^= 1;
    scripts[1].packet(&[&[0][..], cut].concat());
    scripts[2].packet(&[&[0][..], &event, &[0]].concat());
    scripts[3].payload(&zstd::encode_all(cut, 1).unwrap());

    for mut script in scripts {
        let received =
            receive_with(from_file(4), script.end(), 100_000, Interest::HeaderOnly).await;
        assert_eq!(received.kinds, "RF");
        assert!(matches!(received.error, Some(MySqlError::Event { .. })));
    }
}

#[tokio::test]
async fn damaged_transaction_never_commits() {
    // Only a large payload returns rows before its checksum has arrived.
    for (length, expected) in [(0, "RF"), (1000, "RF"), (2_000_000, "RFrr")] {
        let mut script = Script::at(4, true);
        match length {
            0 => script.event(30, &rows(b"row")),
            _ => script.compressed(&noise(length), 2),
        };
        let middle = script.bytes.len() - 5 - length / 4;
        script.bytes[middle] ^= 1;
        let received = receive(from_file(4), script.commit().end(), 100_000).await;
        assert_eq!(received.kinds, expected);
        assert!(matches!(received.error, Some(MySqlError::Event { .. })));
    }
}

#[tokio::test]
async fn malformed_events_are_errors() {
    let commit = encode(16, 0, 0, &[0; 8], 0);
    let frame = zstd::encode_all(&commit[..], 1).unwrap();
    let cut_event = zstd::encode_all(&commit[..20], 1).unwrap();
    let cases: [&dyn Fn(&mut Script); 8] = [
        &|it| it.packet(&[]),
        &|it| it.packet(&[0, 1, 2, 3]),
        &|it| it.send(19, it.offset + 22, 0, &[1, 2, 3]),
        &|it| it.send(16, it.offset, 0, &[0; 8]),
        &|it| it.sequence += 1,
        &|it| _ = it.payload(b"not zstd"),
        &|it| _ = it.payload(&frame[..frame.len() - 1]),
        &|it| _ = it.payload(&cut_event),
    ];
    for (number, case) in cases.iter().enumerate() {
        let mut script = Script::at(1000, false);
        case(&mut script);
        let received = receive(from_file(1000), script.end(), 4096).await;
        assert_eq!(received.kinds, "RF", "{number}");

        // A packet out of order is the connection's fault, so no skip must be offered for it.
        let is_reported = match number {
            4 => matches!(received.error, Some(MySqlError::Protocol(_))),
            _ => matches!(received.error, Some(MySqlError::Event { .. })),
        };
        assert!(is_reported, "{number}");
    }
}

#[tokio::test]
async fn offsets_continue_beyond_4_gib() {
    // The first event's end is 0 in its header.
    let start = 4 * GIB - 31;
    let mut script = Script::at(start, true);
    let received = receive(from_file(start), script.commit().commit().end(), 4096).await;
    let expected = [(start, 4 * GIB), (4 * GIB, 4 * GIB + 31)];
    assert_eq!(received.spans[2..], expected);
}

#[tokio::test]
async fn start_beyond_4_gib_discards_earlier_events() {
    let request = DumpRequest {
        start: from_file(4 * GIB + 100),
        server_id: 1,
        follows: true,
    };
    assert_eq!(request.encode()[1..5], [4, 0, 0, 0]);

    // The script leaves out the first 4 GiB.
    let mut script = Script::at(4 * GIB - 40, true);
    let start = script.event(30, &rows(b"a")).compressed(b"b", 1).offset;
    let end = script.event(30, &rows(b"c")).offset;
    let bytes = script.end();
    let received = receive(from_file(start), bytes.clone(), 4096).await;
    assert_eq!(received.images, b"c");
    assert_eq!(
        received.spans,
        [(start, start), (start, start), (start, end)]
    );
    for (start, refusal) in [
        (start + 1, DumpRefusal::Unreadable),
        (end + 1, DumpRefusal::PastEnd),
    ] {
        let received = receive(from_file(start), bytes.clone(), 4096).await;
        assert_eq!(received.error.unwrap().refusal(), Some(refusal));
    }
}

#[tokio::test]
async fn heartbeats_give_the_offset_after_omitted_transactions() {
    let mut script = Script::at(4, true);
    script.send(27, 5000, 0, FILE.as_bytes());
    script.offset = 9 * GIB;
    let offset = script.offset.to_le_bytes();
    let fields = [&[1, 13][..], FILE.as_bytes(), &[2, 9, 254], &offset, &[0]];
    script.send(41, script.offset, 0, &fields.concat());
    let start = DumpStart::Gtids(GtidSet::default());
    let received = receive(start, script.commit().end(), 4096).await;
    assert_eq!(received.kinds, "RFHHX");
    assert_eq!(received.spans[2], (5000, 5000));
    assert_eq!(received.spans[4], (9 * GIB, 9 * GIB + 31));
}

#[tokio::test]
async fn error_packet_follows_the_events_before_it() {
    let mut script = Script::at(4, true);
    script.commit();
    script.packet(b"\xff\xd4\x04#HY000A replica with the same server_uuid/server_id as this");
    let received = receive(from_file(4), script.bytes.to_vec(), 4096).await;
    assert_eq!(received.kinds, "RFX");
    assert_eq!(
        received.error.unwrap().refusal(),
        Some(DumpRefusal::Evicted)
    );
}

#[tokio::test]
async fn only_a_stream_that_does_not_follow_has_an_end() {
    let (mut stream, mut server) = connect(from_file(4), true, 4096);
    server.write_all(&Script::at(4, true).end()).await.unwrap();
    for _ in 0..2 {
        assert!(stream.next().await.unwrap().is_some());
    }
    assert_eq!(
        stream.next().await.err().unwrap().class(),
        ErrorClass::Retry
    );

    let cut = Script::at(4, true).commit().bytes.to_vec();
    let received = receive(from_file(4), cut, 4096).await;
    assert!(matches!(received.error, Some(MySqlError::Io { .. })));
}

#[tokio::test(start_paused = true)]
async fn silence_is_noticed_although_each_wait_is_cancelled() {
    let (mut stream, mut server) = connect(from_file(4), true, 4096);
    let mut script = Script::at(4, true);
    let began = Instant::now();
    loop {
        if began.elapsed() < 2 * SILENCE_LIMIT {
            script.send(27, 4, 0, FILE.as_bytes());
            server.write_all(&script.bytes.split()).await.unwrap();
        }
        assert!(began.elapsed() < 4 * SILENCE_LIMIT);
        while let Ok(outcome) = tokio::time::timeout(SILENCE_LIMIT / 4, stream.next()).await {
            if let Err(error) = outcome {
                assert!(began.elapsed() > 2 * SILENCE_LIMIT);
                return assert_eq!(error.class(), ErrorClass::Retry);
            }
        }
    }
}

#[tokio::test]
async fn busy_stream_lets_other_tasks_run() {
    let turns = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&turns);
    tokio::spawn(async move {
        loop {
            counter.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
        }
    });
    let images = vec![0; 16 * BUFFER_BYTES];
    let mut plain = Script::at(4, true);
    for images in images.chunks(4096) {
        plain.event(30, &rows(images));
    }
    for bytes in [
        plain.end(),
        Script::at(4, true).compressed(&images, 1024).end(),
    ] {
        let (mut stream, mut server) = connect(from_file(4), false, bytes.len());
        server.write_all(&bytes).await.unwrap();
        turns.store(0, Ordering::Relaxed);
        while stream.next().await.unwrap().is_some() {}
        assert!(turns.load(Ordering::Relaxed) >= 7);
    }
}

#[tokio::test]
async fn event_is_damaged_only_if_it_fails_again() {
    let error = MySqlError::Event {
        file: FILE.to_owned(),
        offset: 100,
        defect: "has a wrong checksum",
    };
    for is_altered in [false, true] {
        let mut script = Script::at(100, true);
        *script.commit().bytes.last_mut().unwrap() ^= u8::from(is_altered);
        let (stream, mut server) = connect(from_file(100), false, 4096);
        server.write_all(&script.commit().end()).await.unwrap();

        let result =
            is_lasting::<EventStream>(&error, |_| Box::pin(std::future::ready(Ok(stream))));
        assert_eq!(result.await, is_altered);
    }
}
