//! The items of release b6aeb31 that 7c445c1 no longer declares and that still work. Never edit
//! this file.
//!
//! `release_7c445c1` checks the items that both releases have, under the names of both.
//! CHANGELOG.md lists those on which they conflict.

use std::collections::BTreeMap;
use std::sync::Arc;

use outboxd::config::{
    Config, ContextHeaders, Delivery, Heartbeat, Http, Log, OffsetStore, OnFatal, PoisonPolicy,
};
use outboxd::convert::{self, Expansion};
use outboxd::model::{Lsn, SlotName, SlotView};
use outboxd::ops::Connector;
use outboxd::router::{self, Chain};
use outboxd::sink::SinkOptions;
use outboxd::source::postgres::{
    self, Database, Inbound, OutboxFacts, Password, PublicationFacts, ReplicationStream, Server,
    Snapshot, SourceError, SourceOptions,
};
use outboxd::token::ReadSecret;
use secrecy::SecretString;

fields!(Config {
    name: String,
    source: SourceOptions,
    router: router::Options,
    transforms: Arc<Chain>,
    expansion: Option<Expansion>,
    decoding: Expansion,
    convert: convert::Options,
    context_headers: Option<ContextHeaders>,
    topic_prefix: String,
    sink: SinkOptions,
    delivery: Delivery,
    on_fatal: OnFatal,
    null_headers: bool,
    null_values: bool,
    position_headers: bool,
    heartbeat: Option<Heartbeat>,
    poison: PoisonPolicy,
    log: Log,
    offsets: OffsetStore,
    http: Option<Http>,
    settings: BTreeMap<String, String>,
});

fn config_is_read_and_changed_in_place(config: &mut Config) -> String {
    config.null_headers = true;
    config.converters()
}

function!(Connector::passed_over(this: &Connector));
function!(Connector::read_by_snapshot(this: &Connector));
function!(Connector::reconnected(this: &Connector));
function!(Connector::skipped(this: &Connector, events: u64));

fields!(OutboxFacts { partitioned: bool });
function!(Password::fixed(password: SecretString) -> Password);
async_fn!(ReplicationStream::peek(options: &SourceOptions, server: &Server) -> Result<(ReplicationStream, Inbound), SourceError>);
async_fn!(Snapshot::begin(options: &SourceOptions, server: &Server) -> Result<Snapshot, SourceError>);
async_fn!(Snapshot::keep(this: Snapshot, slot: &SlotName) -> Result<(), SourceError>);
async_fn!(postgres::create_slot(database: &Database, slot: &SlotName) -> Result<Lsn, SourceError>);
function!(postgres::publication_comment(options: &SourceOptions, before: Option<&PublicationFacts>) -> String);
async_fn!(postgres::view_slot(database: &Database, slot: &SlotName) -> Result<Option<SlotView>, SourceError>);

same_type!(
    ReadSecret,
    Arc<dyn Fn() -> Result<SecretString, String> + Send + Sync>
);
