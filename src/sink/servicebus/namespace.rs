//! The AMQP connection to a Service Bus namespace, including TLS and authentication.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use fe2o3_amqp::connection::ConnectionHandle;
use fe2o3_amqp::link::builder::{Builder, WithName, WithSource, WithTarget};
use fe2o3_amqp::link::role::SenderMarker;
use fe2o3_amqp::sasl_profile::SaslProfile;
use fe2o3_amqp::session::SessionHandle;
use fe2o3_amqp::types::definitions::SenderSettleMode;
use fe2o3_amqp::types::messaging::Target;
use fe2o3_amqp::{Connection, Sender, Session};
use fe2o3_amqp_cbs::client::CbsClient;
use fe2o3_amqp_management::error::Error as CbsError;
use futures_util::FutureExt;
use openssl::ssl::{SslConnector, SslMethod, SslVersion};
use openssl::x509::store::X509StoreBuilder;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_openssl::SslStream;
use uuid::Uuid;

use super::auth::EntityToken;
use super::error::{from_attach_error, from_cbs_error};
use super::options::{ServiceBusCredential, ServiceBusOptions};
use crate::model::Cause;
use crate::sink::queued::{ErrorKind, TransportError};

/// A connection to a namespace that is opened on demand and reopened after failures.
pub(super) struct NamespaceClient {
    options: ServiceBusOptions,
    amqp_connection: Mutex<Option<AmqpConnection>>,
    is_closed: AtomicBool,
}

struct AmqpConnection {
    connection: ConnectionHandle<()>,
    /// The sessions. Each link holds a clone of its session's counter.
    sessions: Vec<(SessionHandle<()>, Arc<()>)>,
    cbs: CbsClient,
}

impl AmqpConnection {
    /// Returns a session that has room for another link, and the counter for that link.
    async fn session(&mut self) -> Result<(&mut SessionHandle<()>, Arc<()>), TransportError> {
        let closed = |reason: &dyn std::fmt::Display| {
            let message = format!("cannot begin an AMQP session: {reason}");
            TransportError::new(ErrorKind::Closed, message)
        };
        let has_room = |links: &Arc<()>| Arc::strong_count(links) <= MAX_SESSION_LINKS;
        if !self.sessions.iter().any(|(_, links)| has_room(links)) {
            let session = Session::begin(&mut self.connection).await;
            let session = session.map_err(|error| closed(&error))?;
            self.sessions.push((session, Arc::default()));
        }
        let found = self.sessions.iter_mut().find(|(_, links)| has_room(links));
        let (session, links) = found.ok_or_else(|| closed(&"none has room for a link"))?;
        Ok((session, Arc::clone(links)))
    }
}

/// A sender link to one queue or topic.
pub(super) struct Link {
    pub(super) entity: String,
    pub(super) sender: Sender,
    /// The time at which the link's token must be renewed.
    pub(super) renew_at: SystemTime,
    /// Whether the link is detached or in an unknown state.
    pub(super) is_broken: bool,
    _session_links: Arc<()>,
}

/// The service ends a session that has more than 255 links. The margin is for the links of token
/// requests and for those that are being detached.
const MAX_SESSION_LINKS: usize = 200;
/// The AMQP idle timeout, after which a silent connection is considered dead.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for closing the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

impl Link {
    /// Returns the link's maximum message size, or `usize::MAX` if it is unspecified.
    pub(super) fn max_message_bytes(&self) -> usize {
        let max_size = self.sender.max_message_size();
        max_size
            .and_then(|max_size| usize::try_from(max_size).ok())
            .unwrap_or(usize::MAX)
    }
}

