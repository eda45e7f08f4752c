//! The PostgreSQL source: a logical replication slot read through pgoutput, or polled tables.
//!
//! There are two kinds of session. An *ordinary SQL* session ([`Database`], built on
//! tokio-postgres) inspects and prepares the publication and the slot, and reads the catalog. The
//! *replication connection* ([`ReplicationStream`]) receives WAL and sends status updates; it is
//! built directly on postgres-protocol because no client library supports CopyBoth. Both use the
//! same connection and authentication code; tokio-postgres is given an already authenticated
//! stream.

mod age;
mod connect;
mod database;
mod directory;
mod error;
pub(crate) mod findings;
mod heartbeat;
mod large_objects;
mod options;
mod polling;
mod pooler;
mod queue;
mod session;
mod settings;
mod slot_rows;
mod slot_server;
mod stream;
mod version;
mod write_order;

pub use connect::client_certificate::ClientCertificate;
pub use connect::frame::Inbound;
pub use connect::login::check_accepts_connections;
pub use connect::password::Password;
pub use connect::server_list::{Server, ServerList, ServerListError};
pub use database::{Database, NOTIFICATIONS, quoted};
pub use error::SourceError;
pub(crate) use heartbeat::HeartbeatServer;
pub use options::{
    Authorities, PublicationAutocreate, SnapshotMode, SourceOptions, SslMode, TlsOptions,
};
pub(crate) use polling::coordination::check_pooler;
pub(crate) use pooler::Backend;
pub use queue::PlannedQueue;
pub(crate) use queue::{LeaseTable, polling_peers};
pub(crate) use session::addition::Addition;
pub use session::admin::password_verifier;
pub use session::blockers::Blocker;
pub(crate) use session::catalog_writes::CatalogWrites;
pub use session::cleanup::RouteStats;
pub(crate) use session::cleanup::{TupleVersion, VersionVisitor};
pub(crate) use session::completed_row::{RowCompletion, RowSearch};
pub(crate) use session::gap::{
    matching_or_written_since, not_written_by, written_before, written_or_dated_before,
    written_or_ordered_since,
};
pub(crate) use session::holding_slot::FirstStartFacts;
pub use session::horizon::Horizon;
pub use session::inspect::{
    APPLICATION_NAME, Facts, OtherTable, Pending, PublicationFacts, PublishedTable, RoleFacts,
    ServerFacts, SlotFacts, SlotHolder, StreamFacts, slot_mark, try_replication_login,
};
pub(crate) use session::inspect::{DeniedFunction, LastInspection};
pub(crate) use session::lineage::{KnownOutboxes, Lineage, TableHistories};
pub(crate) use session::lock_wait;
pub(crate) use session::observation::{
    Observation, ObservedPublication, ObservedSlot, PublicationFingerprint, TableActivity,
};
pub(crate) use session::ownership::{
    as_publication_owner_sql, owned_publication_sql, state_publication_sql,
};
pub(crate) use session::pages::{PageSummary, TableSize, dated_since, from_page, in_pages};
pub use session::publication::{
    add_to_publication, create_publication, publication_addition, publication_creation,
    slot_marking,
};
pub(crate) use session::publication::{
    ignore_deferrable_error, publication_lock_sql, wrap_in_do_block,
};
pub(crate) use session::removal::{CommentedPublication, state_removal_sql};
pub(crate) use session::restored::RestoredRows;
pub(crate) use session::row_order::OrderFacts;
pub use session::rows::RowReader;
pub(crate) use session::rows::series::StoredSize;
pub(crate) use session::sampling::Sampler;
pub(crate) use session::slot::{slot_creation_sql, slot_creation_statement};
pub(crate) use session::slot_conversion::{create_conversion_copy, replace_with_conversion_copy};
pub(crate) use session::slot_owner::{
    RecordedSlot, SlotOwner, owner_record_prefix, owner_record_sql, recorded_owners,
};
pub(crate) use session::slot_record::STATS_DELAY;
pub use session::slot_record::{SlotReads, SlotRecord};
pub(crate) use session::slot_trial::{Decoding, SlotTrial};
pub use session::snapshot::SnapshotSession;
pub use session::standbys::Standbys;
pub(crate) use session::state::{Comment, StateComments};
pub(crate) use session::tables::unused_tables_sql;
pub(crate) use slot_rows::SlotReader;
pub(crate) use slot_server::{NetworkServer, SlotServer, SlotSession};
#[cfg(test)]
pub(crate) use slot_server::{OpenedBatch, WaitReporter};
pub(crate) use stream::batch::{Batch, BatchOwner, BatchRefusal, CopyFacts};
pub(crate) use stream::following::FollowerSession;
pub(crate) use stream::timeline::{TimelineSwitch, timeline_history};
pub(crate) use stream::window::{Arrivals, ReceiveBuffer};
pub use stream::{ReplicationStream, SlotCopy, StreamEvent, SystemIdentity};
pub use stream::{pgoutput, walmsg};
