use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::ssl::{
    ErrorCode, Ssl, SslContext, SslContextBuilder, SslMethod, SslVerifyMode, SslVersion,
};
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::X509VerifyFlags;
use openssl::x509::{X509, X509Ref};
use postgres_protocol::authentication::sasl::ChannelBinding;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_openssl::SslStream;

use crate::source::postgres::connect::server_certificate::{self, Fault};
use crate::source::postgres::connect::server_list::Server;
use crate::source::postgres::{Authorities, ClientCertificate, SourceError, SslMode, TlsOptions};

/// TLS with the database as `database.sslmode` asks for it. OpenSSL does it, as it does for libpq,
/// so that a server that psql trusts is trusted here, and no other.
pub(crate) struct Tls<'o> {
    context: SslContext,
    options: &'o TlsOptions,
}

impl<'o> Tls<'o> {
    /// Reads the files that the options name.
    ///
    /// # Errors
    /// When a certificate file cannot be read or holds something else, or the system has no
    /// authorities to trust.
    pub(crate) fn new(options: &'o TlsOptions) -> Result<Self, SourceError> {
        // Not a connector, which would read all of the system's authorities for each session.
        let mut builder = SslContextBuilder::new(SslMethod::tls_client()).map_err(no_setup)?;
        builder
            .set_min_proto_version(Some(SslVersion::TLS1_2))
            .map_err(no_setup)?;
        if checks_authority(options) {
            let trusted = store(authorities(options)?).map_err(no_setup)?;
            builder.set_cert_store(trusted);
        } else {
            builder.set_verify(SslVerifyMode::NONE);
        }
        if let Some(client) = &options.client
            && options.mode != SslMode::Disable
        {
            present(client, &mut builder)?;
        }
        Ok(Self {
            context: builder.build(),
            options,
        })
    }

    /// Encrypts the connection and makes sure of who is at its other end.
    ///
    /// # Errors
    /// When the server's certificate or ours is refused (class fatal), or the connection broke.
    pub(crate) async fn connect(
        &self,
        server: &Server,
        socket: TcpStream,
    ) -> Result<SslStream<BufReader<TcpStream>>, SourceError> {
        let fault = Arc::new(OnceLock::new());
        let ssl = self.session(server, &fault).map_err(no_setup)?;
        // The server encrypts each message by itself, and one read of the socket should bring many of
        // them. OpenSSL's own read-ahead moves all that it has read with each of them.
        let socket = BufReader::with_capacity(READ_AT_ONCE, socket);
        let mut stream = SslStream::new(ssl, socket).map_err(no_setup)?;
        let outcome = Pin::new(&mut stream).connect().await;
        if let Some(fault) = fault.get() {
            let authorities = &self.options.authorities;
            return Err(server_certificate::refused(
                server,
                &fault.describe(authorities),
            ));
        }
        outcome.map_err(|error| {
            let error = error.into_io_error().unwrap_or_else(std::io::Error::other);
            SourceError::handshake(server, error)
        })?;
        if self.options.mode == SslMode::VerifyFull {
            let certificate = stream.ssl().peer_certificate();
            let certificate = certificate.ok_or_else(|| {
                server_certificate::refused(
                    server,
                    "there is none; set ssl_cert_file on the server",
                )
            })?;
            server_certificate::names(&certificate, &server.name)
                .map_err(|why| server_certificate::refused(server, &why))?;
        }
        Ok(stream)
    }

    /// One that keeps what it finds wrong with the server's certificate in `fault`.
    fn session(&self, server: &Server, fault: &Arc<OnceLock<Fault>>) -> Result<Ssl, ErrorStack> {
        let mut ssl = Ssl::new(&self.context)?;
        if server.name.parse::<IpAddr>().is_err() {
            ssl.set_hostname(&server.name)?;
        }
        if checks_authority(self.options) {
            let fault = Arc::clone(fault);
            ssl.set_verify_callback(SslVerifyMode::PEER, move |is_right, chain| {
                if !is_right {
                    fault.get_or_init(|| Fault::of(chain));
                }
                is_right
            });
        }
        Ok(ssl)
    }
}

/// Encrypted bytes that are read from the socket together.
const READ_AT_ONCE: usize = 64 * 1024;

