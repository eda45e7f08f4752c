//! The rule that derives a connection's protection from the settings that mention TLS.
//!
//! A mode decides. Without one, a named CA implies verification, and any other TLS setting implies
//! encryption. Of two settings that ask for protection, the stronger one holds. Drivers spell these
//! settings in many ways, so names and values are compared without case and punctuation.

#[cfg(test)]
mod tests;

/// libpq's variables. Without `PG`, each has the name of a parameter.
const POSTGRES_VARIABLES: [&str; 10] = [
    "PGSSLMODE",
    "PGREQUIRESSL",
    "PGCHANNELBINDING",
    "PGSSLNEGOTIATION",
    "PGSSLROOTCERT",
    "PGSSLCERT",
    "PGSSLKEY",
    "PGSSLCRL",
    "PGSSLCRLDIR",
    "PGGSSENCMODE",
];

/// The protection of a connection, from the weakest to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum TlsMode {
    Disabled,
    /// Encrypt if the server requires it.
    Allowed,
    /// Encrypt if the server can, and verify nothing.
    #[default]
    Preferred,
    /// Encrypt, and verify nothing.
    Required,
    /// Encrypt, and verify the certificate's chain.
    VerifyCa,
    /// Encrypt, and verify the certificate's chain and host name.
    VerifyIdentity,
}

impl TlsMode {
    fn parse(word: &str) -> Option<Self> {
        match word {
            "disable" | "disabled" => Some(Self::Disabled),
            "allow" => Some(Self::Allowed),
            "prefer" | "preferred" => Some(Self::Preferred),
            "require" | "required" | "trust" | "noverify" | "skipverify" => Some(Self::Required),
            "verifyca" => Some(Self::VerifyCa),
            "verifyfull" | "verifyidentity" => Some(Self::VerifyIdentity),
            _ => None,
        }
    }
}

/// What one setting says about TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TlsSign {
    Mode(TlsMode),
    /// The least protection, whatever the mode says, as in `requireSSL=true`.
    Minimum(TlsMode),
    /// `ssl=true`, with which drivers also verify the server unless a mode says otherwise.
    Switch,
    /// A Java socket factory that accepts any certificate.
    NonValidating,
    /// The file of the trusted CAs.
    Authority(String),
    /// The file of the client's certificate.
    Certificate(String),
    /// The file of the client's key.
    Key(String),
    /// Any other TLS setting, and the protection that it implies if there is no mode.
    Other(TlsMode),
    /// A request that outboxd does not understand or cannot meet.
    Unsupported,
}

impl TlsSign {
    /// Interprets a driver's setting. Returns `None` if it says nothing about TLS, or is turned off.
    pub(crate) fn parse(name: &str, value: &str) -> Option<Self> {
        const OFF: [&str; 6] = ["", "false", "0", "no", "off", "none"];
        let name = normalise(name);
        let word = normalise(value);
        let mode = TlsMode::parse(&word);
        let path = || value.trim().trim_start_matches("file:").to_owned();

        // In a URL, `?ssl` needs no value.
        if name == "ssl" && word.is_empty() {
            return Some(Self::Switch);
        }
        if OFF.contains(&word.as_str()) {
            return None;
        }

        match name.as_str() {
            "sslmode" | "tlsmode" => Some(mode.map_or(Self::Unsupported, Self::Mode)),
            "ssl" | "tls" => Some(mode.map_or(Self::Switch, Self::Mode)),
            "sslrootcert"
            | "sslca"
            | "serversslcert"
            | "cacertfile"
            | "ssltruststore"
            | "truststore"
            | "trustcertificatekeystoreurl" => Some(Self::Authority(path())),
            "sslcert" | "certfile" | "sslkeystore" => Some(Self::Certificate(path())),
            "sslkey" | "keyfile" => Some(Self::Key(path())),
            _ if mode.is_some_and(|mode| mode < TlsMode::Required) => None,
            "usessl" | "requiressl" | "encrypt" => Some(Self::Minimum(TlsMode::Required)),
            // outboxd does not insist on channel binding, but verification also exposes an impostor.
            "verifyservercertificate"
            | "sslverifyservercert"
            | "sslverifycert"
            | "channelbinding" => Some(Self::Minimum(TlsMode::VerifyCa)),
            "sslverifyidentity" => Some(Self::Minimum(TlsMode::VerifyIdentity)),
            "sslfactory" if word.ends_with("nonvalidatingfactory") => Some(Self::NonValidating),
            // Java's other factories verify the server, except for the one that follows the mode.
            "sslfactory" if !word.ends_with("libpqfactory") => {
                Some(Self::Minimum(TlsMode::VerifyCa))
            }
            "url" | "jdbcurl" | "connectionstring" => {
                let (_, query) = value.split_once('?')?;
                match TlsRequest::from_query(query) {
                    Ok((url, _)) => url.mode().filter(|_| url.is_encrypted()).map(Self::Minimum),
                    Err(_) => Some(Self::Unsupported),
                }
            }
            "sslnegotiation" if word == "postgres" => None,
            "sslcrl" | "sslcrldir" | "gssencmode" => Some(Self::Unsupported),
            _ => Self::parse_other(&name, &word),
        }
    }