impl NamespaceClient {
    /// Creates a client with the credential that its files have now, which it keeps for life.
    pub(super) fn new(mut options: ServiceBusOptions) -> Self {
        if let Some(credential) = options.read_credential() {
            options.credential = credential;
        }
        Self {
            options,
            amqp_connection: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Returns a new client if the policy or the key is no longer that of this one.
    pub(super) fn successor(&self) -> Option<Self> {
        let successor = Self::new(self.options.clone());
        let credential = successor.options.credential.policy_and_key();
        (credential != self.options.credential.policy_and_key()).then_some(successor)
    }

    /// Returns the request timeout.
    pub(super) fn request_timeout(&self) -> Duration {
        self.options.timeout
    }

    /// Authenticates for `entity` and attaches a sender link to it.
    pub(super) async fn attach_link(&self, entity: &str) -> Result<Link, TransportError> {
        self.run_request(async |amqp_connection| {
            let renew_at = self.authenticate(amqp_connection, entity).await?;
            let (session, session_links) = amqp_connection.session().await?;
            let sender = sender_for(entity)
                .attach(session)
                .await
                .map_err(|error| from_attach_error(&error, entity))?;
            Ok(Link {
                entity: entity.to_owned(),
                renew_at,
                sender,
                is_broken: false,
                _session_links: session_links,
            })
        })
        .await
    }

    /// Renews the token of an attached link. Returns the time of the next renewal.
    pub(super) async fn renew(&self, entity: &str) -> Result<SystemTime, TransportError> {
        self.run_request(async |amqp_connection| self.authenticate(amqp_connection, entity).await)
            .await
    }

    /// Checks that the service responds and accepts the credential.
    pub(super) async fn check_health(&self, entity: Option<&str>) -> Result<(), TransportError> {
        let Some(entity) = entity.or(self.options.entity.as_deref()) else {
            // Permissions can only be checked against a specific queue or topic.
            return self.run_request(async |_| Ok(())).await;
        };
        self.renew(entity).await.map(drop)
    }

    /// Closes the connection and prevents reconnection.
    pub(super) async fn disconnect(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.close_connection().await;
    }

    pub(super) async fn close_connection(&self) {
        let close_future = async {
            let current = self.amqp_connection.lock().await.take();
            if let Some(mut amqp_connection) = current {
                // The connection is unusable afterwards even if closing fails.
                let _ = amqp_connection.connection.close().await;
            }
        };
        let _ = timeout(CLOSE_TIMEOUT, Box::pin(close_future)).await;
    }

    /// Runs a request, connecting first if necessary. A timeout discards the connection, because a
    /// late response would be mistaken for the response to the next request.
    async fn run_request<T>(
        &self,
        request: impl AsyncFnOnce(&mut AmqpConnection) -> Result<T, TransportError>,
    ) -> Result<T, TransportError> {
        let mut slot = self.amqp_connection.lock().await;
        if self.is_closed.load(Ordering::Acquire) {
            return Err(TransportError::new(
                ErrorKind::Closed,
                "the connection was closed",
            ));
        }
        if slot
            .as_ref()
            .is_some_and(|amqp_connection| amqp_connection.connection.is_closed())
        {
            *slot = None;
        }
        let request_timeout = self.options.timeout;
        let attempt = async {
            let amqp_connection = match slot.as_mut() {
                Some(amqp_connection) => amqp_connection,
                None => slot.insert(self.connect().boxed().await?),
            };
            request(amqp_connection).await
        };
        let outcome = timeout(request_timeout, Box::pin(attempt))
            .await
            .unwrap_or_else(|_| {
                let message = format!(
                    "{} did not respond within {request_timeout:?}",
                    self.address()
                );
                Err(TransportError::new(ErrorKind::Unreachable, message))
            });
        if outcome.as_ref().is_err_and(|it| !it.kind.is_response()) {
            *slot = None;
        }
        outcome
    }

    async fn connect(&self) -> Result<AmqpConnection, TransportError> {
        let connect_error = |context: &str, error: &dyn std::fmt::Display| {
            let context = format!("{context} {} failed: {error}", self.address());
            TransportError::new(ErrorKind::Unreachable, context)
        };
        let options = &self.options;
        let socket = TcpStream::connect((options.host.as_str(), options.port))
            .await
            .map_err(|error| connect_error("connecting to", &error))?;
        // Transfers are written in full, so Nagle's algorithm would only add latency.
        let _ = socket.set_nodelay(true);
        let builder = Connection::builder()
            .container_id(format!("outboxd-{}", Uuid::new_v4()))
            .hostname(options.host.as_str())
            .idle_time_out(IDLE_TIMEOUT.as_millis() as u32)
            .sasl_profile(SaslProfile::Anonymous);
        let connection = match options.tls {
            true => {
                let socket = self
                    .start_tls(socket)
                    .await
                    .map_err(|error| connect_error("TLS with", &error))?;
                builder.open_with_stream(socket).await
            }
            false => builder.open_with_stream(socket).await,
        };
        let mut connection = connection.map_err(|error| connect_error("AMQP with", &error))?;
        let mut session = Session::begin(&mut connection)
            .await
            .map_err(|error| connect_error("AMQP with", &error))?;
        let cbs = CbsClient::attach(&mut session)
            .await
            .map_err(|error| connect_error("AMQP with", &error))?;
        Ok(AmqpConnection {
            connection,
            sessions: vec![(session, Arc::default())],
            cbs,
        })
    }

    /// Performs the TLS handshake using the system trust store (`SSL_CERT_FILE`).
    async fn start_tls(&self, socket: TcpStream) -> io::Result<SslStream<TcpStream>> {
        let mut trust_store = X509StoreBuilder::new()?;
        for certificate in crate::tls::system_roots() {
            // Skip system certificates that cannot be used.
            let _ = trust_store.add_cert(certificate);
        }
        let mut builder = SslConnector::builder(SslMethod::tls_client())?;
        builder.set_min_proto_version(Some(SslVersion::TLS1_2))?;
        builder.set_cert_store(trust_store.build());
        let ssl = builder.build().configure()?.into_ssl(&self.options.host)?;
        let mut stream = SslStream::new(ssl, socket)?;
        let handshake = Pin::new(&mut stream).connect().await;
        handshake.map_err(|error| error.into_io_error().unwrap_or_else(io::Error::other))?;
        Ok(stream)
    }

    /// Sends a CBS token for the queue or topic. Returns the time of the next renewal.
    async fn authenticate(
        &self,
        amqp_connection: &mut AmqpConnection,
        entity: &str,
    ) -> Result<SystemTime, TransportError> {
        let credential = &self.options.credential;
        let address = format!("sb://{}/{entity}", self.options.host);
        let token = EntityToken::acquire(credential, &address)
            .await
            .map_err(|error| {
                let message = format!(
                    "cannot obtain a token for Service Bus (outboxd.servicebus.login): {error}"
                );
                TransportError::new(ErrorKind::Configuration, message)
                    .with_cause(Cause::AuthenticationFailed)
            })?;
        let result = amqp_connection
            .cbs
            .put_token(address.as_str(), token.as_token())
            .await;
        let result = match result {
            // The client expects Azure's 202. Microsoft's own also accepts 200, which emulators send.
            Err(CbsError::Status(status)) if status.code.0.get() == 200 => Ok(()),
            result => result.map_err(|error| from_cbs_error(&error, entity)),
        };

        if let (Err(_), ServiceBusCredential::Tokens(tokens)) = (&result, credential) {
            tokens.mark_rejected();
        }
        result.map(|()| token.renew_at())
    }

    fn address(&self) -> String {
        format!("{}:{}", self.options.host, self.options.port)
    }
}

/// Describes a link on which the service reports the outcome of each message.
fn sender_for(entity: &str) -> Builder<SenderMarker, Target, WithName, WithSource, WithTarget> {
    Sender::builder()
        .name(format!("outboxd-{}", Uuid::new_v4()))
        .target(entity)
        .sender_settle_mode(SenderSettleMode::Unsettled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_stay_unsettled_until_the_service_has_them() {
        let mode = sender_for("claims").snd_settle_mode;
        assert!(matches!(mode, SenderSettleMode::Unsettled));
    }
}
