//! Tests the fault injection proxy, and that outboxd can deliver through it.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Direction, Fault, FrameTracker, Framing, Proxy};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{WAIT_TIMEOUT, eventually, topic};

/// Both ends of a connection through a dedicated proxy.
struct Connection {
    proxy: Proxy,
    client: TcpStream,
    server: TcpStream,
    listener: TcpListener,
}

impl Connection {
    async fn new(framing: Framing) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = listener.local_addr().unwrap().to_string();
        let proxy = Proxy::with_target(&target, framing).await;
        let client = TcpStream::connect(proxy.address()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        Self {
            proxy,
            client,
            server,
            listener,
        }
    }

    async fn assert_server_to_client(&mut self, text: &[u8]) {
        self.server.write_all(text).await.unwrap();
        assert_eq!(read(&mut self.client, text.len()).await.unwrap(), text);
    }

    async fn assert_client_to_server(&mut self, text: &[u8]) {
        self.client.write_all(text).await.unwrap();
        assert_eq!(read(&mut self.server, text.len()).await.unwrap(), text);
    }
}

async fn read(stream: &mut TcpStream, size: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; size];
    let read_future = stream.read_exact(&mut bytes);
    tokio::time::timeout(WAIT_TIMEOUT, read_future)
        .await
        .expect("timed out waiting for data or EOF")?;
    Ok(bytes)
}

/// Reads until the connection closes. Returns the bytes read and the error, if any.
async fn read_until_closed(stream: &mut TcpStream) -> (Vec<u8>, Option<io::ErrorKind>) {
    let mut bytes = Vec::new();
    let mut buffer = [0; 1024];
    loop {
        let read_future = tokio::time::timeout(WAIT_TIMEOUT, stream.read(&mut buffer));
        match read_future
            .await
            .expect("timed out waiting for the connection to close")
        {
            Ok(0) => return (bytes, None),
            Ok(size) => bytes.extend_from_slice(&buffer[..size]),
            Err(error) => return (bytes, Some(error.kind())),
        }
    }
}