/// What the modes mean in libpq (PostgreSQL documentation, libpq, "Protection Provided in
/// Different Modes"): require checks the authority where one is given.
fn checks_authority(options: &TlsOptions) -> bool {
    match options.mode {
        SslMode::Disable | SslMode::Allow | SslMode::Prefer => false,
        SslMode::Require => matches!(options.authorities, Authorities::File(_)),
        SslMode::VerifyCa | SslMode::VerifyFull => true,
    }
}

fn no_setup(error: ErrorStack) -> SourceError {
    SourceError::Tls(format!("TLS cannot be set up: {error}"))
}

/// The certificates of the authorities to trust.
fn authorities(options: &TlsOptions) -> Result<Vec<X509>, SourceError> {
    let Authorities::File(path) = &options.authorities else {
        let found = crate::tls::system_roots();
        if found.is_empty() {
            return Err(SourceError::Tls(
                "database.sslmode asks to check the server's certificate, but this system has no certificate authorities; install ca-certificates or set database.sslrootcert".to_owned(),
            ));
        }
        return Ok(found);
    };
    let found = std::fs::read(path)
        .map_err(|error| format!("cannot be read: {error}"))
        .and_then(|content| {
            X509::stack_from_pem(&content)
                .map_err(|error| format!("cannot be read: {}", reasons(&error)))
        });
    match found {
        Ok(found) if found.is_empty() => Err("holds no certificate".to_owned()),
        found => found,
    }
    .map_err(|why| {
        SourceError::Tls(format!(
            "database.sslrootcert: {} {why}; give a PEM file with the certificates of the authorities to trust",
            path.display()
        ))
    })
}

/// Each of the certificates is trusted by itself, also one that another authority signed: the JDBC
/// driver does so, and a file with the server's own certificate or with an intermediate one is common.
fn store(authorities: Vec<X509>) -> Result<X509Store, ErrorStack> {
    let mut store = X509StoreBuilder::new()?;
    for certificate in authorities {
        store.add_cert(certificate)?;
    }
    store.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
    Ok(store.build())
}

/// Shows our own certificate to a server that asks for one.
fn present(client: &ClientCertificate, builder: &mut SslContextBuilder) -> Result<(), SourceError> {
    let (chain, key) = client.read()?;
    let use_them = || {
        let mut chain = chain.into_iter();
        if let Some(own) = chain.next() {
            builder.set_certificate(&own)?;
        }
        for authority in chain {
            builder.add_extra_chain_cert(authority)?;
        }
        builder.set_private_key(&key)?;
        builder.check_private_key()
    };
    use_them().map_err(|error| {
        SourceError::Tls(format!(
            "database.sslcert {} and database.sslkey {} cannot be used together: {}",
            client.certificate.display(),
            client.key.display(),
            reasons(&error)
        ))
    })
}

/// Channel binding data for SCRAM-SHA-256-PLUS: the hash of the server's certificate
/// (`tls-server-end-point`, RFC 5929 section 4.1).
///
/// `None` when the certificate's signature algorithm has no single hash (Ed25519 …); then
/// plain SCRAM-SHA-256 is used.
pub(crate) fn channel_binding(certificate: &X509Ref) -> Option<ChannelBinding> {
    let algorithm = certificate.signature_algorithm().object().nid();
    let digest = match algorithm.signature_algorithms()?.digest {
        // RFC 5929: where the certificate is signed with MD5 or SHA-1, SHA-256 is used instead.
        Nid::MD5 | Nid::SHA1 => MessageDigest::sha256(),
        digest => MessageDigest::from_nid(digest)?,
    };
    let hash = certificate.digest(digest).ok()?;
    Some(ChannelBinding::tls_server_end_point(hash.to_vec()))
}

/// Why TLS itself said no, in OpenSSL's words; `None` where the connection broke instead.
pub(crate) fn refusal(error: &std::io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<openssl::ssl::Error>()?;
    let said = reasons(error.ssl_error()?);
    // OpenSSL 3 says so of a connection that ended without a farewell.
    let is_end = said.contains("unexpected eof");
    (error.code() == ErrorCode::SSL && !is_end).then_some(said)
}

/// What OpenSSL says, without the places in its source.
pub(crate) fn reasons(error: &ErrorStack) -> String {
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
