//! Requests to the schema registry, their results, and the state of an event that waits for one.

use std::time::Instant;

use tokio::sync::oneshot;

use crate::clock;
use crate::model::{Problem, RegisteredSchema, SchemaRequest};
use crate::panics::inherit_watch;
use crate::registry::{Access, RegistryClient, RegistryError};
use crate::translate::avro::SchemaCache;

/// The known schema IDs, and the current event's wait for another. That event is not in the ack
/// window yet, but its transaction is open, so no position after it can be confirmed.
#[derive(Default)]
pub(crate) struct Schemas {
    pub(crate) cache: SchemaCache,
    pub(super) waiting_since: Option<Instant>,
    /// The most recent failed request, which is the reason for the stall until the wait ends.
    pub(crate) failure: Option<Problem>,
}

impl Schemas {
    pub(super) fn begin_wait(&mut self) {
        self.waiting_since = Some(clock::now());
        self.failure = None;
    }

    pub(crate) fn end_wait(&mut self) {
        self.waiting_since = None;
        self.failure = None;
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
    let reason = match thread.spawn(inherit_watch(resolve)) {
        Ok(_) => match receiver.await {
            Ok(response) => return response,
            Err(_) => "the request's thread failed".to_owned(),
        },
        Err(error) => format!("could not start a thread for the request: {error}"),
    };
    Err(RegistryError::unavailable(&request.converter, reason))
}
