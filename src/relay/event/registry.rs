//! Requests for schema IDs, which are retried for as long as the registry gives no verdict.
//!
//! A request runs on another thread, and the source waits for it as for an unavailable broker, so
//! rules R1, R3, R5 and R11 hold unchanged.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;

use crate::clock;
use crate::model::{Cause, ErrorClass, Problem, RegisteredSchema, SchemaRejection, SchemaRequest};
use crate::ops::{ConnectorStatus, Runbook};
use crate::relay::backoff::Backoff;
use crate::relay::delivery::schemas::request_schema;
use crate::relay::delivery::{Delivery, WaitStrategy};
use crate::relay::error::Failure;
use crate::sink::RetryDelay;

/// The longest pause between attempts. It is short because an attempt costs one small request.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The registry's final answer, which a retry would not change.
type SchemaVerdict = Result<RegisteredSchema, SchemaRejection>;

/// Returns the registry's verdict on a schema. Meanwhile `waiter` does all that it does while the
/// broker is unavailable, so earlier events are confirmed and later ones are not read.
///
/// # Errors
/// Fails only if `waiter` does.
pub(super) async fn wait_for_schema(
    request: &SchemaRequest,
    delivery: &mut Delivery,
    waiter: &mut impl WaitStrategy,
    status: &ConnectorStatus,
) -> Result<SchemaVerdict, Failure> {
    delivery.begin_schema_wait();
    let result = request_until_answered(request, delivery, waiter, status).await;
    delivery.schemas.end_wait();
    result
}

async fn request_until_answered(
    request: &SchemaRequest,
    delivery: &mut Delivery,
    waiter: &mut impl WaitStrategy,
    status: &ConnectorStatus,
) -> Result<SchemaVerdict, Failure> {
    let mut backoff = Backoff::new();
    let mut last_reason = None;
    loop {
        status.metrics().schema_requests.increment(1);
        let mut pending = pin!(request_schema(request));
        let response = loop {
            match pending.as_mut().now_or_never() {
                Some(response) => break response,
                None => waiter.wait(delivery).await?,
            }
        };

        let error = match response {
            Ok(schema) => return Ok(Ok(schema)),
            Err(error) => error,
        };
        if let Some(rejection) = error.to_rejection() {
            return Ok(Err(rejection));
        }

        status.metrics().schema_registry_errors.increment(1);
        let reason = Problem::new(Cause::RegistryUnavailable, error.to_string());
        if last_reason.replace(reason.clone()).as_ref() != Some(&reason) {
            status.record_problem(ErrorClass::Retry, &Runbook::refer(reason.clone()));
        }
        delivery.schemas.failure = Some(reason);

        let retry_at = clock::now() + backoff.next(RetryDelay::Short).min(MAX_RETRY_DELAY);
        while clock::now() < retry_at {
            waiter.wait(delivery).await?;
        }
    }
}