    fn parse_other(name: &str, word: &str) -> Option<Self> {
        let mentions = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
        if !mentions(&["ssl", "tls", "truststore", "keystore"]) {
            return None;
        }
        // A store's password or type means nothing without the store, and Debezium 1 configures the
        // Kafka client of its schema history under `database.history`.
        if mentions(&["password", "type", "history"]) {
            return None;
        }
        // Neither `gsslib` nor `disableSslHostnameVerification` asks for anything.
        if name.starts_with("gss") || name.starts_with("disable") {
            return None;
        }

        if mentions(&["trust", "root", "sslca", "verif"]) || word == "strict" {
            return Some(Self::Other(TlsMode::VerifyIdentity));
        }
        Some(Self::Other(
            TlsMode::parse(word).unwrap_or(TlsMode::Required),
        ))
    }
}

fn normalise(text: &str) -> String {
    let letters = text.chars().filter(|letter| letter.is_alphanumeric());
    letters.flat_map(char::to_lowercase).collect()
}

/// A TLS setting that cannot be honoured, by name. Its value could be part of a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("outboxd cannot honour the value of the TLS setting {0}")]
pub(crate) struct UnsupportedTls(String);

/// What all the settings of one connection say about TLS.
#[derive(Debug, Clone, Default)]
pub(crate) struct TlsRequest {
    stated: Option<TlsMode>,
    minimum: Option<TlsMode>,
    implied: Option<TlsMode>,
    is_non_validating: bool,
    /// The file of the trusted CAs, or `system`.
    pub(crate) authority: Option<String>,
    pub(crate) certificate: Option<String>,
    pub(crate) key: Option<String>,
}

impl TlsRequest {
    /// Reads the query of a URL. Also returns the query without its TLS parameters.
    ///
    /// # Errors
    /// Fails if a parameter cannot be honoured.
    pub(crate) fn from_query(query: &str) -> Result<(Self, String), UnsupportedTls> {
        let mut request = Self::default();
        let mut others = Vec::new();
        for pair in query.split('&') {
            for (name, value) in form_urlencoded::parse(pair.as_bytes()) {
                if TlsSign::parse(&name, &value).is_none() {
                    others.push(pair);
                }
                request.add(&name, &value)?;
            }
        }
        Ok((request, others.join("&")))
    }

    /// Returns whether the query of a URL asks for TLS, even in a way that cannot be honoured.
    pub(crate) fn is_wanted_by(query: &str) -> bool {
        match Self::from_query(query) {
            Ok((request, _)) => request.is_encrypted(),
            Err(_) => true,
        }
    }

