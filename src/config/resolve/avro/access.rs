//! Reads a registry's URLs, request headers, proxy and certificates.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use openssl::pkey::PKey;
use secrecy::{ExposeSecret, SecretString};
use ureq::http::{HeaderName, HeaderValue, Uri};

use super::reader::ConverterReader;
use crate::config::resolve::stores::{self, PemStore, StoreError, StorePurpose, pem};
use crate::model::ClientIdentity;

pub(super) const AUTHORIZATION: &str = "Authorization";

pub(super) struct RegistryUrl {
    /// The URL without credentials or a final slash.
    pub(super) base: String,
    /// `USER:PASSWORD`, as written in the URL.
    pub(super) credentials: Option<String>,
}

/// The names of a converter's TLS options.
pub(super) struct TlsOptionNames {
    /// The prefixes of `truststore.location`, `keystore.location` and their passwords.
    pub(super) stores: &'static [&'static str],
    /// The options that take PEM text or files instead.
    pub(super) trusted: &'static str,
    pub(super) certificates: &'static str,
    pub(super) key: &'static str,
}

pub(super) fn basic_authorization(credentials: &str) -> SecretString {
    format!("Basic {}", STANDARD.encode(credentials)).into()
}

impl ConverterReader<'_, '_> {
    /// Reads a required, comma-separated list of URLs.
    pub(super) fn urls(&mut self, name: &str, example: &str) -> Option<Vec<RegistryUrl>> {
        let (key, fix) = (
            self.key(name),
            format!("specify the registry's URL, such as {example}"),
        );
        let texts = self.reader.required(&key, &fix)?.split(',');
        let urls: Option<Vec<_>> = texts.map(|text| parse_url(text.trim())).collect();
        if urls.is_none() {
            // The value is not quoted, because it may contain a password.
            self.problem(name, "this is not an http or https URL", fix);
        }
        urls
    }

    /// Returns the headers whose options start with `prefix`, and the client's own, which
    /// replace them.
    pub(super) fn headers(
        &mut self,
        prefix: &str,
        own: Vec<(&str, SecretString)>,
    ) -> Option<Vec<(String, SecretString)>> {
        let full_prefix = self.key(prefix);
        let keys = self.reader.raw().iter();
        let names = keys.filter_map(|(key, _)| key.strip_prefix(&full_prefix));
        let mut headers: Vec<(String, SecretString)> = names
            .filter(|name| !own.iter().any(|(own, _)| name.eq_ignore_ascii_case(own)))
            .filter_map(|name| {
                Some((
                    name.to_owned(),
                    self.get(&format!("{prefix}{name}"))?.into(),
                ))
            })
            .collect();
        headers.extend(
            own.into_iter()
                .map(|(name, value)| (name.to_owned(), value)),
        );
        for (name, value) in &headers {
            if HeaderName::try_from(name).is_err()
                || HeaderValue::try_from(value.expose_secret()).is_err()
            {
                let fix =
                    "remove line breaks and other control characters, and spaces from its name";
                self.problem(
                    &format!("{prefix}{name}"),
                    "this is not a valid HTTP header",
                    fix,
                );
                return None;
            }
        }
        Some(headers)
    }

    /// Returns the proxy's URL, or `Some(None)` if none is configured.
    pub(super) fn proxy(&mut self, prefix: &str) -> Option<Option<String>> {
        let (host, port) = (format!("{prefix}.host"), format!("{prefix}.port"));
        let port = self.get(&port).and_then(|port| port.parse::<u16>().ok());
        let Some(name) = self.get(&host) else {
            return Some(None);
        };
        let url = port.map(|port| format!("http://{name}:{port}"));
        let url = url.filter(|url| ureq::Proxy::new(url).is_ok());
        if url.is_none() {
            let fix = format!("specify a host name here, and a number in {prefix}.port");
            self.problem(&host, "the proxy's address is invalid", fix);
        }
        url.map(Some)
    }

