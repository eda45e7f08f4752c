//! `outboxd::router` as released in 7c445c1. Never edit this file.

use std::fmt::{Debug, Display};
use std::sync::Arc;

use outboxd::model::{
    Column, ErrorClass, InvalidName, JavaPattern, MatchError, NameFilter, PatternError, Relation,
    ReplacementError, Row, TableName, TopicName, Value,
};
use outboxd::router;
use outboxd::router::{
    Action, Chain, ChainError, CommonColumns, Condition, HeaderSource, MissingColumn, OnUpdate,
    Options, Passing, Place, Placed, Placement, PlacementError, Plan, PlanError, Predicate,
    Reached, RouteError, Routed, Router, Seen, Step, TopicMap, TopicMapError, TopicRoute,
    TopicRouteError, Unnamed,
};

enumeration!(Action {
    InsertHeader { name: Arc<str>, literal: Arc<str> },
    DropHeaders(Arc<[String]>),
    Reroute(Box<TopicRoute>),
    Map(Arc<TopicMap>),
    DecodeMessage,
    Drop,
    DropNull,
    Unwrap,
    Unknown(Arc<str>),
});
implements!(Action: Clone + Debug + Send + Sync);

implements!(Chain: Clone + Debug + Default + Send + Sync);
function!(Chain::ending_in(this: &Chain, map: TopicMap) -> Chain);
function!(Chain::new(before: Vec<Step>, router: Option<Condition>, after: Vec<Step>) -> Chain);
function!(Chain::only_routes(this: &Chain) -> bool);
function!(Chain::message_topic(topic_prefix: &str) -> String);
function!(['c] Chain::reach_router(this: &'c Chain, passing: &mut Passing<'c>) -> Result<Reached, ChainError>);
function!(Chain::router_takes(this: &Chain, passing: &Passing<'_>) -> Result<bool, MatchError>);
function!(['c] Chain::leave_router(this: &'c Chain, passing: &mut Passing<'c>) -> Result<bool, ChainError>);
iterator_fn!(Chain::literals(this: &Chain) -> impl Iterator<Item = &Arc<str>>);

enumeration!(ChainError { Match(MatchError), Unknown(Arc<str>) });
implements!(ChainError: Clone + Eq + std::error::Error + From<MatchError> + Send + Sync);

structure!(CommonColumns {
    id: Option<String>,
    key: Option<String>,
    payload: Option<String>,
    aggregate: Option<String>,
    event_type: Option<String>,
});
implements!(CommonColumns: Clone + Debug + Default + Eq + Send + Sync);
function!(CommonColumns::of(columns: &[Column]) -> CommonColumns);

structure!(Condition {
    predicate: Predicate,
    negated: bool
});
implements!(Condition: Clone + Debug + Send + Sync);

enumeration!(HeaderSource<'static> { Given(usize), Literal(&'static str) });
implements!(HeaderSource<'static>: Copy + Debug + Eq + Send + Sync);

constant!(router::ID_HEADER: &str);

enumeration!(MissingColumn { Error, Ignore });
implements!(MissingColumn: Copy + Debug + Eq + Send + Sync);

enumeration!(OnUpdate { Warn, Error, Fatal });
implements!(OnUpdate: Copy + Debug + Eq + Send + Sync);

structure!(Options {
    id_column: String,
    key_column: String,
    payload_column: String,
    route_column: String,
    route: TopicRoute,
    placements: Vec<Placement>,
    timestamp_column: Option<String>,
    version_column: Option<String>,
    tombstone_on_empty: bool,
    columns: NameFilter,
    missing_column: MissingColumn,
    on_update: OnUpdate,
    unnamed: Unnamed,
});
implements!(Options: Clone + Debug + Default + Send + Sync);
function!(Options::has_envelope(this: &Options) -> bool);

structure!(Passing<'static> {
    topic: String,
    headers: Vec<Seen<'static>>,
    is_tombstone: bool,
    is_event: bool,
});
implements!(Passing<'static>: Clone + Debug + Eq + Send + Sync);
function!(Passing::bare(topic: String) -> Passing<'_>);

enumeration!(Place {
    Header,
    Envelope,
    Partition
});
implements!(Place: Copy + Debug + Eq + Send + Sync);

structure!(Placed {
    name: String,
    column: usize
});
implements!(Placed: Clone + Debug + Eq + Send + Sync);

structure!(Placement {
    column: String,
    place: Place,
    name: String
});
implements!(Placement: Clone + Debug + Eq + Send + Sync);

enumeration!(PlacementError {
    Malformed { item: String },
    UnknownPlace { item: String, word: String },
    FieldTaken { item: String, name: String },
});
implements!(PlacementError: Clone + Eq + std::error::Error + Send + Sync);

implements!(Plan: Clone + Debug + Eq + Send + Sync);
function!(Plan::new(options: &Options, relation: &Relation) -> Result<Plan, PlanError>);
function!(Plan::reads(this: &Plan, column: usize) -> bool);
function!(Plan::table(this: &Plan) -> &TableName);
function!(Plan::route_column(this: &Plan) -> usize);
function!(Plan::key_column(this: &Plan) -> usize);
function!(Plan::payload_column(this: &Plan) -> usize);
function!(Plan::id_column(this: &Plan) -> usize);
function!(Plan::headers(this: &Plan) -> &[Placed]);
function!(Plan::envelope(this: &Plan) -> &[Placed]);
function!(Plan::partition_column(this: &Plan) -> Option<usize>);
function!(Plan::timestamp_column(this: &Plan) -> Option<usize>);
function!(Plan::version_column(this: &Plan) -> Option<usize>);

enumeration!(PlanError {
    MissingColumn { table: TableName, column: String, option: &'static str, columns: String },
    Columns(MatchError),
    Transforms(ChainError),
    RouteNotString { table: TableName, column: String, type_oid: u32 },
});
implements!(PlanError: Clone + Eq + std::error::Error + Send + Sync);
function!(PlanError::class(this: &PlanError) -> ErrorClass);

enumeration!(Predicate {
    TopicNameMatches(Box<JavaPattern>),
    HasHeaderKey(String),
    RecordIsTombstone,
});
implements!(Predicate: Clone + Debug + Send + Sync);

enumeration!(Reached {
    Router,
    PassedOver,
    Dropped
});
implements!(Reached: Copy + Debug + Eq + Send + Sync);

enumeration!(RouteError {
    NullRoute { table: TableName, column: String },
    NotUtf8 { table: TableName, column: String },
    InvalidTopic { shown: String, rule: String },
    Regex(MatchError),
    Transforms(ChainError),
    RowShape { table: TableName, expected: usize, found: usize },
});
implements!(RouteError: Clone + Eq + std::error::Error + Send + Sync);
function!(RouteError::class(this: &RouteError) -> ErrorClass);

fields!(Routed<'static, 'static> {
    topic: Arc<TopicName>,
    key: Value<'static>,
    value: Value<'static>,
    route: Value<'static>,
});
implements!(Routed<'static, 'static>: Debug + Send + Sync);
iterator_fn!(['p, 'r] Routed::headers(this: &Routed<'p, 'r>) -> impl Iterator<Item = (&'p str, Value<'r>)>);

implements!(Router: Debug + Send + Sync);
function!(Router::new(options: Options) -> Router);
function!(Router::options(this: &Router) -> &Options);
function!(Router::plan(this: &Router, relation: &Relation) -> Result<Plan, PlanError>);
function!(['p, 'r] Router::route(this: &mut Router, plan: &'p Plan, row: &'p Row<'r>) -> Result<Routed<'p, 'r>, RouteError>);
function!(Router::topic_of(this: &mut Router, text: &str) -> Result<Arc<TopicName>, RouteError>);

structure!(Seen<'static> { name: &'static str, source: HeaderSource<'static> });
implements!(Seen<'static>: Copy + Debug + Eq + Send + Sync);

structure!(Step { action: Action, condition: Option<Condition> });
implements!(Step: Clone + Debug + Send + Sync);

implements!(TopicMap: Clone + Debug + Eq + Send + Sync);
function!(TopicMap::to_one(topic: TopicName) -> TopicMap);
function!(TopicMap::parse(text: &str) -> Result<TopicMap, TopicMapError>);

enumeration!(TopicMapError { NoPair(String), Twice(String), Name(InvalidName) });
implements!(TopicMapError: Eq + std::error::Error + From<InvalidName> + Send + Sync);

implements!(TopicRoute: Clone + Debug + Default + Display + Send + Sync);
function!(TopicRoute::new(regex: &str, replacement: &str) -> Result<TopicRoute, TopicRouteError>);
function!(TopicRoute::route(this: &TopicRoute, raw: &str) -> Result<TopicName, RouteError>);

enumeration!(TopicRouteError { Regex(PatternError), Replacement(ReplacementError) });
implements!(TopicRouteError: Clone + Eq + std::error::Error + Send + Sync);

structure!(Unnamed {
    id: bool,
    key: bool,
    payload: bool,
    route: bool,
    event_type: bool
});
implements!(Unnamed: Copy + Debug + Default + Eq + Send + Sync);
constant!(Unnamed::ALL: Unnamed);

function!(router::parse_placements(text: &str) -> Result<Vec<Placement>, PlacementError>);
function!(router::valid_topic(name: String) -> Result<TopicName, RouteError>);