/// Returns whether no data is available to read. To avoid a race, call this only after a later
/// event has been observed on another path.
fn has_no_data(stream: &TcpStream) -> bool {
    let result = stream.try_read(&mut [0; 1]);
    result.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

#[tokio::test]
async fn data_and_eof_are_forwarded_without_fault() {
    let mut connection = Connection::new(Framing::Kafka).await;
    connection.assert_client_to_server(b"question").await;
    connection.assert_server_to_client(b"answer").await;
    assert_eq!(connection.proxy.accepted_count(), 1);
    assert_eq!(connection.proxy.links().len(), 1);
    connection.client.shutdown().await.unwrap();
    assert_eq!(
        read_until_closed(&mut connection.server).await,
        (Vec::new(), None)
    );
    // The opposite direction is still open.
    connection.assert_server_to_client(b"last words").await;
    drop(connection.server);
    assert_eq!(
        read_until_closed(&mut connection.client).await,
        (Vec::new(), None)
    );
    eventually("the proxied connection closes", async || {
        connection.proxy.links().is_empty().then_some(())
    })
    .await;
}

#[tokio::test]
async fn cut_resets_both_ends() {
    let mut connection = Connection::new(Framing::Kafka).await;
    connection.assert_server_to_client(b"before").await;
    connection.proxy.cut();
    let reset = (Vec::new(), Some(io::ErrorKind::ConnectionReset));
    assert_eq!(read_until_closed(&mut connection.client).await, reset);
    assert_eq!(read_until_closed(&mut connection.server).await, reset);
    // New connections are not affected.
    connection.client = TcpStream::connect(connection.proxy.address())
        .await
        .unwrap();
    (connection.server, _) = connection.listener.accept().await.unwrap();
    connection.assert_client_to_server(b"again").await;
    assert_eq!(connection.proxy.accepted_count(), 2);
}

#[tokio::test]
async fn stall_blocks_one_direction_without_losing_data() {
    let mut connection = Connection::new(Framing::Kafka).await;
    let proxy = &connection.proxy;
    proxy.set_fault(Fault::Stalled(Direction::ToClient));
    connection.server.write_all(b"held back").await.unwrap();
    connection.client.write_all(b"passes").await.unwrap();
    read(&mut connection.server, 6).await.unwrap();
    assert!(has_no_data(&connection.client));
    connection
        .proxy
        .set_fault(Fault::Stalled(Direction::ToServer));
    read(&mut connection.client, 9).await.unwrap();
    connection.client.write_all(b"held back").await.unwrap();
    connection.assert_server_to_client(b"passes").await;
    assert!(has_no_data(&connection.server));
    connection.proxy.set_fault(Fault::None);
    assert_eq!(read(&mut connection.server, 9).await.unwrap(), b"held back");
}

#[tokio::test]
async fn half_open_closes_server_side_without_notifying_client() {
    let mut connection = Connection::new(Framing::Kafka).await;
    connection.assert_server_to_client(b"before").await;
    connection.proxy.set_fault(Fault::HalfOpen);
    read_until_closed(&mut connection.server).await;
    assert!(has_no_data(&connection.client));
    connection.client.write_all(b"into the void").await.unwrap();
    assert!(has_no_data(&connection.client));
    connection.proxy.cut();
    let (_, error) = read_until_closed(&mut connection.client).await;
    assert_eq!(error, Some(io::ErrorKind::ConnectionReset));
}

/// Three messages of 9, 5 and 8 bytes, as PostgreSQL frames them.
const MESSAGES: &[u8] = b"D\0\0\0\x08bodyC\0\0\0\x04d\0\0\0\x07xyz";

#[test]
fn mid_message_cut_never_falls_on_message_boundary() {
    for after in 0..MESSAGES.len() {
        let expected = if matches!(after, 0 | 9 | 14) {
            after + 1
        } else {
            after
        };
        let mut frames = FrameTracker::new(Framing::Postgres);
        assert_eq!(frames.find_cut(MESSAGES, after), (expected, true));
        // The cut position is the same when the input arrives one byte at a time.
        let mut frames = FrameTracker::new(Framing::Postgres);
        let forwarded = MESSAGES.iter().enumerate().position(|(index, byte)| {
            let remaining = after.saturating_sub(index);
            frames.find_cut(std::slice::from_ref(byte), remaining) == (0, true)
        });
        assert_eq!(forwarded, Some(expected));
    }
    let mut frames = FrameTracker::new(Framing::Kafka);
    let messages = b"\0\0\0\x03abc\0\0\0\x01d";
    assert_eq!(frames.find_cut(messages, 7), (8, true));
}

#[tokio::test]
async fn mid_message_cut_resets_both_ends() {
    let mut connection = Connection::new(Framing::Postgres).await;
    connection.assert_server_to_client(&MESSAGES[..9]).await;
    connection.proxy.set_fault(Fault::CutMidMessage(3));
    connection.server.write_all(&MESSAGES[9..]).await.unwrap();
    let (received, error) = read_until_closed(&mut connection.client).await;
    assert_eq!(error, Some(io::ErrorKind::ConnectionReset));
    // A reset discards data that the receiver has not read yet.
    assert!(received.len() <= 3, "{received:?}");
    let (_, error) = read_until_closed(&mut connection.server).await;
    assert_eq!(error, Some(io::ErrorKind::ConnectionReset));
}

/// The clock is paused, so it advances only by the proxy's own delays.
#[tokio::test(start_paused = true)]
async fn throttle_forwards_all_bytes_at_limited_rate() {
    let mut connection = Connection::new(Framing::Kafka).await;
    connection.proxy.set_fault(Fault::Throttled(80_000));
    let sent = vec![7; 40_000];
    let mut received = vec![0; sent.len()];
    let started = tokio::time::Instant::now();
    connection.server.write_all(&sent).await.unwrap();
    connection.client.read_exact(&mut received).await.unwrap();
    assert_eq!(received, sent);
    // The timer rounds each delay up to a millisecond.
    let delay = started.elapsed().as_millis();
    assert!((500..550).contains(&delay), "{delay} ms");
}

#[tokio::test(flavor = "multi_thread")]
async fn delivery_resumes_after_each_proxy_is_cut() {
    let (kafka, kafka_proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let database_proxy = Proxy::with_postgres_target(database.services.pg_port).await;
    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&database_proxy);
    setup.use_kafka_proxy(&kafka_proxy);
    let _outboxd = setup.start().await;
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;

    kafka_proxy.cut();
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;

    let before = database_proxy.accepted_count();
    database_proxy.cut();
    database.insert_event("CLM-3", "{}").await;
    database.wait_until_confirmed().await;
    assert!(database_proxy.accepted_count() > before);

    let keys: Vec<String> =
        topic::read_all(&kafka.address(), &format!("{}.claim.events", database.name))
            .iter()
            .map(|record| record.key_text())
            .collect();
    for key in ["CLM-1", "CLM-2", "CLM-3"] {
        assert!(keys.iter().any(|found| found == key), "{keys:?}");
    }
    println!(
        "connections: {} to PostgreSQL, {} to Kafka",
        database_proxy.accepted_count(),
        kafka_proxy.accepted_count()
    );
}
