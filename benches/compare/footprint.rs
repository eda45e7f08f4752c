//! The threads and broker connections of a relay.

use std::collections::HashSet;
use std::fmt;

use procfs::net::TcpState;
use procfs::process::{FDTarget, Process};
use serde::Serialize;

use crate::contender::RelayProcess;
use crate::destination::Destination;

#[derive(Debug, Clone, Copy, Serialize)]
pub struct Footprint {
    pub threads: i64,
    pub broker_connections: usize,
}

impl Footprint {
    pub fn of(relay: &RelayProcess, destination: &Destination) -> Self {
        let process = Process::new(i32::try_from(relay.pid()).unwrap());
        let process = process.expect("the relay is running");
        let files = process.fd().expect("the relay's files").flatten();
        let own_sockets: HashSet<u64> = files
            .filter_map(|file| match file.target {
                FDTarget::Socket(inode) => Some(inode),
                _ => None,
            })
            .collect();

        // These tables cover the whole namespace. Java uses IPv6 sockets for IPv4 too.
        let tables = [process.tcp(), process.tcp6()];
        let is_broker = |port| destination.brokers.iter().any(|broker| broker.port == port);
        let connections = tables.into_iter().flatten().flatten().filter(|socket| {
            socket.state == TcpState::Established
                && own_sockets.contains(&socket.inode)
                && is_broker(socket.remote_address.port())
        });
        Self {
            threads: process.stat().expect("the relay's status").num_threads,
            broker_connections: connections.count(),
        }
    }
}

impl fmt::Display for Footprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} threads, {} broker connections",
            self.threads, self.broker_connections
        )
    }
}
