//! Container operations: queries, point reads, patches, and document creation and deletion.

use std::collections::HashSet;

use futures_util::FutureExt;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::CosmosError;
use super::account::Account;
use super::key::PartitionKey;
use super::page::Page;
use super::request::CosmosRequest;
use super::response::{CosmosResponse, ResponseClass};

/// Without a limit, the server can issue a continuation token that it then refuses as too large for
/// a request header. What it omits to meet the limit only saves work on later pages.
const TOKEN_LIMIT_HEADER: &str = "x-ms-documentdb-responsecontinuationtokenlimitinkb";
const MAX_TOKEN_KB: &str = "4";

/// A Cosmos DB container.
#[derive(Clone)]
pub struct Container {
    account: Account,
    link: String,
}

/// A partition key range, which covers a contiguous range of partition key hashes in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range {
    /// The range ID.
    pub id: String,
}

#[derive(Deserialize)]
struct RangeList {
    #[serde(rename = "PartitionKeyRanges")]
    ranges: Vec<RangeEntry>,
}

#[derive(Deserialize)]
struct RangeEntry {
    id: RangeId,
    parents: Option<Vec<RangeId>>,
}

/// The ID of a range. The service sends text, and some emulators send a number.
#[derive(Deserialize, PartialEq, Eq, Hash)]
#[serde(from = "Value")]
struct RangeId(String);

impl From<Value> for RangeId {
    fn from(id: Value) -> Self {
        Self(id.as_str().map_or_else(|| id.to_string(), str::to_owned))
    }
}

/// A document returned by a point read.
#[derive(Debug)]
pub struct FetchedDocument {
    /// The document's properties.
    pub document: Map<String, Value>,
    /// The server time of the response, in seconds since the Unix epoch.
    pub asked: i64,
}

/// Sets a property of a document, creating it if necessary. The name of a nested one has the form
/// `a->b`.
#[derive(Debug, Clone)]
pub struct PatchOperation<'c>(pub &'c str, pub Value);

/// The outcome of a patch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PatchOutcome {
    /// The patch was applied. Contains the new ETag.
    Done(String),
    /// The document has changed since it was read.
    Changed,
    /// The document no longer exists.
    Gone,
    /// The patched document would exceed the size limit.
    TooLarge,
}

impl Container {
    /// Creates a handle to a container without sending a request.
    pub fn new(account: Account, database: &str, container: &str) -> Self {
        Self {
            account,
            link: format!("dbs/{database}/colls/{container}"),
        }
    }

    /// Returns a handle whose requests are [never delayed](Account::exempt_from_limits).
    pub(super) fn exempt_from_limits(&self) -> Self {
        Self {
            account: self.account.exempt_from_limits(),
            link: self.link.clone(),
        }
    }

