//! Former method names in `source::postgres`.

use crate::model::{Lsn, Relation, RelationId, SlotName};
use crate::source::postgres::{
    Backlog, CapturedTable, Database, Frontier, HiddenRows, Password, PublicationFacts, Queue,
    QueueProblem, ReplicationStream, RowReader, Server, ServerFacts, Share, SlotCopy, SlotFacts,
    SlotRecord, SourceError, SourceOptions, StoredRow, StreamFacts, Taken, TemporarySlot,
};
use secrecy::SecretString;

impl Backlog {
    #[deprecated = "renamed to `MAX_COUNT`"]
    #[doc(hidden)]
    pub const MOST: u64 = Self::MAX_COUNT;
}

impl Database {
    alias!(async fn let_standbys_speak => request_standby_feedback(self: &Self) -> Result<(), SourceError>);
    alias!(async fn pass_over => skip_transaction(self: &Self, slot: &SlotName, commit: Lsn) -> Result<(), SourceError>);
    alias!(async fn shapes => user_tables(self: &Self) -> Result<Vec<Relation>, SourceError>);
    alias!(async fn slot_is_free => wait_for_free_slot(self: &Self, slot: &SlotName) -> Result<(), SourceError>);
    alias!(async fn some_values => sample_values(self: &Self, table: &CapturedTable, column: &str) -> Result<Vec<String>, SourceError>);
    alias!(async fn stream_facts_beside => stream_facts_with_slot(self: &Self, options: &SourceOptions, slot: Option<SlotFacts>) -> Result<StreamFacts, SourceError>);
}

impl Frontier {
    alias!(fn passed => advance(self: &mut Self, taken: &Taken));
}

impl HiddenRows {
    alias!(fn remedy => fix_sql(self: &Self, table: &CapturedTable) -> String);
}

impl Password {
    alias!(fn was_refused => mark_rejected(self: &Self));
}

impl PublicationFacts {
    alias!(fn record_of => slot_record(self: &Self, slot: &SlotName) -> Option<SlotRecord>);
}

impl Queue {
    alias!(fn knows_age => has_creation_time(self: &Self) -> bool);
    alias!(fn knows_age_of_delivered => has_retention_time(self: &Self) -> bool);
    alias!(fn written => updated_columns(self: &Self) -> Vec<&str>);
}

impl QueueProblem {
    alias!(fn remedy => fix_sql(self: &Self) -> Option<String>);
}

impl ReplicationStream {
    alias!(const fn is_near => is_local(self: &Self) -> bool);
    alias!(const fn process => backend_pid(self: &Self) -> i32);
}

impl RowReader {
    alias!(async fn let_go => release_table_locks(self: &Self) -> Result<(), SourceError>);
}

impl ServerFacts {
    alias!(fn shown => setting(self: &Self, name: &str) -> Option<&str>);
}

impl Share {
    alias!(async fn give_back => unlock_parts(self: &mut Self, database: &Database, count: usize) -> Result<(), SourceError>);
    alias!(fn of_nobody => unclaimed(table: RelationId) -> Share);
}

impl SlotCopy {
    alias!(async fn make => create(options: &SourceOptions, server: &Server) -> Result<SlotCopy, SourceError>);
}

impl SourceError {
    alias!(fn lets_nobody_in => is_cannot_connect_now(self: &Self) -> bool);
}

impl SourceOptions {
    alias!(fn entered_as => with_login_url(self: &Self, url: &str, password: Option<SecretString>) -> Result<SourceOptions, SourceError>);
}

impl StoredRow {
    alias!(fn of_texts => from_texts(texts: Vec<Option<String>>) -> StoredRow);
}

impl TemporarySlot {
    alias!(async fn let_standbys_keep => enable_failover(self: &mut Self, slot: &SlotName) -> Result<(), SourceError>);
}
