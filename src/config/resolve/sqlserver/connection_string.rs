//! Parses SQL Server connection strings in ADO.NET and JDBC URL format.

use std::collections::BTreeMap;

/// A connection property, independent of the keyword used for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ConnectionProperty {
    Server,
    Port,
    Instance,
    Database,
    User,
    Password,
    Encrypt,
    TrustServerCertificate,
    HostNameInCertificate,
    ServerCertificate,
    TrustStorePassword,
    ApplicationIntent,
    ConnectTimeout,
    CommandTimeout,
    ApplicationName,
    IntegratedSecurity,
    Authentication,
    IdentityClientId,
    FailoverPartner,
}

/// The ADO.NET (`SqlConnectionStringBuilder`) and JDBC keywords, in lowercase and without spaces.
/// No two keywords differ only in case or spacing.
const KEYWORDS: &[(&str, ConnectionProperty)] = &[
    ("datasource", ConnectionProperty::Server),
    ("server", ConnectionProperty::Server),
    ("servername", ConnectionProperty::Server),
    ("addr", ConnectionProperty::Server),
    ("address", ConnectionProperty::Server),
    ("networkaddress", ConnectionProperty::Server),
    ("port", ConnectionProperty::Port),
    ("portnumber", ConnectionProperty::Port),
    ("instancename", ConnectionProperty::Instance),
    ("initialcatalog", ConnectionProperty::Database),
    ("database", ConnectionProperty::Database),
    ("databasename", ConnectionProperty::Database),
    ("userid", ConnectionProperty::User),
    ("uid", ConnectionProperty::User),
    ("user", ConnectionProperty::User),
    ("username", ConnectionProperty::User),
    ("password", ConnectionProperty::Password),
    ("pwd", ConnectionProperty::Password),
    ("encrypt", ConnectionProperty::Encrypt),
    (
        "trustservercertificate",
        ConnectionProperty::TrustServerCertificate,
    ),
    (
        "hostnameincertificate",
        ConnectionProperty::HostNameInCertificate,
    ),
    ("servercertificate", ConnectionProperty::ServerCertificate),
    ("truststore", ConnectionProperty::ServerCertificate),
    ("truststorepassword", ConnectionProperty::TrustStorePassword),
    ("applicationintent", ConnectionProperty::ApplicationIntent),
    ("connecttimeout", ConnectionProperty::ConnectTimeout),
    ("connectiontimeout", ConnectionProperty::ConnectTimeout),
    ("timeout", ConnectionProperty::ConnectTimeout),
    ("logintimeout", ConnectionProperty::ConnectTimeout),
    ("commandtimeout", ConnectionProperty::CommandTimeout),
    ("querytimeout", ConnectionProperty::CommandTimeout),
    ("applicationname", ConnectionProperty::ApplicationName),
    ("app", ConnectionProperty::ApplicationName),
    ("integratedsecurity", ConnectionProperty::IntegratedSecurity),
    ("trusted_connection", ConnectionProperty::IntegratedSecurity),
    ("authentication", ConnectionProperty::Authentication),
    ("msiclientid", ConnectionProperty::IdentityClientId),
    ("failoverpartner", ConnectionProperty::FailoverPartner),
    ("failover_partner", ConnectionProperty::FailoverPartner),
];

/// Keywords that do not apply to outboxd, which uses a single connection, always tries all of a
/// host's addresses in parallel, and reconnects on failure.
const IGNORED_KEYWORDS: &[&str] = &[
    "workstationid",
    "wsid",
    "packetsize",
    "connectretrycount",
    "connectretryinterval",
    "pooling",
    "minpoolsize",
    "maxpoolsize",
    "poolblockingperiod",
    "connectionlifetime",
    "loadbalancetimeout",
    "enlist",
    "persistsecurityinfo",
    "multipleactiveresultsets",
    "multisubnetfailover",
    "transparentnetworkipresolution",
    "ipaddresspreference",
    "currentlanguage",
    "language",
    "typesystemversion",
    "columnencryptionsetting",
    "sendstringparametersasunicode",
    "selectmethod",
    "responsebuffering",
    "sockettimeout",
    "locktimeout",
    "lastupdatecount",
    "xopenstates",
    "truststoretype",
];

impl ConnectionProperty {
    /// Looks up a keyword, ignoring case and whitespace.
    pub(crate) fn from_keyword(keyword: &str) -> Option<Self> {
        let keyword = normalise(keyword);
        let entry = KEYWORDS.iter().find(|(name, _)| *name == keyword);
        entry.map(|(_, setting)| *setting)
    }
}

/// Returns whether a keyword is recognised but ignored.
fn has_no_effect(keyword: &str) -> bool {
    IGNORED_KEYWORDS.contains(&normalise(keyword).as_str())
}

