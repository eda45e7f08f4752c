//! The words every other module shares. No I/O, no tokio, no rdkafka.

mod capture;
mod class;
mod client_statistics;
mod column_type;
mod common_names;
mod java_pattern;
mod lsn;
mod name;
mod outbox;
mod pattern_list;
mod rate_limit;
mod record;
mod renewal;
mod row;
mod shell_word;
mod size;
mod slot;
mod table;
mod test_hooks;
mod transaction;
mod type_oid;

pub use capture::CaptureView;
pub use class::ErrorClass;
pub use client_statistics::{BrokerStatistics, ClientStatistics};
pub use column_type::ColumnType;
pub use common_names::find_common_name;
pub use java_pattern::{
    Case, JavaPattern, JavaReplacement, MatchError, PatternError, ReplacementError,
};
pub use lsn::{Confirmed, ConfirmedLsn, Lsn, ParseLsnError};
pub use name::{
    InvalidName, MAX_IDENTIFIER_BYTES, MAX_TOPIC_BYTES, PublicationName, SlotName, TableName,
    TopicName,
};
pub use outbox::Outbox;
pub use pattern_list::{NameFilter, PatternList, PatternListError};
pub(crate) use rate_limit::{RateLimit, Repeats};
pub use record::{Header, OutgoingRecord, Sequence};
pub use renewal::Renewal;
pub use row::{Column, Relation, RelationId, Row, TypeOid, Value};
pub use shell_word::shell_word;
pub(crate) use size::size_in_words;
pub use slot::{SlotView, WalStatus};
pub use table::{
    ColumnFacts, PassedOver, TableFacts, TableFilter, TableFilterError, TableKind, TableSelection,
    TableWay, UnmatchedEntry, Way,
};
pub(crate) use test_hooks::{client_address, hurried};
pub use transaction::{Begin, Timestamp, Xid};
