//! Former method names in `router`.

use crate::model::{Column, MatchError, TopicName};
use crate::router::{
    Chain, ChainError, CommonColumns, Plan, PreRouteOutcome, RouteError, Router, TopicMap,
    TransformRecord,
};
use std::sync::Arc;

impl Chain {
    alias!(fn ending_in => with_topic_map(self: &Self, map: TopicMap) -> Chain);
    alias!(fn leave_router => apply_after_router['c](self: &'c Self, passing: &mut TransformRecord<'c>) -> Result<bool, ChainError>);
    alias!(fn only_routes => is_router_only(self: &Self) -> bool);
    alias!(fn reach_router => apply_before_router['c](self: &'c Self, passing: &mut TransformRecord<'c>) -> Result<PreRouteOutcome, ChainError>);
    alias!(fn router_takes => router_accepts(self: &Self, passing: &TransformRecord<'_>) -> Result<bool, MatchError>);
}

impl CommonColumns {
    alias!(fn of => detect(columns: &[Column]) -> CommonColumns);
}

impl Plan {
    alias!(fn reads => uses_column(self: &Self, column: usize) -> bool);
}

impl Router {
    alias!(fn topic_of => resolve_topic(self: &mut Self, text: &str) -> Result<Arc<TopicName>, RouteError>);
}
