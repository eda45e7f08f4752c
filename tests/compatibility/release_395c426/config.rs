//! What 395c426 added to `outboxd::config`. Never edit this file.

use std::path::Path;

use outboxd::config;
use outboxd::config::{
    Environment, ExplainedProperty, Instances, LoadedConfig, OnRefusal, Polling, PropertyStatus,
};
use outboxd::source::poll;

function!(Environment::from_process() -> Environment);
function!(Environment::is_debezium_server(this: &Environment) -> bool);

same_type!(ExplainedProperty, config::Explained);

same_type!(poll::Instances, Instances);

same_type!(LoadedConfig, config::Loaded);

same_type!(poll::OnRefusal, OnRefusal);

same_type!(poll::Polling, Polling);

same_type!(PropertyStatus, config::Standing);
const_fn!(PropertyStatus::label(this: PropertyStatus) -> &'static str);

function!(config::mentions_connector(path: &Path) -> bool);

function!(config::parse_keys(bytes: Vec<u8>) -> Result<Vec<(String, usize)>, usize>);
