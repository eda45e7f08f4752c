//! Connection startup: TLS negotiation and authentication.

use std::time::Duration;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use openssl::x509::X509;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use secrecy::{ExposeSecret, SecretString};

use crate::model::scale_interval;
use crate::source::postgres::connect::auth::{Scram, md5};
use crate::source::postgres::connect::connection::Connection;
use crate::source::postgres::connect::frame::Inbound;
use crate::source::postgres::connect::server_list::Server;
use crate::source::postgres::connect::socket::{Socket, TlsPolicy};
use crate::source::postgres::connect::tls::{self, Tls};
use crate::source::postgres::{APPLICATION_NAME, SourceError, SourceOptions, SslMode};

const LOGIN_OPERATION: &str = "logging in";
/// Time allowed for the server to close the connection after a readiness probe.
const PROBE_CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The type of session to open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionKind {
    /// Ordinary SQL.
    Sql,
    /// `replication=database`: the commands of the streaming replication protocol.
    Replication,
}

impl SslMode {
    /// Returns the TLS policies for the first attempt and the fallback. `allow` tries plaintext
    /// first and `prefer` tries TLS first (PostgreSQL documentation, libpq, "SSL Support").
    fn tls_policies(self) -> (TlsPolicy, Option<TlsPolicy>) {
        match self {
            Self::Disable => (TlsPolicy::Never, None),
            Self::Allow => (TlsPolicy::Never, Some(TlsPolicy::Always)),
            Self::Prefer => (TlsPolicy::IfOffered, Some(TlsPolicy::Never)),
            Self::Require | Self::VerifyCa | Self::VerifyFull => (TlsPolicy::Always, None),
        }
    }
}

/// Connects to the server, negotiates TLS according to `database.sslmode`, and authenticates, all
/// within `driver.connectTimeout`.
///
/// # Errors
/// Fails if the server is unreachable, TLS cannot be established, authentication fails, or the
/// server is in recovery. The last case is retryable because the standby may be promoted.
pub(crate) async fn open(
    options: &SourceOptions,
    server: &Server,
    kind: SessionKind,
) -> Result<Connection, SourceError> {
    // Reload on every attempt to pick up changed settings.
    let options = &*options.reload()?;
    let tls = Tls::new(&options.tls)?;
    let connect_future = async {
        let attempt = |tls_policy| attempt(options, server, kind, tls_policy, &tls);
        let (first_policy, fallback_policy) = options.tls.mode.tls_policies();
        match (attempt(first_policy).await, fallback_policy) {
            (Err(error), Some(fallback_policy)) if error.is_encryption_mismatch() => {
                attempt(fallback_policy).await
            }
            (outcome, _) => outcome,
        }
    };
    match tokio::time::timeout(options.connect_timeout, connect_future).await {
        Ok(outcome) => outcome,
        Err(_) => Err(SourceError::Io {
            server: server.to_string(),
            doing: "connecting",
            source: std::io::ErrorKind::TimedOut.into(),
        }),
    }
}

/// Checks whether the server accepts connections, like `pg_isready`, without authenticating. A
/// smart shutdown (`pg_ctl stop -m smart`) can only be detected by opening a new connection.
///
/// # Errors
/// Returns the server's error if it rejects all connections. Other failures are ignored.
pub async fn check_accepts_connections(
    options: &SourceOptions,
    server: &Server,
) -> Result<(), SourceError> {
    let tls = Tls::new(&options.tls)?;
    let probe = async {
        let (tls_policy, _) = options.tls.mode.tls_policies();
        let mut handshake = Handshake::begin(options, server, tls_policy, &tls).await?;
        handshake.send_startup(SessionKind::Sql).await?;
        handshake.connection.read_message(LOGIN_OPERATION).await?;
        // The probe has succeeded, so ignore the result. A proxy may never close the connection.
        let _ = tokio::time::timeout(PROBE_CLOSE_TIMEOUT, handshake.connection.close()).await;
        Ok(())
    };
    match tokio::time::timeout(options.connect_timeout, probe).await {
        Ok(Err(error)) if SourceError::is_cannot_connect_now(&error) => Err(error),
        _ => Ok(()),
    }
}

