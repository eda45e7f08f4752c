//! Connects to SQL Server and runs statements.

use std::borrow::Cow;
use std::time::Duration;

use futures_util::TryStreamExt;
use secrecy::ExposeSecret;
use tiberius::{AuthMethod, Client, EncryptionLevel, Row, SqlBrowser, ToSql};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio_util::compat::{Compat, TokioAsyncWriteCompatExt};

use super::{
    ApplicationIntent, Encryption, ServerTrust, SqlServerError, SqlServerLogin, SqlServerOptions,
};
use crate::source::peer::enable_dead_peer_detection;

/// A SQL Server session that runs one statement at a time. Cancelling a statement closes the
/// connection, because the server would otherwise keep executing it.
pub struct Session {
    server: String,
    /// `None` while a statement is running and after the connection has been closed.
    client: Mutex<Option<Client<Compat<TcpStream>>>>,
}

/// The initial session settings. The first seven are required to write to a table with a filtered
/// index. They are sent as a separate batch, because settings changed in a parameterised statement
/// revert when it completes.
const SESSION_SETTINGS_SQL: &str = "SET ANSI_NULLS, ANSI_PADDING, ANSI_WARNINGS, ARITHABORT, CONCAT_NULL_YIELDS_NULL, QUOTED_IDENTIFIER ON;
SET NUMERIC_ROUNDABORT OFF; SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET XACT_ABORT ON; SET LOCK_TIMEOUT 10000;";

const CONNECTING: &str = "connecting";
/// Maximum number of redirects. The Azure SQL gateway redirects clients to the database's node.
const MAX_REDIRECTS: usize = 5;
const DEFAULT_PORT: u16 = 1433;
/// The server closes the connection after errors of this severity or higher.
const FATAL_SEVERITY: u8 = 20;

/// The server address, which changes on a redirect.
struct ServerAddress {
    host: String,
    port: Option<u16>,
    instance: Option<String>,
}

impl ServerAddress {
    fn name(&self) -> String {
        match (&self.instance, self.port) {
            (Some(instance), None) => format!("{}\\{instance}", self.host),
            (_, port) => format!("{}:{}", self.host, port.unwrap_or(DEFAULT_PORT)),
        }
    }
}

impl Session {
    /// Connects, authenticates and opens the given database.
    ///
    /// # Errors
    /// Fails if the server is unreachable or rejects the login.
    pub async fn connect(
        options: &SqlServerOptions,
        database: &str,
    ) -> Result<Self, SqlServerError> {
        let options = match &options.renewal {
            None => Cow::Borrowed(options),
            Some(renewal) => Cow::Owned(renewal.read(options).map_err(SqlServerError::NotYet)?),
        };
        let mut target = ServerAddress {
            host: options.host.clone(),
            port: options.port,
            instance: options.instance.clone(),
        };
        for _ in 0..MAX_REDIRECTS {
            let server = target.name();
            match open(&options, &target, database).await {
                Err(ConnectFailure::Client(tiberius::error::Error::Routing { host, port })) => {
                    let host = host.split('\\').next().unwrap_or_default().to_owned();
                    target = ServerAddress {
                        host,
                        port: Some(port),
                        instance: None,
                    };
                }
                Err(ConnectFailure::Client(error)) => {
                    let error = SqlServerError::from_client(CONNECTING, &server, error);
                    if let (true, SqlServerLogin::Tokens(tokens)) =
                        (error.number() == Some(18456), &options.login)
                    {
                        tokens.mark_rejected();
                    }
                    return Err(error);
                }
                Err(ConnectFailure::Other(error)) => return Err(error),
                Ok(client) => {
                    let session = Self {
                        server,
                        client: Mutex::new(Some(client)),
                    };
                    session
                        .batch("setting up the session", SESSION_SETTINGS_SQL)
                        .await?;
                    return Ok(session);
                }
            }
        }
        Err(SqlServerError::NotYet(format!(
            "SQL Server at {} redirected the connection too many times",
            options.host
        )))
    }

    /// Returns the server address.
    pub fn server(&self) -> &str {
        &self.server
    }

