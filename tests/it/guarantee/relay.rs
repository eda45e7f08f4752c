//! The outboxd process of a scenario, and the verdict that it gives.

use serde::Deserialize;
use serde_json::Value;

use crate::support::on_call::OnCall;
use crate::support::outboxd::{CommandOutput, Outboxd, Setup, State};
use crate::support::{eventually, http};

/// The exit code of a start that needs intervention.
const REFUSED: i32 = 3;

/// A connector's file, and the process that runs it.
pub struct Relay {
    pub setup: Setup,
    process: Option<Outboxd>,
}

/// The connector's part of `/overview`.
#[derive(Debug, Deserialize)]
pub struct Verdict {
    state: State,
    #[serde(rename = "ok")]
    pub is_ready: bool,
    pub problems: Vec<Problem>,
    pub gaps: Vec<Gap>,
    /// `None` until the process has looked for gaps.
    pub gaps_stored: Option<bool>,
}

#[derive(Debug, Deserialize)]
pub struct Problem {
    pub cause: String,
    pub severity: String,
    pub detail: String,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Gap {
    pub id: u64,
    pub state: String,
    pub description: String,
    pub since: Option<String>,
    pub until: Option<String>,
}

/// The end of a process that has refused to start.
pub struct Refusal {
    pub log: String,
}

impl Verdict {
    pub fn has_cause(&self, causes: &[&str]) -> bool {
        let mut problems = self.problems.iter();
        problems.any(|problem| causes.contains(&problem.cause.as_str()))
    }

    /// Returns the message of a connector that has stopped until somebody intervenes.
    pub fn failure(&self) -> Option<String> {
        let problem = self.problems.first()?;
        (self.state == State::Failed).then(|| problem.detail.clone())
    }

    /// Returns whether the connector is ready, and nothing pages.
    pub fn is_quiet(&self) -> bool {
        self.is_ready && !self.has_severity("page")
    }

    pub fn has_severity(&self, severity: &str) -> bool {
        let mut problems = self.problems.iter();
        problems.any(|problem| problem.severity == severity)
    }

    /// Returns whether the process has looked for gaps, and has audited all that it found.
    pub fn has_audited_gaps(&self) -> bool {
        self.gaps_stored == Some(true) && self.gaps.iter().all(|gap| gap.state != "checking")
    }
}

impl Relay {
    pub fn new(setup: Setup) -> Self {
        Self {
            setup,
            process: None,
        }
    }

    /// Starts a process, without waiting for it.
    pub fn spawn(&mut self) {
        assert!(self.process.is_none(), "outboxd is already running");

        let process = self.setup.spawn();
        process.expect_exit();
        self.process = Some(process);
    }

    /// Shuts the process down, unless it has refused to start.
    pub async fn stop(&mut self) {
        let has_exited = self.refusal().is_some();
        let mut process = self.process.take().expect("outboxd was started");
        if !has_exited {
            assert_eq!(process.stop().await, 0);
        }
    }

    pub fn kill(&mut self) {
        self.process.take().expect("outboxd was started").kill();
    }

    /// Waits until `check` accepts the verdict, or the process has refused to start.
    pub async fn try_wait_until<T>(
        &self,
        description: &str,
        mut check: impl FnMut(&Verdict) -> Option<T>,
    ) -> Result<T, Refusal> {
        let mut shown = Vec::new();
        eventually(description, async || {
            if let Some(refusal) = self.refusal() {
                return Some(Err(refusal));
            }
            let verdict = self.verdict().await?;

            // The output of a test that fails shows each change of the verdict.
            let causes =
                Vec::from_iter(verdict.problems.iter().map(|problem| problem.cause.clone()));
            if causes != shown {
                println!("waiting until {description}: {verdict:?}");
                shown = causes;
            }

            check(&verdict).map(Ok)
        })
        .await
    }

    /// Like [`Self::try_wait_until`], for a process that must keep running.
    pub async fn wait_until<T>(
        &self,
        description: &str,
        check: impl FnMut(&Verdict) -> Option<T>,
    ) -> T {
        let result = self.try_wait_until(description, check).await;
        result
            .unwrap_or_else(|_| panic!("outboxd exited while the test waited until: {description}"))
    }

    /// Runs `outboxd gaps list`, which reads the stored gaps without asking the process.
    pub fn list_gaps(&self) -> CommandOutput {
        self.setup.run_subcommand(&["gaps", "list"], &[])
    }

    pub fn on_call(&self) -> OnCall<'_> {
        OnCall {
            setup: &self.setup,
            outboxd: self.process(),
        }
    }

    pub fn process(&self) -> &Outboxd {
        self.process.as_ref().expect("outboxd was started")
    }

    fn refusal(&self) -> Option<Refusal> {
        let status = self.process().exit_status()?;
        assert_eq!(status.code(), Some(REFUSED), "outboxd ended with {status}");

        let log = self.process().log();
        Some(Refusal { log })
    }

    /// Returns `None` while the process does not listen.
    pub async fn verdict(&self) -> Option<Verdict> {
        let body = http::try_get(&self.process().http_address()?, "/overview").await?;
        let overview: Value = serde_json::from_str(&body).expect(&body);
        let connector = overview["connectors"].get(0)?;
        Some(Verdict::deserialize(connector).expect(&body))
    }
}
