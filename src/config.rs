//! Loads a typed connector from files and command-line flags.
//!
//! Loading has three stages. Each depends only on the earlier ones, and no files import each other
//! in a circle (`tests/project/architecture/layers.rs`).
//!
//! 1. `forms` reads the connector's file and the Connect worker's, in any format, into lists of
//!    strings, each with its [`Origin`].
//! 2. `raw` merges these with the environment and `--set` into one ordered map, and expands config
//!    provider references (`${file:…}`, `${dir:…}`, `${env:…}`).
//! 3. `resolve` looks every key up in [`OPTIONS`], and parses the strings into the types that the
//!    other modules use.
//!
//! All problems are reported together, each with its origin and a fix. Loading only reads files; it
//! never accesses the network.

mod amqp_url;
mod check;
mod connector;
mod debezium_version;
mod dialect;
mod entry;
mod environment;
mod explain;
mod forms;
mod identity;
mod limits;
mod load;
mod load_all;
mod memory;
mod options;
mod origin;
mod own_mapping;
mod provider;
mod raw;
mod reader;
mod reload;
mod report;
mod resolve;
mod settings;
pub(crate) mod source;
#[cfg(test)]
mod tests;
mod text;
mod transforms;
mod worker;

pub use crate::source::poll::{Instances, OnRefusal, Polling};
pub(crate) use amqp_url::AmqpUrl;
pub(crate) use connector::Settings;
pub use environment::{EnvFileError, Environment};
pub(crate) use explain::{ExplainedProperty, Explanation, explain, reference};
#[cfg(test)]
pub(crate) use explain::{debezium_options, own_options};
pub use forms::mentions_connector;
#[cfg(feature = "internals")]
pub use forms::{parse_keys, properties};
pub(crate) use load::{LoadedConnector, load_connector, load_verified};
pub(crate) use load_all::{check_conflicts, load_connectors, shared_slot};
pub use options::known::{PropertyStatus, Section, Status};
pub use options::rows::OPTIONS;
pub(crate) use raw::credentials::find_new_address;
pub(crate) use raw::overrides::is_secret_override;
pub(crate) use raw::tls_signs::{DatabaseTlsOptions, to_driver_name};
pub use report::{ConfigErrors, ConfigFinding};
pub(crate) use resolve::cleanup::parse_duration;
pub(crate) use resolve::mysql::MySqlUrl;
pub(crate) use resolve::sqlserver::connection_string::{
    ConnectionProperty, ConnectionStringError, SqlServerConnectionString,
};
pub use settings::{
    ChangeTables, ContextHeaders, DeliveryOptions, FirstChange, Heartbeat, Http, Log, OffsetStore,
    OnFatal, PoisonPolicy,
};
pub(crate) use source::{
    BinlogSettings, Connector, CosmosSettings, MySqlSettings, PollConfig, PostgresSettings,
    SourceSettings, SqlServerSettings, WalSettings,
};
pub(crate) use worker::{WorkerConfig, is_registrable, mask_secrets, reduce_to_slot};
