//! `outboxd::source::cosmos` as released in 7c445c1. Never edit this file.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::iter::Sum;

use outboxd::model::{ErrorClass, RelationId, Renewal, TableSelection};
use outboxd::source;
use outboxd::source::cosmos;
use outboxd::source::cosmos::{
    Account, Change, Container, CosmosError, CosmosOptions, Database, Difference, Event, Found,
    KeyPaths, Lease, Login, Memory, Names, Outbox, OutboxOptions, Page, PartitionKey, Patched,
    Query, Range, RowReader, Settings, Spelling, Taken, Waiting,
};
use outboxd::source::postgres::{
    Backlog, DeadRow, DeadSelection, OutboxFacts, Queue, QueueFacts, RowCondition, RowSelection,
    Share, StoredRow, Wanted,
};
use outboxd::token::{TokenError, Tokens};
use secrecy::SecretString;
use serde_json::Map;

implements!(Account: Clone + Send + Sync);
constant!(Account::MOST_AT_ONCE: usize);
function!(Account::new(endpoint: &str, login: &Login) -> Result<Account, CosmosError>);
function!(Account::endpoint(this: &Account) -> &str);
function!(Account::take_charge(this: &Account) -> (u64, u64));

enumeration!(Change<'static> {
    Replace(&'static str, serde_json::Value),
    Set(&'static str, serde_json::Value),
});
implements!(Change<'static>: Clone + Debug + Send + Sync);

implements!(Container: Clone + Send + Sync);
function!(Container::new(account: Account, database: &str, container: &str) -> Container);
function!(Container::account(this: &Container) -> &Account);
async_fn!(Container::settings(this: &Container) -> Result<serde_json::Value, CosmosError>);
async_fn!(Container::ranges(this: &Container) -> Result<Vec<Range>, CosmosError>);
async_fn!(Container::query(this: &Container, range: &Range, query: &Query, most: usize, next: Option<&str>) -> Result<Page, CosmosError>);
async_fn!(Container::count(this: &Container, range: &Range, query: &Query) -> Result<u64, CosmosError>);
async_fn!(Container::read(this: &Container, id: &str, key: &PartitionKey) -> Result<Option<Found>, CosmosError>);
async_fn!(Container::patch(this: &Container, id: &str, key: &PartitionKey, etag: &str, changes: &[Change<'_>]) -> Result<Patched, CosmosError>);
async_fn!(Container::create(this: &Container, key: &PartitionKey, document: &serde_json::Value) -> Result<Option<String>, CosmosError>);

enumeration!(CosmosError {
    Unreachable { endpoint: String, why: String },
    Busy { doing: &'static str },
    Unavailable { doing: &'static str, status: u16, said: String },
    Moved { doing: &'static str },
    Login { said: String },
    Forbidden { doing: &'static str, said: String },
    NoContainer { said: String },
    Refused { doing: &'static str, status: u16, substatus: u32, said: String, activity: String },
    Malformed { doing: &'static str, why: String },
    TakenOver(String),
    Unusable(String),
    Choice(String),
    Key(String),
    Token(TokenError),
});
implements!(CosmosError: Clone + std::error::Error + From<TokenError> + Send + Sync);
function!(CosmosError::class(this: &CosmosError) -> ErrorClass);

structure!(CosmosOptions {
    endpoint: String,
    login: Login,
    renewal: Option<Renewal<Login>>,
    database: String,
    container: String,
    columns: Vec<String>,
    tables: TableSelection,
    outbox: OutboxOptions,
    memory: Memory,
});
implements!(CosmosOptions: Clone + Debug + Send + Sync);

implements!(Database: Send + Sync);
async_fn!(Database::connect(options: &CosmosOptions) -> Result<Database, CosmosError>);
function!(Database::server(this: &Database) -> &str);
function!(Database::settings(this: &Database) -> &Settings);
function!(Database::options(this: &Database) -> &CosmosOptions);
async_fn!(Database::sorts(this: &Database) -> Result<(), CosmosError>);
async_fn!(Database::cost_of_a_look(this: &Database) -> Result<f64, CosmosError>);
function!(Database::take_charge(this: &Database) -> (u64, u64));
function!(Database::table(this: &Database) -> OutboxFacts);
function!(Database::queue(this: &Database, table: &OutboxFacts, key: &str) -> Queue);
function!(Database::published(this: &Database) -> RowCondition);
function!(Database::queue_facts() -> QueueFacts);
async_fn!(Database::take(this: &Database, wanted: Wanted<'_>) -> Result<source::postgres::Taken, CosmosError>);
async_fn!(Database::start_again(this: &Database));
async_fn!(Database::settle(this: &Database, numbers: &[i64]) -> Result<u64, CosmosError>);
async_fn!(Database::refuse(this: &Database, number: i64, reason: &str) -> Result<Option<i32>, CosmosError>);
async_fn!(Database::backlog(this: &Database) -> Result<Backlog, CosmosError>);
function!(Database::join(table: RelationId) -> Share);
async_fn!(Database::take_share(this: &Database, share: &mut Share) -> Result<(), CosmosError>);
async_fn!(Database::leave(this: &Database) -> Result<(), CosmosError>);
async_fn!(Database::dead_rows(this: &Database, which: &DeadSelection, limit: usize) -> Result<Vec<DeadRow>, CosmosError>);
async_fn!(Database::retry(this: &Database, which: &DeadSelection) -> Result<Vec<DeadRow>, CosmosError>);
async_fn!(Database::discard(this: &Database, which: &DeadSelection, reason: &str) -> Result<Vec<DeadRow>, CosmosError>);
async_fn!(Database::spelling(this: &Database) -> Result<Spelling, CosmosError>);

structure!(Difference { wanted: String, found: Option<String> });
implements!(Difference: Clone + Debug + Eq + Send + Sync);

fields!(Event {
    id: String,
    attempts: i32
});
implements!(Event: Clone + Debug + Send + Sync);
function!(Event::into_values(this: Event) -> Vec<Option<String>>);
function!(Event::key(this: &Event) -> &str);

structure!(Found { document: Map<String, serde_json::Value>, asked: i64 });
implements!(Found: Debug + Send + Sync);

implements!(KeyPaths: Clone + Debug + Display + Eq + Send + Sync);
function!(['p] KeyPaths::new(paths: impl IntoIterator<Item = &'p str>) -> KeyPaths);

implements!(Lease: Send + Sync);
function!(Lease::new(container: Container, key: &KeyPaths, events: &str, holder: &str) -> Lease);
async_fn!(Lease::hold(this: &mut Lease) -> Result<bool, CosmosError>);
async_fn!(Lease::give_back(this: &mut Lease) -> Result<(), CosmosError>);

enumeration!(Login { Key(SecretString), Tokens(Tokens) });
implements!(Login: Clone + Debug + Send + Sync);

implements!(Memory: Clone + Debug + Default + Send + Sync);

structure!(Names {
    kind: String,
    events: String,
    published: String,
    published_at: String,
    created: String,
    attempts: String,
    error: String,
});
implements!(Names: Clone + Debug + Default + Eq + Send + Sync);

implements!(Outbox: Send + Sync);
function!(Outbox::new(container: Container, key: KeyPaths, columns: Vec<String>, options: OutboxOptions, memory: Memory) -> Outbox);
function!(Outbox::container(this: &Outbox) -> &Container);
async_fn!(Outbox::take(this: &Outbox, most: usize) -> Result<Taken, CosmosError>);
async_fn!(Outbox::start_again(this: &Outbox));
async_fn!(Outbox::settle(this: &Outbox, numbers: &[i64]) -> Result<u64, CosmosError>);
async_fn!(Outbox::refuse(this: &Outbox, number: i64, reason: &str) -> Result<Option<i32>, CosmosError>);
async_fn!(Outbox::waiting(this: &Outbox) -> Result<Waiting, CosmosError>);
async_fn!(Outbox::sorts(this: &Outbox) -> Result<(), CosmosError>);
async_fn!(Outbox::cost_of_a_look(this: &Outbox) -> Result<f64, CosmosError>);

structure!(OutboxOptions { names: Names, keep: Option<u32>, max_attempts: i32, holds: bool });
implements!(OutboxOptions: Clone + Debug + Default + Eq + Send + Sync);

constant!(cosmos::PARTITION_KEY: &str);

fields!(Page { next: Option<String>, asked: i64, charge: f64 });
implements!(Page: Debug + Default + Send + Sync);
function!(Page::size(this: &Page) -> usize);
function!([T] Page::map(this: &Page, each: impl FnMut(serde_json::Value) -> Option<T>) -> Result<Vec<T>, CosmosError>);

implements!(PartitionKey: Clone + Eq + Hash + Send + Sync);

enumeration!(Patched { Done(String), Changed, Gone, TooLarge });
implements!(Patched: Clone + Debug + Eq + Send + Sync);

implements!(Query: Clone + Debug + Send + Sync);
function!(['n] Query::new(sql: &str, parameters: impl IntoIterator<Item = (&'n str, serde_json::Value)>) -> Query);

structure!(Range { id: String });
implements!(Range: Clone + Debug + Eq + Send + Sync);

implements!(RowReader: Send + Sync);
function!(RowReader::new(database: Database) -> RowReader);
async_fn!(RowReader::count(this: &RowReader, selection: &RowSelection) -> Result<u64, CosmosError>);
async_fn!(RowReader::each(this: &RowReader, columns: &[&str], selection: &RowSelection, tell: &mut (dyn FnMut(Vec<Option<String>>) + Send)) -> Result<(), CosmosError>);
async_fn!(RowReader::open(this: &RowReader, selection: &RowSelection) -> Result<(), CosmosError>);
async_fn!(RowReader::fetch(this: &RowReader) -> Result<Vec<StoredRow>, CosmosError>);

structure!(Settings { key: KeyPaths, ttl: Option<i64> });
implements!(Settings: Clone + Debug + Eq + Send + Sync);

enumeration!(Spelling { Fits, NoEvent, Differs(Vec<Difference>) });
implements!(Spelling: Clone + Debug + Eq + Send + Sync);

structure!(Taken { events: Vec<(i64, Event)>, is_full: bool });
implements!(Taken: Debug + Default + Send + Sync);

constant!(cosmos::WRITTEN: &str);

structure!(Waiting {
    pending: u64,
    dead: u64,
    oldest: f64
});
implements!(Waiting: Copy + Debug + Default + PartialEq + Sum + Send + Sync);
