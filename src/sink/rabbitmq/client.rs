//! The connection to a cluster, which is opened on demand and moves to another node after a failure.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use lapin::ExchangeKind;
use lapin::options::{ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::types::{FieldTable, ShortString};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::connection::Connection;
use super::{DeclaredQueue, RabbitMqOptions, error};
use crate::model::HostPort;
use crate::sink::queued::{ErrorKind, TransportError};

/// The time after which another node is tried, if there is one.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of declared queues to remember.
const MAX_KNOWN_QUEUES: usize = 10_000;

/// The state that all exchanges of one producer share.
pub(super) struct Client {
    pub(super) options: RabbitMqOptions,
    current: Mutex<Option<Arc<Connection>>>,
    /// Held while connecting.
    attempts: tokio::sync::Mutex<Attempts>,
    is_closed: AtomicBool,
    /// The largest body that RabbitMQ accepts, or `usize::MAX` until it has refused one.
    pub(super) max_body_bytes: AtomicUsize,
    known_queues: Mutex<HashSet<ShortString>>,
}

struct Attempts {
    /// The options with the certificates that were last read.
    options: RabbitMqOptions,
    /// The index of the host to try first.
    next_host: usize,
    last_failure: Option<(Instant, TransportError)>,
}

/// What a passive declaration reveals about an exchange.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ExchangeState {
    Exists,
    Missing,
    /// RabbitMQ refused to tell, for this reason.
    Hidden(String),
}

impl Client {
    /// Creates a client with the login that its files have now, which it keeps for life.
    pub(super) fn new(mut options: RabbitMqOptions) -> Self {
        if let Some(login) = options.read_login() {
            options.login = login;
        }
        Self {
            current: Mutex::default(),
            attempts: tokio::sync::Mutex::new(Attempts {
                options: options.clone(),
                next_host: 0,
                last_failure: None,
            }),
            is_closed: AtomicBool::new(false),
            max_body_bytes: AtomicUsize::new(usize::MAX),
            known_queues: Mutex::default(),
            options,
        }
    }

    /// Returns a new client if the login is no longer that of this one.
    pub(super) fn successor(&self) -> Option<Self> {
        let successor = Self::new(self.options.clone());
        let login = successor.options.login.user_and_password();
        (login != self.options.login.user_and_password()).then_some(successor)
    }

    /// Returns the connection if it is open.
    pub(super) fn current(&self) -> Option<Arc<Connection>> {
        self.current.lock().clone().filter(|it| it.is_open())
    }

    /// Returns the connection, and opens it if necessary.
    pub(super) async fn connect(&self) -> Result<Arc<Connection>, TransportError> {
        let requested_at = Instant::now();
        let mut attempts = self.attempts.lock().await;
        if self.is_closed.load(Ordering::Acquire) {
            let message = "the connection was closed";
            return Err(TransportError::new(ErrorKind::Closed, message));
        }
        if let Some(connection) = self.current() {
            return Ok(connection);
        }
        // All who have waited for one attempt share its result, so that timeouts do not add up.
        if let Some((failed_at, error)) = &attempts.last_failure
            && *failed_at > requested_at
        {
            return Err(error.clone());
        }
        match self.try_each_host(&mut attempts).boxed().await {
            Ok(connection) => Ok(Arc::clone(self.current.lock().insert(Arc::new(connection)))),
            Err(error) => {
                attempts.last_failure = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    /// Tries the hosts in turn. The one that was used last comes last, because it has failed.
    async fn try_each_host(&self, attempts: &mut Attempts) -> Result<Connection, TransportError> {
        attempts.options.reload_certificates();
        let options = &attempts.options;

        let limit = match options.hosts.len() {
            1 => options.timeout,
            _ => options.timeout.min(FAILOVER_TIMEOUT),
        };
        let hosts = options.hosts.iter().enumerate().cycle();
        let mut errors = Vec::new();
        for (index, (host, port)) in hosts.skip(attempts.next_host).take(options.hosts.len()) {
            let address = HostPort::new(host, *port);
            match timeout(limit, Connection::open(&address, options)).await {
                Ok(Ok(connection)) => {
                    attempts.next_host = index + 1;
                    return Ok(connection);
                }
                Ok(Err(error)) => errors.push(error),
                Err(_) => errors.push(error::no_response(&address, limit)),
            }
        }
        Err(error::combine(errors))
    }

    /// Closes the connection and prevents reconnection.
    pub(super) async fn disconnect(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.close_connection().await;
    }

    pub(super) async fn close_connection(&self) {
        let connection = self.current.lock().take();
        if let Some(connection) = connection {
            connection.close().await;
        }
    }

    /// Declares a queue unless that has been done. An existing queue stays as it is.
    pub(super) async fn declare_queue(
        &self,
        connection: &Connection,
        name: &ShortString,
        kind: DeclaredQueue,
    ) -> Result<(), TransportError> {
        // RabbitMQ would invent a name for the empty one.
        if name.is_empty() || self.known_queues.lock().contains(name) {
            return Ok(());
        }
        let options = QueueDeclareOptions {
            durable: kind.is_durable,
            ..QueueDeclareOptions::default()
        };
        let channel = connection.open_channel().await?;
        let request = channel.queue_declare(name.clone(), options, FieldTable::default());
        if let Err(error) = connection.request(request).await?
            && !error::is_conflict(&error)
        {
            return Err(error::from_declaration(&error, &format!("queue {name}")));
        }
        let mut known = self.known_queues.lock();
        if known.len() >= MAX_KNOWN_QUEUES {
            known.clear();
        }
        known.insert(name.clone());
        Ok(())
    }

    /// Makes the next message for this queue declare it again.
    pub(super) fn forget_queue(&self, name: &ShortString) {
        self.known_queues.lock().remove(name);
    }
}

/// Finds out whether an exchange exists, without creating it.
pub(super) async fn inspect_exchange(
    connection: &Connection,
    name: &ShortString,
) -> Result<ExchangeState, TransportError> {
    // The default exchange always exists, and cannot be declared.
    if name.is_empty() {
        return Ok(ExchangeState::Exists);
    }
    match declare(connection, name, true).await? {
        Ok(()) => Ok(ExchangeState::Exists),
        Err(error) => match error::reply(&error) {
            Some((error::NOT_FOUND, _)) => Ok(ExchangeState::Missing),
            Some((error::ACCESS_REFUSED, text)) => Ok(ExchangeState::Hidden(text.to_owned())),
            _ => Err(error::from_connection(&error)),
        },
    }
}

/// Declares a durable topic exchange if none of that name exists.
pub(super) async fn declare_exchange(
    connection: &Connection,
    name: &ShortString,
) -> Result<(), TransportError> {
    if inspect_exchange(connection, name).await? != ExchangeState::Missing {
        return Ok(());
    }
    match declare(connection, name, false).await? {
        Err(error) if !error::is_conflict(&error) => {
            Err(error::from_declaration(&error, &format!("exchange {name}")))
        }
        _ => Ok(()),
    }
}

/// Uses a channel of its own, because a refusal closes it.
async fn declare(
    connection: &Connection,
    name: &ShortString,
    passive: bool,
) -> Result<lapin::Result<()>, TransportError> {
    let options = ExchangeDeclareOptions {
        passive,
        durable: true,
        ..ExchangeDeclareOptions::default()
    };
    let (channel, arguments) = (connection.open_channel().await?, FieldTable::default());
    let request = channel.exchange_declare(name.clone(), ExchangeKind::Topic, options, arguments);
    connection.request(request).await
}
