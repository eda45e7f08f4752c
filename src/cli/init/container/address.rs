//! Parses a `--database` that names a Cosmos DB account.

use percent_encoding::percent_decode_str;
use secrecy::SecretString;

use crate::model::{parse_endpoint, split_scheme};

const EXAMPLE: &str = "https://ACCOUNT.documents.azure.com/DATABASE/CONTAINER";

/// The location of a container, and how to authenticate.
#[derive(Debug)]
pub(super) struct ContainerAddress {
    pub(super) endpoint: String,
    pub(super) database: String,
    pub(super) container: String,
    pub(super) key: Option<SecretString>,
    /// Whether to authenticate with an Azure identity instead of a key.
    pub(super) uses_identity: bool,
}

/// Returns whether the text is an HTTP URL or a connection string of Cosmos DB.
pub(in crate::cli::init) fn is_cosmos_address(text: &str) -> bool {
    let text = text.trim().to_ascii_lowercase();
    text.starts_with("https://") || text.starts_with("http://") || text.contains("accountendpoint=")
}

impl ContainerAddress {
    /// Parses a URL or a connection string. `table` supplies the names that it lacks.
    ///
    /// # Errors
    /// Returns a message that never includes the text, which may contain a key.
    pub(super) fn parse(text: &str, table: Option<&str>) -> Result<Self, String> {
        let field = |name: &str| {
            let mut fields = text.split(';').filter_map(|field| field.split_once('='));
            let found = fields.find(|(key, _)| key.trim().eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.trim())
        };
        let text = field("AccountEndpoint").unwrap_or(text.trim());
        let url = parse_endpoint(text).ok().filter(|url| {
            !url.authority().contains([';', '@'])
                && !url.path().contains(';')
                && url.fragment().is_none()
        });
        let (Some(scheme), Some(url)) = (split_scheme(text).0, url) else {
            return Err(format!(
                "--database requires a URL such as {EXAMPLE}; the account key can be set in COSMOS_KEY"
            ));
        };
        let query = url.query().unwrap_or_default();
        if !["", "login=azure"].contains(&query) {
            return Err("--database has a parameter that init does not support for Cosmos DB; the only one is login=azure".to_owned());
        }
        let segments = url.path().split('/').filter(|name| !name.is_empty());
        let mut names = Vec::from_iter(field("Database").map(str::to_owned));
        names
            .extend(segments.map(|name| percent_decode_str(name).decode_utf8_lossy().into_owned()));
        if let [dbs, database, colls, container] = &names[..]
            && (dbs.as_str(), colls.as_str()) == ("dbs", "colls")
        {
            names = vec![database.clone(), container.clone()];
        }
        match (table, names.len()) {
            (Some(table), 0) => {
                let parts = table.split_once('/').or_else(|| table.split_once('.'));
                names.extend(
                    parts
                        .into_iter()
                        .flat_map(<[&str; 2]>::from)
                        .map(str::to_owned),
                );
            }
            (Some(table), 1) => names.push(table.to_owned()),
            (Some(_), _) => {
                return Err("--database already names a container; remove --table".to_owned());
            }
            (None, _) => {}
        }
        let Ok([database, container]) = <[String; 2]>::try_from(names) else {
            return Err(format!(
                "specify a database and a container, with a URL such as {EXAMPLE} or with --table DATABASE/CONTAINER"
            ));
        };
        Ok(Self {
            endpoint: format!("{}://{}/", scheme.to_ascii_lowercase(), url.authority()),
            database,
            container,
            key: field("AccountKey").map(SecretString::from),
            uses_identity: !query.is_empty(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_is_named_in_the_url_or_by_table() {
        let string = "AccountEndpoint=https://a.example:443/;AccountKey=S3cr3t==;";
        for (text, table) in [
            ("https://a.example:443/my%20shop/orders", None),
            ("https://a.example:443/dbs/my shop/colls/orders/", None),
            ("https://a.example:443/my shop?login=azure", Some("orders")),
            ("https://a.example:443", Some("my shop.orders")),
            (string, Some("my shop/orders")),
            (&format!("{string}Database=my shop"), Some("orders")),
        ] {
            let it = ContainerAddress::parse(text, table).unwrap();
            assert_eq!(
                [it.endpoint, it.database, it.container],
                ["https://a.example:443/", "my shop", "orders"]
            );
            assert_eq!(it.key.is_some(), text.contains("AccountKey"));
            assert_eq!(it.uses_identity, text.contains("login"));
        }
    }

    #[test]
    fn errors_do_not_contain_the_key() {
        for text in [
            "AccountEndpoint=https://a.example/;AccountKey=S3cr3t",
            "https://a.example/shop/orders;AccountKey=S3cr3t",
            "https://a.example/shop/orders?key=S3cr3t",
            "https://me:S3cr3t@a.example/shop/orders",
            "AccountEndpoint=S3cr3t",
        ] {
            let error = ContainerAddress::parse(text, None).unwrap_err();
            assert!(!error.contains("S3cr3t"), "{error}");
        }
    }
}
