//! A mock server that has no TLS or an untrusted certificate, and records whether a client goes on.
//!
//! It speaks each protocol only up to the login. Any byte after that point counts as one.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::thread::{self, JoinHandle};

use openssl::ssl::{SslAcceptor, SslFiletype, SslMethod, SslVersion};
use socket2::{Domain, Socket, Type};

use crate::support::tls_gateway::certificate_file;

/// The address from which a connection stops the server.
const STOP_ADDRESS: [u8; 4] = [127, 0, 0, 2];
/// The first bytes of TLS records.
const HANDSHAKE: u8 = 0x16;
const APPLICATION_DATA: u8 = 0x17;
/// The type of the TDS packets that negotiate encryption and carry the handshake.
const PRELOGIN: u8 = 0x12;

/// The way in which a client asks for TLS.
#[derive(Clone, Copy)]
pub enum Protocol {
    Postgres,
    MySql,
    SqlServer,
    /// The connection starts with the handshake, as for brokers and HTTPS.
    Direct,
}

impl Protocol {
    pub fn from_name(name: &str) -> Self {
        match name {
            "postgres" => Self::Postgres,
            "mysql" => Self::MySql,
            "sqlserver" => Self::SqlServer,
            "direct" => Self::Direct,
            _ => panic!("unknown protocol {name}"),
        }
    }
}

/// How far a client went.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visit {
    /// It never connected.
    None,
    Left,
    LoggedIn,
}

pub struct Impostor {
    pub port: u16,
    acceptor: JoinHandle<Visit>,
}

impl Impostor {
    pub fn start(protocol: Protocol, has_tls: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();

        let acceptor = thread::spawn(move || {
            let mut sessions = Vec::new();
            loop {
                let (socket, client) = listener.accept().unwrap();
                if client.ip() == Ipv4Addr::from(STOP_ADDRESS) {
                    break;
                }
                sessions.push(thread::spawn(move || serve(socket, protocol, has_tls)));
            }

            let outcomes = sessions.into_iter().map(|session| session.join().unwrap());
            let visits = outcomes.map(|outcome| outcome.unwrap_or(Visit::Left));
            visits.max().unwrap_or(Visit::None)
        });
        Self { port, acceptor }
    }

    /// Returns how far the boldest client went. All clients must have exited.
    pub fn stop(self) -> Visit {
        // Connections are accepted in order, so this one comes after all of theirs.
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let source = SocketAddr::from((STOP_ADDRESS, 0));
        socket.bind(&source.into()).unwrap();
        let server = SocketAddr::from((Ipv4Addr::LOCALHOST, self.port));
        socket.connect(&server.into()).unwrap();

        self.acceptor.join().unwrap()
    }
}

fn serve(mut socket: TcpStream, protocol: Protocol, has_tls: bool) -> io::Result<Visit> {
    match protocol {
        Protocol::Direct => {}
        Protocol::Postgres => {
            const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
            if read_bytes(&mut socket, TLS_REQUEST.len())? != TLS_REQUEST {
                return Ok(Visit::LoggedIn);
            }
            socket.write_all(if has_tls { b"S" } else { b"N" })?;
        }
        Protocol::MySql => {
            const TLS_REQUEST_BYTES: usize = 32;
            socket.write_all(&mysql_greeting(has_tls))?;
            if usize::from(read_bytes(&mut socket, 4)?[0]) != TLS_REQUEST_BYTES {
                return Ok(Visit::LoggedIn);
            }
            read_bytes(&mut socket, TLS_REQUEST_BYTES)?;
        }
        Protocol::SqlServer => {
            const ENCRYPT_ON: u8 = 1;
            const ENCRYPT_NOT_SUPPORTED: u8 = 2;
            read_tds_packet(&mut socket)?;
            let encryption = if has_tls {
                ENCRYPT_ON
            } else {
                ENCRYPT_NOT_SUPPORTED
            };
            socket.write_all(&[4, 1, 0, 15, 0, 0, 1, 0, 1, 0, 6, 0, 1, 0xff, encryption])?;
        }
    }

    let is_tds = matches!(protocol, Protocol::SqlServer);
    let handshake_start = if is_tds { PRELOGIN } else { HANDSHAKE };
    let mut first = [0];
    if socket.peek(&mut first)? == 0 {
        return Ok(Visit::Left);
    }
    if first[0] != handshake_start {
        return Ok(Visit::LoggedIn);
    }
    if !has_tls {
        return Ok(Visit::Left);
    }

    let acceptor = create_acceptor();
    let is_complete = if is_tds {
        let framed = TdsFraming {
            socket: &socket,
            unread: io::Cursor::default(),
        };
        acceptor.accept(framed).is_ok()
    } else {
        acceptor.accept(&socket).is_ok()
    };
    // A client may check the host name only now. It then sends an alert, or nothing.
    if is_complete && read_bytes(&mut socket, 1)? == [APPLICATION_DATA] {
        return Ok(Visit::LoggedIn);
    }
    Ok(Visit::Left)
}

/// Uses TLS 1.2, whose records show their type.
fn create_acceptor() -> SslAcceptor {
    let mut acceptor = SslAcceptor::mozilla_intermediate_v5(SslMethod::tls()).unwrap();
    acceptor
        .set_max_proto_version(Some(SslVersion::TLS1_2))
        .unwrap();
    acceptor
        .set_certificate_chain_file(certificate_file("server.pem"))
        .unwrap();
    acceptor
        .set_private_key_file(certificate_file("server.key"), SslFiletype::PEM)
        .unwrap();
    acceptor.build()
}

fn mysql_greeting(has_tls: bool) -> Vec<u8> {
    const PROTOCOL_41_AND_SECURE_CONNECTION: u8 = 0x82;
    const SSL: u8 = 0x08;
    const PLUGIN_AUTH: u8 = 0x08;
    let capabilities = PROTOCOL_41_AND_SECURE_CONNECTION | if has_tls { SSL } else { 0 };

    let mut packet = vec![0; 4];
    packet.extend(b"\x0a8.4.0\0\x01\0\0\0nonce-01\0");
    packet.extend([0xff, capabilities, 45, 2, 0, PLUGIN_AUTH, 0, 21]);
    packet.extend([0; 10]);
    packet.extend(b"nonce-part-2\0mysql_native_password\0");
    packet[0] = u8::try_from(packet.len() - 4).unwrap();
    packet
}

fn read_bytes(socket: &mut impl Read, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    socket.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn read_tds_packet(socket: &mut impl Read) -> io::Result<Vec<u8>> {
    let header = read_bytes(socket, 8)?;
    let length = usize::from(u16::from_be_bytes([header[2], header[3]]));
    read_bytes(socket, length.saturating_sub(header.len()))
}

/// A socket on which each part of the TLS handshake travels in a TDS packet.
struct TdsFraming<'s> {
    socket: &'s TcpStream,
    unread: io::Cursor<Vec<u8>>,
}

impl Read for TdsFraming<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.unread.read(buffer)?;
        if count > 0 {
            return Ok(count);
        }
        self.unread = io::Cursor::new(read_tds_packet(&mut self.socket)?);
        self.unread.read(buffer)
    }
}

impl Write for TdsFraming<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let [high, low] = u16::try_from(bytes.len() + 8).unwrap().to_be_bytes();
        self.socket
            .write_all(&[PRELOGIN, 1, high, low, 0, 0, 1, 0])?;
        self.socket.write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
