//! A mock token endpoint for Microsoft Entra ID and managed identities.
//!
//! It also provides the key set with which a broker validates the tokens.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::services::{scratch_dir, shared_dir};

/// The secret that a client must present to obtain a token.
pub const SECRET: &str = "s3cret";
/// The audience of the issued tokens.
pub const AUDIENCE: &str = "https://claims.servicebus.windows.net";

pub(super) const ISSUER: &str = "https://login.example";

pub struct TokenServer {
    pub address: String,
    state: Arc<Mutex<TokenState>>,
}

struct TokenState {
    lifetime: Duration,
    is_down: bool,
    /// The number of tokens issued.
    issued: usize,
}

impl TokenServer {
    /// Starts a server that issues tokens with the given lifetime.
    pub async fn start(lifetime: Duration) -> Self {
        Self::start_with_key(trusted_key_dir(), lifetime).await
    }

    /// Starts a server whose tokens no broker accepts.
    pub async fn start_untrusted(lifetime: Duration) -> Self {
        let dir = scratch_dir("token-key");
        create_key(&dir);
        Self::start_with_key(dir, lifetime).await
    }

    async fn start_with_key(dir: PathBuf, lifetime: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0")
            .await
            .expect("bind a free port");
        let server = Self {
            address: format!(
                "http://{}",
                listener.local_addr().expect("get the local address")
            ),
            state: Arc::new(Mutex::new(TokenState {
                lifetime,
                is_down: false,
                issued: 0,
            })),
        };
        let state = Arc::clone(&server.state);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(handle_request(stream, dir.clone(), Arc::clone(&state)));
            }
        });
        server
    }

    /// Sets whether the server closes every connection without responding.
    pub fn set_down(&self, is_down: bool) {
        self.state.lock().unwrap().is_down = is_down;
    }

    /// Returns the number of tokens issued.
    pub fn issued_count(&self) -> usize {
        self.state.lock().unwrap().issued
    }
}

fn trusted_key_dir() -> PathBuf {
    shared_dir("token-key", create_key)
}

/// Returns the URL of the key set that validates the tokens of [`TokenServer::start`].
pub(super) fn trusted_key_set() -> String {
    format!("file://{}", trusted_key_dir().join("jwks.json").display())
}

/// Writes a signing key to `key.pem`, and its key set to `jwks.json`.
fn create_key(dir: &Path) {
    run_openssl(dir, &["genrsa", "-out", "key.pem", "2048"]);
    let modulus = run_openssl(dir, &["rsa", "-in", "key.pem", "-noout", "-modulus"]);
    let modulus = String::from_utf8(modulus).expect("output should be valid UTF-8");
    let modulus = modulus
        .trim()
        .strip_prefix("Modulus=")
        .expect("output should start with Modulus=");
    let bytes: Vec<u8> = (0..modulus.len())
        .step_by(2)
        .map(|at| {
            u8::from_str_radix(&modulus[at..at + 2], 16).expect("modulus should be hexadecimal")
        })
        .collect();
    let key = json!({"kty": "RSA", "kid": "test", "use": "sig", "alg": "RS256", "e": "AQAB",
            "n": URL_SAFE_NO_PAD.encode(bytes)});
    let keys = json!({"keys": [key]}).to_string();
    std::fs::write(dir.join("jwks.json"), keys).expect("write the key set");
}

