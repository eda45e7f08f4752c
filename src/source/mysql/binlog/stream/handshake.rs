//! Negotiates TLS and authenticates the dump connection.

use mysql_common::constants::{CapabilityFlags, UTF8MB4_GENERAL_CI};
use mysql_common::io::ParseBuf;
use mysql_common::packets::{AuthPlugin, HandshakePacket, HandshakeResponse, SslRequest};
use mysql_common::proto::MySerialize;
use mysql_common::scramble::{scramble_native, scramble_sha256};
use openssl::rsa::{Padding, Rsa};
use secrecy::ExposeSecret;

use super::DEFAULT_DATABASE;
use super::socket::Exchange;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::login::MAX_PACKET_BYTES;
use crate::source::mysql::options::MySqlOptions;
use crate::source::mysql::tls;

const NATIVE: &[u8] = b"mysql_native_password";
const CACHING_SHA2: &[u8] = b"caching_sha2_password";
const CLEAR_TEXT: &[u8] = b"mysql_clear_password";

const NONCE_BYTES: usize = 20;
/// A change of plugin, the request for the password, the server's key, and the verdict.
const MAX_ROUNDS: usize = 4;

pub(in crate::source::mysql) async fn log_in(
    options: &MySqlOptions,
) -> Result<Exchange, MySqlError> {
    let mut exchange = Exchange::connect(options).await?;
    let packet = exchange.receive().await?;
    let greeting: HandshakePacket<'_> =
        (ParseBuf(&packet).parse(())).map_err(|_| invalid("the greeting"))?;
    let mut capabilities = CapabilityFlags::CLIENT_PROTOCOL_41
        | CapabilityFlags::CLIENT_SECURE_CONNECTION
        | CapabilityFlags::CLIENT_LONG_PASSWORD
        | CapabilityFlags::CLIENT_CONNECT_WITH_DB
        | CapabilityFlags::CLIENT_PLUGIN_AUTH;
    let offers_tls = greeting
        .capabilities()
        .contains(CapabilityFlags::CLIENT_SSL);
    match tls::policy(options) {
        Some(policy) if offers_tls => {
            capabilities |= CapabilityFlags::CLIENT_SSL;
            let collation = UTF8MB4_GENERAL_CI as u8;
            let request = SslRequest::new(capabilities, MAX_PACKET_BYTES as u32, collation);
            exchange.send(&serialize(&request)).await?;
            exchange = exchange.secure(options, &policy).await?;
        }
        _ => tls::allow_plain_text(options)?,
    }
    let mut secrets = Secrets {
        password: options.password.expose_secret().as_bytes(),
        nonce: [
            greeting.scramble_1_ref(),
            greeting.scramble_2_ref().unwrap_or_default(),
        ]
        .concat(),
        is_encrypted: capabilities.contains(CapabilityFlags::CLIENT_SSL),
    };
    let plugin = match greeting.auth_plugin_name_ref() {
        Some(CACHING_SHA2) => CACHING_SHA2,
        _ => NATIVE,
    };
    let response = HandshakeResponse::new(
        Some(secrets.answer(plugin)?),
        greeting.server_version_parsed().unwrap_or_default(),
        Some(options.user.as_bytes()),
        Some(DEFAULT_DATABASE.as_bytes()),
        Some(AuthPlugin::from_bytes(plugin)),
        capabilities,
        None,
        MAX_PACKET_BYTES as u32,
    );
    exchange.send(&serialize(&response)).await?;
    for _ in 0..MAX_ROUNDS {
        let answer = match exchange.receive().await?.as_slice() {
            [0, ..] => return Ok(exchange),
            [0xFE, request @ ..] => {
                let mut parts = request.splitn(2, |it| *it == 0);
                let plugin = parts.next().unwrap_or_default();
                secrets.nonce = parts.next().unwrap_or_default().to_vec();
                secrets.answer(plugin)?
            }
            // caching_sha2_password has found the account in its cache, or needs the password.
            [1, 3] => continue,
            [1, 4] if secrets.is_encrypted => secrets.clear_text(),
            [1, 4] => vec![2],
            [1, key @ ..] => secrets
                .encrypt(key)
                .ok_or_else(|| invalid("the public key"))?,
            _ => break,
        };
        exchange.send(&answer).await?;
    }
    Err(invalid("the answer to the login"))
}

struct Secrets<'a> {
    password: &'a [u8],
    nonce: Vec<u8>,
    is_encrypted: bool,
}

impl Secrets<'_> {
    /// Returns the first packet for a plugin. It is empty for an empty password.
    fn answer(&self, plugin: &[u8]) -> Result<Vec<u8>, MySqlError> {
        let nonce = || self.nonce().ok_or_else(|| invalid("the challenge"));
        let answer = match plugin {
            NATIVE => scramble_native(nonce()?, self.password).map(Vec::from),
            CACHING_SHA2 => scramble_sha256(nonce()?, self.password).map(Vec::from),
            CLEAR_TEXT if self.is_encrypted => Some(self.clear_text()),
            _ => return Err(MySqlError::from_plugin(&String::from_utf8_lossy(plugin))),
        };
        Ok(answer.unwrap_or_default())
    }

    fn nonce(&self) -> Option<&[u8]> {
        self.nonce.get(..NONCE_BYTES)
    }

    fn clear_text(&self) -> Vec<u8> {
        [self.password, &[0]].concat()
    }

    /// Encrypts the password with the server's public key.
    fn encrypt(&self, pem: &[u8]) -> Option<Vec<u8>> {
        let key = Rsa::public_key_from_pem(pem).ok()?;
        let pairs = self
            .clear_text()
            .into_iter()
            .zip(self.nonce()?.iter().cycle());
        let masked = Vec::from_iter(pairs.map(|(byte, mask)| byte ^ mask));
        let mut encrypted = vec![0; key.size() as usize];
        (key.public_encrypt(&masked, &mut encrypted, Padding::PKCS1_OAEP)).ok()?;
        Some(encrypted)
    }
}

fn serialize(packet: &impl MySerialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.serialize(&mut bytes);
    bytes
}

fn invalid(what: &str) -> MySqlError {
    MySqlError::Protocol(format!("{what} is malformed"))
}
