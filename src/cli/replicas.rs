//! What `run` needs so that its replicas act as one connector.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::timeout;

use super::block_on;
use crate::config::Connector;
use crate::driver;
use crate::model::{HostPort, ReplicaAddress, host_name};
use crate::ops::PauseWriter;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// This includes the wait for the active replica to stop.
const STORE_TIMEOUT: Duration = Duration::from_secs(50);

/// Creates the callback that stores a pause. It has sessions of its own, like a command.
pub(super) fn pause_writer(config: &Connector) -> Arc<PauseWriter> {
    let config = config.clone();
    Arc::new(move |order| {
        let write = async {
            let driver = driver::select(&config);
            match timeout(STORE_TIMEOUT, driver.share_pause(order)).await {
                Ok(result) => result.map_err(anyhow::Error::from),
                Err(_) => Err(anyhow::anyhow!("the store has not responded")),
            }
        };
        let result = block_on(write).flatten();
        result.map_err(|error| format!("{error:#}"))
    })
}

/// Determines the address that this process shows to its standbys.
pub(super) async fn set_own_address(listener: SocketAddr) {
    let address = if listener.ip().is_unspecified() {
        find_host_address(listener).await
    } else {
        listener.to_string()
    };
    if let Some(address) = ReplicaAddress::parse(address.as_bytes()) {
        address.set_own();
    }
}

/// Returns the host's IP address, or else its name. Only a pod itself can resolve its name, whereas a
/// Debian host resolves its own to a loopback address.
async fn find_host_address(listener: SocketAddr) -> String {
    let name = HostPort::new(&host_name(), listener.port()).to_string();
    let Ok(Ok(found)) = timeout(LOOKUP_TIMEOUT, lookup_host(name.clone())).await else {
        return name;
    };

    let mut external = found.filter(|address| !address.ip().is_loopback());
    let address = external.find(|address| address.is_ipv4() || listener.is_ipv6());
    address.map_or(name, |address| address.to_string())
}
