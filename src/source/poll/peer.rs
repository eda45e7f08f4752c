//! Another instance that polls some of the same tables.

use crate::model::{ConnectorIdentity, RelationId, ReplicaAddress};

/// Another instance, as the database shows it.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Where it can be found, such as "server process 4711".
    pub(crate) location: String,
    /// Its connector, if it shows one.
    pub(crate) connector: Option<ConnectorIdentity>,
    /// The HTTP address of its process, if it shows one.
    pub(crate) address: Option<ReplicaAddress>,
    /// The tables that it polls or stands by for.
    pub(crate) tables: Vec<RelationId>,
    /// Whether it holds a lock or lease that excludes other instances from some rows.
    pub(crate) has_claim: bool,
}
