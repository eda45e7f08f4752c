//! A TCP proxy that injects network faults between outboxd and PostgreSQL or Kafka.

mod statements;

use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::statement_filter::StatementFilter;

/// A fault that applies to a connection until another one is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Fault {
    /// Forward all data.
    #[default]
    None,
    /// Forward nothing in the given direction until the fault is cleared. Both ends can write until
    /// the kernel buffers are full.
    Stalled(Direction),
    /// Close the server side without notifying the client, as when a firewall loses power. The
    /// client's writes succeed, but it never receives data. This fault cannot be cleared.
    HalfOpen,
    /// Forward nothing more, not even the end of the connection. This fault cannot be cleared.
    Silent,
    /// Limit each direction to the given number of bytes per second.
    Throttled(u32),
    /// Delay each piece of the server's data.
    Delayed(Duration),
    /// Reset (RST) both ends. New connections with this fault are rejected.
    Cut,
    /// Reset the connection after the given number of additional bytes from the server, delaying
    /// the cut if necessary so that it falls in the middle of a message.
    CutMidMessage(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    ToClient,
    ToServer,
    Both,
}

/// The message framing of the server's data, which is needed to cut in the middle of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    /// A type byte followed by a length that includes itself (protocol version 3, without TLS).
    Postgres,
    /// A length that excludes itself (without TLS).
    Kafka,
    /// A three-byte length followed by a sequence number (without TLS).
    MySql,
}

/// A fault injection proxy. Dropping it stops the listener and resets all connections.
pub struct Proxy {
    port: u16,
    shared: Arc<ProxyState>,
    accept_task: JoinHandle<()>,
}

struct ProxyState {
    framing: Framing,
    target: Mutex<Option<String>>,
    /// The fault applied to new connections.
    fault: Mutex<Fault>,
    filter: Mutex<Option<StatementFilter>>,
    links: Mutex<Vec<Link>>,
    accepted: AtomicUsize,
    connection_limit: AtomicUsize,
    refused: AtomicUsize,
    silent: Mutex<Vec<SilentLink>>,
}

/// A connection that has gone [silent](Fault::Silent).
#[derive(Debug, Clone, Copy)]
pub struct SilentLink {
    /// The port that the server sees as its client's.
    pub port: u16,
    pub is_closed_by_client: bool,
}

/// A handle to one proxied connection.
#[derive(Clone)]
pub struct Link {
    fault: watch::Sender<Fault>,
}

impl Proxy {
    /// Listens on a free port. Connections are rejected until a target is set.
    pub async fn new(framing: Framing) -> Self {
        Self::on_port(0, framing).await
    }

    /// Like [`Self::new`], on a reserved port. Waits until an earlier test has released it.
    pub async fn on_port(port: u16, framing: Framing) -> Self {
        let bind = async || TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.ok();
        let listener = super::eventually("the proxy's port is free", bind).await;
        let port = listener.local_addr().expect("get the local address").port();
        let shared = Arc::new(ProxyState {
            framing,
            target: Mutex::new(None),
            fault: Mutex::new(Fault::None),
            filter: Mutex::new(None),
            links: Mutex::new(Vec::new()),
            accepted: AtomicUsize::new(0),
            connection_limit: AtomicUsize::new(usize::MAX),
            refused: AtomicUsize::new(0),
            silent: Mutex::default(),
        });
        let accept_task = tokio::spawn(accept(listener, Arc::clone(&shared)));
        Self {
            port,
            shared,
            accept_task,
        }
    }

    /// Creates a proxy for the server at `host:port`.
    pub async fn with_target(target: &str, framing: Framing) -> Self {
        let proxy = Self::new(framing).await;
        proxy.set_target(target);
        proxy
    }

    /// Creates a proxy for the PostgreSQL server on the given local port.
    pub async fn with_postgres_target(port: u16) -> Self {
        Self::with_target(&format!("127.0.0.1:{port}"), Framing::Postgres).await
    }

    /// Sets the `host:port` to which new connections are forwarded.
    pub fn set_target(&self, target: &str) {
        *lock(&self.shared.target) = Some(target.to_owned());
    }

