//! Finds the keys that ask for TLS to PostgreSQL or MySQL, also under another driver's names.

use super::RawConfig;
use crate::config::dialect::APPLICATION;
use crate::config::options::{self, Status};
use crate::config::origin::Layer;
use crate::model::DatabaseKind;
use crate::tls::{TlsMode, TlsSign};

/// The options in which a database's connector takes its TLS settings.
pub(crate) struct DatabaseTlsOptions {
    pub(crate) mode: &'static str,
    pub(crate) authority: &'static str,
    pub(crate) certificate: &'static str,
    pub(crate) key: &'static str,
    /// The values of `mode`.
    pub(crate) modes: &'static [(&'static str, TlsMode)],
}

impl DatabaseTlsOptions {
    pub(crate) const POSTGRES: Self = Self {
        mode: "database.sslmode",
        authority: "database.sslrootcert",
        certificate: "database.sslcert",
        key: "database.sslkey",
        modes: &[
            ("disable", TlsMode::Disabled),
            ("allow", TlsMode::Allowed),
            ("prefer", TlsMode::Preferred),
            ("require", TlsMode::Required),
            ("verify-ca", TlsMode::VerifyCa),
            ("verify-full", TlsMode::VerifyIdentity),
        ],
    };

    pub(crate) const MYSQL: Self = Self {
        mode: "database.ssl.mode",
        authority: "database.ssl.truststore",
        certificate: "database.ssl.keystore",
        key: "database.ssl.keystore",
        modes: &[
            ("disabled", TlsMode::Disabled),
            ("preferred", TlsMode::Preferred),
            ("required", TlsMode::Required),
            ("verify_ca", TlsMode::VerifyCa),
            ("verify_identity", TlsMode::VerifyIdentity),
        ],
    };

    /// Returns the value of the option that selects this mode.
    pub(crate) fn name_mode(&self, mode: TlsMode) -> Option<&'static str> {
        let named = self.modes.iter().find(|(_, other)| *other >= mode);
        named.map(|(name, _)| *name)
    }
}

/// A key that says something about TLS to the database.
pub(in crate::config) struct TlsKey<'r> {
    /// The key without its prefixes.
    pub(in crate::config) name: &'r str,
    pub(in crate::config) value: &'r str,
    pub(in crate::config) sign: TlsSign,
    /// The connector's option for the same purpose, if the key is another name for it.
    pub(in crate::config) alias_of: Option<&'static str>,
}

/// Returns the name by which a database's driver would know this key, unless it is for something else.
pub(crate) fn to_driver_name(key: &str) -> Option<&str> {
    let key = key
        .trim_start_matches(APPLICATION)
        .trim_start_matches("debezium.")
        .trim_start_matches("outboxd.");
    match key.split_once('.') {
        Some(("database" | "driver", name)) => Some(name),
        Some(_) => None,
        None => key.to_ascii_lowercase().starts_with("ssl").then_some(key),
    }
}

/// Returns what a key says about TLS to the database, if anything.
pub(in crate::config) fn find<'r>(raw: &'r RawConfig, key: &'r str) -> Option<TlsKey<'r>> {
    let own = match raw.source().database() {
        DatabaseKind::Postgres => DatabaseTlsOptions::POSTGRES,
        DatabaseKind::MySql => DatabaseTlsOptions::MYSQL,
        // These verify the server unless their own mode says otherwise.
        DatabaseKind::SqlServer | DatabaseKind::Cosmos => return None,
    };
    let entry = raw.get(key).filter(|entry| entry.is_usable())?;
    let value = entry.text().trim();
    // A property that only feeds an expression is no setting.
    if value.is_empty() || (entry.is_referenced && key.starts_with(APPLICATION)) {
        return None;
    }

    let name = to_driver_name(key)?;
    let sign = TlsSign::parse(name, value)?;

    let is_own = options::find(key, Layer::Set, None)
        .is_some_and(|row| row.status == Status::Honoured && row.applies_to(raw.source()));
    let alias_of = match sign {
        // The connector's own URL is read with its other parameters.
        _ if is_own && name == "connection.string" => return None,
        _ if is_own => None,
        // Only the connector's own option can lower the protection.
        TlsSign::Mode(mode) if mode < TlsMode::Required => return None,
        TlsSign::Other(_) => None,
        TlsSign::Authority(_) => Some(own.authority),
        TlsSign::Certificate(_) => Some(own.certificate),
        TlsSign::Key(_) => Some(own.key),
        _ => Some(own.mode),
    };
    Some(TlsKey {
        name,
        value,
        sign,
        alias_of,
    })
}

/// Returns the connector's TLS option that a key stands in for, if any.
pub(in crate::config) fn find_aliased_option(raw: &RawConfig, key: &str) -> Option<&'static str> {
    find(raw, key)?.alias_of
}