    /// Returns the account that the container belongs to.
    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Returns the container's settings, such as `partitionKey` and `defaultTtl`.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn settings(&self) -> Result<Value, CosmosError> {
        const OPERATION: &str = "reading the container's settings";
        let response = self
            .send_required(OPERATION, &CosmosRequest::new("GET", "colls", &self.link))
            .await?;
        response.json(OPERATION)
    }

    /// Returns the current partition key ranges.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn ranges(&self) -> Result<Vec<Range>, CosmosError> {
        const OPERATION: &str = "listing the container's partition key ranges";
        let malformed = |reason| CosmosError::Malformed {
            doing: OPERATION,
            why: reason,
        };
        let (mut entries, mut continuation) = (Vec::new(), None);
        loop {
            let mut request = CosmosRequest::new_feed("GET", "pkranges", &self.link);
            if let Some(continuation) = continuation {
                request = request.with_header("x-ms-continuation", continuation);
            }
            let response = self.send_required(OPERATION, &request).await?;
            let page = serde_json::from_str::<RangeList>(&response.body);
            entries.extend(page.map_err(|error| malformed(error.to_string()))?.ranges);
            continuation = response.continuation;
            if continuation.is_none() {
                break;
            }
        }
        // A range that has just split or merged can be listed alongside its successors.
        let parent_ids: HashSet<&RangeId> = entries
            .iter()
            .flat_map(|range| range.parents.iter().flatten())
            .collect();
        let ranges = entries
            .iter()
            .filter(|range| !parent_ids.contains(&range.id));
        let ranges: Vec<Range> = ranges
            .map(|range| Range {
                id: range.id.0.clone(),
            })
            .collect();
        match ranges.is_empty() {
            true => Err(malformed("the list of ranges is empty".to_owned())),
            false => Ok(ranges),
        }
    }

    /// Returns one page of query results from a range. Pass the previous page's continuation token
    /// to fetch the next page.
    ///
    /// # Errors
    /// Returns [`CosmosError::Moved`] if the range no longer exists. Also fails if the server
    /// rejects the request or is unavailable.
    pub async fn query(
        &self,
        range: &Range,
        query: &Query,
        max_items: usize,
        continuation: Option<&str>,
    ) -> Result<Page, CosmosError> {
        const OPERATION: &str = "reading documents";
        let mut request = query.to_request(&self.link, range, max_items);
        if let Some(continuation) = continuation {
            request = request.with_header("x-ms-continuation", continuation);
        }
        Ok(Page::from_response(
            self.send_required(OPERATION, &request).await?,
        ))
    }

    /// Runs a `SELECT VALUE COUNT(1)` query against one range and returns the count.
    ///
    /// # Errors
    /// See [`Container::query`].
    pub async fn count(&self, range: &Range, query: &Query) -> Result<u64, CosmosError> {
        let (mut count, mut continuation) = (0, None);
        loop {
            // Each page contains a partial count.
            let page = self.query(range, query, 1, continuation.as_deref()).await?;
            count += page.map(|value| value.as_u64())?.iter().sum::<u64>();
            continuation = page.next;
            if continuation.is_none() {
                return Ok(count);
            }
        }
    }

    /// Reads the current version of a document, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn read(
        &self,
        id: &str,
        key: &PartitionKey,
    ) -> Result<Option<FetchedDocument>, CosmosError> {
        const OPERATION: &str = "reading a document";
        let request =
            CosmosRequest::new("GET", "docs", &self.document_link(id)).with_partition_key(key);
        let (class, response) = self.account.send(OPERATION, &request).boxed().await?;
        match (class, response.json(OPERATION)) {
            (ResponseClass::NotFound, _) => Ok(None),
            (_, Ok(Value::Object(document))) => Ok(Some(FetchedDocument {
                document,
                asked: response.date,
            })),
            (_, Ok(_)) => Err(CosmosError::Malformed {
                doing: OPERATION,
                why: "the response is not a JSON object".to_owned(),
            }),
            (_, Err(error)) => Err(error),
        }
    }

    /// Patches a document atomically if its ETag still matches.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable. In the latter case the patch may
    /// still have been applied.
    pub async fn patch(
        &self,
        id: &str,
        key: &PartitionKey,
        etag: &str,
        updates: &[PatchOperation<'_>],
    ) -> Result<PatchOutcome, CosmosError> {
        const OPERATION: &str = "marking an event";
        let operations: Vec<Value> = updates.iter().map(PatchOperation::to_json).collect();
        let request = CosmosRequest::new("PATCH", "docs", &self.document_link(id))
            .with_partition_key(key)
            .with_header("content-type", "application/json-patch+json")
            .with_header("if-match", etag)
            .with_header("prefer", "return=minimal")
            .with_body(&json!({ "operations": operations }));
        let (class, response) = self.account.send(OPERATION, &request).boxed().await?;
        Ok(match class {
            ResponseClass::NotFound => PatchOutcome::Gone,
            ResponseClass::Conflict => PatchOutcome::Changed,
            ResponseClass::TooLarge => PatchOutcome::TooLarge,
            // If the response has no ETag, the next patch detects the mismatch.
            _ => PatchOutcome::Done(response.etag.unwrap_or_default()),
        })
    }

    /// Creates a document and returns its ETag, or `None` if its ID is already in use.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn create(
        &self,
        key: &PartitionKey,
        document: &Value,
    ) -> Result<Option<String>, CosmosError> {
        let request = CosmosRequest::new_feed("POST", "docs", &self.link)
            .with_partition_key(key)
            .with_header("content-type", "application/json")
            .with_body(document);
        const OPERATION: &str = "creating a document";
        match self.account.send(OPERATION, &request).boxed().await? {
            (ResponseClass::Success, response) => Ok(Some(response.etag.unwrap_or_default())),
            (ResponseClass::Conflict, _) => Ok(None),
            (_, response) => Err(response.to_error(OPERATION)),
        }
    }

    /// Deletes a document if its ETag still matches. Returns `false` if it has changed.
    pub(super) async fn delete(
        &self,
        id: &str,
        key: &PartitionKey,
        etag: &str,
    ) -> Result<bool, CosmosError> {
        const OPERATION: &str = "deleting a document";
        let request = CosmosRequest::new("DELETE", "docs", &self.document_link(id))
            .with_partition_key(key)
            .with_header("if-match", etag);
        match self.account.send(OPERATION, &request).boxed().await? {
            (ResponseClass::Success | ResponseClass::NotFound, _) => Ok(true),
            (ResponseClass::Conflict, _) => Ok(false),
            (_, response) => Err(response.to_error(OPERATION)),
        }
    }

    fn document_link(&self, id: &str) -> String {
        format!("{}/docs/{id}", self.link)
    }

    /// Sends a request for a resource that must exist.
    async fn send_required(
        &self,
        operation: &'static str,
        request: &CosmosRequest,
    ) -> Result<CosmosResponse, CosmosError> {
        match self.account.send(operation, request).boxed().await? {
            (ResponseClass::Success, response) => Ok(response),
            (ResponseClass::NotFound, _) => Err(CosmosError::NoContainer {
                said: self.link.clone(),
            }),
            (_, response) => Err(response.to_error(operation)),
        }
    }
}

