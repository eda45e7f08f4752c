//! What 395c426 added to `outboxd::router`. Never edit this file.

use std::sync::Arc;

use outboxd::model::{Column, MatchError, TopicName};
use outboxd::router;
use outboxd::router::{
    AutoDetect, Chain, ChainError, CommonColumns, PlacedColumn, Plan, PreRouteOutcome, RouteError,
    Router, TopicMap, TransformHeader, TransformRecord,
};

same_type!(AutoDetect, router::Unnamed);

function!(Chain::with_topic_map(this: &Chain, map: TopicMap) -> Chain);
function!(Chain::is_router_only(this: &Chain) -> bool);
function!(['c] Chain::apply_before_router(this: &'c Chain, record: &mut TransformRecord<'c>) -> Result<PreRouteOutcome, ChainError>);
function!(Chain::router_accepts(this: &Chain, record: &TransformRecord<'_>) -> Result<bool, MatchError>);
function!(['c] Chain::apply_after_router(this: &'c Chain, record: &mut TransformRecord<'c>) -> Result<bool, ChainError>);

function!(CommonColumns::detect(columns: &[Column]) -> CommonColumns);

same_type!(PlacedColumn, router::Placed);

function!(Plan::uses_column(this: &Plan, column: usize) -> bool);

same_type!(PreRouteOutcome, router::Reached);

function!(Router::resolve_topic(this: &mut Router, text: &str) -> Result<Arc<TopicName>, RouteError>);

same_type!(TransformHeader<'static>, router::Seen<'static>);

same_type!(TransformRecord<'static>, router::Passing<'static>);
