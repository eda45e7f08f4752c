//! Gives reqsign the program's HTTP client, files and OpenSSL.

use std::path::Path;

use bytes::Bytes;
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::sign::Signer;
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{Context, Error, FileRead, HttpSend, Result};
use ureq::http::{Request, Response};

use crate::token::{http, read_file};

/// Creates a context that blocks. It has no variables, because the configuration has read them.
/// Requests to a local endpoint bypass the proxy.
pub(super) fn create(is_local: bool) -> Context {
    Context::new()
        .with_http_send(Client { is_local })
        .with_file_read(Files)
        .with_crypto(OpenSsl)
}

#[derive(Debug)]
struct Client {
    is_local: bool,
}

impl HttpSend for Client {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let url = request.uri().to_string();
        let agent = match self.is_local {
            true => http::local_agent(),
            false => http::agent(&url),
        };
        let response = http::read(agent.run(request.map(Vec::from)))
            .map_err(|error| Error::unexpected(format!("{url}: {error}")))?;

        // reqsign quotes the body of an error, which could echo a secret. It redacts only STS's.
        let http::TokenResponse { status, mut body } = response;
        if status != 200 && !body.contains("<ErrorResponse") {
            body = format!("HTTP status {status}");
        }
        Ok(Response::builder().status(status).body(body.into())?)
    }
}

#[derive(Debug)]
struct Files;

impl FileRead for Files {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        let text = read_file(Path::new(path)).map_err(Error::config_invalid)?;
        Ok(text.into_bytes())
    }
}

#[derive(Debug)]
struct OpenSsl;

impl CryptoProvider for OpenSsl {
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20]> {
        Ok(openssl::sha::sha1(input))
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32]> {
        Ok(openssl::sha::sha256(input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Result<[u8; 20]> {
        hmac(MessageDigest::sha1(), key, input)
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32]> {
        hmac(MessageDigest::sha256(), key, input)
    }
}

fn hmac<const N: usize>(digest: MessageDigest, key: &[u8], input: &[u8]) -> Result<[u8; N]> {
    let failed = |error: ErrorStack| Error::unexpected(error.to_string());
    let key = PKey::hmac(key).map_err(failed)?;
    let mut signer = Signer::new(digest, &key).map_err(failed)?;
    let mut code = [0; N];
    signer.sign_oneshot(&mut code, input).map_err(failed)?;
    Ok(code)
}
