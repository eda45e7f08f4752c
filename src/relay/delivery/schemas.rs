//! Requests to the schema registry, and the state of an event that waits for one.

use std::time::Instant;

use tokio::sync::oneshot;

use super::Delivery;
use crate::clock;
use crate::model::{Problem, RegisteredSchema, SchemaRequest};
use crate::registry::{Access, RegistryClient, RegistryError};

/// The wait of an event for its schema ID. The event is not in the ack window yet, but its
/// transaction is open, so no position after it can be confirmed.
pub(super) struct SchemaWait {
    pub(super) since: Instant,
    /// The most recent failure.
    pub(super) reason: Option<Problem>,
}

impl Delivery {
    pub(in crate::relay) fn begin_schema_wait(&mut self) {
        // A healthy registry responds within milliseconds, so start with short waits.
        self.empty_waits = 0;
        self.schema_wait = Some(SchemaWait {
            since: clock::now(),
            reason: None,
        });
    }

    /// Makes a failed request the reason that delivery is stalled, until the wait ends.
    pub(in crate::relay) fn on_registry_failure(&mut self, reason: Problem) {
        if let Some(wait) = &mut self.schema_wait {
            wait.reason = Some(reason);
        }
    }

    pub(in crate::relay) fn end_schema_wait(&mut self) {
        self.schema_wait = None;
    }

    pub(in crate::relay) fn is_waiting_for_schema(&self) -> bool {
        self.schema_wait.is_some()
    }
}

/// Makes one attempt to obtain a schema's ID, and registers the schema if the converter does.
///
/// The request has a thread of its own, because the runtime would wait for a blocking task when
/// the process stops.
pub(in crate::relay) async fn request_schema(
    request: &SchemaRequest,
) -> Result<RegisteredSchema, RegistryError> {
    let (sender, receiver) = oneshot::channel();
    let owned_request = request.clone();
    let resolve = move || {
        let client = RegistryClient::new(&owned_request.converter);
        let _ = sender.send(client.resolve(&owned_request, Access::ReadWrite));
    };
    let thread = std::thread::Builder::new().name("registry".to_owned());
    let reason = match thread.spawn(resolve) {
        Ok(_) => match receiver.await {
            Ok(response) => return response,
            Err(_) => "the request's thread failed".to_owned(),
        },
        Err(error) => format!("could not start a thread for the request: {error}"),
    };
    Err(RegistryError::unavailable(&request.converter, reason))
}