    /// Fills in what this request leaves out from libpq's environment variables. They may be meant
    /// for another program, so they neither lower the protection nor overrule a mode without TLS.
    ///
    /// # Errors
    /// Fails if a variable cannot be honoured.
    pub(crate) fn with_postgres_variables(
        self,
        read: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, UnsupportedTls> {
        if self.has_explicit_mode() && !self.is_encrypted() {
            return Ok(self);
        }

        let mut variables = Self::default();
        for variable in POSTGRES_VARIABLES {
            let value = read(variable).unwrap_or_default();
            variables
                .add(variable.trim_start_matches("PG"), &value)
                .map_err(|_| UnsupportedTls(variable.to_owned()))?;
        }
        if !variables.is_encrypted() {
            return Ok(self);
        }

        if variables.stated.is_some() {
            variables.stated = variables.stated.max(self.mode());
        }
        Ok(self.or(variables))
    }

    /// Adds a setting, which need not be about TLS.
    ///
    /// # Errors
    /// Fails if the setting cannot be honoured.
    pub(crate) fn add(&mut self, name: &str, value: &str) -> Result<(), UnsupportedTls> {
        match TlsSign::parse(name, value) {
            None => {}
            Some(TlsSign::Mode(mode)) => self.state(mode),
            Some(TlsSign::Minimum(mode)) => self.minimum = self.minimum.max(Some(mode)),
            Some(TlsSign::Switch) => {
                self.minimum = self.minimum.max(Some(TlsMode::Required));
                self.implied = Some(TlsMode::VerifyIdentity);
            }
            Some(TlsSign::NonValidating) => self.is_non_validating = true,
            Some(TlsSign::Authority(path)) => self.authority = Some(path),
            Some(TlsSign::Certificate(path)) => self.certificate = Some(path),
            Some(TlsSign::Key(path)) => self.key = Some(path),
            Some(TlsSign::Other(mode)) => self.implied = self.implied.max(Some(mode)),
            Some(TlsSign::Unsupported) => return Err(UnsupportedTls(name.to_owned())),
        }
        Ok(())
    }

    /// Adds an explicit mode.
    pub(crate) fn state(&mut self, mode: TlsMode) {
        self.stated = self.stated.max(Some(mode));
    }

    /// Fills in what this request leaves out from one of lower precedence.
    pub(crate) fn or(self, fallback: Self) -> Self {
        Self {
            stated: self.stated.or(fallback.stated),
            minimum: self.minimum.max(fallback.minimum),
            implied: self.implied.max(fallback.implied),
            is_non_validating: self.is_non_validating || fallback.is_non_validating,
            authority: self.authority.or(fallback.authority),
            certificate: self.certificate.or(fallback.certificate),
            key: self.key.or(fallback.key),
        }
    }

    /// Adds what was asked for under other names. Their mode can only raise this one.
    pub(crate) fn with_aliases(mut self, aliases: Self) -> Self {
        self.stated = self.stated.max(aliases.stated);
        self.or(aliases)
    }

    /// Returns whether the user has chosen a mode, and so accepts what it leaves unprotected.
    pub(crate) fn has_explicit_mode(&self) -> bool {
        self.stated.is_some() || self.is_non_validating
    }

    /// Returns whether the connection must be encrypted.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.mode() >= Some(TlsMode::Required)
    }

    /// Returns the mode that satisfies all settings, or `None` if none of them is about TLS.
    pub(crate) fn mode(&self) -> Option<TlsMode> {
        // Anyone can get a certificate from a public CA, so its chain alone proves nothing.
        let has_private_authority = self.authority.as_ref().is_some_and(|path| path != "system");
        let verification = if has_private_authority {
            TlsMode::VerifyCa
        } else {
            TlsMode::VerifyIdentity
        };

        let chosen = if self.stated.is_some() {
            self.stated
        } else if self.authority.is_some() {
            self.implied.max(Some(verification))
        } else if self.is_non_validating {
            Some(TlsMode::Required)
        } else if self.certificate.is_some() || self.key.is_some() {
            self.implied.max(Some(TlsMode::Required))
        } else {
            self.implied
        };

        if self.minimum == Some(TlsMode::VerifyCa) {
            return chosen.max(Some(verification));
        }
        chosen.max(self.minimum)
    }
}