    /// Runs a batch without parameters. Use this for settings and transactions, which do not
    /// outlive a parameterised statement.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn batch(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> Result<Vec<Vec<Row>>, SqlServerError> {
        let run =
            async |client: &mut Client<_>| client.simple_query(sql).await?.into_results().await;
        self.run(operation, run).await
    }

    /// Runs a statement with parameters `@P1`, `@P2`, ... and returns the rows of each result set.
    ///
    /// Rows are returned only after the whole statement has succeeded, because a change can still
    /// be rolled back after it has produced rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn query(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &[&dyn ToSql],
    ) -> Result<Vec<Vec<Row>>, SqlServerError> {
        let run = async |client: &mut Client<_>| {
            client.query(sql, parameters).await?.into_results().await
        };
        self.run(operation, run).await
    }

    /// Runs a query and streams each row to a callback, for results too large to keep in memory.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn for_each_row(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &[&dyn ToSql],
        mut callback: impl FnMut(Row),
    ) -> Result<(), SqlServerError> {
        let run = async |client: &mut Client<_>| {
            let mut rows = client.query(sql, parameters).await?.into_row_stream();
            while let Some(row) = rows.try_next().await? {
                callback(row);
            }
            Ok(())
        };
        self.run(operation, run).await
    }

    async fn run<T>(
        &self,
        operation: &'static str,
        statement: impl AsyncFnOnce(&mut Client<Compat<TcpStream>>) -> tiberius::Result<T>,
    ) -> Result<T, SqlServerError> {
        let mut slot = self.client.lock().await;
        let Some(mut client) = slot.take() else {
            return Err(SqlServerError::NotYet(format!(
                "the connection to SQL Server at {} was closed while a statement was running",
                self.server
            )));
        };
        // Box the future, because the client stores whole packets in it.
        let outcome = Box::pin(statement(&mut client)).await;
        let is_usable = match &outcome {
            Ok(_) => true,
            Err(tiberius::error::Error::Server(error)) => error.class() < FATAL_SEVERITY,
            Err(_) => false,
        };
        *slot = is_usable.then_some(client);
        outcome.map_err(|error| SqlServerError::from_client(operation, &self.server, error))
    }
}

/// The failure of a single connection attempt.
enum ConnectFailure {
    Client(tiberius::error::Error),
    Other(SqlServerError),
}

impl From<tiberius::error::Error> for ConnectFailure {
    fn from(error: tiberius::error::Error) -> Self {
        Self::Client(error)
    }
}

async fn open(
    options: &SqlServerOptions,
    target: &ServerAddress,
    database: &str,
) -> Result<Client<Compat<TcpStream>>, ConnectFailure> {
    let login = match &options.login {
        SqlServerLogin::Password { user, password } => {
            AuthMethod::sql_server(user, password.expose_secret())
        }
        SqlServerLogin::Tokens(tokens) => {
            let token = tokens.get().await;
            let token =
                token.map_err(|error| ConnectFailure::Other(SqlServerError::Token(error)))?;
            AuthMethod::aad_token(token.secret.expose_secret())
        }
    };
    let config = build_config(options, target, database, login);
    let connect_future = async {
        let socket = match target.port {
            None if target.instance.is_some() => TcpStream::connect_named(&config).await?,
            port => {
                let address = (target.host.as_str(), port.unwrap_or(DEFAULT_PORT));
                TcpStream::connect(address)
                    .await
                    .map_err(tiberius::error::Error::from)?
            }
        };
        enable_dead_peer_detection(&socket, true).map_err(tiberius::error::Error::from)?;
        socket
            .set_nodelay(true)
            .map_err(tiberius::error::Error::from)?;
        Client::connect(config, socket.compat_write()).await
    };
    match tokio::time::timeout(options.connect_timeout, Box::pin(connect_future)).await {
        Ok(client) => Ok(client?),
        Err(_) => Err(ConnectFailure::Other(SqlServerError::Io {
            server: target.name(),
            doing: CONNECTING,
            source: std::io::ErrorKind::TimedOut.into(),
        })),
    }
}

fn build_config(
    options: &SqlServerOptions,
    target: &ServerAddress,
    database: &str,
    login: AuthMethod,
) -> tiberius::Config {
    let mut config = tiberius::Config::new();
    config.host(&target.host);
    match (target.port, &target.instance) {
        (None, Some(instance)) => config.instance_name(instance),
        (port, _) => config.port(port.unwrap_or(DEFAULT_PORT)),
    }
    config.database(database);
    config.authentication(login);
    config.application_name(&options.application_name);
    config.readonly(options.intent == ApplicationIntent::ReadOnly);
    config.encryption(match options.encryption {
        Encryption::Optional => EncryptionLevel::Off,
        Encryption::Mandatory => EncryptionLevel::Required,
        Encryption::Strict => EncryptionLevel::Strict,
    });
    match &options.trust {
        // Like Microsoft's drivers, skip certificate validation if only the login is encrypted.
        _ if options.encryption == Encryption::Optional => config.trust_cert(),
        ServerTrust::Any => config.trust_cert(),
        ServerTrust::System => {}
        ServerTrust::File(path) => config.trust_cert_ca(path.display()),
    }
    if let Some(name) = &options.host_name_in_certificate {
        config.hostname_in_certificate(name);
    }
    // A string with an unpaired surrogate must not block other rows.
    config.lossy_utf16_decoding(true);
    config.handshake_timeout(Some(options.connect_timeout));
    config.command_timeout(Some(options.command_timeout).filter(|limit| *limit > Duration::ZERO));
    config
}
