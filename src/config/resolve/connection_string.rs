//! Parses Event Hubs and Service Bus connection strings.
//!
//! See "Get connection string" in the Azure documentation.

use url::ParseError;

use crate::model::{parse_endpoint, split_scheme};

pub(super) struct NamespaceConnectionString {
    pub(super) host: String,
    /// The port, if the endpoint specifies one.
    pub(super) port: Option<u16>,
    /// The shared access policy's name.
    pub(super) policy: String,
    pub(super) key: String,
    /// The event hub, queue or topic to which the string is scoped.
    pub(super) entity: Option<String>,
    /// Whether the string targets one of Microsoft's emulators, which do not support TLS.
    pub(super) is_emulator: bool,
    /// Whether the string asks for AMQP over WebSockets.
    pub(super) uses_web_sockets: bool,
}

impl NamespaceConnectionString {
    /// Parses a connection string.
    ///
    /// # Errors
    /// Returns the reason the string is unusable, without quoting it.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (mut endpoint, mut entity) = (None, None);
        let (mut policy, mut key, mut is_emulator) = ("", "", false);
        let mut uses_web_sockets = false;
        for part in text
            .split(';')
            .map(str::trim)
            .filter(|part| !part.is_empty())
        {
            // Split at the first =, because a key's value ends in =.
            let (name, value) = part
                .split_once('=')
                .ok_or("the connection string contains a part that is not a key=value pair")?;
            let value = value.trim();
            match name.trim().to_ascii_lowercase().as_str() {
                "endpoint" => endpoint = Some(value),
                "entitypath" => entity = Some(value.to_owned()),
                "sharedaccesskeyname" => policy = value,
                "sharedaccesskey" => key = value,
                "sharedaccesssignature" => {
                    return Err("SharedAccessSignature is not supported because signatures expire");
                }
                "usedevelopmentemulator" => is_emulator = value.eq_ignore_ascii_case("true"),
                "transporttype" => uses_web_sockets = value.eq_ignore_ascii_case("amqpwebsockets"),
                _ => {}
            }
        }
        let endpoint = endpoint.ok_or("the connection string has no Endpoint")?;
        if split_scheme(endpoint).0.is_none() {
            return Err("the connection string's Endpoint does not start with sb://");
        }
        let url = parse_endpoint(endpoint).map_err(|error| match error {
            ParseError::EmptyHost => "the connection string's Endpoint has no host",
            ParseError::InvalidPort => "the connection string's Endpoint has an invalid port",
            _ => "the connection string's Endpoint has an invalid host",
        })?;
        if key.is_empty() {
            return Err("the connection string has no SharedAccessKey");
        }
        Ok(Self {
            host: url.host_str().unwrap_or_default().to_owned(),
            port: url.port(),
            policy: policy.to_owned(),
            key: key.to_owned(),
            entity: entity.filter(|entity| !entity.is_empty()),
            is_emulator,
            uses_web_sockets,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsing_ignores_order_and_case() {
        let text = "endpoint=sb://claims.servicebus.windows.net/;SharedAccessKeyName=send;SharedAccessKey=ab+c/d==;EntityPath=hub;";
        let parsed = NamespaceConnectionString::parse(text).ok().unwrap();
        assert_eq!(
            (parsed.host.as_str(), parsed.port),
            ("claims.servicebus.windows.net", None)
        );
        assert_eq!(
            (parsed.policy.as_str(), parsed.key.as_str()),
            ("send", "ab+c/d==")
        );
        assert_eq!(parsed.entity.as_deref(), Some("hub"));
        let text = "SharedAccessKey=x;UseDevelopmentEmulator=true;Endpoint=sb://localhost:5672";
        let emulator = NamespaceConnectionString::parse(text).ok().unwrap();
        assert_eq!(
            (emulator.host.as_str(), emulator.port),
            ("localhost", Some(5672))
        );
        assert!(emulator.is_emulator);
    }

    #[test]
    fn errors_do_not_quote_the_connection_string() {
        for (text, expected) in [
            (
                "Endpoint=sb://a",
                "the connection string has no SharedAccessKey",
            ),
            ("SharedAccessKey=x", "the connection string has no Endpoint"),
            (
                "Endpoint=a;SharedAccessKey=x",
                "the connection string's Endpoint does not start with sb://",
            ),
            (
                "Endpoint=sb:///;SharedAccessKey=x",
                "the connection string's Endpoint has no host",
            ),
            (
                "Endpoint=sb://a:b;SharedAccessKey=x",
                "the connection string's Endpoint has an invalid port",
            ),
            (
                "nonsense",
                "the connection string contains a part that is not a key=value pair",
            ),
            (
                "Endpoint=sb://a;SharedAccessSignature=x",
                "SharedAccessSignature is not supported because signatures expire",
            ),
        ] {
            assert_eq!(
                NamespaceConnectionString::parse(text).err(),
                Some(expected),
                "{text}"
            );
        }
    }
}
