//! The dump connection's socket, and its exchange of single packets before the stream begins.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use bytes::BytesMut;
use mysql_common::proto::codec::packet_to_chunks;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::packets::{BUFFER_BYTES, Packets};
use crate::source::mysql::binlog::fields::Fields;
use crate::source::mysql::error::{CONNECTING, MySqlError};
use crate::source::mysql::options::MySqlOptions;
use crate::source::mysql::{login, tls};
use crate::source::peer::enable_dead_peer_detection;
use crate::tls::ClientTlsOptions;

/// The size of the buffer for encrypted input, which fetches many TLS records per system call.
const ENCRYPTED_BUFFER_BYTES: usize = 128 * 1024;

pub(super) trait ByteStream: AsyncRead + AsyncWrite + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + Send + Sync> ByteStream for T {}

pub(super) struct Socket {
    transport: Pin<Box<dyn ByteStream>>,
    /// `host:port`.
    pub(super) server: String,
    /// A failure that followed some input, which is processed first.
    failure: Option<io::Error>,
}

/// A connection on which the client and the server take turns.
pub(in crate::source::mysql) struct Exchange {
    pub(super) socket: Socket,
    pub(super) packets: Packets,
}

impl Socket {
    pub(super) fn new(transport: impl ByteStream + 'static, server: String) -> Self {
        Self {
            transport: Box::pin(transport),
            server,
            failure: None,
        }
    }

    pub(super) fn close(&mut self, failure: io::Error) {
        self.transport = Box::pin(tokio::io::empty());
        self.failure = Some(failure);
    }

    /// Appends what has arrived, up to a buffer's worth. Returns the number of bytes, never 0.
    pub(super) fn poll_fill(
        &mut self,
        context: &mut Context<'_>,
        packets: &mut Packets,
    ) -> Poll<io::Result<usize>> {
        let buffer = packets.prepare_input();
        let mut total = 0;
        // OpenSSL returns one record per call.
        while total < BUFFER_BYTES && self.failure.is_none() {
            let mut limited = (&mut self.transport).take((BUFFER_BYTES - total) as u64);
            match pin!(limited.read_buf(buffer)).poll(context) {
                Poll::Ready(Ok(0)) => self.failure = Some(io::ErrorKind::UnexpectedEof.into()),
                Poll::Ready(Ok(length)) => total += length,
                Poll::Ready(Err(error)) => self.failure = Some(error),
                Poll::Pending => break,
            }
        }
        match total {
            0 => self
                .failure
                .take()
                .map_or(Poll::Pending, |it| Poll::Ready(Err(it))),
            _ => Poll::Ready(Ok(total)),
        }
    }
}

impl Exchange {
    pub(super) async fn connect(options: &MySqlOptions) -> Result<Self, MySqlError> {
        let server = login::address(options);
        let connected = TcpStream::connect((login::host(options), options.port)).await;
        let socket = connected.and_then(|socket| {
            enable_dead_peer_detection(&socket, true)?;
            socket.set_nodelay(true)?;
            Ok(socket)
        });
        let socket = socket.map_err(|it| MySqlError::from_io(&server, CONNECTING, it))?;
        Ok(Self {
            socket: Socket::new(socket, server),
            packets: Packets::default(),
        })
    }

    pub(super) async fn secure(
        self,
        options: &MySqlOptions,
        policy: &ClientTlsOptions,
    ) -> Result<Self, MySqlError> {
        // Anything that arrived earlier would pass for part of the encrypted session.
        if self.packets.has_input() {
            return Err(MySqlError::Protocol(
                "data precedes the TLS handshake".to_owned(),
            ));
        }
        let buffered = BufReader::with_capacity(ENCRYPTED_BUFFER_BYTES, self.socket.transport);
        let stream = tls::secure(options, policy, buffered).await?;
        Ok(Self {
            socket: Socket::new(stream, self.socket.server),
            packets: self.packets,
        })
    }

    /// Runs a statement, and consumes the first packet of the response.
    pub(in crate::source::mysql) async fn execute(&mut self, sql: &str) -> Result<(), MySqlError> {
        const QUERY: &[u8] = &[0x03];
        self.send_command(&[QUERY, sql.as_bytes()].concat()).await?;
        self.receive().await.map(drop)
    }

    /// Runs a query that returns exactly one value.
    pub(in crate::source::mysql) async fn select(
        &mut self,
        sql: &str,
    ) -> Result<String, MySqlError> {
        self.execute(sql).await?;
        let (_column, _end_of_columns) = (self.receive().await?, self.receive().await?);
        let (row, _end_of_rows) = (self.receive().await?, self.receive().await?);
        let value = Fields(&row).packed_bytes().map(String::from_utf8_lossy);
        (value.map(String::from)).ok_or_else(|| MySqlError::Protocol("a row is empty".to_owned()))
    }

    /// Sends the first packet of a command.
    pub(in crate::source::mysql) async fn send_command(
        &mut self,
        packet: &[u8],
    ) -> Result<(), MySqlError> {
        self.packets.sequence = 0;
        self.send(packet).await
    }

    pub(super) async fn send(&mut self, mut packet: &[u8]) -> Result<(), MySqlError> {
        let mut chunks = BytesMut::new();
        self.packets.sequence = packet_to_chunks(self.packets.sequence, &mut packet, &mut chunks);
        let outcome = self.socket.transport.write_all(&chunks).await;
        outcome.map_err(|it| MySqlError::from_io(&self.socket.server, CONNECTING, it))
    }

    /// Waits for the next packet without consuming it, and fails if it is an error.
    pub(super) async fn wait(&mut self) -> Result<(), MySqlError> {
        while !self.packets.gather()? {
            let fill = std::future::poll_fn(|it| self.socket.poll_fill(it, &mut self.packets));
            let outcome = fill.await;
            outcome.map_err(|it| MySqlError::from_io(&self.socket.server, CONNECTING, it))?;
        }
        match self.packets.peek() {
            packet @ [0xFF, ..] => Err(parse_error(packet)),
            _ => Ok(()),
        }
    }

    pub(in crate::source::mysql) async fn receive(&mut self) -> Result<Vec<u8>, MySqlError> {
        self.wait().await?;
        Ok(self.packets.finish().to_vec())
    }
}

pub(super) fn parse_error(packet: &[u8]) -> MySqlError {
    let mut fields = Fields(packet);
    let Some(code) = fields.take(1).and_then(|_| fields.u16()) else {
        return MySqlError::Protocol("an error has no number".to_owned());
    };
    // An error in place of the greeting has no SQLSTATE.
    let message = match fields.0 {
        [b'#', _, _, _, _, _, message @ ..] | message => message,
    };
    MySqlError::from_packet(
        code,
        "",
        &String::from_utf8_lossy(message),
        "requesting the binlog",
    )
}
