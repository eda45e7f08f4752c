//! HTTPS to a server that is identified by exactly one certificate, such as an emulator.

use std::io::{self, Read, Write};
use std::path::Path;

use openssl::error::ErrorStack;
use openssl::ssl::{HandshakeError, Ssl, SslContext, SslMethod, SslStream, SslVersion};
use openssl::x509::X509;
use ureq::Agent;
use ureq::config::Config;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, LazyBuffers, NextTimeout,
    TcpConnector, Transport, TransportAdapter,
};

/// The only certificate that a server may present. The handshake proves that the server has its
/// private key, so its issuer, host names and validity period are not checked.
#[derive(Debug)]
pub(crate) struct PinnedCertificate(X509);

/// The error for a server that presents any other certificate.
#[derive(Debug, thiserror::Error)]
#[error("the server presented a different certificate than the configured one")]
struct CertificateMismatch;

/// Returns whether a request failed because the server's certificate is not trusted.
pub(crate) fn is_untrusted(error: &ureq::Error) -> bool {
    match error {
        ureq::Error::Io(error) => error
            .get_ref()
            .is_some_and(|cause| cause.is::<CertificateMismatch>()),
        error => is_verification_failure(&error.to_string()),
    }
}

/// Tells a rejected certificate from a broken handshake. The TLS library provides only the text of
/// the error, which is OpenSSL's except on macOS.
pub(crate) fn is_verification_failure(message: &str) -> bool {
    message.contains("certificate verify failed")
        || cfg!(target_os = "macos") && message.contains("certificate")
}

impl PinnedCertificate {
    /// Reads the first certificate of a PEM file, or a DER file.
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let name = path.display();
        let bytes = std::fs::read(path).map_err(|error| format!("cannot read {name}: {error}"))?;
        let certificate = X509::from_pem(&bytes).or_else(|_| X509::from_der(&bytes));
        let invalid = |_| format!("{name} contains no certificate in PEM or DER format");
        certificate.map(Self).map_err(invalid)
    }

    /// Creates an agent that connects only to servers with this certificate.
    pub(crate) fn into_agent(self, config: Config) -> Agent {
        let connector = ConnectProxyConnector::default()
            .chain(TcpConnector::default())
            .chain(self);
        Agent::with_parts(config, connector, DefaultResolver::default())
    }
}

fn prepare_handshake(host: &str) -> Result<Ssl, ErrorStack> {
    let mut context = SslContext::builder(SslMethod::tls_client())?;
    context.set_min_proto_version(Some(SslVersion::TLS1_2))?;
    let mut ssl = Ssl::new(&context.build())?;
    // Server name indication does not allow addresses.
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    if address.is_err() {
        ssl.set_hostname(host)?;
    }
    Ok(ssl)
}

impl<In: Transport> Connector<In> for PinnedCertificate {
    type Out = Box<dyn Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let transport = chained.ok_or(ureq::Error::ConnectionFailed)?.boxed();
        // The connection to a proxy passes through here as well.
        if !details.needs_tls() {
            return Ok(Some(transport));
        }
        let mut socket = TransportAdapter::new(transport, details.current_time.clone());
        socket.set_timeout(details.timeout);
        let ssl = prepare_handshake(details.uri.host().unwrap_or_default());
        let stream = match ssl.map_err(io::Error::other)?.connect(socket) {
            Ok(stream) => stream,
            Err(HandshakeError::SetupFailure(error)) => return Err(io::Error::other(error).into()),
            Err(HandshakeError::Failure(stream) | HandshakeError::WouldBlock(stream)) => {
                return Err(io::Error::other(stream.into_error()).into());
            }
        };
        let presented = stream.ssl().peer_certificate();
        if presented.as_ref() != Some(&self.0) {
            return Err(io::Error::other(CertificateMismatch).into());
        }
        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Ok(Some(Box::new(TlsTransport { stream, buffers })))
    }
}

struct TlsTransport {
    stream: SslStream<TransportAdapter>,
    buffers: LazyBuffers,
}

impl std::fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TlsTransport")
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.get_mut().set_timeout(timeout);
        let (output, _) = self.buffers.output().split_at(amount);
        Ok(self.stream.write_all(output)?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.get_mut().set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.get_mut().get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
