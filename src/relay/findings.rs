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
pub(crate) use sink::route_values_to_topics;
pub(crate) use sink::{TopicSample, check_with_sink};

pub use super::wal::findings::SlotUse;
pub use crate::compat::finding::{
    Finding, PreflightError, Severity, check_broker, check_server, check_service_bus,
    check_standbys, check_synchronous_standby_names, check_version, config_warning, diagnose_login,
    diagnose_replication_login, existing_rows_warning,
};
pub use crate::compat::relay::{check_database, check_slot, check_stream};
pub use crate::compat::router::topics;
pub use crate::compat::slot_history::check_slot_history;
pub use crate::model::Fix;
pub(crate) use crate::translate::LargeObjectColumn;

// Aliases for names from earlier releases.
#[doc(hidden)]
pub use self::{
    Fix as Mend, PreflightError as Unfit, check_broker as of_broker, check_database as of_database,
    check_server as of_server, check_service_bus as of_service_bus, check_slot as of_slot,
    check_slot_history as of_slot_history, check_standbys as of_standbys,
    check_stream as of_stream, check_synchronous_standby_names as of_synchronous,
    check_version as of_version, config_warning as of_configuration, diagnose_login as of_login,
    diagnose_replication_login as of_replication_login,
    existing_rows_warning as of_rows_before_the_slot,
};
