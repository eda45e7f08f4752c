//! `outboxd::model` as released in 7c445c1. Never edit this file.

use std::borrow::Cow;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use outboxd::model;
use outboxd::model::{
    Begin, BrokerStatistics, CaptureView, Case, ClientStatistics, Column, ColumnFacts, ColumnType,
    Confirmed, ErrorClass, Header, InvalidName, JavaPattern, JavaReplacement, Lsn, MatchError,
    NameFilter, Outbox, OutgoingRecord, ParseLsnError, PassedOver, PatternError, PatternList,
    PatternListError, PublicationName, Relation, RelationId, Renewal, ReplacementError, Row,
    Sequence, SlotName, SlotView, TableFacts, TableFilter, TableFilterError, TableKind, TableName,
    TableSelection, TableWay, Timestamp, TopicName, TypeOid, UnmatchedEntry, Value, WalStatus, Way,
    Xid,
};
use serde::Serialize;

structure!(Begin {
    final_lsn: Lsn,
    commit_time: Timestamp,
    xid: Xid
});
implements!(Begin: Copy + Debug + Eq + Hash + Send + Sync);

structure!(BrokerStatistics {
    name: String,
    state: String,
    state_seconds: i64,
    waiting_requests: i64,
    unanswered_requests: i64,
    failed_requests: [u64; 3],
    connections: [i64; 2],
    round_trip_micros: Option<[i64; 2]>,
    throttled_millis: Option<i64>,
});
implements!(BrokerStatistics: Clone + Debug + PartialEq + Serialize + Send + Sync);

structure!(CaptureView { latency: Option<u64>, age: u64, lag: u64, retention: Option<u64> });
implements!(CaptureView: Copy + Debug + Default + Eq + Serialize + Send + Sync);

enumeration!(Case {
    Sensitive,
    Insensitive
});
implements!(Case: Copy + Debug + Eq + Send + Sync);

structure!(ClientStatistics {
    at: i64,
    age_seconds: i64,
    queued_records: u64,
    queued_bytes: u64,
    sent_records: i64,
    batch_records: Option<f64>,
    batch_bytes: Option<f64>,
    cluster_id: Option<String>,
    brokers: Vec<BrokerStatistics>,
});
implements!(ClientStatistics: Clone + Debug + PartialEq + Serialize + Send + Sync);

structure!(Column {
    name: String,
    type_oid: TypeOid,
    type_modifier: i32,
    is_key: bool
});
implements!(Column: Clone + Debug + Eq + Send + Sync);

structure!(ColumnFacts {
    column_type: ColumnType,
    not_null: bool,
    in_primary_key: bool,
    constant_default: Option<String>,
});
implements!(ColumnFacts: Clone + Debug + Eq + Send + Sync);

enumeration!(ColumnType {
    BuiltIn { oid: TypeOid, modifier: i32 },
    Enum { labels: Vec<String> },
    Extension { name: String },
    Array(Box<ColumnType>),
    Unknown(TypeOid),
});
implements!(ColumnType: Clone + Debug + Eq + Send + Sync);
function!(ColumnType::of(oid: TypeOid, modifier: i32) -> ColumnType);

implements!(Confirmed<Lsn>: Copy + Debug + Default + Display + Ord + Send + Sync);
function!(Confirmed::at_most(this: Confirmed<Lsn>, limit: Lsn) -> Confirmed<Lsn>);
const_fn!(Confirmed::position(this: Confirmed<Lsn>) -> Lsn);
constant!(Confirmed::NONE: Confirmed<Lsn>);
const_fn!(Confirmed::lsn(this: Confirmed<Lsn>) -> Lsn);

same_type!(model::ConfirmedLsn, Confirmed<Lsn>);

