//! Finds the server that has the database, and logs in.

use std::time::Duration;

use secrecy::ExposeSecret;
use tiberius::{AuthMethod, Client, EncryptionLevel, SqlBrowser};
use tokio::net::{TcpStream, lookup_host};
use tokio_util::compat::{Compat, TokioAsyncWriteCompatExt};

use super::race::{connect_to_any, first_success};
use crate::model::ErrorChain;
use crate::source::peer::enable_dead_peer_detection;
use crate::source::sqlserver::{
    ApplicationIntent, Encryption, ServerTrust, SqlServerError, SqlServerLogin, SqlServerOptions,
};
use crate::tls::is_verification_failure;

const CONNECTING: &str = "connecting";
/// Maximum number of redirects. The Azure SQL gateway redirects clients to the database's node.
const MAX_REDIRECTS: usize = 5;
const DEFAULT_PORT: u16 = 1433;
/// The time after which the failover partner is tried as well.
const PARTNER_DELAY: Duration = Duration::from_secs(2);

pub(super) type TdsClient = Client<Compat<TcpStream>>;

/// Logs in to the configured server or its failover partner. Also returns that server's address.
pub(super) async fn log_in(
    options: &SqlServerOptions,
    database: &str,
) -> Result<(TdsClient, String), SqlServerError> {
    let renewal = options.renewal.as_ref();
    let Some(partner) = renewal.and_then(|renewal| renewal.fallback(options)) else {
        return follow_redirects(options, database).await;
    };
    let attempts = vec![
        follow_redirects(options, database),
        follow_redirects(&partner, database),
    ];
    let mut errors = match first_success(attempts, PARTNER_DELAY).await {
        Ok(connection) => return Ok(connection),
        Err(errors) => errors.into_iter(),
    };
    Err(match errors.next() {
        Some(error) if !error.class().is_transient() => error,
        first => {
            let errors = first.into_iter().chain(errors);
            let reasons: Vec<String> = errors.map(|it| ErrorChain(&it).to_string()).collect();
            SqlServerError::NotYet(reasons.join("; the failover partner failed too: "))
        }
    })
}

/// The server address, which changes on a redirect.
struct ServerAddress {
    host: String,
    port: Option<u16>,
    instance: Option<String>,
    /// The name that the certificate must have, if it is not `host`.
    certificate_name: Option<String>,
}

impl ServerAddress {
    fn name(&self) -> String {
        match (&self.instance, self.port) {
            (Some(instance), None) => format!("{}\\{instance}", self.host),
            (_, port) => format!("{}:{}", self.host, port.unwrap_or(DEFAULT_PORT)),
        }
    }
}

/// Returns whether `name` is a wildcard whose domain contains `host`, at any depth.
fn is_in_wildcard_domain(host: &str, name: &str) -> bool {
    let domain = name.strip_prefix('*').filter(|it| it.starts_with('.'));
    domain.is_some_and(|domain| {
        let host = host.to_ascii_lowercase();
        host.ends_with(&domain.to_ascii_lowercase())
    })
}

async fn follow_redirects(
    options: &SqlServerOptions,
    database: &str,
) -> Result<(TdsClient, String), SqlServerError> {
    let configured_name = &options.host_name_in_certificate;
    let mut target = ServerAddress {
        host: options.host.clone(),
        port: options.port,
        instance: options.instance.clone(),
        certificate_name: configured_name.clone(),
    };
    for _ in 0..MAX_REDIRECTS {
        let server = target.name();
        match open(options, &target, database).await? {
            Ok(client) => return Ok((client, server)),
            Err(tiberius::error::Error::Routing { host, port }) => {
                let host = host.split('\\').next().unwrap_or_default().to_owned();
                // The certificate of an Azure node names a domain below `*.database.windows.net`.
                let name = configured_name.clone();
                target = ServerAddress {
                    certificate_name: name.filter(|name| !is_in_wildcard_domain(&host, name)),
                    host,
                    port: Some(port),
                    instance: None,
                };
            }
            // The node may have the gateway's certificate instead.
            Err(tiberius::error::Error::Tls(reason))
                if is_verification_failure(&reason)
                    && target.certificate_name != *configured_name =>
            {
                target.certificate_name.clone_from(configured_name);
            }
            Err(error) => {
                let error = SqlServerError::from_client(CONNECTING, &server, error);
                if let (Some(18456), SqlServerLogin::Tokens(tokens)) =
                    (error.number(), &options.login)
                {
                    tokens.mark_rejected();
                }
                return Err(error);
            }
        }
    }
    Err(SqlServerError::NotYet(format!(
        "SQL Server at {} redirected the connection too many times",
        options.host
    )))
}

/// Makes one connection attempt. The outer error is a timeout or a failure to get a token.
async fn open(
    options: &SqlServerOptions,
    target: &ServerAddress,
    database: &str,
) -> Result<tiberius::Result<TdsClient>, SqlServerError> {
    let login = match &options.login {
        SqlServerLogin::Password { user, password } => {
            AuthMethod::sql_server(user, password.expose_secret())
        }
        SqlServerLogin::Tokens(tokens) => {
            let token = tokens.get().await.map_err(SqlServerError::Token)?;
            AuthMethod::aad_token(token.secret.expose_secret())
        }
    };
    let config = build_config(options, target, database, login);
    let connect_future = async {
        let socket = match target.port {
            None if target.instance.is_some() => TcpStream::connect_named(&config).await?,
            port => {
                let address = (target.host.as_str(), port.unwrap_or(DEFAULT_PORT));
                let addresses = lookup_host(address).await?.collect();
                connect_to_any(addresses).await?
            }
        };
        enable_dead_peer_detection(&socket, true)?;
        socket.set_nodelay(true)?;
        Client::connect(config, socket.compat_write()).await
    };
    let result = tokio::time::timeout(options.connect_timeout, Box::pin(connect_future)).await;
    result.map_err(|_| SqlServerError::Io {
        server: target.name(),
        doing: CONNECTING,
        source: std::io::ErrorKind::TimedOut.into(),
    })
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
    // This applies to named instances, whose addresses the client library resolves.
    config.multi_subnet_failover(true);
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
        ServerTrust::File(path) => match &options.java_store {
            Some(store) => config.trust_cert_ca_bundle(store.read()),
            None => config.trust_cert_ca(path.display()),
        },
    }
    if let Some(name) = &target.certificate_name {
        config.hostname_in_certificate(name);
    }
    // A string with an unpaired surrogate must not block other rows.
    config.lossy_utf16_decoding(true);
    // `open` limits the whole attempt.
    config.handshake_timeout(None);
    config.command_timeout(Some(options.command_timeout).filter(|limit| *limit > Duration::ZERO));
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wildcard_covers_the_hosts_below_its_domain() {
        const AZURE: &str = "*.database.windows.net";
        for (host, name, expected) in [
            (
                "a1.tr19.westeurope1-a.worker.database.windows.net",
                AZURE,
                true,
            ),
            ("A1.Worker.Database.Windows.NET", AZURE, true),
            ("otherdatabase.windows.net", AZURE, false),
            ("a.database.windows.net.example.com", AZURE, false),
            ("a.shop.example.com", "shop.example.com", false),
            ("myshop.example.com", "*shop.example.com", false),
        ] {
            assert_eq!(is_in_wildcard_domain(host, name), expected, "{host}");
        }
    }
}
