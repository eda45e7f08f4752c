//! Descriptors that the HTTP server sets aside, so that it answers when the process has no others.

use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};

use super::is_exhaustion;

/// Enough for two probes, a scraper and a person.
const RESERVED_FILES: usize = 4;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Duplicates of standard error, which are closed to make room for connections.
#[derive(Default)]
pub(in crate::ops) struct FileReserve(Mutex<Vec<OwnedFd>>);

impl FileReserve {
    /// Takes back what it can. Call this right after closing a connection, before a connector
    /// takes the descriptor.
    pub(in crate::ops) fn refill(&self) {
        let mut files = self.0.lock();
        while files.len() < RESERVED_FILES
            && let Ok(file) = std::io::stderr().as_fd().try_clone_to_owned()
        {
            files.push(file);
        }
    }

    /// Waits for a connection, and retries after any error.
    pub(in crate::ops) async fn accept(&self, listener: &TcpListener) -> (TcpStream, SocketAddr) {
        loop {
            self.refill();
            match listener.accept().await {
                Ok(connection) => return connection,
                // Linux reports this even if no client waits, so the descriptor is not left free.
                Err(error) if is_exhaustion(&error) && self.release_one() => {
                    if let Some(Ok(connection)) = listener.accept().now_or_never() {
                        return connection;
                    }
                }
                Err(_) => {}
            }

            self.refill();
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn release_one(&self) -> bool {
        self.0.lock().pop().is_some()
    }
}
