//! Translates Java cipher suite names to OpenSSL names.

/// Converts a Java cipher list to OpenSSL format, keeping names that are already in that format.
/// TLS 1.3 suites are dropped, because OpenSSL always offers all of them regardless of this list.
pub(super) fn to_openssl(list: &str) -> String {
    let names = list.split([',', ':', ' ']).filter(|name| !name.is_empty());
    let names = names.filter_map(|name| match name.split_once("_WITH_") {
        Some((exchange, cipher)) => Some(cipher_name(exchange, cipher)),
        None if name.starts_with("TLS_") => None,
        None => Some(name.to_owned()),
    });
    names.collect::<Vec<_>>().join(":")
}

/// Builds an OpenSSL name: `TLS_ECDHE_RSA` and `AES_128_GCM_SHA256` give
/// `ECDHE-RSA-AES128-GCM-SHA256` (openssl-ciphers, "Cipher suite names").
fn cipher_name(exchange: &str, cipher: &str) -> String {
    let exchange = exchange
        .trim_start_matches("TLS_")
        .trim_start_matches("SSL_");
    let cipher = match cipher {
        // The OpenSSL name omits the hash.
        "CHACHA20_POLY1305_SHA256" => "CHACHA20-POLY1305".to_owned(),
        "3DES_EDE_CBC_SHA" => "DES-CBC3-SHA".to_owned(),
        _ => cipher
            .replace("AES_", "AES")
            .replace("CAMELLIA_", "CAMELLIA")
            .replace("ARIA_", "ARIA")
            .replace("CCM_8", "CCM8")
            .replace("_CBC_", "_")
            .replace('_', "-"),
    };
    match exchange {
        "RSA" => cipher,
        _ => format!("{}-{cipher}", exchange.replace('_', "-")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn java_names_map_to_openssl_names() {
        for (java, openssl) in [
            (
                "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                "ECDHE-RSA-AES128-GCM-SHA256",
            ),
            (
                "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA384",
                "ECDHE-ECDSA-AES256-SHA384",
            ),
            (
                "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
                "ECDHE-RSA-CHACHA20-POLY1305",
            ),
            ("TLS_DHE_RSA_WITH_AES_256_CBC_SHA", "DHE-RSA-AES256-SHA"),
            ("TLS_RSA_WITH_AES_128_CBC_SHA256", "AES128-SHA256"),
            ("SSL_RSA_WITH_3DES_EDE_CBC_SHA", "DES-CBC3-SHA"),
            (
                "TLS_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_256_GCM_SHA384",
                "AES256-GCM-SHA384",
            ),
            ("TLS_AES_128_GCM_SHA256", ""),
            (
                "ECDHE-RSA-AES128-GCM-SHA256:HIGH:!aNULL",
                "ECDHE-RSA-AES128-GCM-SHA256:HIGH:!aNULL",
            ),
        ] {
            assert_eq!(to_openssl(java), openssl, "{java}");
        }
    }
}
