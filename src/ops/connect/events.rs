//! The event search endpoint, an outboxd extension to the Connect API.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use axum::extract::{ConnectInfo, Path, Query, State as Shared};
use axum::http::{HeaderMap, StatusCode};
use serde::Serialize;
use serde_json::json;

use super::{ApiError, ApiResult, find_connector, not_found};
use crate::ops::http::{AppState, json};
use crate::panics::describe_task_error;

/// The search criterion of an event lookup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventQuery {
    Id(String),
    /// Events with this record key.
    Aggregate(String),
    Latest,
}

/// An event and the location of one of its records. The key and payload are never included.
#[derive(Debug, Clone, Serialize)]
pub struct FoundEvent {
    pub id: String,
    /// The row's creation time, as stored in the table.
    pub written: Option<String>,
    /// `delivered`, `dead-letter`, `pending`, `scheduled`, `dead`, `discarded`, `unknown` or `missing`.
    pub state: &'static str,
    pub topic: Option<String>,
    pub partition: Option<i32>,
    pub offset: Option<i64>,
    /// The time at which the record was sent, in Unix seconds.
    pub delivered: Option<f64>,
}

/// A callback that searches for events, blocking while it reads the topics. The second argument
/// lists the topics to which the connector has sent events.
pub type EventFinder =
    dyn Fn(&EventQuery, &[String]) -> Result<Vec<FoundEvent>, String> + Send + Sync;

/// Searches by `?id=ID` or `?aggregate=KEY`, or returns the latest events if neither is given.
pub(super) async fn events(
    Shared(state): Shared<AppState>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    Path(name): Path<String>,
    Query(mut params): Query<BTreeMap<String, String>>,
    headers: HeaderMap,
) -> ApiResult {
    state.access.check_search(peer.ip(), &headers)?;
    let connector = find_connector(&state, &name)?;
    let Some(finder) = connector.event_finder() else {
        let message = "the events of this connector cannot be searched, because its configuration is not loaded";
        return Err(not_found(message.to_owned()));
    };
    let Ok(_search_guard) = connector.search_lock().try_lock() else {
        let message = "another search is still running; try again shortly";
        return Err(ApiError(StatusCode::TOO_MANY_REQUESTS, message.to_owned()));
    };
    let query = match (params.remove("id"), params.remove("aggregate")) {
        (Some(id), _) => EventQuery::Id(id),
        (None, Some(key)) => EventQuery::Aggregate(key),
        (None, None) => EventQuery::Latest,
    };
    let topics = connector.delivered_topics();
    // Search on a separate thread so that the relay is not blocked.
    let result = tokio::task::spawn_blocking(move || finder(&query, &topics)).await;
    let internal_error = |reason| ApiError(StatusCode::INTERNAL_SERVER_ERROR, reason);
    let result = result.map_err(|error| internal_error(describe_task_error(error)))?;
    Ok(json(
        StatusCode::OK,
        &json!({"events": result.map_err(internal_error)?}),
    ))
}
