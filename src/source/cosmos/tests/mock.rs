//! A container in memory that honours partition keys and `If-Match`, but interprets no query.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::clock;
use crate::source::poll::snapshots::record;

pub(super) type Documents = Arc<Mutex<Vec<Value>>>;

/// Serves the documents, whose partition key is `Key`, and returns the endpoint.
pub(super) async fn start(documents: Documents) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let router = Router::new().fallback(respond).with_state(documents);
    tokio::spawn(axum::serve(listener, router).into_future());
    endpoint
}

/// Sets a property, and gives the document a new ETag and modification time.
pub(super) fn update(document: &mut Value, property: &str, value: Value) {
    document[property] = value;
    document["_etag"] = json!(uuid::Uuid::new_v4().to_string());
    document["_ts"] = json!(clock::unix_time().as_secs());
}

async fn respond(
    State(documents): State<Documents>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, String) {
    let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap());
    let success = |body: Value| (StatusCode::OK, body.to_string());
    let body: Value = serde_json::from_str(&body).unwrap_or_default();
    let mut documents = documents.lock();

    let id = match (
        uri.path().rsplit('/').next().unwrap(),
        body["query"].as_str(),
    ) {
        ("orders", _) => return success(json!({"partitionKey": {"paths": ["/Key"]}})),
        ("pkranges", _) => return success(json!({"PartitionKeyRanges": [{"id": "0"}]})),
        ("docs", Some(query)) => {
            record(query).unwrap();
            return success(json!({"Documents": *documents}));
        }
        // The only document that outboxd creates is the lease, which the tests supply.
        ("docs", None) => return (StatusCode::CONFLICT, String::new()),
        (id, _) => id,
    };

    let key: Value = header("x-ms-documentdb-partitionkey")
        .unwrap()
        .parse()
        .unwrap();
    let is_requested = |document: &&mut Value| document["id"] == id && document["Key"] == key[0];
    let Some(document) = documents.iter_mut().find(is_requested) else {
        return (StatusCode::NOT_FOUND, String::new());
    };
    if header("if-match").is_some_and(|etag| etag != "*" && document["_etag"] != etag) {
        return (StatusCode::PRECONDITION_FAILED, String::new());
    }

    if method == Method::PATCH {
        for operation in body["operations"].as_array().unwrap() {
            let property = operation["path"].as_str().unwrap().trim_start_matches('/');
            update(document, property, operation["value"].clone());
        }
    }
    success(document.clone())
}