    /// Returns the trusted CAs and the client's identity.
    pub(super) fn tls(
        &mut self,
        options: &TlsOptionNames,
    ) -> Option<(Option<String>, Option<ClientIdentity>)> {
        let mut prefixes = options.stores.iter();
        let key_password = prefixes.find_map(|prefix| self.get(&format!("{prefix}.key.password")));
        let purpose = StorePurpose::Identity { key_password };
        let trusted = self.stores(options, StorePurpose::Trust, &[options.trusted]);
        let own = self.stores(options, purpose, &[options.certificates, options.key]);

        let identity = match own? {
            None => None,
            Some((name, store)) => {
                let identity = to_identity(store, key_password.unwrap_or_default());
                if identity.is_none() {
                    let message =
                        "the client's certificate or private key is missing or cannot be read";
                    self.problem(
                        &name,
                        message,
                        "specify both, and the password of an encrypted key",
                    );
                }
                Some(identity?)
            }
        };
        Some((trusted?.map(|(_, store)| store.certificates), identity))
    }

    /// Merges the contents of a store and of the PEM options. Returns them with the name of the
    /// last option, or `Some(None)` if none is set.
    fn stores(
        &mut self,
        options: &TlsOptionNames,
        purpose: StorePurpose<'_>,
        pem_options: &[&str],
    ) -> Option<Option<(String, PemStore)>> {
        let kind = match purpose {
            StorePurpose::Trust => "truststore",
            StorePurpose::Identity { .. } => "keystore",
        };
        let stores = options.stores.iter().map(|prefix| {
            let password = self.get(&format!("{prefix}.{kind}.password"));
            (format!("{prefix}.{kind}.location"), password)
        });
        let others = pem_options.iter().map(|name| ((*name).to_owned(), None));
        let mut merged: Option<(String, PemStore)> = None;
        for (name, password) in stores.chain(others).collect::<Vec<_>>() {
            let Some(value) = self.get(&name) else {
                continue;
            };
            let parts = match value.contains("-----BEGIN ") {
                true => vec![pem::parse(value)],
                false => (value.split(',').map(str::trim))
                    .map(|file| {
                        stores::read_any(Path::new(file), password.unwrap_or_default(), purpose)
                    })
                    .collect(),
            };
            let mut store = merged.map(|(_, store)| store).unwrap_or_default();
            for part in parts {
                let part = part
                    .map_err(|error| self.report_store(&name, &error))
                    .ok()?;
                store.append(part);
            }
            merged = Some((name, store));
        }

        if let Some((name, store)) = &merged {
            if store.certificates.is_empty() {
                self.report_store(name, &StoreError::Empty);
                return None;
            }
            let key = self.key(name);
            store.warn_of_limits(self.reader, &key, purpose);
        }
        Some(merged)
    }

    fn report_store(&mut self, name: &str, error: &StoreError) {
        self.problem(name, error.to_string(), error.fix());
    }
}

fn parse_url(text: &str) -> Option<RegistryUrl> {
    let uri: Uri = text.parse().ok()?;
    let scheme = uri
        .scheme_str()
        .filter(|it| ["http", "https"].contains(it))?;
    let authority = uri.authority().filter(|it| !it.host().is_empty())?.as_str();
    let (credentials, server) = match authority.rsplit_once('@') {
        Some((credentials, server)) => (Some(credentials.to_owned()), server),
        None => (None, authority),
    };
    // A password with an unescaped slash would otherwise become part of the address.
    let is_valid = uri.query().is_none() && !uri.path().contains('@') && !text.contains('#');
    is_valid.then(|| RegistryUrl {
        base: format!("{scheme}://{server}{}", uri.path().trim_end_matches('/')),
        credentials,
    })
}

/// Converts the key to unencrypted PKCS#8, the only form that the TLS library takes.
fn to_identity(store: PemStore, password: &str) -> Option<ClientIdentity> {
    let password = Some(password.as_bytes()).filter(|bytes| !bytes.contains(&0))?;
    let key = PKey::private_key_from_pem_passphrase(store.key?.as_bytes(), password).ok()?;
    let key = String::from_utf8(key.private_key_to_pem_pkcs8().ok()?).ok()?;
    Some(ClientIdentity {
        certificates: store.certificates,
        key: key.into(),
    })
}
