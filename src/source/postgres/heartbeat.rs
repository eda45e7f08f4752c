//! Runs `heartbeat.action.query`.

use async_trait::async_trait;

use super::{Backend, Database, Server, SourceOptions};
use crate::source::{DatabaseError, HeartbeatTarget};

/// The configured server that the connector currently reads from.
pub(crate) struct HeartbeatServer {
    options: SourceOptions,
    server: Server,
    backend: Backend,
}

impl HeartbeatServer {
    pub(crate) fn new(options: &SourceOptions, server: &Server) -> Self {
        Self {
            options: options.clone(),
            server: server.clone(),
            backend: Backend::Any,
        }
    }

    pub(super) fn with_backend(self, backend: Backend) -> Self {
        Self { backend, ..self }
    }
}

#[async_trait]
impl HeartbeatTarget for HeartbeatServer {
    /// Opens a new session each time, because an idle one would delay a smart shutdown.
    async fn execute(&self, statement: &str) -> Result<(), DatabaseError> {
        let session = Database::connect_to_with(&self.options, &self.server, self.backend).await?;
        Ok(session.heartbeat(statement).await?)
    }
}
