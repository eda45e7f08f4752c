//! Types shared by all other modules, with no dependency on I/O, tokio or rdkafka.

mod address;
mod avro;
mod backoff;
mod baggage;
pub(crate) mod binary_uuid;
mod blocker;
pub(crate) mod bytea;
mod capture;
mod change_options;
mod class;
mod client_statistics;
mod column_type;
mod common_names;
mod computed;
mod debezium_version;
mod document;
mod error_chain;
pub(crate) mod finding;
mod gap;
mod identity;
mod inline_text;
mod java_pattern;
pub(crate) mod java_properties;
mod json_path;
mod key_columns;
pub(crate) mod key_id;
mod key_source;
mod large_objects;
mod lateness;
mod log_ends;
mod lsn;
mod name;
pub(crate) mod name_adjustment;
mod name_list;
mod outbox;
pub(crate) mod own_offset;
mod partitioner;
mod pattern_list;
mod pause;
mod problem;
mod properties;
mod quantity;
mod rate_limit;
mod record;
mod registration;
mod renewal;
mod replica_address;
mod row;
mod row_checksum;
mod schema_metadata;
mod sent_times;
mod shell_word;
mod size;
mod slot;
mod source_kind;
mod sql_fragment;
#[cfg(test)]
pub(crate) mod stored_formats;
mod table;
mod test_hooks;
mod time_zone;
mod trace_context;
mod transaction;
mod type_oid;
mod unsent;
mod utc;
mod uuid_text;
mod worker_record;
mod zone_offsets;

pub(crate) use address::{
    AdvertisedAddress, HostPort, is_local_host, parse_endpoint, split_scheme,
};
pub(crate) use avro::{
    AvroConverter, AvroConverters, ClientIdentity, Framing, RegisteredSchema, RegistryApi,
    RegistryOptions, SchemaDefinition, SchemaRejection, SchemaRequest, SchemaSelection, Subject,
    SubjectNaming, SubjectStrategy,
};
pub(crate) use backoff::ExponentialBackoff;
pub(crate) use baggage::{BAGGAGE_HEADER, normalise_baggage};
pub(crate) use blocker::Blocker;
pub use capture::CaptureView;
pub(crate) use change_options::{ChangeOptions, Operations};
pub use class::ErrorClass;
pub use client_statistics::{BrokerStatistics, ClientStatistics};
pub use column_type::ColumnType;
pub use common_names::find_common_name;
pub(crate) use computed::{Computation, ComputedValue, Formula, LetterCase, Term};
pub(crate) use debezium_version::DebeziumVersion;
pub(crate) use document::{
    Clock, DocumentCondition, DocumentOptions, DocumentStates, Operand, PropertyAssignment,
    PropertyPath,
};
pub(crate) use error_chain::ErrorChain;
pub use finding::Fix;
pub(crate) use finding::{advice, sql};
pub(crate) use gap::{GapAuditOptions, GapPeriod, GapState, GapView};
pub(crate) use identity::{ConnectorIdentity, LeaseHolder, short_digest};
pub(crate) use inline_text::InlineText;
pub use java_pattern::{
    Case, JavaPattern, JavaReplacement, MatchError, PatternError, ReplacementError,
};
pub use json_path::JsonPath;
pub(crate) use json_path::{JsonError, JsonValue};
pub(crate) use key_columns::KeyColumns;
pub use key_source::KeySource;
pub(crate) use large_objects::LargeObjects;
pub(crate) use lateness::{BacklogSample, BacklogTrend, OldestEvent, is_late};
pub(crate) use log_ends::LogEnds;
pub use lsn::{Confirmed, ConfirmedLsn, Lsn};
#[cfg(any(test, feature = "internals"))]
pub use name::MAX_TOPIC_BYTES;
pub(crate) use name::Naming;
pub use name::{
    InvalidName, MAX_IDENTIFIER_BYTES, PublicationName, SlotName, TableName, TopicName,
};
pub(crate) use name_list::{MAX_LISTED_NAMES, list_names};
pub use outbox::Outbox;
pub(crate) use partitioner::Partitioner;
pub use pattern_list::{NameFilter, PatternList, PatternListError};
pub(crate) use pause::{PauseOrder, PauseReach, PauseRequest};
pub(crate) use problem::{Cause, Problem, ProblemSeverity};
pub(crate) use properties::{MessageProperty, Properties};
pub(crate) use quantity::{format_age, quantity};
pub(crate) use rate_limit::{RateLimit, RepeatLimiter};
pub(crate) use record::{ERROR_HEADER_PREFIX, Record};
pub use record::{Header, Sequence};
pub(crate) use registration::{
    HIDDEN_VALUE, SubmittedConfig, TargetState, registered_argument, registered_name,
};
pub use renewal::Renewal;
pub(crate) use replica_address::{ReplicaAddress, host_name};
pub(crate) use row::RowDefect;
pub use row::{Column, Relation, RelationId, Row, TypeOid, Value};
pub(crate) use row_checksum::RowChecksum;
pub(crate) use schema_metadata::SchemaMetadata;
pub(crate) use sent_times::{ColumnZones, SentTimes};
pub(crate) use shell_word::is_terminal_control;
pub use shell_word::shell_word;
pub(crate) use size::format_size;
pub use slot::{SlotView, WalStatus};
pub(crate) use source_kind::{ConnectorClass, DatabaseKind, SourceKind};
pub(crate) use sql_fragment::{Assignment, PlainSelect, Predicate, ValueKind};
pub use table::{
    ColumnFacts, Disposition, DispositionResolver, IgnoreReason, TableFacts, TableFilter,
    TableKind, TableSelection, UnmatchedEntry,
};
pub(crate) use table::{
    ColumnMigrations, LaterColumns, MappingOptions, SnapshotNarrowing, SnapshotQuery, SourceTopics,
    StateOptions, TypeName, TypeNames, TypeVariant, UnroutedTables, UserType, WorkTable,
};
pub(crate) use test_hooks::{
    always_spreads, client_address, scale_check_interval, scale_interval, scale_limit,
};
pub(crate) use time_zone::{Zone, ZoneSetting};
pub(crate) use trace_context::{
    DIAGNOSTIC_ID_HEADER, Propagation, TRACEPARENT_HEADER, TRACESTATE_HEADER, TraceContext,
    TraceParent, is_valid_tracestate,
};
pub use transaction::{Begin, Timestamp, Xid};
pub(crate) use unsent::UnsentReason;
pub(crate) use utc::format_millis;
pub(crate) use uuid_text::{canonical_uuid, parse_binary_id};
pub(crate) use worker_record::WorkerRecord;
pub(crate) use zone_offsets::ZoneOffsets;
