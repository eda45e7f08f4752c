//! TLS for database connections, implemented with OpenSSL.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::ssl::{
    ErrorCode, Ssl, SslContext, SslContextBuilder, SslMethod, SslVerifyMode, SslVersion,
};
use openssl::stack::Stack;
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::X509VerifyFlags;
use openssl::x509::{X509, X509PurposeId, X509Ref, X509StoreContext};
use postgres_protocol::authentication::sasl::ChannelBinding;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_openssl::SslStream;

use crate::source::postgres::connect::server_certificate::{self, CertificateError};
use crate::source::postgres::connect::server_list::Server;
use crate::source::postgres::{Authorities, ClientCertificate, SourceError, SslMode, TlsOptions};

/// A TLS client configured by `database.sslmode`. It uses OpenSSL, like libpq, so that outboxd
/// trusts exactly the servers that psql trusts.
pub(crate) struct Tls<'o> {
    context: SslContext,
    options: &'o TlsOptions,
}

impl<'o> Tls<'o> {
    /// Builds the TLS context from the configured certificate files.
    ///
    /// # Errors
    /// Fails if a certificate file is unreadable or invalid, or the system trust store is empty.
    pub(crate) fn new(options: &'o TlsOptions) -> Result<Self, SourceError> {
        // `SslConnector` is avoided because it loads the system trust store for every session.
        let mut builder = SslContextBuilder::new(SslMethod::tls_client()).map_err(setup_error)?;
        builder
            .set_min_proto_version(Some(SslVersion::TLS1_2))
            .map_err(setup_error)?;
        if options.verifies_server() {
            let trust_store = build_trust_store(authorities(options)?).map_err(setup_error)?;
            builder.set_cert_store(trust_store);
        } else {
            builder.set_verify(SslVerifyMode::NONE);
        }
        if let Some(client) = &options.client
            && options.mode != SslMode::Disable
        {
            set_client_certificate(client, &mut builder)?;
        }
        Ok(Self {
            context: builder.build(),
            options,
        })
    }

    /// Performs the TLS handshake and verifies the server's identity.
    ///
    /// # Errors
    /// Fails if either certificate is rejected (a fatal error) or the connection is lost.
    pub(crate) async fn connect(
        &self,
        server: &Server,
        socket: TcpStream,
    ) -> Result<SslStream<BufReader<TcpStream>>, SourceError> {
        let fault = Arc::new(OnceLock::new());
        let ssl = self.new_session(server, &fault).map_err(setup_error)?;
        // The server encrypts each message separately, so buffer the socket to fetch many TLS
        // records per read. OpenSSL's built-in read-ahead moves its whole buffer after each record.
        let socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
        let mut stream = SslStream::new(ssl, socket).map_err(setup_error)?;
        let outcome = Pin::new(&mut stream).connect().await;
        if let Some(fault) = fault.get() {
            let authorities = &self.options.authorities;
            return Err(server_certificate::rejection_error(
                server,
                &fault.describe(authorities),
            ));
        }
        outcome.map_err(|error| {
            let error = error.into_io_error().unwrap_or_else(std::io::Error::other);
            SourceError::from_handshake(server, error)
        })?;
        if self.options.mode == SslMode::VerifyFull {
            let certificate = stream.ssl().peer_certificate();
            let certificate = certificate.ok_or_else(|| {
                server_certificate::rejection_error(
                    server,
                    "the server did not present a certificate; set ssl_cert_file on the server",
                )
            })?;
            server_certificate::verify_hostname(&certificate, &server.name)
                .map_err(|reason| server_certificate::rejection_error(server, &reason))?;
        }
        Ok(stream)
    }

    /// Creates a TLS session that stores the first certificate verification failure in `fault`.
    fn new_session(
        &self,
        server: &Server,
        fault: &Arc<OnceLock<CertificateError>>,
    ) -> Result<Ssl, ErrorStack> {
        let mut ssl = Ssl::new(&self.context)?;
        if server.name.parse::<IpAddr>().is_err() {
            ssl.set_hostname(&server.name)?;
        }
        if self.options.verifies_server() {
            let fault = Arc::clone(fault);
            ssl.set_verify_callback(SslVerifyMode::PEER, move |is_valid, chain| {
                if !is_valid {
                    fault.get_or_init(|| CertificateError::from_context(chain));
                }
                is_valid
            });
        }
        Ok(ssl)
    }
}

/// Size of the buffer for encrypted input, in bytes.
const READ_BUFFER_BYTES: usize = 64 * 1024;

/// Returns whether a server must prove its identity before it gets a token or a cleartext password,
/// although the mode has not verified it. An impostor could log in with either.
pub(crate) fn needs_proof_for_secret(options: &TlsOptions, address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_local = address == Ipv4Addr::LOCALHOST || address == Ipv6Addr::LOCALHOST;
    !options.is_mode_explicit && !options.verifies_server() && !is_local
}

/// Verifies the certificates of a completed handshake against the system's CAs, as `verify-full`
/// would have.
///
/// # Errors
/// Returns the reason why the server is not verified.
pub(crate) fn verify_with_system_roots(chain: &[X509], host: &str) -> Result<(), String> {
    let Some(certificate) = chain.first() else {
        return Err("the connection is not encrypted".to_owned());
    };

    let find_fault = || -> Result<Option<CertificateError>, ErrorStack> {
        let trust_store = build_trust_store(crate::tls::system_roots())?;
        let mut presented = Stack::<X509>::new()?;
        for certificate in chain {
            presented.push(certificate.clone())?;
        }
        X509StoreContext::new()?.init(&trust_store, certificate, &presented, |context| {
            let is_valid = context.verify_cert()?;
            Ok((!is_valid).then(|| CertificateError::from_context(context)))
        })
    };
    match find_fault().map_err(|error| format_reasons(&error))? {
        Some(fault) => Err(fault.describe(&Authorities::System)),
        None => server_certificate::verify_hostname(certificate, host),
    }
}

