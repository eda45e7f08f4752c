//! Findings reported by `outboxd check`.
//!
//! This module covers what concerns a whole connector. Findings about a sink or a source are defined
//! with it, or with the source's relay loop.

mod exactly_once;
mod keys;
mod large_objects;
mod messages;
mod namesakes;
mod registry;
mod routes;
mod sink;

pub(crate) use exactly_once::{GuaranteeReport, Outlook, check_exactly_once};
pub(crate) use keys::check_keys;
pub(crate) use large_objects::check_large_objects;
pub(crate) use messages::check_messages;
pub(crate) use namesakes::check_namesakes;
use registry::check_registries;
pub(crate) use routes::sample_route_values;
pub(crate) use sink::{TopicSample, check_with_sink};

pub(crate) use crate::translate::LargeObjectColumn;