    /// Passes the statements of new connections through a filter. They must not use TLS.
    pub fn set_filter(&self, filter: StatementFilter) {
        *lock(&self.shared.filter) = Some(filter);
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Sets the fault for all existing and new connections.
    pub fn set_fault(&self, fault: Fault) {
        self.set_fault_for_new_connections(fault);
        for link in self.links() {
            link.set_fault(fault);
        }
    }

    /// Sets the fault for new connections only.
    pub fn set_fault_for_new_connections(&self, fault: Fault) {
        *lock(&self.shared.fault) = fault;
    }

    /// Closes each new connection while this many are open, like a broker's `max.connections.per.ip`.
    pub fn set_connection_limit(&self, limit: usize) {
        self.shared.connection_limit.store(limit, Ordering::Relaxed);
    }

    /// Returns the number of connections that were over the limit.
    pub fn refused_count(&self) -> usize {
        self.shared.refused.load(Ordering::Relaxed)
    }

    /// Resets all existing connections. New connections are not affected.
    pub fn cut(&self) {
        for link in self.links() {
            link.set_fault(Fault::Cut);
        }
    }

    /// Returns the open connections, oldest first.
    pub fn links(&self) -> Vec<Link> {
        let mut links = lock(&self.shared.links);
        links.retain(Link::is_open);
        links.clone()
    }

    pub fn silent_links(&self) -> Vec<SilentLink> {
        lock(&self.shared.silent).clone()
    }

    /// Returns the total number of accepted connections.
    pub fn accepted_count(&self) -> usize {
        self.shared.accepted.load(Ordering::Relaxed)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accept_task.abort();
        self.cut();
    }
}

impl Link {
    /// Sets the fault of this connection.
    pub fn set_fault(&self, fault: Fault) {
        // Sending fails only if the connection has already closed.
        let _ = self.fault.send(fault);
    }

    pub fn is_open(&self) -> bool {
        !self.fault.is_closed()
    }
}

async fn accept(listener: TcpListener, shared: Arc<ProxyState>) {
    loop {
        let (client, _) = listener.accept().await.expect("accept");
        let open = lock(&shared.links).iter().filter(|it| it.is_open()).count();
        if open >= shared.connection_limit.load(Ordering::Relaxed) {
            shared.refused.fetch_add(1, Ordering::Relaxed);
            continue;
        }

        let fault = *lock(&shared.fault);
        let target = lock(&shared.target).clone();
        shared.accepted.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = watch::channel(fault);
        lock(&shared.links).push(Link { fault: sender });
        let filter = lock(&shared.filter).clone();
        tokio::spawn(serve(client, target, receiver, Arc::clone(&shared), filter));
    }
}

/// The reason that forwarding stopped.
enum CloseReason {
    Closed,
    Reset,
    HalfOpen,
    Silent,
}

async fn serve(
    mut client: TcpStream,
    target: Option<String>,
    mut fault: watch::Receiver<Fault>,
    shared: Arc<ProxyState>,
    filter: Option<StatementFilter>,
) {
    let is_rejected = *fault.borrow() == Fault::Cut;
    let server = match target {
        Some(target) if !is_rejected => TcpStream::connect(target).await.ok(),
        _ => None,
    };
    let Some(mut server) = server else {
        let _ = client.set_zero_linger();
        return;
    };
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    match forward(&mut client, &mut server, &mut fault, shared.framing, filter).await {
        CloseReason::Closed => {}
        CloseReason::Reset => {
            let _ = (client.set_zero_linger(), server.set_zero_linger());
        }
        CloseReason::HalfOpen => {
            drop(server);
            let _ = fault.wait_for(|fault| *fault == Fault::Cut).await;
            let _ = client.set_zero_linger();
        }
        CloseReason::Silent => {
            let port = server.local_addr().expect("get the local address").port();
            let discard = discard_requests(&mut client, port, &shared);
            tokio::select! {
                () = discard => {}
                _ = fault.wait_for(|fault| *fault == Fault::Cut) => {}
            }
        }
    }
}

/// Records a silent connection, and whether its client has closed it. Never returns.
async fn discard_requests(client: &mut TcpStream, port: u16, shared: &ProxyState) {
    lock(&shared.silent).push(SilentLink {
        port,
        is_closed_by_client: false,
    });

    let _ = tokio::io::copy(client, &mut tokio::io::sink()).await;
    for link in lock(&shared.silent).iter_mut() {
        link.is_closed_by_client |= link.port == port;
    }
    std::future::pending().await
}

async fn forward(
    client: &mut TcpStream,
    server: &mut TcpStream,
    fault: &mut watch::Receiver<Fault>,
    framing: Framing,
    filter: Option<StatementFilter>,
) -> CloseReason {
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let mut upstream = Pump {
        direction: Direction::ToServer,
        fault: fault.clone(),
        frames: None,
    };
    let mut downstream = Pump {
        direction: Direction::ToClient,
        fault: fault.clone(),
        frames: Some(FrameTracker::new(framing)),
    };
    let requests = async {
        match (&filter, framing) {
            (Some(filter), Framing::Postgres) => {
                statements::forward_postgres(from_client, to_server, filter).await
            }
            (Some(filter), Framing::MySql) => {
                statements::forward_mysql(from_client, to_server, filter).await
            }
            _ => upstream.run(from_client, to_server).await,
        }
    };
    let both = async { tokio::try_join!(requests, downstream.run(from_server, to_client)) };
    let broken =
        fault.wait_for(|fault| matches!(fault, Fault::Cut | Fault::HalfOpen | Fault::Silent));
    tokio::select! {
        biased;
        fault = broken => match fault.as_deref() {
            Ok(Fault::HalfOpen) => CloseReason::HalfOpen,
            Ok(Fault::Silent) => CloseReason::Silent,
            // An error means that the proxy was dropped.
            _ => CloseReason::Reset,
        },
        result = both => match result {
            Ok(_) => CloseReason::Closed,
            Err(error) if error.kind() == statements::SILENCE => CloseReason::Silent,
            Err(_) => CloseReason::Reset,
        },
    }
}

/// A task that copies data in one direction.
struct Pump {
    direction: Direction,
    fault: watch::Receiver<Fault>,
    frames: Option<FrameTracker>,
}

impl Pump {
    async fn run(&mut self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let mut buffer = vec![0; 16 * 1024];
        // The number of server bytes left to forward before a `CutMidMessage` fault triggers.
        let mut cut = None;
        loop {
            let is_stalled = |fault: &Fault| matches!(fault, Fault::Stalled(direction) if *direction == self.direction || *direction == Direction::Both);
            let fault = match self.fault.wait_for(|fault| !is_stalled(fault)).await {
                Ok(fault) => *fault,
                Err(_) => return Err(io::ErrorKind::ConnectionReset.into()),
            };
            let limit = match fault {
                // Read at most 1/8 s worth of data at a time.
                Fault::Throttled(rate) => (rate as usize / 8).clamp(1, buffer.len()),
                _ => buffer.len(),
            };
            let size = tokio::select! {
                biased;
                changed = self.fault.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return Err(io::ErrorKind::ConnectionReset.into()),
                },
                size = from.read(&mut buffer[..limit]) => size?,
            };
            if size == 0 {
                return to.shutdown().await;
            }
            let mut bytes = &buffer[..size];
            if let (Fault::CutMidMessage(after), Some(frames)) = (fault, &mut self.frames) {
                let remaining = cut.get_or_insert(after);
                let (forwarded, is_last) = frames.find_cut(bytes, *remaining);
                *remaining -= forwarded.min(*remaining);
                bytes = &bytes[..forwarded];
                if is_last {
                    to.write_all(bytes).await?;
                    return Err(io::ErrorKind::ConnectionReset.into());
                }
            } else {
                cut = None;
                if let Some(frames) = &mut self.frames {
                    frames.advance(bytes);
                }
            }
            if let Fault::Throttled(rate) = fault {
                tokio::time::sleep(Duration::from_secs(1).mul_f64(size as f64 / f64::from(rate)))
                    .await;
            }
            if let (Fault::Delayed(delay), Direction::ToClient) = (fault, self.direction) {
                tokio::time::sleep(delay).await;
            }
            to.write_all(bytes).await?;
        }
    }
}

