//! Signs Cosmos DB requests with an account key.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::sign::Signer;
use secrecy::{ExposeSecret, SecretString};

/// An account key used to sign requests. See "Access control on Azure Cosmos DB resources" in
/// Microsoft's REST reference.
pub(super) struct AccountKey(PKey<openssl::pkey::Private>);

impl AccountKey {
    /// Decodes a Base64 account key.
    ///
    /// # Errors
    /// Fails if the key is not valid Base64.
    pub(super) fn new(text: &SecretString) -> Result<Self, String> {
        let bytes = STANDARD.decode(text.expose_secret().trim());
        let bytes = bytes.map_err(|_| "the account key is not valid base64".to_owned())?;
        PKey::hmac(&bytes)
            .map(Self)
            .map_err(|error| error.to_string())
    }

    /// Signs a request's HTTP method, resource type, resource link and date.
    pub(super) fn sign(
        &self,
        method: &str,
        resource_type: &str,
        link: &str,
        date: &str,
    ) -> Result<String, String> {
        let string_to_sign = format!(
            "{}\n{resource_type}\n{link}\n{}\n\n",
            method.to_ascii_lowercase(),
            date.to_ascii_lowercase()
        );
        let sign = || {
            Signer::new(MessageDigest::sha256(), &self.0)?
                .sign_oneshot_to_vec(string_to_sign.as_bytes())
        };
        let signature = sign().map_err(|error| error.to_string())?;
        Ok(STANDARD.encode(signature))
    }
}

/// Builds the `authorization` header value from a key signature (`master`) or a token (`aad`).
pub(super) fn authorization_header(token_type: &str, signature: &str) -> String {
    let text = format!("type={token_type}&ver=1.0&sig={signature}");
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key and the first signature are from Microsoft's documentation. The other signatures
    /// were generated with Microsoft's Python SDK.
    #[test]
    fn signatures_match_microsoft_reference_values() {
        const KEY: &str = "dsZQi3KtZmCv1ljt3VNWNm7sQUF1y5rJfC6kv5JiwvW0EndXdDku/dkKBp8/ufDToSxLzR4y+O/0H/t4bQtVNw==";
        const DATE: &str = "Thu, 27 Apr 2017 00:51:12 GMT";
        let key = AccountKey::new(&KEY.into()).unwrap();
        let orders = "dbs/Shop/colls/Orders";
        for (method, kind, link, signature) in [
            (
                "GET",
                "dbs",
                "dbs/ToDoList",
                "c09PEVJrgp2uQRkr934kFbTqhByc7TVr3OHyqlu+c+c=",
            ),
            (
                "POST",
                "docs",
                orders,
                "TBfcT4yOMd09yk7XdJKQw4APAx1rrS7sl0KYkXpHdCo=",
            ),
            (
                "PATCH",
                "docs",
                "dbs/Shop/colls/Orders/docs/e-1",
                "8aAwhwyub3n5wVtGqEIp0DRPmboNf34IrhZCEBJlnxg=",
            ),
            (
                "GET",
                "docs",
                orders,
                "T7rpjRS4C1c2IN+wahDIqvp2zp9ALl2qoQ4v/lQx8Jk=",
            ),
            (
                "GET",
                "pkranges",
                orders,
                "sthOF5b7L2vnDie6OhXwbpr9XGZz2spe519KlqK7w38=",
            ),
            (
                "GET",
                "colls",
                orders,
                "R57rZiryFhdmgkSJNiGRYCLxZBTYGHlNeFjVAGnIhws=",
            ),
            (
                "GET",
                "",
                "",
                "rp533/e+AfAi87cI2Vg1QmCqQY1Ki3ryYkABWMvF9xw=",
            ),
        ] {
            assert_eq!(
                key.sign(method, kind, link, DATE).unwrap(),
                signature,
                "{method} {link}"
            );
        }
        assert_eq!(
            authorization_header("master", "c09PEVJrgp2uQRkr934kFbTqhByc7TVr3OHyqlu+c+c="),
            "type%3Dmaster%26ver%3D1.0%26sig%3Dc09PEVJrgp2uQRkr934kFbTqhByc7TVr3OHyqlu%2Bc%2Bc%3D"
        );
        assert!(AccountKey::new(&"not a key".into()).is_err());
    }
}
