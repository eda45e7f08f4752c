//! What 395c426 added to `outboxd::model`. Never edit this file.

use std::fmt::Debug;

use outboxd::model;
use outboxd::model::{
    ColumnType, Disposition, DispositionResolver, Finding, Fix, IgnoreReason, JsonPath, KeySource,
    Severity, TableSelection, Timestamp, TypeOid, WalStatus,
};
use outboxd::relay::findings;
use outboxd::source::{poll, postgres};

function!(ColumnType::from_oid(oid: TypeOid, modifier: i32) -> ColumnType);

same_type!(Disposition, model::Way);
same_type!(postgres::Disposition, model::Way);

same_type!(DispositionResolver, model::TableWay);
same_type!(postgres::DispositionResolver, model::TableWay);

same_type!(Finding, findings::Finding);

same_type!(Fix, findings::Mend);
same_type!(model::Mend, findings::Mend);
same_type!(findings::Fix, findings::Mend);

same_type!(IgnoreReason, model::PassedOver);
same_type!(postgres::IgnoreReason, model::PassedOver);

implements!(JsonPath: Clone + Debug + Default + Eq + Send + Sync);

same_type!(poll::KeySource, KeySource);
enumeration!(KeySource { Column, Field(JsonPath), None });
implements!(KeySource: Clone + Debug + Default + Eq + Send + Sync);

same_type!(Severity, findings::Severity);

function!(TableSelection::with_debezium_tables(this: TableSelection, heartbeat: &str, signals: &str) -> TableSelection);
function!(TableSelection::resembles_outbox(this: &TableSelection, has_column: impl Fn(&str) -> bool) -> bool);

const_fn!(Timestamp::from_unix_micros(micros: i64) -> Timestamp);

function!(WalStatus::parse(value: &str) -> Option<WalStatus>);