enumeration!(ErrorClass {
    Retry,
    Rewind,
    Poison,
    Fatal
});
implements!(ErrorClass: Copy + Debug + Eq + Send + Sync);
const_fn!(ErrorClass::name(this: ErrorClass) -> &'static str);

structure!(Header<'static> { name: &'static str, value: Option<&'static [u8]> });
implements!(Header<'static>: Copy + Debug + Eq + Send + Sync);

implements!(InvalidName: Clone + Eq + std::error::Error + Send + Sync);

implements!(JavaPattern: Clone + Debug + Send + Sync);
function!(JavaPattern::new(pattern: &str, case: Case) -> Result<JavaPattern, PatternError>);
function!(JavaPattern::as_str(this: &JavaPattern) -> &str);
function!(JavaPattern::matches(this: &JavaPattern, text: &str) -> Result<bool, MatchError>);
function!(JavaPattern::replace_whole(this: &JavaPattern, text: &str, by: &JavaReplacement) -> Result<Option<String>, MatchError>);

implements!(JavaReplacement: Clone + Debug + Eq + Send + Sync);
function!(JavaReplacement::parse(text: &str, pattern: &JavaPattern) -> Result<JavaReplacement, ReplacementError>);

implements!(Lsn: Copy + Debug + Default + Display + FromStr<Err = ParseLsnError> + Hash + Ord + Send + Sync);
constant!(Lsn::ZERO: Lsn);
const_fn!(Lsn::new(offset: u64) -> Lsn);
const_fn!(Lsn::offset(this: Lsn) -> u64);
const_fn!(Lsn::bytes_since(this: Lsn, earlier: Lsn) -> u64);
const_fn!(Lsn::next(this: Lsn) -> Lsn);
const_fn!(Lsn::previous(this: Lsn) -> Lsn);
const_fn!(Lsn::is_zero(this: Lsn) -> bool);

constant!(model::MAX_IDENTIFIER_BYTES: usize);
constant!(model::MAX_TOPIC_BYTES: usize);

implements!(MatchError: Clone + Eq + std::error::Error + Send + Sync);

enumeration!(NameFilter { All, Include(PatternList), Exclude(PatternList) });
implements!(NameFilter: Clone + Debug + Default + Send + Sync);
function!(NameFilter::includes(this: &NameFilter, name: &str) -> Result<bool, MatchError>);

enumeration!(Outbox { Table(TableName), Messages { prefix: String } });
implements!(Outbox: Clone + Debug + Display + Eq + Send + Sync);

structure!(OutgoingRecord<'static> {
    topic: &'static str,
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: Option<&'static [u8]>,
    value: Option<&'static [u8]>,
    headers: &'static [Header<'static>],
});
implements!(OutgoingRecord<'static>: Copy + Debug + Send + Sync);
function!(OutgoingRecord::size(this: &OutgoingRecord<'_>) -> usize);

implements!(ParseLsnError: Clone + Eq + std::error::Error + Send + Sync);

enumeration!(PassedOver {
    AsSaid,
    Heartbeats,
    Signals,
    Dropped,
    Unpublished
});
implements!(PassedOver: Copy + Debug + Ord + Send + Sync);

implements!(PatternError: Clone + Eq + std::error::Error + Send + Sync);

implements!(PatternList: Clone + Debug + Default + Send + Sync);
function!(PatternList::new(text: &str) -> Result<PatternList, PatternListError>);
function!(PatternList::matches(this: &PatternList, name: &str) -> Result<bool, MatchError>);
function!(PatternList::unmatched(this: &PatternList, names: impl Iterator<Item = String>) -> Result<Vec<&str>, MatchError>);
iterator_fn!(PatternList::texts(this: &PatternList) -> impl Iterator<Item = &str>);

implements!(PatternListError: Clone + Eq + std::error::Error + Send + Sync);

implements!(PublicationName: Clone + Debug + Display + Hash + Ord + Send + Sync);
function!(PublicationName::new(name: impl Into<String>) -> Result<PublicationName, InvalidName>);
function!(PublicationName::as_str(this: &PublicationName) -> &str);

structure!(Relation { id: RelationId, table: TableName, columns: Vec<Column> });
implements!(Relation: Clone + Debug + Eq + Send + Sync);

structure!(RelationId { 0: u32 });
implements!(RelationId: Copy + Debug + Hash + Ord + Send + Sync);

implements!(Renewal<String>: Clone + Debug + Send + Sync);
function!(Renewal::new(read: impl Fn(&String) -> Result<String, String> + Send + Sync + 'static) -> Renewal<String>);
function!(Renewal::read(this: &Renewal<String>, before: &String) -> Result<String, String>);

enumeration!(ReplacementError {
    NothingEscaped,
    NoGroup,
    MalformedName,
    UnknownName(String),
    UnknownNumber { group: usize, groups: usize },
});
implements!(ReplacementError: Clone + Eq + std::error::Error + Send + Sync);

implements!(Row<'static>: Clone + Debug + Eq + FromIterator<Value<'static>> + Send + Sync);
function!(['a] Row::new(values: impl IntoIterator<Item = Value<'a>>) -> Row<'a>);
function!(['a] Row::get(this: &Row<'a>, index: usize) -> Option<Value<'a>>);
function!(['a] Row::len(this: &Row<'a>) -> usize);
function!(['a] Row::is_empty(this: &Row<'a>) -> bool);

structure!(Sequence { 0: u64 });
implements!(Sequence: Copy + Debug + Hash + Ord + Send + Sync);

implements!(SlotName: Clone + Debug + Display + Hash + Ord + Send + Sync);
function!(SlotName::new(name: impl Into<String>) -> Result<SlotName, InvalidName>);
function!(SlotName::as_str(this: &SlotName) -> &str);

structure!(SlotView {
    retained_wal: Option<u64>,
    confirmed_lag: Option<u64>,
    safe_wal_size: Option<i64>,
    wal_limit: Option<u64>,
    wal_status: Option<WalStatus>,
    active: bool,
    active_pid: Option<i64>,
    reader: Option<String>,
    standbys: Vec<String>,
    confirmed_flush: Option<Lsn>,
    restart: Option<Lsn>,
    catalog_xmin_age: Option<u64>,
    inactive_since: Option<String>,
    inactive: Option<Duration>,
    invalidation_reason: Option<String>,
});
implements!(SlotView: Clone + Debug + Default + Eq + Send + Sync);
function!(SlotView::is_lost(this: &SlotView) -> bool);

implements!(TableFacts: Clone + Debug + Default + FromIterator<(String, ColumnFacts)> + Send + Sync);
function!(TableFacts::column(this: &TableFacts, name: &str) -> Option<&ColumnFacts>);

implements!(TableFilter: Clone + Debug + Send + Sync);
function!(TableFilter::new(include: Option<&str>, exclude: Option<&str>) -> Result<TableFilter, TableFilterError>);
function!(TableFilter::within(this: TableFilter, schemas: NameFilter) -> TableFilter);
function!(TableFilter::includes(this: &TableFilter, table: &TableName) -> Result<bool, MatchError>);
function!(TableFilter::plain_names(this: &TableFilter) -> Vec<TableName>);
function!(TableFilter::unmatched(this: &TableFilter, tables: &[&TableName]) -> Result<Vec<UnmatchedEntry>, MatchError>);
function!(TableFilter::has_include_list(this: &TableFilter) -> bool);

enumeration!(TableFilterError {
    BothLists,
    List { list: &'static str, problem: PatternListError },
});
implements!(TableFilterError: Clone + Eq + std::error::Error + Send + Sync);

enumeration!(TableKind { Outbox, Foreign, PassedOver(PassedOver), SentAsItIs, Unreadable });
implements!(TableKind: Copy + Debug + Ord + Send + Sync);

structure!(TableName {
    schema: String,
    name: String
});
implements!(TableName: Clone + Debug + Display + Hash + Ord + Send + Sync);

implements!(TableSelection: Clone + Debug + Send + Sync);
function!(TableSelection::new(lists: TableFilter) -> TableSelection);
function!(TableSelection::without(this: TableSelection, left_out: PatternList) -> TableSelection);
function!(TableSelection::with_tables_of_debezium(this: TableSelection, heartbeat: &str, signals: &str) -> TableSelection);
function!(TableSelection::routed(this: TableSelection, columns: Vec<String>, way: TableWay) -> TableSelection);
function!(TableSelection::is_like_an_outbox(this: &TableSelection, has_column: impl Fn(&str) -> bool) -> bool);
function!(TableSelection::kind(this: &TableSelection, table: &TableName, has_column: impl Fn(&str) -> bool) -> Result<TableKind, MatchError>);
function!(TableSelection::kind_by_name(this: &TableSelection, table: &TableName) -> Result<TableKind, MatchError>);
function!(TableSelection::includes(this: &TableSelection, table: &TableName) -> Result<bool, MatchError>);
function!(TableSelection::plain_names(this: &TableSelection) -> Result<Vec<(TableName, TableKind)>, MatchError>);
function!(TableSelection::named_outboxes(this: &TableSelection) -> Result<Vec<TableName>, MatchError>);
function!(TableSelection::unmatched(this: &TableSelection, tables: &[&TableName]) -> Result<Vec<UnmatchedEntry>, MatchError>);
function!(TableSelection::has_include_list(this: &TableSelection) -> bool);

implements!(TableWay: Clone + Debug + Send + Sync);
function!(TableWay::new(way: impl Fn(&TableName) -> Result<Way, MatchError> + Send + Sync + 'static) -> TableWay);

structure!(Timestamp { 0: i64 });
implements!(Timestamp: Copy + Debug + From<SystemTime> + Hash + Ord + Send + Sync);
const_fn!(Timestamp::unix_micros(this: Timestamp) -> i64);
const_fn!(Timestamp::of_unix_micros(micros: i64) -> Timestamp);

implements!(TopicName: Clone + Debug + Display + Hash + Ord + Send + Sync);
function!(TopicName::new(name: impl Into<String>) -> Result<TopicName, InvalidName>);
function!(TopicName::as_str(this: &TopicName) -> &str);

structure!(TypeOid { 0: u32 });
implements!(TypeOid: Copy + Debug + Hash + Ord + Send + Sync);
constant!(TypeOid::BOOL: TypeOid);
constant!(TypeOid::BYTEA: TypeOid);
constant!(TypeOid::CHAR: TypeOid);
constant!(TypeOid::INT8: TypeOid);
constant!(TypeOid::INT2: TypeOid);
constant!(TypeOid::INT4: TypeOid);
constant!(TypeOid::TEXT: TypeOid);
constant!(TypeOid::OID: TypeOid);
constant!(TypeOid::JSON: TypeOid);
constant!(TypeOid::XML: TypeOid);
constant!(TypeOid::POINT: TypeOid);
constant!(TypeOid::CIDR: TypeOid);
constant!(TypeOid::FLOAT4: TypeOid);
constant!(TypeOid::FLOAT8: TypeOid);
constant!(TypeOid::MACADDR8: TypeOid);
constant!(TypeOid::MONEY: TypeOid);
constant!(TypeOid::MACADDR: TypeOid);
constant!(TypeOid::INET: TypeOid);
constant!(TypeOid::BPCHAR: TypeOid);
constant!(TypeOid::VARCHAR: TypeOid);
constant!(TypeOid::DATE: TypeOid);
constant!(TypeOid::TIME: TypeOid);
constant!(TypeOid::TIMESTAMP: TypeOid);
constant!(TypeOid::TIMESTAMPTZ: TypeOid);
constant!(TypeOid::DATETIMEOFFSET: TypeOid);
constant!(TypeOid::INTERVAL: TypeOid);
constant!(TypeOid::TIMETZ: TypeOid);
constant!(TypeOid::BIT: TypeOid);
constant!(TypeOid::VARBIT: TypeOid);
constant!(TypeOid::NUMERIC: TypeOid);
constant!(TypeOid::UUID: TypeOid);
constant!(TypeOid::TSVECTOR: TypeOid);
constant!(TypeOid::JSONB: TypeOid);
constant!(TypeOid::INT4RANGE: TypeOid);
constant!(TypeOid::NUMRANGE: TypeOid);
constant!(TypeOid::TSRANGE: TypeOid);
constant!(TypeOid::TSTZRANGE: TypeOid);
constant!(TypeOid::DATERANGE: TypeOid);
constant!(TypeOid::INT8RANGE: TypeOid);
const_fn!(TypeOid::element(this: TypeOid) -> Option<TypeOid>);
const_fn!(TypeOid::is_user_defined(this: TypeOid) -> bool);

structure!(UnmatchedEntry { list: &'static str, entry: String });
implements!(UnmatchedEntry: Clone + Debug + Eq + Send + Sync);

enumeration!(Value<'static> { Null, Text(&'static [u8]), Unchanged });
implements!(Value<'static>: Copy + Debug + Eq + Send + Sync);

enumeration!(WalStatus {
    Reserved,
    Extended,
    Unreserved,
    Lost
});
implements!(WalStatus: Copy + Debug + Eq + Send + Sync);
constant!(WalStatus::ALL: [WalStatus; 4]);
const_fn!(WalStatus::as_str(this: WalStatus) -> &'static str);
function!(WalStatus::of(word: &str) -> Option<WalStatus>);

enumeration!(Way {
    Routed,
    AsTheyAre,
    Dropped
});
implements!(Way: Copy + Debug + Eq + Send + Sync);

structure!(Xid { 0: u32 });
implements!(Xid: Copy + Debug + Eq + Hash + Send + Sync);
constant!(Xid::NONE: Xid);

function!(['c] model::find_common_name(columns: &'c [Column], names: &[&str]) -> Option<&'c Column>);
function!(model::shell_word(text: &str) -> Cow<'_, str>);
