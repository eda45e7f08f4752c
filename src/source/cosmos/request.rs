//! Builds Cosmos DB REST requests.

use serde_json::Value;

use super::budget::RequestKind;
use super::key::PartitionKey;

/// A request that can be retried unchanged.
#[derive(Debug, Clone)]
pub(super) struct CosmosRequest {
    pub(super) method: &'static str,
    /// The resource type, as used in the signature.
    pub(super) resource_type: &'static str,
    /// The resource link, as used in the signature.
    pub(super) link: String,
    pub(super) path: String,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: Option<String>,
    /// The target partition key range, if known.
    pub(super) range: Option<String>,
}

impl CosmosRequest {
    /// Creates a request for the account metadata.
    pub(super) fn account() -> Self {
        Self {
            method: "GET",
            resource_type: "",
            link: String::new(),
            path: "/".to_owned(),
            headers: Vec::new(),
            body: None,
            range: None,
        }
    }

    /// Creates a request for the account's offers, which hold the provisioned throughput.
    pub(super) fn offers() -> Self {
        Self {
            method: "POST",
            resource_type: "offers",
            path: "/offers".to_owned(),
            ..Self::account()
        }
    }

    /// Creates a request for the resource at `link`, such as `dbs/shop/colls/orders`.
    pub(super) fn new(method: &'static str, resource_type: &'static str, link: &str) -> Self {
        Self {
            method,
            resource_type,
            link: link.to_owned(),
            path: encode_path(link),
            ..Self::account()
        }
    }

    /// Creates a request for the children of a resource. The signature covers the parent's link.
    pub(super) fn new_feed(
        method: &'static str,
        resource_type: &'static str,
        parent: &str,
    ) -> Self {
        Self {
            path: format!("{}/{resource_type}", encode_path(parent)),
            ..Self::new(method, resource_type, parent)
        }
    }

    pub(super) fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Scopes the request to a partition key.
    pub(super) fn with_partition_key(self, key: &PartitionKey) -> Self {
        self.with_header("x-ms-documentdb-partitionkey", key.header())
    }

    pub(super) fn with_query(self, query: &Value) -> Self {
        self.with_header("content-type", "application/query+json")
            .with_header("x-ms-documentdb-isquery", "True")
            .with_body(query)
    }

    /// Returns the link of the container that the request addresses.
    pub(super) fn container_link(&self) -> &str {
        let end = self.link.match_indices('/').nth(3);
        end.map_or(&self.link, |(end, _)| self.link.split_at(end).0)
    }

    pub(super) fn kind(&self) -> RequestKind {
        match (self.method, self.resource_type) {
            _ if self.range.is_some() => RequestKind::Query,
            ("POST" | "PATCH" | "DELETE", "docs") => RequestKind::Write,
            _ => RequestKind::Read,
        }
    }

    pub(super) fn with_body(mut self, body: &Value) -> Self {
        self.body = Some(body.to_string());
        self
    }
}

fn encode_path(link: &str) -> String {
    let parts = link.split('/').map(|part| {
        let part: String = form_urlencoded::byte_serialize(part.as_bytes()).collect();
        // A plus sign encodes a space in a query string, but not in a path.
        format!("/{}", part.replace('+', "%20"))
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_percent_encoded_and_link_is_unchanged() {
        let request = CosmosRequest::new("GET", "docs", "dbs/shop/colls/orders/docs/ä 1+2");
        assert_eq!(request.path, "/dbs/shop/colls/orders/docs/%C3%A4%201%2B2");
        assert_eq!(request.link, "dbs/shop/colls/orders/docs/ä 1+2");
        assert_eq!(request.container_link(), "dbs/shop/colls/orders");
    }
}
