//! A reader that receives a slot's replication stream, and discards it. It shares no code with outboxd.

use std::io::{BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use openssl::ssl::{SslConnector, SslMethod, SslVerifyMode};
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::frontend;
use socket2::SockRef;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

use crate::baseline::{Timing, own_cpu};

/// A small window and a pause make the server send full packets. That is fast only without latency.
const WINDOW_BYTES: usize = 32 * 1024;
const PAUSE: Duration = Duration::from_millis(10);
/// The offset of a change's type in a message with WAL data.
const CHANGE_TYPE: usize = 25;

trait Stream: Read + Write {}
impl<S: Read + Write> Stream for S {}

struct Session {
    stream: BufReader<Box<dyn Stream>>,
    message: Vec<u8>,
}

pub fn read(connection: &str, slot: &str, rows: u64, has_small_window: bool) -> Timing {
    let config: Config = connection.parse().expect("a connection string");
    let ([Host::Tcp(host)], &[port]) = (config.get_hosts(), config.get_ports()) else {
        panic!("expected one host and one port");
    };
    let socket = TcpStream::connect((host.as_str(), port)).expect("a connection");
    let mut session = Session::open(socket.try_clone().unwrap(), config.get_ssl_mode());
    let backend = session.log_in(&config);

    if has_small_window {
        SockRef::from(&socket)
            .set_recv_buffer_size(WINDOW_BYTES)
            .unwrap();
        socket.set_nonblocking(true).unwrap();
    }
    let command = format!(
        "START_REPLICATION SLOT {slot} LOGICAL 0/0 (proto_version '1', publication_names 'bench')"
    );
    session.send(|out| frontend::query(&command, out));

    let start = Instant::now();
    let cpu_before = own_cpu();
    for _ in 0..rows {
        while session.receive(b'd').get(CHANGE_TYPE) != Some(&b'I') {}
    }
    let timing = Timing {
        seconds: start.elapsed().as_secs_f64(),
        cpu_seconds: own_cpu() - cpu_before,
        backend: Some(backend),
    };

    // The backend must last until its CPU time has been read.
    std::mem::forget(session);
    timing
}

impl Session {
    fn open(mut socket: TcpStream, mode: SslMode) -> Self {
        let stream: Box<dyn Stream> = if mode == SslMode::Require {
            let mut request = BytesMut::new();
            frontend::ssl_request(&mut request);
            socket.write_all(&request).unwrap();
            socket.read_exact(&mut [0]).unwrap();

            let mut tls = SslConnector::builder(SslMethod::tls_client()).unwrap();
            tls.set_verify(SslVerifyMode::NONE);
            Box::new(
                tls.build()
                    .connect("postgres", socket)
                    .expect("a handshake"),
            )
        } else {
            Box::new(socket)
        };
        Self {
            stream: BufReader::with_capacity(1 << 18, stream),
            message: Vec::new(),
        }
    }

    /// Returns the backend's process ID.
    fn log_in(&mut self, config: &Config) -> u32 {
        let parameters = [
            ("user", config.get_user().unwrap()),
            ("database", config.get_dbname().unwrap()),
            ("replication", "database"),
            ("wal_sender_timeout", "0"),
        ];
        self.send(|out| frontend::startup_message(parameters, out));
        self.receive(b'R');

        let mut scram = ScramSha256::new(
            config.get_password().unwrap(),
            ChannelBinding::unsupported(),
        );
        self.send(|out| frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), out));
        scram.update(&self.receive(b'R')[4..]).unwrap();
        self.send(|out| frontend::sasl_response(scram.message(), out));

        u32::from_be_bytes(*self.receive(b'K').first_chunk().unwrap())
    }

    fn send(&mut self, encode: impl FnOnce(&mut BytesMut) -> std::io::Result<()>) {
        let mut message = BytesMut::new();
        encode(&mut message).unwrap();
        self.stream.get_mut().write_all(&message).unwrap();
    }

    /// Returns the body of the next message of this type.
    fn receive(&mut self, wanted: u8) -> &[u8] {
        loop {
            let mut header = [0; 5];
            fill(&mut self.stream, &mut header);
            let [tag, length @ ..] = header;
            self.message
                .resize(u32::from_be_bytes(length) as usize - 4, 0);
            fill(&mut self.stream, &mut self.message);

            assert_ne!(tag, b'E', "{}", String::from_utf8_lossy(&self.message));
            if tag == wanted {
                return &self.message;
            }
        }
    }
}

fn fill(stream: &mut impl Read, mut buffer: &mut [u8]) {
    while !buffer.is_empty() {
        match stream.read(buffer) {
            Ok(count @ 1..) => buffer = &mut buffer[count..],
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(PAUSE),
            outcome => panic!("the stream has ended: {outcome:?}"),
        }
    }
}
