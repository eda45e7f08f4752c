//! An adapter that passes an authenticated connection to tokio-postgres.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::source::postgres::connect::connection::Connection;
use crate::source::postgres::connect::socket::Duplex;

/// AuthenticationOk followed by ReadyForQuery with idle transaction status.
const STARTUP_RESPONSE: &[u8] = b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I";

/// An authenticated stream for tokio-postgres, which always performs its own startup handshake. The
/// adapter discards the startup message and supplies the response. SQL and replication sessions
/// therefore share one authentication path, with the same rules for when a password may be sent.
pub(crate) struct AuthenticatedStream {
    io: Box<dyn Duplex>,
    pending_input: Bytes,
    is_startup_discarded: bool,
}

impl AuthenticatedStream {
    pub(crate) fn new(connection: Connection) -> Self {
        let (io, inbound) = connection.into_parts();
        let mut pending_input = BytesMut::from(STARTUP_RESPONSE);
        pending_input.extend_from_slice(&inbound.into_unread());
        Self {
            io,
            pending_input: pending_input.freeze(),
            is_startup_discarded: false,
        }
    }
}

impl AsyncRead for AuthenticatedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.pending_input.is_empty() {
            return Pin::new(&mut self.io).poll_read(context, buffer);
        }
        let length = self.pending_input.len().min(buffer.remaining());
        buffer.put_slice(&self.pending_input.copy_to_bytes(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for AuthenticatedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_startup_discarded {
            return Pin::new(&mut self.io).poll_write(context, bytes);
        }
        // The client sends nothing else until it gets a response, so this is the whole message.
        self.is_startup_discarded = true;
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
