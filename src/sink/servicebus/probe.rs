//! Health checks for Service Bus.

use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use tokio::runtime::Handle;

use super::health::ServiceHealth;
use super::namespace::NamespaceClient;

/// A health check that runs alongside the sender tasks. It does not keep the connection open.
#[derive(Clone)]
pub struct ServiceBusProbe {
    pub(super) namespace: Weak<NamespaceClient>,
    pub(super) health: Arc<ServiceHealth>,
    pub(super) runtime: Handle,
}

impl ServiceBusProbe {
    /// Checks that the service responds and that no error requires operator action. Blocks for at
    /// most `timeout`.
    ///
    /// # Errors
    /// Returns a message that describes the problem.
    pub fn check_reachable(&self, timeout: Duration) -> Result<(), String> {
        if let Some(problem) = self.health.persistent_error() {
            return Err(problem);
        }
        if self.health.has_recent_response() {
            return Ok(());
        }
        let Some(namespace) = self.namespace.upgrade() else {
            return Err("the connection to Service Bus was closed".to_owned());
        };
        let (sender, receiver) = mpsc::channel();
        self.runtime.spawn(async move {
            let outcome = namespace.check_health().await;
            // The caller may have timed out.
            let _ = sender.send(outcome.map_err(|error| error.message));
        });
        receiver
            .recv_timeout(timeout)
            .unwrap_or_else(|_| Err(format!("Service Bus did not respond within {timeout:?}")))
    }

    /// Returns the error that blocks events for this queue or topic, if known.
    pub fn diagnose_delay(&self, entity: &str) -> Option<String> {
        self.health.entity_error(entity)
    }
}