fn normalise(keyword: &str) -> String {
    let chars = keyword.chars().filter(|c| !c.is_whitespace());
    chars.flat_map(char::to_lowercase).collect()
}

/// A parsed connection string.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct SqlServerConnectionString {
    /// The settings. The last duplicate wins, as in Microsoft's drivers.
    pub(crate) settings: BTreeMap<ConnectionProperty, String>,
    /// Unrecognised keywords, as messages may show them.
    pub(crate) unknown_keywords: Vec<String>,
    /// Whether the last known keyword had an unquoted password, which may not have ended at its semicolon.
    may_be_in_password: bool,
}

/// A connection string syntax error. Messages never quote the input, which may contain a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConnectionStringError {
    #[error("part {0} of the connection string has no = between key and value")]
    NoValue(usize),
    #[error("unterminated quote or brace in part {0} of the connection string")]
    Unterminated(usize),
    #[error("unexpected text after the quoted value in part {0} of the connection string")]
    TextAfterQuotes(usize),
}

impl SqlServerConnectionString {
    pub(crate) fn parse(text: &str) -> Result<Self, ConnectionStringError> {
        const JDBC: &str = "jdbc:sqlserver://";
        let text = text.trim();
        let mut parsed = Self::default();
        let mut rest = text;
        if text
            .get(..JDBC.len())
            .is_some_and(|prefix| prefix.eq_ignore_ascii_case(JDBC))
        {
            let tail = text.get(JDBC.len()..).unwrap_or_default();
            let (address, properties) = tail.split_once(';').unwrap_or((tail, ""));
            parsed.set_address(address.trim_end_matches('/'), ':');
            rest = properties;
        }
        let mut number = 0;
        while !rest.trim_matches([';', ' ', '\t', '\r', '\n']).is_empty() {
            number += 1;
            rest = parsed.parse_part(rest, number)?;
        }
        Ok(parsed)
    }

    /// Parses one `key=value` pair and returns the remaining text.
    fn parse_part<'t>(
        &mut self,
        text: &'t str,
        number: usize,
    ) -> Result<&'t str, ConnectionStringError> {
        let text = text.trim_start_matches(|c: char| c == ';' || c.is_whitespace());
        let (key, tail) = text
            .split_once('=')
            .filter(|(key, _)| !key.contains(';'))
            .ok_or(ConnectionStringError::NoValue(number))?;
        let tail = tail.trim_start();
        let quote = tail.chars().next().and_then(|first| match first {
            '"' | '\'' => Some(first),
            '{' => Some('}'),
            _ => None,
        });
        let (value, rest) = match quote {
            Some(end) => {
                let inner = tail.get(1..).unwrap_or_default();
                let (value, rest) =
                    split_quoted(inner, end).ok_or(ConnectionStringError::Unterminated(number))?;
                let rest = rest.trim_start();
                if !(rest.is_empty() || rest.starts_with(';')) {
                    return Err(ConnectionStringError::TextAfterQuotes(number));
                }
                (value, rest)
            }
            None => {
                let (value, rest) = tail.split_once(';').unwrap_or((tail, ""));
                (value.trim_end().to_owned(), rest)
            }
        };

        if let Some(property) = ConnectionProperty::from_keyword(key) {
            self.may_be_in_password = property == ConnectionProperty::Password && quote.is_none();
        }
        self.set(key.trim(), value);
        Ok(rest)
    }

    fn set(&mut self, key: &str, value: String) {
        match ConnectionProperty::from_keyword(key) {
            Some(ConnectionProperty::Server) => self.set_address(&value, ','),
            Some(setting) => {
                self.settings.insert(setting, value);
            }
            None if has_no_effect(key) => self.may_be_in_password = false,
            None if self.may_be_in_password => {
                self.unknown_keywords
                    .push("the word after the unquoted password".to_owned());
            }
            None => self.unknown_keywords.push(format!("{key:?}")),
        }
    }

    /// Parses `tcp:host\instance,port`. In a URL, the port separator is a colon.
    pub(super) fn set_address(&mut self, address: &str, port_separator: char) {
        let address = address.trim();
        let protocol = address
            .get(..4)
            .filter(|prefix| prefix.eq_ignore_ascii_case("tcp:"));
        let address = match protocol {
            Some(protocol) => address.get(protocol.len()..).unwrap_or_default(),
            None => address,
        };
        // An IPv6 address also contains colons.
        let (host, port) = match address.rsplit_once(port_separator) {
            Some((host, port)) if !port.contains(']') => (host, Some(port)),
            _ => (address, None),
        };
        let (host, instance) = match host.split_once('\\') {
            Some((host, instance)) => (host, Some(instance)),
            None => (host, None),
        };
        let host = match host.trim() {
            "." | "(local)" => "localhost",
            host => host.trim_start_matches('[').trim_end_matches(']'),
        };
        let parts = [
            (ConnectionProperty::Server, Some(host)),
            (ConnectionProperty::Instance, instance),
            (ConnectionProperty::Port, port),
        ];
        for (setting, part) in parts {
            if let Some(part) = part.map(str::trim).filter(|part| !part.is_empty()) {
                self.settings.insert(setting, part.to_owned());
            }
        }
    }
}

