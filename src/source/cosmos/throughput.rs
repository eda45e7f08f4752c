//! Derives the request-unit budget from the options and the provisioned throughput.

use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use super::request::CosmosRequest;
use super::{Container, CosmosError, Query, ThroughputControl};
use crate::model::advice;
use crate::model::finding::Finding;

/// The interval at which the provisioned throughput is read again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
/// The time that marking one batch should take. It bounds the duration of a shutdown.
const BATCH_SECONDS: f64 = 2.0;
/// The size below which queries would take too much of the budget.
const MIN_BATCH_EVENTS: usize = 20;

/// Keeps the budget of a container's account up to date.
pub(super) struct ThroughputLimit {
    control: ThroughputControl,
    container: Container,
    last_lookup: Mutex<Option<Lookup>>,
}

/// An attempt to read the provisioned throughput.
struct Lookup {
    at: Instant,
    is_known: bool,
}

impl ThroughputLimit {
    pub(super) fn new(control: ThroughputControl, container: Container) -> Self {
        Self {
            control,
            container,
            last_lookup: Mutex::default(),
        }
    }

    fn last_lookup(&self) -> MutexGuard<'_, Option<Lookup>> {
        self.last_lookup.lock()
    }

    /// Reads the provisioned throughput if the budget depends on it and it may have changed.
    pub(super) async fn refresh(&self) -> Result<(), CosmosError> {
        let is_recent = |lookup: &Lookup| lookup.at.elapsed() < REFRESH_INTERVAL;
        let is_current = self.last_lookup().as_ref().is_some_and(is_recent);
        let Some(threshold) = self.control.threshold.filter(|_| !is_current) else {
            return Ok(());
        };
        let provisioned = match read_provisioned(&self.container).await {
            Err(error) if !error.class().is_transient() => None,
            result => result?,
        };
        if let Some(provisioned) = provisioned {
            let target = self.control.target.unwrap_or(f64::INFINITY);
            let rate = (provisioned * threshold).min(target).max(1.0);
            self.container.account().budget().set_rate(Some(rate));
        }
        *self.last_lookup() = Some(Lookup {
            at: Instant::now(),
            is_known: provisioned.is_some(),
        });
        Ok(())
    }

    /// Returns the number of events to read at once. An event is sent before it is marked, so a
    /// large batch would wait for the budget with nothing left but the risk of duplicates.
    pub(super) fn max_batch_events(&self) -> usize {
        let writes = self.container.account().budget().writes_per_second();
        writes.map_or(usize::MAX, |writes| {
            ((writes * BATCH_SECONDS) as usize).max(MIN_BATCH_EVENTS)
        })
    }

    /// Reports the budget, and a threshold that cannot be applied.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        if self.last_lookup().as_ref().is_some_and(|it| !it.is_known) {
            findings.push(Finding::warning(
                format!(
                    "{} has no effect, because the provisioned throughput is unknown. Cosmos DB reports it only to an account key, and not for a serverless account.",
                    ThroughputControl::THRESHOLD
                ),
                advice(format!(
                    "set {} to a number of request units per second instead",
                    ThroughputControl::TARGET
                )),
            ));
        }
        if let Some(rate) = self.container.account().budget().rate() {
            findings.push(Finding::ok(format!(
                "The budget is {rate:.0} request units per second."
            )));
        }
        findings
    }
}

/// Returns the request units per second of the container, or else those that its database shares.
async fn read_provisioned(container: &Container) -> Result<Option<f64>, CosmosError> {
    const OPERATION: &str = "reading the provisioned throughput";
    let settings = container.settings().await?;
    let Some(link) = settings.get("_self").and_then(Value::as_str) else {
        return Ok(None);
    };
    let database_link = link.rsplit_once("colls/").map(|(database, _)| database);
    for link in [link].into_iter().chain(database_link) {
        let sql = "SELECT * FROM root r WHERE r.resource = @link";
        let request =
            CosmosRequest::offers().with_query(&Query::new(sql, [("@link", json!(link))]).0);
        let (_, response) = container.account().send(OPERATION, &request).await?;
        if let Some(throughput) = parse_offers(&response.json(OPERATION)?) {
            return Ok(Some(throughput));
        }
    }
    Ok(None)
}

/// Returns the throughput of the first offer. With autoscale, that is the maximum.
fn parse_offers(offers: &Value) -> Option<f64> {
    let content = offers.pointer("/Offers/0/content")?;
    let maximum = content.pointer("/offerAutopilotSettings/maxThroughput");
    maximum.or(content.get("offerThroughput"))?.as_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn autoscale_maximum_takes_precedence_over_current_throughput() {
        let parse = |content: Value| parse_offers(&json!({"Offers": [{"content": content}]}));
        assert_eq!(parse(json!({"offerThroughput": 400})), Some(400.0));
        let autoscale =
            json!({"offerThroughput": 400, "offerAutopilotSettings": {"maxThroughput": 4000}});
        assert_eq!(parse(autoscale), Some(4000.0));
        assert_eq!(parse_offers(&json!({"Offers": []})), None);
    }
}
