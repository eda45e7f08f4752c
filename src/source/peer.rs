//! Detection of dead TCP peers.

use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// The time after which a peer that has not acknowledged data or a probe is considered dead.
const USER_TIMEOUT: Duration = Duration::from_secs(15);
/// The interval between keepalive probes, and the idle time before the first.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// The number of unanswered probes after which the peer is considered dead (15 s in total).
const MAX_PROBES: u32 = 2;

/// Configures the kernel to close a connection whose peer has silently disappeared. Idle
/// connections use keepalive probes (`database.tcpKeepAlive`), and connections with unacknowledged
/// data use a timeout (Linux: `TCP_USER_TIMEOUT`, tcp(7)).
pub(super) fn enable_dead_peer_detection(
    socket: &TcpStream,
    keepalive: bool,
) -> std::io::Result<()> {
    let socket = SockRef::from(socket);
    if keepalive {
        let probes = TcpKeepalive::new()
            .with_time(PROBE_INTERVAL)
            .with_interval(PROBE_INTERVAL)
            .with_retries(MAX_PROBES);
        socket.set_tcp_keepalive(&probes)?;
    }
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(USER_TIMEOUT))?;
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sets_keepalive_and_user_timeout_on_socket() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for keepalive in [true, false] {
            let socket = TcpStream::connect(address).await.unwrap();
            enable_dead_peer_detection(&socket, keepalive).unwrap();
            let socket = SockRef::from(&socket);
            assert_eq!(socket.keepalive().unwrap(), keepalive);
            assert_eq!(socket.tcp_user_timeout().unwrap(), Some(USER_TIMEOUT));
            if keepalive {
                assert_eq!(socket.tcp_keepalive_time().unwrap(), PROBE_INTERVAL);
                assert_eq!(socket.tcp_keepalive_interval().unwrap(), PROBE_INTERVAL);
                assert_eq!(socket.tcp_keepalive_retries().unwrap(), MAX_PROBES);
            }
        }
    }
}