/// Probes the server periodically, and returns its error once it rejects all connections.
pub(in crate::source::postgres) async fn wait_for_shutdown(
    options: &SourceOptions,
    server: &Server,
) -> SourceError {
    const PROBE_INTERVAL: Duration = Duration::from_secs(10);
    loop {
        tokio::time::sleep(scale_interval(PROBE_INTERVAL)).await;
        match check_accepts_connections(options, server).await {
            Err(error) if error.is_cannot_connect_now() => return error,
            _ => {}
        }
    }
}

impl SourceError {
    /// Returns whether retrying with another encryption setting could succeed: either TLS failed,
    /// or no pg_hba.conf entry matches this connection type.
    pub(crate) fn is_encryption_mismatch(&self) -> bool {
        matches!(self, Self::Tls(_)) || self.sqlstate() == Some("28000")
    }
}

async fn attempt(
    options: &SourceOptions,
    server: &Server,
    kind: SessionKind,
    tls_policy: TlsPolicy,
    tls: &Tls<'_>,
) -> Result<Connection, SourceError> {
    let mut handshake = Handshake::begin(options, server, tls_policy, tls).await?;
    match handshake.run(kind).await {
        // With TLS 1.3, the server verifies the client certificate only after the client has
        // completed its side of the handshake.
        Err(SourceError::Io { source, .. }) if tls::rejection_reason(&source).is_some() => {
            Err(SourceError::from_handshake(server, source))
        }
        Err(error) => {
            if error.is_login()
                && let Some(password) = &options.password
            {
                password.mark_rejected();
            }
            Err(error)
        }
        Ok(()) if handshake.connection.is_in_recovery() => Err(SourceError::NotYet(format!(
            "the server at {server} is in recovery (a read-only standby); waiting for a primary. Set \
             database.hostname to the primary, or to a comma-separated list of all servers"
        ))),
        Ok(()) => Ok(handshake.connection),
    }
}

/// A startup handshake in progress (PostgreSQL documentation, "Message Flow", "Start-up").
struct Handshake<'o> {
    options: &'o SourceOptions,
    server: &'o Server,
    is_encrypted: bool,
    /// The certificates that the server presented.
    chain: Vec<X509>,
    binding: Option<postgres_protocol::authentication::sasl::ChannelBinding>,
    connection: Connection,
}

impl<'o> Handshake<'o> {
    async fn begin(
        options: &'o SourceOptions,
        server: &'o Server,
        tls_policy: TlsPolicy,
        tls: &Tls<'_>,
    ) -> Result<Self, SourceError> {
        let socket = Socket::open(server, options.tcp_keepalive, tls_policy, tls).await?;
        Ok(Self {
            options,
            server,
            is_encrypted: socket.is_encrypted,
            chain: socket.chain,
            binding: socket.binding,
            connection: Connection::new(socket.io, Inbound::default(), server.to_string()),
        })
    }

    async fn run(&mut self, kind: SessionKind) -> Result<(), SourceError> {
        self.send_startup(kind).await?;
        self.authenticate().await?;
        self.connection.wait_until_ready(LOGIN_OPERATION).await
    }

    /// Sends the startup message.
    async fn send_startup(&mut self, kind: SessionKind) -> Result<(), SourceError> {
        let mut parameters = vec![
            ("user", self.options.user.as_str()),
            ("database", self.options.database.as_str()),
            ("client_encoding", "UTF8"),
        ];
        if kind == SessionKind::Replication {
            parameters.push(("replication", "database"));
            // An SQL session sets `application_name` later, because a pooler would pass a name
            // given at startup on to clients that do not set their own.
            parameters.push(("application_name", APPLICATION_NAME));
        }
        self.send(|buffer| frontend::startup_message(parameters, buffer))
            .await
    }