impl PatchOperation<'_> {
    fn to_json(&self) -> Value {
        let Self(name, value) = self;
        // Escape the name as a JSON Pointer (RFC 6901).
        let path = format!("/{}", name.replace('~', "~0").replace('/', "~1"));
        let path = path.replace(crate::model::PropertyPath::SEPARATOR, "/");
        json!({ "op": "set", "path": path, "value": value })
    }
}

/// A query with its parameters.
#[derive(Debug, Clone)]
pub struct Query(pub(super) Value);

impl Query {
    /// Creates a query from SQL text and named parameters.
    pub fn new<'n>(sql: &str, parameters: impl IntoIterator<Item = (&'n str, Value)>) -> Self {
        let parameter = |(name, value)| json!({ "name": name, "value": value });
        let parameters: Vec<Value> = parameters.into_iter().map(parameter).collect();
        Self(json!({ "query": sql, "parameters": parameters }))
    }

    /// Returns the request for the first page of a range of the container at `link`.
    fn to_request(&self, link: &str, range: &Range, max_items: usize) -> CosmosRequest {
        let mut request = CosmosRequest::new_feed("POST", "docs", link)
            .with_header("x-ms-documentdb-query-enablecrosspartition", "True")
            .with_header("x-ms-documentdb-partitionkeyrangeid", &range.id)
            .with_header("x-ms-max-item-count", max_items.to_string())
            .with_header(TOKEN_LIMIT_HEADER, MAX_TOKEN_KB)
            .with_query(&self.0);
        request.range = Some(range.id.clone());
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_ids_can_be_text_or_numbers() {
        let list = r#"{"PartitionKeyRanges": [{"id": 0}, {"id": "1", "parents": [0]}]}"#;
        let ranges = serde_json::from_str::<RangeList>(list).unwrap().ranges;
        assert_eq!([&ranges[0].id.0, &ranges[1].id.0], ["0", "1"]);
        assert!(ranges[1].parents.as_ref().unwrap().contains(&ranges[0].id));
    }

    #[test]
    fn query_limits_the_size_of_its_continuation_token() {
        let range = Range { id: "0".to_owned() };
        let request = Query::new("SELECT * FROM c", []).to_request("dbs/d/colls/c", &range, 1);
        let limit = (TOKEN_LIMIT_HEADER, "4".to_owned());
        assert!(request.headers.contains(&limit));
    }
}
