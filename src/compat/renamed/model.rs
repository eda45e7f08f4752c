//! Former method names in `model`.

use crate::model::{ColumnType, TableSelection, Timestamp, TypeOid, WalStatus};

impl ColumnType {
    alias!(fn of => from_oid(oid: TypeOid, modifier: i32) -> ColumnType);
}

impl TableSelection {
    alias!(fn is_like_an_outbox => resembles_outbox(self: &Self, has_column: impl Fn(&str) -> bool) -> bool);
    alias!(fn with_tables_of_debezium => with_debezium_tables(self: Self, heartbeat: &str, signals: &str) -> TableSelection);
}

impl Timestamp {
    alias!(const fn of_unix_micros => from_unix_micros(micros: i64) -> Timestamp);
}

impl WalStatus {
    alias!(fn of => parse(word: &str) -> Option<WalStatus>);
}