/// Returns the value up to the closing quote, and the remaining text. A doubled quote is literal.
fn split_quoted(text: &str, end: char) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut characters = text.char_indices().peekable();
    while let Some((at, character)) = characters.next() {
        if character != end {
            value.push(character);
            continue;
        }
        match characters.peek() {
            Some((_, next)) if *next == end => {
                characters.next();
                value.push(end);
            }
            _ => return Some((value, text.get(at + end.len_utf8()..).unwrap_or_default())),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<(ConnectionProperty, String)> {
        let parsed = SqlServerConnectionString::parse(text).unwrap();
        assert_eq!(parsed.unknown_keywords, [""; 0], "{text}");
        parsed.settings.into_iter().collect()
    }

    fn expected(pairs: &[(ConnectionProperty, &str)]) -> Vec<(ConnectionProperty, String)> {
        let pairs = pairs.iter();
        pairs
            .map(|(setting, value)| (*setting, (*value).to_owned()))
            .collect()
    }

    #[test]
    fn parses_azure_and_visual_studio_connection_strings() {
        let azure = "Server=tcp:shop.database.windows.net,1433;Initial Catalog=ShopDb;Persist Security Info=False;User ID=relay;Password={pa;ss};MultipleActiveResultSets=False;Encrypt=True;TrustServerCertificate=False;Connection Timeout=30;";
        assert_eq!(
            read(azure),
            expected(&[
                (ConnectionProperty::Server, "shop.database.windows.net"),
                (ConnectionProperty::Port, "1433"),
                (ConnectionProperty::Database, "ShopDb"),
                (ConnectionProperty::User, "relay"),
                (ConnectionProperty::Password, "pa;ss"),
                (ConnectionProperty::Encrypt, "True"),
                (ConnectionProperty::TrustServerCertificate, "False"),
                (ConnectionProperty::ConnectTimeout, "30"),
            ])
        );
        let local = r#"DATA SOURCE=.\SQLEXPRESS; database = "Shop ""1""" ;uid=a;pwd='it''s=1'"#;
        assert_eq!(
            read(local),
            expected(&[
                (ConnectionProperty::Server, "localhost"),
                (ConnectionProperty::Instance, "SQLEXPRESS"),
                (ConnectionProperty::Database, "Shop \"1\""),
                (ConnectionProperty::User, "a"),
                (ConnectionProperty::Password, "it's=1"),
            ])
        );
    }

    #[test]
    fn reads_jdbc_urls() {
        let url = "jdbc:sqlserver://db\\shop:1444;databaseName=ShopDb;encrypt=strict;password={a}}b};loginTimeout=7";
        assert_eq!(
            read(url),
            expected(&[
                (ConnectionProperty::Server, "db"),
                (ConnectionProperty::Port, "1444"),
                (ConnectionProperty::Instance, "shop"),
                (ConnectionProperty::Database, "ShopDb"),
                (ConnectionProperty::Password, "a}b"),
                (ConnectionProperty::Encrypt, "strict"),
                (ConnectionProperty::ConnectTimeout, "7"),
            ])
        );
        assert_eq!(
            read("jdbc:sqlserver://[::1]:1433"),
            expected(&[
                (ConnectionProperty::Server, "::1"),
                (ConnectionProperty::Port, "1433")
            ])
        );
    }

    #[test]
    fn reports_unknown_keywords_and_errors_without_values() {
        let parsed = SqlServerConnectionString::parse("Server=db;Pasword=hunter2").unwrap();
        assert_eq!(parsed.unknown_keywords, [r#""Pasword""#]);

        let parsed = SqlServerConnectionString::parse("Password=a;hunter=2;Uid=u;Prot=1").unwrap();
        assert_eq!(
            parsed.unknown_keywords,
            ["the word after the unquoted password", r#""Prot""#]
        );

        for (text, error) in [
            ("Server=db;hunter2", ConnectionStringError::NoValue(2)),
            (
                "Server=db;Password=\"hunter2",
                ConnectionStringError::Unterminated(2),
            ),
            ("Password='a'b", ConnectionStringError::TextAfterQuotes(1)),
        ] {
            assert_eq!(SqlServerConnectionString::parse(text), Err(error), "{text}");
        }
    }
}
