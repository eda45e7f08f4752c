//! Writes lines on another thread, so that a blocked output cannot keep the command from ending.

use std::future::pending;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// The time for which an output may refuse a line. Meanwhile, the database retains its log.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// A line, and the receiver of its result.
type PendingLine = (String, oneshot::Sender<io::Result<()>>);

pub(super) struct LineWriter(mpsc::Sender<PendingLine>);

impl LineWriter {
    /// Starts the thread. It is never joined, because a write cannot be cancelled.
    pub(super) fn start(mut output: impl Write + Send + 'static) -> io::Result<Self> {
        let (sender, mut lines) = mpsc::channel::<PendingLine>(1);
        std::thread::Builder::new().spawn(move || {
            while let Some((line, result)) = lines.blocking_recv() {
                let outcome = output.write_all(line.as_bytes());
                let _ = result.send(outcome.and_then(|()| output.flush()));
            }
        })?;
        Ok(Self(sender))
    }

    /// Writes and flushes a line. Fails with `TimedOut` after [`WRITE_TIMEOUT`].
    pub(super) async fn write(&self, mut line: String) -> io::Result<()> {
        line.push('\n');
        let write = async {
            let (sender, result) = oneshot::channel();
            self.0.send((line, sender)).await.ok()?;
            result.await.ok()
        };

        match timeout(WRITE_TIMEOUT, write).await {
            Ok(Some(result)) => result,
            Ok(None) => Err(io::Error::other("the writing thread has ended")),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

/// Waits until standard output is a pipe without a reader. A write would show that only at the next
/// event.
pub(super) async fn wait_for_closed_pipe() {
    let watch = async {
        // The checked constructor would make the pipe non-blocking, also for other processes.
        let descriptor = io::stdout().as_fd().try_clone_to_owned()?;
        let pipe = pipe::Sender::from_owned_fd_unchecked(descriptor)?;
        while !pipe.ready(Interest::ERROR).await?.is_error() {}
        Ok::<_, io::Error>(())
    };

    // A file cannot be watched.
    if watch.await.is_err() {
        pending::<()>().await;
    }
}
