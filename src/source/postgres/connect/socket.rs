//! TCP connections to the server, optionally upgraded to TLS.

use std::time::Duration;

use bytes::BytesMut;
use openssl::x509::{X509, X509Ref};
use postgres_protocol::authentication::sasl::ChannelBinding;
use postgres_protocol::message::frontend;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_openssl::SslStream;

use crate::source::peer::enable_dead_peer_detection;
use crate::source::postgres::SourceError;
use crate::source::postgres::connect::server_list::Server;
use crate::source::postgres::connect::tls::{Tls, channel_binding};

/// A server that does not accept a small write within this time is considered unavailable.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// A bidirectional byte stream, with or without TLS.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send + Sync {
    /// Returns the underlying TCP socket, if there is one.
    fn tcp(&self) -> Option<&TcpStream>;
}

impl Duplex for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl Duplex for SslStream<BufReader<TcpStream>> {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self.get_ref().get_ref())
    }
}

#[cfg(test)]
impl Duplex for tokio::io::DuplexStream {
    fn tcp(&self) -> Option<&TcpStream> {
        None
    }
}

/// A connection that is ready for the startup message.
pub(crate) struct Socket {
    pub(crate) io: Box<dyn Duplex>,
    pub(crate) is_encrypted: bool,
    /// The certificates that the server presented, its own first.
    pub(crate) chain: Vec<X509>,
    /// SCRAM channel binding data, if the connection is encrypted.
    pub(crate) binding: Option<ChannelBinding>,
}

/// The TLS policy of one connection attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TlsPolicy {
    /// Does not request TLS.
    Never,
    /// Requests TLS and falls back to plaintext if the server does not support it.
    IfOffered,
    /// Requests TLS and fails if the server does not support it.
    Always,
}

impl Socket {
    /// Connects to the server and negotiates TLS before sending anything else (PostgreSQL
    /// documentation, "SSL Session Encryption").
    ///
    /// # Errors
    /// Fails if the server is unreachable or does not support TLS, or if either side rejects the
    /// other's certificate.
    pub(crate) async fn open(
        server: &Server,
        keepalive: bool,
        tls_policy: TlsPolicy,
        tls: &Tls<'_>,
    ) -> Result<Self, SourceError> {
        let io_error = |operation| {
            move |source| SourceError::Io {
                server: server.to_string(),
                doing: operation,
                source,
            }
        };
        let mut socket = TcpStream::connect(server.address)
            .await
            .map_err(io_error("connecting"))?;
        enable_dead_peer_detection(&socket, keepalive).map_err(io_error("connecting"))?;
        // Status updates are small and should be sent immediately.
        socket.set_nodelay(true).map_err(io_error("connecting"))?;
        if tls_policy == TlsPolicy::Never {
            return Ok(Self::plain(socket));
        }
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        write_all(&mut socket, &mut request)
            .await
            .map_err(io_error("requesting TLS"))?;
        match (
            socket.read_u8().await.map_err(io_error("requesting TLS"))?,
            tls_policy,
        ) {
            (b'S', _) => {}
            (b'N', TlsPolicy::IfOffered) => return Ok(Self::plain(socket)),
            (b'N', _) => {
                return Err(SourceError::Tls(format!(
                    "database.sslmode requires TLS, but the server at {server} does not support it; enable ssl in \
                     the server's configuration (ssl=on), or set database.sslmode=disable if the network is trusted"
                )));
            }
            // Do not show the error text: the server is not authenticated yet (CVE-2024-10977).
            _ => {
                return Err(SourceError::NotYet(format!(
                    "the server at {server} responded to the TLS request with an error; see the server log for details"
                )));
            }
        }
        let stream = tls.connect(server, socket).await?;
        let certificate = stream.ssl().peer_certificate();
        let binding = certificate.and_then(|certificate| channel_binding(&certificate));
        let chain = stream.ssl().peer_cert_chain().into_iter().flatten();
        let chain = chain.map(X509Ref::to_owned).collect();
        Ok(Self {
            io: Box::new(stream),
            is_encrypted: true,
            chain,
            binding,
        })
    }

    fn plain(socket: TcpStream) -> Self {
        Self {
            io: Box::new(socket),
            is_encrypted: false,
            chain: Vec::new(),
            binding: None,
        }
    }
}

/// Writes and flushes the contents of `outbound`.
///
/// # Errors
/// Returns the socket error, or `TimedOut` if the write does not complete within 20 s.
pub(crate) async fn write_all(
    io: &mut (impl AsyncWrite + Unpin),
    outbound: &mut BytesMut,
) -> std::io::Result<()> {
    let write_future = async {
        io.write_all_buf(outbound).await?;
        io.flush().await
    };
    match tokio::time::timeout(WRITE_TIMEOUT, write_future).await {
        Ok(outcome) => outcome,
        Err(_) => Err(std::io::ErrorKind::TimedOut.into()),
    }
}
