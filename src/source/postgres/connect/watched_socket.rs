//! A socket that reports to its session's watchdog, and makes sure that the session ends with it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, Empty, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::socket::Duplex;
use super::watchdog::Watchdog;

/// The time that the server has to close its side of a connection.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct WatchedSocket {
    pub(super) io: Box<dyn Duplex>,
    pub(super) watchdog: Watchdog,
}

impl Drop for WatchedSocket {
    /// A connection can also go silent while it is idle. The server then never learns of its end.
    fn drop(&mut self) {
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        if !self.watchdog.is_watching() {
            return;
        }

        let mut io = std::mem::replace(&mut self.io, Box::new(tokio::io::empty()));
        let _ = io.shutdown().now_or_never();
        let closed_at = Instant::now();

        let watchdog = self.watchdog.clone();
        runtime.spawn(async move {
            let is_closed = !watchdog.is_abandoned() && is_closed_in_time(&mut io).await;
            drop(io);
            if !is_closed {
                Box::pin(watchdog.terminate(closed_at)).await;
            }
        });
    }
}

async fn is_closed_in_time(io: &mut Box<dyn Duplex>) -> bool {
    let mut sink = tokio::io::sink();
    let read_to_end = tokio::io::copy(io, &mut sink);
    timeout(CLOSE_TIMEOUT, read_to_end).await.is_ok()
}

impl Duplex for WatchedSocket {
    fn tcp(&self) -> Option<&TcpStream> {
        self.io.tcp()
    }
}

/// The placeholder for a socket that has been taken.
impl Duplex for Empty {
    fn tcp(&self) -> Option<&TcpStream> {
        None
    }
}

impl AsyncRead for WatchedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.io).poll_read(context, buffer);
        if poll.is_ready() {
            self.watchdog.record_sign_of_life();
        }
        poll
    }
}

impl AsyncWrite for WatchedSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
