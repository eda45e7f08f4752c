//! The meaning of `database.ssl.mode`, for the SQL library's connections and the binlog's own.

use std::pin::Pin;

use mysql_async::{ClientIdentity, SslOpts};
use openssl::error::ErrorStack;
use openssl::pkcs12::Pkcs12;
use openssl::stack::Stack;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_openssl::SslStream;

use super::error::{CONNECTING, MySqlError};
use super::login::{address, host};
use super::options::{MySqlOptions, TlsMode};
use crate::tls::{ClientTlsOptions, Handshake};

/// Returns the certificates and checks, or `None` if TLS is disabled.
pub(super) fn policy(options: &MySqlOptions) -> Option<ClientTlsOptions> {
    let mode = options.tls.mode;
    let verifies_certificate = matches!(mode, TlsMode::VerifyCa | TlsMode::VerifyIdentity);
    (mode != TlsMode::Disabled).then(|| ClientTlsOptions {
        ca: options.tls.ca.clone().filter(|_| verifies_certificate),
        identity: options.tls.identity.clone(),
        key_password: None,
        verifies_certificate,
        verifies_host_name: mode == TlsMode::VerifyIdentity,
    })
}

/// Fails unless the mode allows a server that does not offer TLS.
pub(super) fn allow_plain_text(options: &MySqlOptions) -> Result<(), MySqlError> {
    match options.tls.mode {
        TlsMode::Disabled | TlsMode::Allowed | TlsMode::Preferred => Ok(()),
        _ => Err(failure(options, "the server does not offer TLS")),
    }
}

/// Reads the certificates, and expresses the policy in the SQL library's terms.
pub(super) fn library_settings(
    options: &MySqlOptions,
    policy: &ClientTlsOptions,
) -> Result<SslOpts, MySqlError> {
    let roots = policy.read_roots().map_err(|it| failure(options, it))?;
    let identity = policy.read_identity().map_err(|it| failure(options, it))?;
    let roots = roots.iter().filter_map(|it| Some(it.to_der().ok()?.into()));
    // The library takes a client certificate only as PKCS #12.
    let archive = identity.map(|identity| -> Result<Vec<u8>, ErrorStack> {
        let mut issuers = Stack::new()?;
        for issuer in identity.issuers {
            issuers.push(issuer)?;
        }
        let mut archive = Pkcs12::builder();
        archive.cert(&identity.certificate).ca(issuers);
        archive.pkey(&identity.key).key_iter(1).mac_iter(1);
        archive.build2("")?.to_der()
    });
    let archive = archive.transpose().map_err(|it| failure(options, it))?;
    Ok(SslOpts::default()
        .with_disable_built_in_roots(true)
        .with_root_certs(roots.collect())
        .with_client_identity(archive.map(|it| ClientIdentity::new(it.into())))
        .with_danger_accept_invalid_certs(!policy.verifies_certificate)
        .with_danger_skip_domain_validation(!policy.verifies_host_name))
}

/// Reads the certificates, and performs the handshake on a socket.
pub(super) async fn secure<S: AsyncRead + AsyncWrite + Unpin>(
    options: &MySqlOptions,
    policy: &ClientTlsOptions,
    socket: S,
) -> Result<SslStream<S>, MySqlError> {
    let handshake = Handshake::prepare(policy).map_err(|it| failure(options, it))?;
    let session = (handshake.connector.configure()).and_then(|it| it.into_ssl(host(options)));
    let stream = session.and_then(|it| SslStream::new(it, socket));
    let mut stream = stream.map_err(|it| failure(options, it))?;
    let outcome = Pin::new(&mut stream).connect().await;
    match (outcome, handshake.refusal.get()) {
        (Ok(()), _) => Ok(stream),
        (Err(_), Some(why)) => Err(failure(
            options,
            format!("certificate verify failed: {why}"),
        )),
        (Err(error), None) => {
            let error = error.into_io_error().unwrap_or_else(std::io::Error::other);
            Err(MySqlError::from_io(&address(options), CONNECTING, error))
        }
    }
}

fn failure(options: &MySqlOptions, why: impl ToString) -> MySqlError {
    MySqlError::Tls {
        server: address(options),
        why: why.to_string(),
    }
}
