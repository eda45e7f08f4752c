//! What 395c426 added to `outboxd::source::cosmos`. Never edit this file.

use outboxd::source::cosmos;
use outboxd::source::cosmos::{
    Account, BacklogStats, ContainerSettings, CosmosCredentials, CosmosError, CosmosOptions,
    Database, EventBatch, EventDocument, EventTracker, FetchedDocument, Lease, NameMismatch,
    Outbox, PatchOperation, PatchOutcome, PropertyNames, RowReader, SpellingCheck,
};
use outboxd::source::poll::PollSource;
use outboxd::source::postgres::RowSelection;
use outboxd::source::table::TableReader;

constant!(Account::MAX_CONCURRENT_REQUESTS: usize);

same_type!(BacklogStats, cosmos::Waiting);

constant!(cosmos::CREATED_AT_COLUMN: &str);

same_type!(ContainerSettings, cosmos::Settings);

same_type!(CosmosCredentials, cosmos::Login);

implements!(CosmosOptions: PollSource);

async_fn!(Database::check_spelling(this: &Database) -> Result<SpellingCheck, CosmosError>);
async_fn!(Database::check_sorting(this: &Database) -> Result<(), CosmosError>);
async_fn!(Database::poll_cost(this: &Database) -> Result<f64, CosmosError>);
async_fn!(Database::restart(this: &Database));

same_type!(EventBatch, cosmos::Taken);

same_type!(EventDocument, cosmos::Event);

same_type!(EventTracker, cosmos::Memory);

same_type!(FetchedDocument, cosmos::Found);

async_fn!(Lease::try_acquire(this: &mut Lease) -> Result<bool, CosmosError>);
async_fn!(Lease::release(this: &mut Lease) -> Result<(), CosmosError>);

same_type!(NameMismatch, cosmos::Difference);

async_fn!(Outbox::restart(this: &Outbox));
async_fn!(Outbox::backlog(this: &Outbox) -> Result<BacklogStats, CosmosError>);
async_fn!(Outbox::check_sorting(this: &Outbox) -> Result<(), CosmosError>);
async_fn!(Outbox::poll_cost(this: &Outbox) -> Result<f64, CosmosError>);

same_type!(PatchOperation<'static>, cosmos::Change<'static>);

same_type!(PatchOutcome, cosmos::Patched);

same_type!(PropertyNames, cosmos::Names);

implements!(RowReader: TableReader);
async_fn!(RowReader::for_each(this: &RowReader, columns: &[&str], selection: &RowSelection, callback: &mut (dyn FnMut(Vec<Option<String>>) + Send)) -> Result<(), CosmosError>);

same_type!(SpellingCheck, cosmos::Spelling);
