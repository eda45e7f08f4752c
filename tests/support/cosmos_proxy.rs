//! Passes the requests for the Cosmos DB mock through a [`StatementFilter`].

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, Method, Response, Uri};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::http;
use super::statement_filter::{REFUSAL, StatementFilter};

/// Starts a proxy for an endpoint, and returns its own.
pub async fn start(endpoint: &str, filter: StatementFilter) -> String {
    let target = endpoint.trim_start_matches("http://").trim_end_matches('/');
    let router = Router::new()
        .fallback(respond)
        .with_state((target.to_owned(), filter));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router).into_future());
    endpoint
}

/// Returns a request as a statement: a query with a semicolon, or else the method and the resource.
fn describe(method: &Method, path: &str, body: &str) -> String {
    let body: Value = serde_json::from_str(body).unwrap_or_default();
    if let Some(query) = body["query"].as_str() {
        return format!("{query};");
    }

    let resource = match Vec::from_iter(path.split('/').skip(5))[..] {
        [] => "container",
        ["docs", id] if id.starts_with("outboxd-check") => "probe",
        ["docs", id] if !id.contains("outboxd") => "event",
        ["docs", ..] => "lease",
        [other, ..] => other,
    };
    format!("{method} {resource}")
}

async fn respond(
    State((target, filter)): State<(String, StatementFilter)>,
    method: Method,
    uri: Uri,
    mut headers: HeaderMap,
    body: String,
) -> Response<String> {
    if filter.refuses(&describe(&method, uri.path(), &body)) {
        let error = json!({"message": REFUSAL}).to_string();
        return Response::builder().status(501).body(error).unwrap();
    }

    headers.remove("content-length");
    let mut lines = String::new();
    for (name, value) in &headers {
        lines.extend([name.as_str(), ": ", value.to_str().unwrap(), "\r\n"]);
    }
    let (status, head, body) =
        http::exchange(&lines, &target, method.as_str(), uri.path(), &body).await;

    let mut response = Response::builder().status(status);
    for (name, value) in head.lines().filter_map(|line| line.split_once(": ")) {
        response = response.header(name, value);
    }
    response.body(body).unwrap()
}
