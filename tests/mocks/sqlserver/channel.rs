//! The transport layer between a client and the mock server.
//!
//! TLS either starts with the first byte (TDS 8.0, `Encrypt=Strict`) or is negotiated inside TDS
//! packets (TDS 7.4), in which case it covers the whole session or only the login.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};

use openssl::asn1::Asn1Time;
use openssl::ec::{EcGroup, EcKey};
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::PKey;
use openssl::ssl::{ErrorCode, Ssl, SslAcceptor, SslMethod, SslStream, SslVersion};
use openssl::x509::extension::SubjectAlternativeName;
use openssl::x509::{X509, X509NameBuilder};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;
pub const HEADER_LEN: usize = 8;

pub struct Channel {
    socket: TcpStream,
    tls: SslStream<TlsBuffers>,
    pub is_encrypted: bool,
}

/// The in-memory input and output buffers of the TLS stream.
#[derive(Default)]
struct TlsBuffers {
    incoming: VecDeque<u8>,
    outgoing: Vec<u8>,
}

impl Read for TlsBuffers {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.incoming.read(buffer)? {
            0 => Err(ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }
}

impl Write for TlsBuffers {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.outgoing.extend(data);
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Creates a TLS acceptor with a self-signed certificate for a host name or address. Also returns the
/// certificate as PEM.
pub fn create_tls_acceptor(host: &str) -> (SslAcceptor, Vec<u8>) {
    // Generating an RSA key would cost more than most tests do.
    let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1).unwrap();
    let key = PKey::from_ec_key(EcKey::generate(&curve).unwrap()).unwrap();
    let mut name = X509NameBuilder::new().unwrap();
    name.append_entry_by_text("CN", host).unwrap();
    let name = name.build();
    let mut certificate = X509::builder().unwrap();
    certificate.set_version(2).unwrap();
    certificate.set_subject_name(&name).unwrap();
    certificate.set_issuer_name(&name).unwrap();
    certificate.set_pubkey(&key).unwrap();
    let (not_before, not_after) = (Asn1Time::days_from_now(0), Asn1Time::days_from_now(2));
    certificate.set_not_before(&not_before.unwrap()).unwrap();
    certificate.set_not_after(&not_after.unwrap()).unwrap();
    let mut names = SubjectAlternativeName::new();
    match host.parse::<std::net::IpAddr>() {
        Ok(_) => names.ip(host),
        Err(_) => names.dns(host),
    };
    let names = names.build(&certificate.x509v3_context(None, None));
    certificate.append_extension(names.unwrap()).unwrap();
    certificate.sign(&key, MessageDigest::sha256()).unwrap();
    let mut acceptor = SslAcceptor::mozilla_intermediate_v5(SslMethod::tls()).unwrap();
    // Some clients prefer P-384, whose key exchange takes more than ten times as long.
    acceptor.set_groups_list("X25519:P-256").unwrap();
    acceptor.set_private_key(&key).unwrap();
    let certificate = certificate.build();
    acceptor.set_certificate(&certificate).unwrap();
    (acceptor.build(), certificate.to_pem().unwrap())
}

impl Channel {
    pub async fn accept(socket: TcpStream, acceptor: &SslAcceptor) -> io::Result<Self> {
        let mut first = [0];
        socket.peek(&mut first).await?;
        let mut ssl = Ssl::new(acceptor.context())?;
        if first != [TLS_HANDSHAKE] {
            // TLS 1.3 sends post-handshake messages, which would not be wrapped in TDS packets.
            ssl.set_max_proto_version(Some(SslVersion::TLS1_2))?;
        }
        let mut channel = Self {
            socket,
            tls: SslStream::new(ssl, TlsBuffers::default())?,
            is_encrypted: false,
        };
        if first == [TLS_HANDSHAKE] {
            channel.start_tls(None).await?;
        }
        Ok(channel)
    }

    /// Performs the TLS handshake. Before TDS 8.0, it is wrapped in packets of `packet_type`.
    pub async fn start_tls(&mut self, packet_type: Option<u8>) -> io::Result<()> {
        loop {
            let result = self.tls.accept();
            let outgoing = std::mem::take(&mut self.tls.get_mut().outgoing);
            if let (Some(kind), false) = (packet_type, outgoing.is_empty()) {
                self.socket
                    .write_all(&encode_header(kind, true, outgoing.len()))
                    .await?;
            }
            self.socket.write_all(&outgoing).await?;
            match result {
                Ok(()) => break,
                Err(error) if error.code() == ErrorCode::WANT_READ => {}
                Err(error) => return Err(io::Error::other(error)),
            }
            if packet_type.is_some() {
                let mut header = [0; HEADER_LEN];
                self.socket.read_exact(&mut header).await?;
                let mut packet = vec![0; payload_length(header)];
                self.socket.read_exact(&mut packet).await?;
                self.tls.get_mut().incoming.extend(packet);
            } else {
                self.receive().await?;
            }
        }
        self.is_encrypted = true;
        Ok(())
    }

    async fn receive(&mut self) -> io::Result<()> {
        let mut bytes = vec![0; 16 * 1024];
        match self.socket.read(&mut bytes).await? {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            count => {
                self.tls.get_mut().incoming.extend(&bytes[..count]);
                Ok(())
            }
        }
    }

    /// Reads exactly enough bytes to fill the buffer.
    pub async fn read(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        if !self.is_encrypted {
            return self.socket.read_exact(buffer).await.map(drop);
        }
        let mut filled = 0;
        while filled < buffer.len() {
            match self.tls.ssl_read(&mut buffer[filled..]) {
                Ok(count) => filled += count,
                Err(error) if error.code() == ErrorCode::WANT_READ => self.receive().await?,
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Ok(())
    }

    pub async fn write(&mut self, data: &[u8]) -> io::Result<()> {
        if !self.is_encrypted {
            return self.socket.write_all(data).await;
        }
        self.tls.write_all(data)?;
        let outgoing = std::mem::take(&mut self.tls.get_mut().outgoing);
        self.socket.write_all(&outgoing).await
    }
}

/// Encodes a TDS packet header.
pub fn encode_header(kind: u8, is_last: bool, length: usize) -> [u8; HEADER_LEN] {
    let [high, low] = u16::try_from(length + HEADER_LEN).unwrap().to_be_bytes();
    [kind, u8::from(is_last), high, low, 0, 0, 1, 0]
}

/// Returns the payload length declared in a packet header.
pub fn payload_length(header: [u8; HEADER_LEN]) -> usize {
    let total = usize::from(u16::from_be_bytes([header[2], header[3]]));
    total.saturating_sub(HEADER_LEN)
}
