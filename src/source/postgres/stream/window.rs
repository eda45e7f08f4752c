//! The kernel's receive buffer of a replication connection, whose free space is the TCP window.

use std::io;
use std::time::Duration;

use socket2::{SockRef, Socket};
use tokio::net::TcpStream;

/// A second handle to a connection's socket, for a reader that keeps the receive buffer full.
///
/// The kernel would respond by growing the buffer, which opens the window again. With a buffer of
/// fixed size, however, it drops packets once the reader stops, and the server retransmits with
/// increasing backoff, so a short broker outage would stall the stream for several more seconds.
/// The size is therefore locked only while the reader is certain to continue.
///
/// Only speed depends on these options, so their errors are ignored.
pub(crate) struct ReceiveBuffer(Socket);

/// What a connection has received. The counters wrap around.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Arrivals {
    pub(crate) bytes: u32,
    /// The number of TCP segments with data.
    pub(crate) segments: u32,
    /// The size of a full segment.
    pub(crate) segment_bytes: u32,
    /// The shortest round trip so far.
    pub(crate) round_trip: Duration,
}

impl ReceiveBuffer {
    /// Returns `None` unless the kernel can unlock a buffer's size, as Linux can since 5.14.
    pub(crate) fn new(socket: &TcpStream) -> Option<Self> {
        let socket = SockRef::from(socket).try_clone().ok()?;
        os::lock(&socket, false).ok()?;
        Some(Self(socket))
    }

    pub(crate) fn arrivals(&self) -> Option<Arrivals> {
        os::arrivals(&self.0).ok()
    }

    /// Grows the buffer until it holds `bytes`, within the system's limit.
    pub(crate) fn reserve(&self, bytes: usize) {
        let _ = os::reserve(&self.0, bytes);
    }

    /// Keeps the kernel from growing the buffer during `work`.
    pub(crate) fn with_fixed_size<T>(&self, work: impl FnOnce() -> T) -> T {
        let _ = os::lock(&self.0, true);
        let output = work();
        let _ = os::lock(&self.0, false);
        output
    }
}

#[cfg(target_os = "linux")]
mod os {
    use nix::libc::{self, c_int};
    use nix::sys::socket::{GetSockOpt, SetSockOpt};
    use nix::{getsockopt_impl, setsockopt_impl, sockopt_impl};

    use super::{Arrivals, Duration, Socket, io};

    /// `SOCK_RCVBUF_LOCK` in linux/socket.h.
    pub(super) const RECEIVE_BUFFER: c_int = 2;

    sockopt_impl!(BufferLock, Both, libc::SOL_SOCKET, libc::SO_BUF_LOCK, c_int);
    sockopt_impl!(LowWater, Both, libc::SOL_SOCKET, libc::SO_RCVLOWAT, c_int);
    // The start of `struct tcp_info` in linux/tcp.h, which every kernel with `SO_BUF_LOCK` fills.
    sockopt_impl!(Info, GetOnly, libc::IPPROTO_TCP, libc::TCP_INFO, [u32; 39]);

    pub(super) fn lock(socket: &Socket, is_locked: bool) -> io::Result<()> {
        Ok(BufferLock.set(socket, &if is_locked { RECEIVE_BUFFER } else { 0 })?)
    }

    /// The kernel makes room for a low-water mark. Unlike `SO_RCVBUF`, that is not limited by
    /// `net.core.rmem_max`, which is often only 208 KB.
    pub(super) fn reserve(socket: &Socket, bytes: usize) -> io::Result<()> {
        LowWater.set(socket, &c_int::try_from(bytes).unwrap_or(c_int::MAX))?;
        Ok(LowWater.set(socket, &1)?)
    }

    pub(super) fn arrivals(socket: &Socket) -> io::Result<Arrivals> {
        let info = Info.get(socket)?;
        Ok(Arrivals {
            // The low half of `tcpi_bytes_received`
            bytes: if cfg!(target_endian = "big") {
                info[33]
            } else {
                info[32]
            },
            // `tcpi_data_segs_in`
            segments: info[38],
            // `tcpi_snd_mss`
            segment_bytes: info[4],
            // `tcpi_min_rtt`
            round_trip: Duration::from_micros(info[37].into()),
        })
    }
}

#[cfg(not(target_os = "linux"))]
mod os {
    use super::{Arrivals, Socket, io};

    pub(super) fn lock(_: &Socket, _: bool) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn reserve(_: &Socket, _: usize) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn arrivals(_: &Socket) -> io::Result<Arrivals> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use nix::sys::socket::GetSockOpt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Returns the client's and the server's end of a connection.
    async fn connection() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await;
        (client.unwrap(), listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn size_is_locked_only_during_the_work() {
        let (client, _server) = connection().await;
        let buffer = ReceiveBuffer::new(&client).unwrap();
        let locks = || os::BufferLock.get(&client).unwrap();
        assert_eq!(buffer.with_fixed_size(locks), os::RECEIVE_BUFFER);
        assert_eq!(locks(), 0);
    }

    #[tokio::test]
    async fn reserving_grows_the_buffer_without_delaying_small_messages() {
        let (client, _server) = connection().await;
        ReceiveBuffer::new(&client).unwrap().reserve(1 << 20);
        assert!(SockRef::from(&client).recv_buffer_size().unwrap() >= 1 << 20);
        assert_eq!(os::LowWater.get(&client).unwrap(), 1);
    }

    #[tokio::test]
    async fn arrivals_count_bytes_and_segments() {
        let (mut client, mut server) = connection().await;
        let buffer = ReceiveBuffer::new(&client).unwrap();
        for _ in 0..3 {
            server.write_all(&[0; 100]).await.unwrap();
            client.read_exact(&mut [0; 100]).await.unwrap();
        }
        let arrivals = buffer.arrivals().unwrap();
        assert_eq!((arrivals.bytes, arrivals.segments), (300, 3));
        assert_eq!(
            Some(arrivals.segment_bytes),
            SockRef::from(&client).tcp_mss().ok()
        );
    }
}
