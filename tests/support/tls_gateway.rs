//! A TLS server that requires a client certificate, for tests that put it in front of a service.

use std::pin::Pin;

use openssl::ssl::{Ssl, SslAcceptor, SslFiletype, SslMethod, SslVerifyMode};
use tokio::net::{TcpListener, TcpStream};
use tokio_openssl::SslStream;

use super::services::Services;

/// Returns the path of a test certificate or key, such as `ca.pem`.
pub fn certificate_file(name: &str) -> String {
    let path = Services::shared().pg_ca.with_file_name(name);
    path.display().to_string()
}

/// Passes each client that the test CA has certified to `serve`. Returns the server's URL.
pub async fn start<F>(serve: impl Fn(SslStream<TcpStream>) -> F + Clone + Send + 'static) -> String
where
    F: Future<Output = std::io::Result<()>> + Send,
{
    let mut acceptor = SslAcceptor::mozilla_intermediate_v5(SslMethod::tls()).unwrap();
    acceptor
        .set_certificate_chain_file(certificate_file("server.pem"))
        .unwrap();
    acceptor
        .set_private_key_file(certificate_file("server.key"), SslFiletype::PEM)
        .unwrap();
    acceptor.set_ca_file(certificate_file("ca.pem")).unwrap();
    acceptor.set_verify(SslVerifyMode::PEER | SslVerifyMode::FAIL_IF_NO_PEER_CERT);
    let acceptor = acceptor.build();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let mut client = SslStream::new(Ssl::new(acceptor.context()).unwrap(), socket).unwrap();
            let serve = serve.clone();
            tokio::spawn(async move {
                if Pin::new(&mut client).accept().await.is_ok() {
                    // The client may close without a TLS shutdown.
                    let _ = serve(client).await;
                }
            });
        }
    });
    url
}
