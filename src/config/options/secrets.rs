//! Recognises keys and values that may hold a secret.

/// Returns whether the key's value may be a secret, such as a password, token or key material.
pub(in crate::config) fn is_secret(key: &str) -> bool {
    const SECRET_MARKERS: &[&str] = &[
        "pass",
        "pwd",
        "secret",
        "jaas",
        "token",
        "credential",
        "http.authorization",
        "connectionstring",
        "connection.string",
        "key.pem",
        "keystore.key",
        "account.key",
        "access.key",
        "api.key",
        "apikey",
        "private.key",
        "master.key",
        "oauthbearer.config",
        "user.info",
        "login.command",
        "request.header",
        "client-key",
        "rabbitmq.url",
        "connection.uri",
    ];
    let key = key.to_ascii_lowercase();
    let is_misspelt = |word| strsim::osa_distance(word, "password") <= 2;
    SECRET_MARKERS.iter().any(|marker| key.contains(marker))
        || key.split(['.', '_']).any(is_misspelt)
}

/// Returns whether an environment variable's name suggests that it holds a secret.
pub(in crate::config) fn is_secret_variable(name: &str) -> bool {
    is_secret(&name.replace('_', "."))
}

/// Returns whether the value embeds a password, as a database URL can.
pub(in crate::config) fn contains_password(value: &str) -> bool {
    // A password can have an unescaped `/`, `?` or `@`, so the user's part may end at any `@`.
    let is_in_url = value.split_once("://").is_some_and(|(_, rest)| {
        let user = rest.rsplit_once('@').map(|(user, _)| user);
        user.is_some_and(|user| user.contains(':'))
    });
    let value = value.to_ascii_lowercase();
    let secret_parameters = ["password=", "accountkey=", "sharedaccesskey="];
    is_in_url || secret_parameters.iter().any(|name| value.contains(name))
}

/// Returns whether the value is an address with a login, even one without a scheme or a password.
pub(in crate::config) fn is_address_with_login(key: &str, value: &str) -> bool {
    let endings = ["url", "uri", "endpoint", "hostname", "host", "servers"];
    value.contains('@') && endings.iter().any(|ending| key.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_secrets_by_key_name() {
        for key in [
            "database.password",
            "database.pasword",
            "producer.sasl.jaas.config",
            "ssl.key.pem",
            "x.SECRET",
            "ssl.keystore.key",
        ] {
            assert!(is_secret(key), "{key}");
        }
        for key in [
            "key.converter",
            "database.user",
            "slot.name",
            "ssl.key.location",
        ] {
            assert!(!is_secret(key), "{key}");
        }
    }
}