fn setup_error(error: ErrorStack) -> SourceError {
    SourceError::Tls(format!("could not set up TLS: {error}"))
}

/// Loads the trusted CA certificates.
fn authorities(options: &TlsOptions) -> Result<Vec<X509>, SourceError> {
    let Authorities::File(ca_path) = &options.authorities else {
        let certificates = crate::tls::system_roots();
        if certificates.is_empty() {
            return Err(SourceError::Tls(
                "database.sslmode requires verification of the server certificate, but this system has no CA \
                 certificates; install ca-certificates or set database.sslrootcert".to_owned(),
            ));
        }
        return Ok(certificates);
    };
    let certificates = std::fs::read(ca_path)
        .map_err(|error| format!("cannot be read: {error}"))
        .and_then(|content| {
            X509::stack_from_pem(&content)
                .map_err(|error| format!("cannot be read: {}", format_reasons(&error)))
        });
    match certificates {
        Ok(certificates) if certificates.is_empty() => Err("does not contain a certificate".to_owned()),
        certificates => certificates,
    }
    .map_err(|reason| {
        SourceError::Tls(format!(
            "database.sslrootcert: {} {reason}; specify a PEM file with the trusted CA certificates",
            ca_path.display()
        ))
    })
}

/// Builds a store in which every certificate is a trust anchor, even if it is not self-signed. This
/// matches the JDBC driver, and CA files often contain only a server or intermediate certificate.
fn build_trust_store(authorities: Vec<X509>) -> Result<X509Store, ErrorStack> {
    let mut builder = X509StoreBuilder::new()?;
    for certificate in authorities {
        builder.add_cert(certificate)?;
    }
    builder.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
    builder.set_purpose(X509PurposeId::SSL_SERVER)?;
    Ok(builder.build())
}

/// Configures the client certificate to present when the server requests one.
fn set_client_certificate(
    client: &ClientCertificate,
    builder: &mut SslContextBuilder,
) -> Result<(), SourceError> {
    let (chain, key) = client.read()?;
    let install = || {
        let mut chain = chain.into_iter();
        if let Some(leaf) = chain.next() {
            builder.set_certificate(&leaf)?;
        }
        for authority in chain {
            builder.add_extra_chain_cert(authority)?;
        }
        builder.set_private_key(&key)?;
        builder.check_private_key()
    };
    install().map_err(|error| {
        SourceError::Tls(format!(
            "database.sslcert {} and database.sslkey {} cannot be used together: {}",
            client.certificate.display(),
            client.key.display(),
            format_reasons(&error)
        ))
    })
}

/// Computes the SCRAM-SHA-256-PLUS channel binding data: the hash of the server certificate
/// (`tls-server-end-point`, RFC 5929 section 4.1).
///
/// Returns `None` if the certificate's signature algorithm has no single hash function (such as
/// Ed25519), in which case plain SCRAM-SHA-256 is used.
pub(crate) fn channel_binding(certificate: &X509Ref) -> Option<ChannelBinding> {
    let algorithm = certificate.signature_algorithm().object().nid();
    let digest = match algorithm.signature_algorithms()?.digest {
        // RFC 5929 requires SHA-256 for certificates signed with MD5 or SHA-1.
        Nid::MD5 | Nid::SHA1 => MessageDigest::sha256(),
        digest => MessageDigest::from_nid(digest)?,
    };
    let hash = certificate.digest(digest).ok()?;
    Some(ChannelBinding::tls_server_end_point(hash.to_vec()))
}

/// Returns OpenSSL's reason for a TLS-level rejection, or `None` if the connection was lost.
pub(crate) fn rejection_reason(error: &std::io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<openssl::ssl::Error>()?;
    let reason = format_reasons(error.ssl_error()?);
    // OpenSSL 3 reports this when the peer disconnects without close_notify.
    let is_eof = reason.contains("unexpected eof");
    (error.code() == ErrorCode::SSL && !is_eof).then_some(reason)
}

/// Formats OpenSSL's error reasons without their source locations.
pub(crate) fn format_reasons(error: &ErrorStack) -> String {
    let reasons: Vec<&str> = error
        .errors()
        .iter()
        .filter_map(|error| error.reason())
        .collect();
    match reasons.as_slice() {
        [] => error.to_string(),
        reasons => reasons.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unverified_remote_server_without_a_mode_needs_proof() {
        for (mode, is_mode_explicit, address, expected) in [
            (SslMode::Prefer, false, "192.0.2.1", true),
            (SslMode::Require, false, "2001:db8::1", true),
            (SslMode::VerifyCa, false, "192.0.2.1", false),
            (SslMode::Prefer, true, "192.0.2.1", false),
            (SslMode::Require, true, "192.0.2.1", false),
            (SslMode::Prefer, false, "127.0.0.1", false),
            (SslMode::Prefer, false, "::1", false),
            (SslMode::Prefer, false, "::ffff:127.0.0.1", false),
        ] {
            let options = TlsOptions {
                mode,
                is_mode_explicit,
                authorities: Authorities::System,
                client: None,
            };
            let needs_proof = needs_proof_for_secret(&options, address.parse().unwrap());
            assert_eq!(needs_proof, expected, "{options:?} {address}");
        }
    }
}
