//! What a store contains, or why it cannot be read, in any format.

use crate::config::reader::ConfigReader;
use crate::tls;

/// What a store is read for. One file can serve both purposes.
#[derive(Clone, Copy)]
pub(in crate::config::resolve) enum StorePurpose<'a> {
    /// The certificates that servers are verified against.
    Trust,
    /// The client's key and certificates. In JKS, the key can have a password of its own.
    Identity { key_password: Option<&'a str> },
}

/// The contents of a key store or trust store, in PEM format.
#[derive(Clone, Default)]
pub(in crate::config::resolve) struct PemStore {
    pub(in crate::config::resolve) certificates: String,
    /// The private key. Its certificate chain comes first in `certificates`.
    pub(in crate::config::resolve) key: Option<String>,
    /// The key's alias, if the store is known to have other keys too.
    pub(super) chosen_alias: Option<String>,
}

/// An error reading a store. It never includes a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::config::resolve) enum StoreError {
    #[error("could not read the file: {0}")]
    Unreadable(std::io::ErrorKind),
    #[error("the file is not in JKS, PKCS#12 or PEM format")]
    Unknown,
    #[error("the JKS file is incomplete or damaged")]
    Damaged,
    #[error("the keys of a JCEKS store are not supported")]
    JceksKey,
    #[error("could not open the store: the password is incorrect or the file is corrupt")]
    Undecryptable,
    #[error("could not decrypt the store's private key: its password is incorrect")]
    KeyPassword,
    #[error("the key store contains no private key")]
    NoKey,
    #[error("the store contains no certificates")]
    Empty,
}

impl StoreError {
    pub(in crate::config::resolve) fn fix(&self) -> &'static str {
        match self {
            Self::JceksKey => {
                "convert it with: keytool -importkeystore -srckeystore STORE -destkeystore STORE.p12 -deststoretype PKCS12"
            }
            Self::Undecryptable => "correct the store's password",
            Self::KeyPassword => "correct the key's password, which by default is the store's",
            Self::NoKey => "specify the client's key store",
            Self::Unreadable(_) | Self::Unknown | Self::Damaged | Self::Empty => {
                "specify a JKS, PKCS#12 or PEM file that outboxd can read"
            }
        }
    }
}

impl PemStore {
    /// Adds the certificates of another store. Its key, if any, replaces this one's.
    pub(in crate::config::resolve) fn append(&mut self, other: Self) {
        self.certificates += &other.certificates;
        if other.key.is_some() {
            self.key = other.key;
            self.chosen_alias = other.chosen_alias;
        }
    }

    /// Warns, for the option `key`, where Java would do more with this store than OpenSSL can.
    pub(in crate::config::resolve) fn warn_of_limits(
        &self,
        reader: &mut ConfigReader<'_>,
        key: &str,
        purpose: StorePurpose<'_>,
    ) {
        if matches!(purpose, StorePurpose::Trust)
            && !tls::has_root(&self.certificates)
            && let Some(message) = tls::describe_missing_roots(&self.certificates)
        {
            let fix =
                "add the issuers up to the self-signed root, which outboxd needs and Java does not";
            reader.warning(key, message, fix);
        }

        if let Some(alias) = &self.chosen_alias {
            let message = format!("the store has several private keys, and only '{alias}' is used");
            let fix = "remove those that are not this client's with: keytool -delete -keystore STORE -alias NAME";
            reader.warning(key, message, fix);
        }
    }
}