async fn handle_request(mut stream: TcpStream, dir: PathBuf, state: Arc<Mutex<TokenState>>) {
    let mut request = String::new();
    let mut buffer = [0; 4096];
    loop {
        let Ok(read @ 1..) = stream.read(&mut buffer).await else {
            return;
        };
        request.push_str(&String::from_utf8_lossy(&buffer[..read]));
        let Some((head, body)) = request.split_once("\r\n\r\n") else {
            continue;
        };
        let length = head.lines().find_map(|line| {
            let (name, value) = line.split_once(':')?;
            let is_length = name.eq_ignore_ascii_case("content-length");
            is_length.then(|| value.trim().parse::<usize>().expect("parse Content-Length"))
        });
        if body.len() >= length.unwrap_or(0) {
            break;
        }
    }
    let lifetime = {
        let state = state.lock().unwrap();
        if state.is_down {
            return;
        }
        state.lifetime
    };
    let (head, body) = request
        .split_once("\r\n\r\n")
        .expect("request should have headers");
    let (status, payload) = match authorize(head, body) {
        None => {
            let description = "AADSTS7000215: Invalid client secret provided.\r\nTrace ID: 1";
            let payload = json!({"error": "invalid_client", "error_description": description});
            ("401 Unauthorized", payload)
        }
        Some(format) => {
            state.lock().unwrap().issued += 1;
            let seconds = lifetime.as_secs();
            let token = create_token(&dir, lifetime);
            let payload = match format {
                ResponseFormat::Entra => json!({"access_token": token, "expires_in": seconds}),
                ResponseFormat::VirtualMachine => {
                    json!({"access_token": token, "expires_in": seconds.to_string()})
                }
                ResponseFormat::AppService => {
                    let expires_at = now() + seconds;
                    json!({"access_token": token, "expires_on": expires_at.to_string()})
                }
            };
            ("200 OK", payload)
        }
    };
    let payload = payload.to_string();
    let response = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{payload}",
        payload.len()
    );
    let _ = stream.write_all(response.as_bytes()).await;
}

enum ResponseFormat {
    Entra,
    VirtualMachine,
    AppService,
}

/// Returns the response format for the requested endpoint, or `None` if the request is invalid.
fn authorize(head: &str, body: &str) -> Option<ResponseFormat> {
    let path = head.split(' ').nth(1)?;
    let header = |expected_name: &str| {
        head.lines().find_map(|line| {
            let (name, value) = line.split_once(": ")?;
            name.eq_ignore_ascii_case(expected_name)
                .then_some(value.trim())
        })
    };
    let path_contains = |resource: &str| path.contains(resource);
    let resource = "resource=https%3A%2F%2Fclaims.servicebus.windows.net";
    let scope = "scope=https%3A%2F%2Fclaims.servicebus.windows.net%2F.default";
    if path.starts_with("/tenant/oauth2/v2.0/token") {
        let has_secret = body.contains(&format!("client_secret={SECRET}"))
            || body.contains(&format!("client_assertion={SECRET}"));
        return (has_secret && body.contains(scope) && body.contains("client_id=client"))
            .then_some(ResponseFormat::Entra);
    }
    if path.starts_with("/metadata/identity/oauth2/token") {
        return (header("Metadata") == Some("true") && path_contains(resource))
            .then_some(ResponseFormat::VirtualMachine);
    }
    if path.starts_with("/msi/token") {
        return (header("X-IDENTITY-HEADER") == Some(SECRET) && path_contains(resource))
            .then_some(ResponseFormat::AppService);
    }
    if path.starts_with("/oauth") {
        let pair = STANDARD.encode(format!("client:{SECRET}"));
        let expected = format!("Basic {pair}");
        return (header("Authorization") == Some(&expected)).then_some(ResponseFormat::Entra);
    }
    None
}

fn now() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.expect("time should be after the Unix epoch").as_secs()
}

fn create_token(dir: &Path, lifetime: Duration) -> String {
    let encode = |value: serde_json::Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let header = encode(json!({"alg": "RS256", "kid": "test", "typ": "JWT"}));
    let expires_at = now() + lifetime.as_secs();
    let claims = encode(
        json!({"sub": "relay", "iss": ISSUER, "aud": AUDIENCE, "iat": now(), "exp": expires_at}),
    );
    let file = format!("unsigned-{}", uuid::Uuid::new_v4().simple());
    std::fs::write(dir.join(&file), format!("{header}.{claims}")).expect("write the token");
    let sign = ["dgst", "-sha256", "-sign", "key.pem", &file];
    let signature = URL_SAFE_NO_PAD.encode(run_openssl(dir, &sign));
    format!("{header}.{claims}.{signature}")
}

fn run_openssl(dir: &Path, arguments: &[&str]) -> Vec<u8> {
    let output = Command::new("openssl")
        .args(arguments)
        .current_dir(dir)
        .output()
        .expect("run openssl");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "openssl {arguments:?}: {stderr}");
    output.stdout
}