    async fn authenticate(&mut self) -> Result<(), SourceError> {
        let mut scram: Option<Scram> = None;
        loop {
            match (
                self.connection.read_message(LOGIN_OPERATION).await?,
                &mut scram,
            ) {
                (Message::AuthenticationOk, _) => return Ok(()),
                (Message::AuthenticationSasl(body), None) => {
                    let mechanisms = body
                        .mechanisms()
                        .map(|name| Ok(name.to_owned()))
                        .collect::<Vec<_>>()
                        .map_err(|error| SourceError::Protocol {
                            doing: LOGIN_OPERATION,
                            what: error.to_string(),
                        })?;
                    let exchange =
                        Scram::begin(&mechanisms, &self.password().await?, self.binding.take())?;
                    self.send(|buffer| {
                        frontend::sasl_initial_response(
                            exchange.mechanism(),
                            exchange.message(),
                            buffer,
                        )
                    })
                    .await?;
                    scram = Some(exchange);
                }
                (Message::AuthenticationSaslContinue(body), Some(exchange)) => {
                    exchange.process_challenge(body.data())?;
                    self.send(|buffer| frontend::sasl_response(exchange.message(), buffer))
                        .await?;
                }
                (Message::AuthenticationSaslFinal(body), Some(exchange)) => {
                    exchange.finish(body.data())?;
                }
                (Message::AuthenticationMd5Password(body), None) => {
                    let hash = md5(&self.options.user, &self.password().await?, body.salt());
                    self.send_password(hash.expose_secret()).await?;
                }
                (Message::AuthenticationCleartextPassword, None) if self.is_encrypted => {
                    self.require_proof()?;
                    let password = self.password().await?;
                    self.send_password(password.expose_secret()).await?;
                }
                (Message::AuthenticationCleartextPassword, None) => {
                    return Err(SourceError::Login(
                        "the server requested a cleartext password on an unencrypted connection, so the password \
                         was not sent; set database.sslmode=verify-full, or use the scram-sha-256 method in the \
                         server's pg_hba.conf".to_owned(),
                    ));
                }
                (other, _) => return Err(unsupported_method_error(&other)),
            }
        }
    }

    async fn password(&self) -> Result<SecretString, SourceError> {
        let password = self.options.password.as_ref().ok_or_else(|| {
            SourceError::Login(format!(
                "the server requires a password for role {}; set database.password",
                self.options.user
            ))
        })?;
        password.read().await
    }

    /// Fails unless the server may get a secret with which an impostor could log in.
    fn require_proof(&self) -> Result<(), SourceError> {
        let server = self.server;
        if !tls::needs_proof_for_secret(&self.options.tls, server.address.ip()) {
            return Ok(());
        }

        tls::verify_with_system_roots(&self.chain, &server.name).map_err(|reason| {
            SourceError::Login(format!(
                "the server at {server} asks for the password or token in cleartext, which was not sent \
                 because the server is not verified: {reason}. If the network is trusted, set \
                 database.sslmode=require instead"
            ))
        })
    }

    async fn send_password(&mut self, password: &str) -> Result<(), SourceError> {
        self.send(|buffer| frontend::password_message(password.as_bytes(), buffer))
            .await
    }

    async fn send(
        &mut self,
        write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>,
    ) -> Result<(), SourceError> {
        self.connection.enqueue(LOGIN_OPERATION, write)?;
        self.connection.flush(LOGIN_OPERATION).await
    }
}

fn unsupported_method_error(request: &Message) -> SourceError {
    let method = match request {
        Message::AuthenticationGss | Message::AuthenticationKerberosV5 => "GSSAPI (Kerberos)",
        Message::AuthenticationSspi => "SSPI",
        _ => "a method other than SCRAM-SHA-256, md5, password or cert",
    };
    SourceError::Login(format!(
        "the server requires authentication with {method}, which outboxd does not support; add a \
         scram-sha-256 or cert entry for the role to the server's pg_hba.conf"
    ))
}