/// A tracker of message boundaries in the forwarded data.
pub struct FrameTracker {
    framing: Framing,
    /// The header bytes of the current message seen so far.
    header: Vec<u8>,
    /// The number of body bytes remaining in the current message.
    body_remaining: usize,
}

impl FrameTracker {
    pub fn new(framing: Framing) -> Self {
        Self {
            framing,
            header: Vec::new(),
            body_remaining: 0,
        }
    }

    fn is_boundary(&self) -> bool {
        self.header.is_empty() && self.body_remaining == 0
    }

    fn advance(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.step(*byte);
        }
    }

    fn step(&mut self, byte: u8) {
        if self.body_remaining > 0 {
            self.body_remaining -= 1;
            return;
        }
        self.header.push(byte);
        let body = match (self.framing, self.header.as_slice()) {
            (Framing::Postgres, [_, a, b, c, d]) => u32::from_be_bytes([*a, *b, *c, *d]) - 4,
            (Framing::Kafka, [a, b, c, d]) => u32::from_be_bytes([*a, *b, *c, *d]),
            (Framing::MySql, [a, b, c, _]) => u32::from_le_bytes([*a, *b, *c, 0]),
            _ => return,
        };
        self.body_remaining = body as usize;
        self.header.clear();
    }

    /// Finds the first offset at or after `remaining` that is inside a message. Returns the number
    /// of bytes to forward and whether the connection must be cut after them.
    pub fn find_cut(&mut self, bytes: &[u8], remaining: usize) -> (usize, bool) {
        for (index, byte) in bytes.iter().enumerate() {
            if index >= remaining && !self.is_boundary() {
                return (index, true);
            }
            self.step(*byte);
        }
        (bytes.len(), false)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("the mutex should not be poisoned")
}
