//! Waits for the typed states and causes that a running outboxd reports over HTTP.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::Outboxd;
use crate::support::{eventually, http};

/// The lifecycle state of a connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    Starting,
    Waiting,
    Streaming,
    Degraded,
    Standby,
    Failed,
    Paused,
}

#[derive(Deserialize)]
struct Response<T> {
    connectors: Vec<T>,
}

/// A connector in `/health/live`.
#[derive(Deserialize)]
struct Liveness {
    connector: String,
    state: State,
}

/// A connector in `/report`.
#[derive(Deserialize)]
struct Report {
    problems: Vec<Problem>,
    errors: Vec<Problem>,
}

#[derive(Deserialize)]
struct Problem {
    cause: String,
    #[serde(alias = "error")]
    detail: String,
}

impl Outboxd {
    /// Returns the connectors in a response, or none while the process does not listen.
    async fn list_connectors<T: DeserializeOwned>(&self, path: &str) -> Vec<T> {
        let Some(address) = self.http_address() else {
            return Vec::new();
        };
        let Some(body) = http::try_get(&address, path).await else {
            return Vec::new();
        };
        let response: Response<T> = serde_json::from_str(&body).expect(&body);
        response.connectors
    }

    /// Like [`eventually`], but panics at once if the process exits.
    async fn wait_while_running<T>(
        &self,
        description: &str,
        check: impl AsyncFn() -> Option<T>,
    ) -> T {
        eventually(description, async || {
            if let Some(status) = self.exit_status() {
                panic!("outboxd ended with {status} while the test waited until: {description}");
            }
            check().await
        })
        .await
    }

    /// Returns the state of the first connector, or `None` while the process does not listen.
    pub async fn state(&self) -> Option<State> {
        let connectors: Vec<Liveness> = self.list_connectors("/health/live").await;
        Some(connectors.first()?.state)
    }

    /// Returns whether the first connector reads its source, even if it cannot deliver.
    pub async fn is_reading(&self) -> bool {
        matches!(self.state().await, Some(State::Streaming | State::Degraded))
    }

    /// Returns whether the process has exited, or its first connector needs intervention.
    pub async fn has_failed(&self) -> bool {
        self.exit_status().is_some() || self.state().await == Some(State::Failed)
    }

    /// Returns the connectors in `/overview`, or none while the process does not listen.
    async fn list_overviews(&self) -> Vec<Value> {
        self.list_connectors("/overview").await
    }

    /// Returns the first connector's part of `/overview`, once the process listens.
    pub async fn overview(&self) -> Value {
        let check = async || self.list_overviews().await.into_iter().next();
        self.wait_while_running("the overview is served", check)
            .await
    }

    /// Returns whether this instance polls a table, or a share of one.
    pub async fn is_publishing(&self) -> bool {
        let connectors = self.list_overviews().await;
        let mut tables = (connectors.iter())
            .flat_map(|connector| connector["tables"].as_array().expect("a list of tables"));
        tables.any(|table| table["is_ours"] == true)
    }

    /// Returns the detail of a connector's problem with this cause, if it has one.
    pub async fn find_problem(&self, cause: &str) -> Option<String> {
        let reports: Vec<Report> = self.list_connectors("/report").await;
        let mut problems = reports.into_iter().flat_map(|report| report.problems);
        Some(problems.find(|problem| problem.cause == cause)?.detail)
    }

    /// Waits until a connector has begun to read. A pending event may have stopped it since, and a
    /// lone connector that fails any earlier ends the process. One of several does not, so its failure
    /// proves no start.
    pub(super) async fn wait_until_started(&self) {
        self.wait_while_running("a connector has started", async || {
            let connectors: Vec<Liveness> = self.list_connectors("/health/live").await;
            let has_started = |connector: &Liveness| match connector.state {
                State::Failed => connectors.len() == 1,
                state => matches!(state, State::Streaming | State::Degraded),
            };
            connectors.iter().any(has_started).then_some(())
        })
        .await;
    }

    /// Waits until [`Self::is_reading`] holds.
    pub async fn wait_until_reading(&self) {
        let check = async || self.is_reading().await.then_some(());
        self.wait_while_running("the connector reads", check).await;
    }

    /// Waits until [`Self::is_publishing`] holds.
    pub async fn wait_until_publishing(&self) {
        let check = async || self.is_publishing().await.then_some(());
        self.wait_while_running("the instance polls", check).await;
    }

    /// Waits until the first connector is in this state.
    pub async fn wait_for_state(&self, expected: State) {
        self.wait_while_running(&format!("the state is {expected:?}"), async || {
            (self.state().await? == expected).then_some(())
        })
        .await;
    }

    /// Waits until the named connector is in this state.
    pub async fn wait_for_connector_state(&self, name: &str, expected: State) {
        self.wait_while_running(&format!("{name} is {expected:?}"), async || {
            let connectors: Vec<Liveness> = self.list_connectors("/health/live").await;
            let connector = connectors.iter().find(|entry| entry.connector == name)?;
            (connector.state == expected).then_some(())
        })
        .await;
    }

    /// Returns how often the connector has started a new stream since its first.
    pub async fn reconnects(&self) -> usize {
        let count = self.metric("outboxd_reconnects_total").await;
        count.expect("the metric should exist") as usize
    }

    /// Waits until [`Self::reconnects`] reaches `count`.
    pub async fn wait_for_reconnects(&self, count: usize) {
        let check = async || (self.reconnects().await >= count).then_some(());
        self.wait_while_running(&format!("{count} reconnects"), check)
            .await;
    }

    /// Waits until a connector has a problem with a cause from `docs/reference/alerts.md`, and
    /// returns its detail.
    pub async fn wait_for_cause(&self, cause: &str) -> String {
        let check = async || self.find_problem(cause).await;
        self.wait_while_running(&format!("{cause} is reported"), check)
            .await
    }

    /// Like [`Self::wait_for_cause`], and asserts that the detail contains `text`.
    pub async fn wait_for_problem(&self, cause: &str, text: &str) {
        let detail = self.wait_for_cause(cause).await;
        assert!(detail.contains(text), "{cause} lacks '{text}': {detail}");
    }

    /// Waits for an error with this cause and text, from which the connector may have recovered.
    pub async fn wait_for_error(&self, cause: &str, text: &str) {
        self.wait_while_running(&format!("{cause} reports '{text}'"), async || {
            let reports: Vec<Report> = self.list_connectors("/report").await;
            let mut errors = reports.into_iter().flat_map(|report| report.errors);
            errors.find(|error| error.cause == cause && error.detail.contains(text))
        })
        .await;
    }
}
