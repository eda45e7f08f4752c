//! A connection to one node, and the time limit of its requests.

use std::fmt::Display;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::pin::pin;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use lapin::protocol::constants::REPLY_SUCCESS;
use lapin::uri::{AMQPUri, SASLMechanism};
use lapin::{AsyncTcpStream, Channel, ConnectionProperties, Event};
use parking_lot::Mutex;
use secrecy::ExposeSecret;
use socket2::{SockRef, Socket};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use super::{Login, RabbitMqOptions, error};
use crate::model::HostPort;
use crate::sink::queued::{ErrorKind, TransportError};
use crate::tls::Handshake;

/// The largest frame, which is also RabbitMQ's default. A node can ask for smaller ones.
pub(super) const MAX_FRAME_BYTES: usize = 128 * 1024;
/// The heartbeat timeout. A connection that is silent for twice as long is considered dead.
const HEARTBEAT_SECONDS: u16 = 10;
/// The timeout for closing the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The runtime for the client's heartbeats and timers. It never shuts down, because the client's
/// own thread can outlive a producer, and panics if it then starts a timer.
static BACKGROUND: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).thread_name("rabbitmq-timers");
    builder.enable_time().build()
});

/// A connection that is logged in. It is never reopened.
pub(super) struct Connection {
    amqp: lapin::Connection,
    pub(super) address: HostPort,
    socket: SocketGuard,
    timeout: Duration,
    /// The client's events, and the last alarm that they named.
    events: Mutex<(BoxStream<'static, Event>, String)>,
}

/// A second handle to the client's socket. The client closes its own only once the node has agreed,
/// which a node that is silent or has an alarm never does.
struct SocketGuard {
    socket: Socket,
    is_cut: AtomicBool,
}

impl SocketGuard {
    /// Fails all requests, and discards what the node has not read.
    fn cut(&self) {
        self.is_cut.store(true, Ordering::Release);
        // Both fail only if the connection has already ended.
        let _ = self.socket.set_linger(Some(Duration::ZERO));
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}

impl Drop for SocketGuard {
    fn drop(&mut self) {
        self.cut();
    }
}

impl Connection {
    /// Connects and logs in. The caller limits the time.
    pub(super) async fn open(
        address: &HostPort,
        options: &RabbitMqOptions,
    ) -> Result<Self, TransportError> {
        let failed = |step: &str, error: &dyn Display| {
            let message = format!("{step} {address} failed: {error}");
            TransportError::new(ErrorKind::Unreachable, message)
        };
        let not_connected = |error: &dyn Display| failed("connecting to", error);
        let uri = build_uri(options)?;
        let found = tokio::net::lookup_host((address.host.as_str(), address.port)).await;
        let found: Vec<SocketAddr> = found.map_err(|it| not_connected(&it))?.collect();
        let reactor = lapin::runtime::default_runtime().map_err(|it| not_connected(&it))?;
        let stream = AsyncTcpStream::connect(&reactor, found).await;
        let mut stream = stream.map_err(|it| not_connected(&it))?;
        let socket = match &stream {
            AsyncTcpStream::Plain(plain) => SockRef::from(plain.get_ref()).try_clone(),
            _ => Err(io::ErrorKind::Unsupported.into()),
        };
        let socket = SocketGuard {
            socket: socket.map_err(|it| not_connected(&it))?,
            is_cut: AtomicBool::new(false),
        };
        if let Some(tls) = &options.tls {
            let handshake = Handshake::prepare(tls).map_err(|it| failed("TLS with", &it))?;
            let secured = stream.into_openssl(&handshake.connector, &address.host);
            stream = secured.await.map_err(|it| match handshake.refusal.get() {
                Some(reason) => failed("TLS with", &format!("certificate verify failed: {reason}")),
                None => failed("TLS with", &it),
            })?;
        }
        let runtime = {
            let background = BACKGROUND.as_ref().map_err(|it| not_connected(it))?;
            let _context = background.enter();
            lapin::runtime::default_runtime().map_err(|it| not_connected(&it))?
        };
        let stream = Mutex::new(Some(stream));
        let take_stream = async move |_, _| {
            let stream = stream.lock().take();
            stream.ok_or_else(|| lapin::Error::from(io::Error::from(io::ErrorKind::NotConnected)))
        };
        let properties = ConnectionProperties::default().with_connection_name("outboxd".into());
        let amqp = lapin::Connection::connector(uri, runtime, take_stream, properties).await;
        let amqp = amqp.map_err(|it| error::from_login(&it, address, options))?;
        Ok(Self {
            events: Mutex::new((amqp.events_listener().boxed(), String::new())),
            amqp,
            address: address.clone(),
            socket,
            timeout: options.timeout,
        })
    }

    pub(super) fn is_open(&self) -> bool {
        self.amqp.status().connected() && !self.socket.is_cut.load(Ordering::Acquire)
    }

    pub(super) fn max_frame_bytes(&self) -> usize {
        self.amqp.configuration().frame_max() as usize
    }

    /// Describes the alarm for which the node has stopped reading from this connection, if any.
    pub(super) fn alarm(&self) -> Option<String> {
        let (events, reason) = &mut *self.events.lock();
        while let Some(event) = events.next().now_or_never().flatten() {
            if let Event::ConnectionBlocked(text) = event {
                *reason = text;
            }
        }
        let is_blocked = self.is_open() && self.amqp.status().blocked();
        is_blocked.then(|| error::describe_alarm(&self.address, reason))
    }

    /// Opens a channel, which closes when it is dropped.
    pub(super) async fn open_channel(&self) -> Result<Channel, TransportError> {
        let channel = self.request(self.amqp.create_channel()).await?;
        channel.map_err(|it| error::from_connection(&it))
    }

    /// Waits for a response, for as long as an alarm lasts. A timeout ends the connection.
    pub(super) async fn request<T>(
        &self,
        request: impl Future<Output = T>,
    ) -> Result<T, TransportError> {
        let mut request = pin!(request);
        loop {
            let had_alarm = self.alarm().is_some();
            if let Ok(response) = timeout(self.timeout, &mut request).await {
                return Ok(response);
            }
            if !had_alarm && self.alarm().is_none() {
                self.socket.cut();
                return Err(error::no_response(&self.address, self.timeout));
            }
        }
    }

    pub(super) async fn close(&self) {
        if self.is_open() && self.alarm().is_none() {
            let request = self.amqp.close(REPLY_SUCCESS, "OK".into());
            // The connection is unusable afterwards even if closing fails.
            let _ = timeout(CLOSE_TIMEOUT, request).await;
        }
        self.socket.cut();
    }
}

/// Returns the settings that the client uses once it has a socket.
fn build_uri(options: &RabbitMqOptions) -> Result<AMQPUri, TransportError> {
    error::short_string("the virtual host", &options.virtual_host)
        .map_err(|reason| TransportError::new(ErrorKind::Configuration, reason))?;
    let mut uri = AMQPUri {
        vhost: options.virtual_host.clone(),
        ..AMQPUri::default()
    };
    uri.query.heartbeat = Some(HEARTBEAT_SECONDS);
    uri.query.frame_max = Some(MAX_FRAME_BYTES as u32);
    match &options.login {
        Login::Password { username, password } => {
            uri.authority.userinfo.username = username.clone();
            uri.authority.userinfo.password = password.expose_secret().to_owned();
        }
        Login::Certificate => uri.query.auth_mechanism = Some(SASLMechanism::External),
    }
    Ok(uri)
}
