//! The verdict that `status`, `check` and `find` print.
//!
//! The database does not show why events wait, or whether new ones would, so these commands ask the running
//! instance. If none answers for the connector, they say that they cannot tell.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use super::config_args::ConfigArgs;
use super::events::records::escape_line;
use super::http_client::http_get;
use super::terminal::{Diagnostic, Tone, escape_controls};
use super::{Exit, connector_info};
use crate::clock;
use crate::config::{Connector, Environment};
use crate::model::finding::{Finding, Severity};
use crate::model::{
    BacklogTrend, Blocker, Cause, Fix, OldestEvent, Problem, ProblemSeverity, ReplicaAddress,
    SlotName, format_age, shell_word,
};
use crate::ops::SnapshotProgress;
use crate::ops::{BlockerView, ConnectorInfo, ProblemView, Runbook};
use crate::spelling::spell;

/// The location of the running instance.
#[derive(Debug, Args)]
pub(super) struct InstanceArgs {
    /// HTTP address of the running process. Defaults to the address in the configuration.
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
}

impl InstanceArgs {
    /// Returns the address at which the process can be reached from this host.
    pub(super) fn address(&self, config: &Connector) -> Option<String> {
        let given = self.http.as_deref();
        let given = given.map(|it| it.trim_start_matches("http://").trim_end_matches('/'));
        given.map(str::to_owned).or_else(|| local_address(config))
    }

    /// Asks for the connector's problems. A standby refers the question to the active replica.
    pub(super) fn ask(&self, config: &Connector, sources: &ConfigArgs) -> CommandVerdict {
        let mut verdict = self.ask_directly(config, sources);
        let other = verdict.other_replica.as_ref();
        let other = other.and_then(|address| ReplicaAddress::parse(address.as_bytes()));
        let (Some(active), Some(doubt)) = (other, &mut verdict.doubt) else {
            return verdict;
        };

        // Whoever can write to the database or the status topic can name this address, so it gets no token.
        let response = http_get(
            &format!("http://{active}/overview"),
            &Environment::default(),
        );
        if let Ok((_, body)) = response {
            let address = active.to_string();
            let own = connector_info(config);
            let mut referred = CommandVerdict::from_overview(&body, &address, &own, true);
            // From here, that address can lead to another deployment's connector of the same name.
            if !referred.is_unknown() && referred.source == verdict.source {
                referred.direct_skips_to(&address);
                return referred;
            }
        }

        doubt.push_str(if active.is_loopback() {
            ", which listens only on its own host (outboxd.http.host)"
        } else {
            ", which does not answer from here"
        });
        verdict
    }

    /// Asks only the instance at [`Self::address`].
    pub(super) fn ask_directly(&self, config: &Connector, sources: &ConfigArgs) -> CommandVerdict {
        let Some(address) = self.address(config) else {
            return CommandVerdict::unknown("the configuration has no fixed HTTP port".to_owned());
        };
        // Another program may be listening at the default address, and must not get the token.
        let is_given = self.http.is_some();
        let environment = is_given.then(|| sources.environment().ok()).flatten();
        let environment: Environment = environment.unwrap_or_default();
        let Ok((_, body)) = http_get(&format!("http://{address}/overview"), &environment) else {
            return CommandVerdict::unknown(format!("no instance responds at {address}"));
        };

        let own = connector_info(config);
        let mut verdict = CommandVerdict::from_overview(&body, &address, &own, is_given);
        if is_given {
            verdict.direct_skips_to(&address);
        }
        verdict
    }
}

/// Returns the configured HTTP address as this host reaches it.
pub(super) fn local_address(config: &Connector) -> Option<String> {
    let http = config.http.as_ref().filter(|http| http.port != 0)?;
    Some(http.local_address())
}

/// The part of `/overview` that a command reads.
#[derive(Deserialize)]
struct Overview<C> {
    connectors: Vec<C>,
}

#[derive(Deserialize)]
struct ConnectorOverview {
    connector: String,
    source: String,
    slot_name: String,
    problems: Vec<ProblemView>,
    #[serde(default)]
    blockers: Vec<BlockerView>,
    #[serde(default)]
    state: String,
    #[serde(default)]
    snapshot_running: bool,
    other_replica: Option<String>,
}

/// What an instance has measured.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct InstanceActivity {
    connector: String,
    #[serde(rename = "ok")]
    is_ready: bool,
    state_label: String,
    pub(super) snapshot_running: bool,
    pub(super) snapshot: Option<SnapshotProgress>,
    pub(super) delay_seconds: Option<f64>,
    pub(super) backlog_trend: Option<BacklogTrend>,
    pub(super) events: u64,
    pub(super) seconds_since_last_event: Option<f64>,
    trend: Vec<RatePoint>,
}

#[derive(Debug, Deserialize)]
struct RatePoint {
    events_per_second: f64,
}

impl InstanceActivity {
    /// Parses `/overview` separately from the problems, so that a value of a later release cannot hide them.
    fn find(body: &str, name: &str) -> Option<Self> {
        let overview: Overview<Self> = serde_json::from_str(body).ok()?;
        overview
            .connectors
            .into_iter()
            .find(|activity| activity.connector == name)
    }

    /// Returns whether the instance is ready, or only its snapshot keeps it from being so. A snapshot
    /// without progress does not count.
    pub(super) fn is_delivering(&self) -> bool {
        match self.state_label.as_str() {
            "not delivering" => false,
            "starting" => self.is_ready || self.snapshot_running,
            _ => self.is_ready,
        }
    }

    pub(super) fn rate(&self) -> Option<f64> {
        Some(self.trend.last()?.events_per_second)
    }
}

/// What a command knows about a connector's delivery.
#[derive(Debug)]
pub(super) struct CommandVerdict {
    /// The problems that the instance reports, most urgent first.
    reported: Vec<ProblemView>,
    /// The problems that the command has found, and prints in its own words.
    found: Vec<ProblemView>,
    /// The causes that the command's findings describe. Unlike `found`, they do not affect the verdict.
    described: Vec<&'static str>,
    /// The reason why it is unknown whether events are being delivered.
    doubt: Option<String>,
    pub(super) blockers: Vec<BlockerView>,
    /// Whether the instance holds the source.
    pub(super) is_reading: bool,
    /// Whether the database shows that no instance does.
    pub(super) is_stopped: bool,
    /// The HTTP address of another replica that runs the connector.
    pub(super) other_replica: Option<String>,
    /// The instance's description of the database.
    source: String,
    /// `None` unless the active instance has responded.
    pub(super) activity: Option<InstanceActivity>,
}

impl CommandVerdict {
    pub(super) const fn unknown(reason: String) -> Self {
        Self {
            reported: Vec::new(),
            found: Vec::new(),
            described: Vec::new(),
            doubt: Some(reason),
            blockers: Vec::new(),
            is_reading: false,
            is_stopped: false,
            other_replica: None,
            source: String::new(),
            activity: None,
        }
    }

    /// Reads the response of the instance at `address`. Unless the user has named that address, it
    /// may be a connector of another environment with the same name, so the source must match too.
    fn from_overview(body: &str, address: &str, own: &ConnectorInfo, is_given: bool) -> Self {
        let unknown = |reason| Self::unknown(format!("the process at {address} {reason}"));
        let Ok(overview) = serde_json::from_str::<Overview<ConnectorOverview>>(body) else {
            return unknown("does not return outboxd's status");
        };

        // Until its first start is complete, an instance names its holding slot.
        let holding_slot = SlotName::new(own.slot.as_str()).map(|slot| slot.holding());
        let is_own_slot =
            |name: &str| name == own.slot || holding_slot.iter().any(|slot| slot.as_str() == name);
        let connector = overview.connectors.into_iter().find(|other| {
            other.connector == own.name
                && (is_given || (other.source == own.source && is_own_slot(&other.slot_name)))
        });
        let Some(connector) = connector else {
            return unknown("does not run this connector");
        };

        let reported = connector.problems;
        let is_standby = reported.iter().any(|it| it.cause == Cause::Standby.name());

        let doubt = is_standby.then(|| match &connector.other_replica {
            Some(other) => format!("the instance at {address} is on standby for replica {other}"),
            None => format!("the instance at {address} is on standby"),
        });

        // The instance may know the connector's file by another path.
        let mut blockers = connector.blockers;
        for blocker in &mut blockers {
            blocker.command = spell(blocker.event.skip_command());
        }
        Self {
            blockers,
            is_reading: !is_standby
                && (connector.snapshot_running
                    || matches!(connector.state.as_str(), "streaming" | "degraded")),
            is_stopped: false,
            activity: InstanceActivity::find(body, &own.name).filter(|_| !is_standby),
            reported,
            found: Vec::new(),
            described: Vec::new(),
            other_replica: connector.other_replica,
            source: connector.source,
            doubt,
        }
    }

    fn direct_skips_to(&mut self, address: &str) {
        for blocker in &mut self.blockers {
            blocker.command += &format!(" --http {}", shell_word(address));
        }
    }

    /// Adds the causes that the command has found in the database or the broker.
    pub(super) fn add_found(&mut self, causes: impl IntoIterator<Item = Cause>) {
        let mut causes = Vec::from_iter(causes);
        causes.sort();
        let problems = causes.into_iter().map(|cause| Problem::new(cause, ""));
        self.found.extend(problems.map(|it| ProblemView::from(&it)));
    }

    /// Withdraws the instance's report of late events if the database, which is asked later, has none.
    /// An instance keeps its last measurement for some seconds, as after a skip.
    pub(super) fn update_lateness(&mut self, oldest: OldestEvent) {
        if !matches!(oldest, OldestEvent::None | OldestEvent::Recent(_)) {
            return;
        }

        let causes = [Cause::EventsLate, Cause::RowsLate].map(Cause::name);
        self.reported
            .retain(|problem| !causes.contains(&problem.cause.as_str()));
        if let Some(activity) = &mut self.activity {
            let is_late = |seconds: &mut f64| OldestEvent::with_age_seconds(*seconds).is_late();
            if activity.delay_seconds.take_if(is_late).is_some() {
                activity.backlog_trend = None;
            }
        }
    }

    /// Leaves out of the text what the instance reports, if one of these findings says the same.
    pub(super) fn leave_to_findings(&mut self, findings: &[Finding]) {
        // Any other warning may be about another matter than a page with its cause.
        let is_same_problem = |finding: &Finding, cause: Cause| {
            finding.is_failure()
                || finding.severity == Severity::Warning
                    && (cause.severity() == ProblemSeverity::Warn || cause == Cause::RowsLate)
        };
        let causes = findings.iter().filter_map(|finding| {
            let cause = finding.cause?;
            is_same_problem(finding, cause).then(|| cause.name())
        });
        self.described = causes.collect();
    }

    /// Returns whether a blocker says the same as this finding. An error has a fix of its own.
    pub(super) fn has_blocker_for(&self, finding: &Finding) -> bool {
        let cause = finding.cause.filter(|_| !finding.is_failure());
        cause.is_some_and(|cause| self.is_shown_as_blocker(cause.name()))
    }

    /// Returns whether the instance reports this finding in the same words, as it does for a stored gap.
    pub(super) fn repeats(&self, finding: &Finding) -> bool {
        let statement = finding.what.split(". ").next().unwrap_or_default();
        let cause = finding.cause.filter(|_| !finding.is_failure());
        let mut problems = self.reported();
        cause.is_some_and(|cause| {
            problems.any(|it| it.cause == cause.name() && it.detail.starts_with(statement))
        })
    }

    /// Returns whether a blocker stands for this cause. One that pages also explains why events are late.
    fn is_shown_as_blocker(&self, cause: &str) -> bool {
        let is_lateness = [Cause::EventsLate, Cause::RowsLate]
            .map(Cause::name)
            .contains(&cause);
        let is_paging = |blocker: &BlockerView| {
            let mut problems = self.reported.iter();
            problems.any(|it| it.cause == blocker.cause && it.severity == ProblemSeverity::Page)
        };
        let mut blockers = self.blockers.iter();
        blockers.any(|blocker| blocker.cause == cause || is_lateness && is_paging(blocker))
    }

    fn other_problems(&self) -> impl Iterator<Item = &ProblemView> {
        self.reported()
            .filter(|problem| !problem.has_blocker && !self.is_shown_as_blocker(&problem.cause))
    }

    /// Describes the blockers, and the instance's problems other than theirs.
    pub(super) fn paragraphs(&self) -> impl Iterator<Item = String> {
        let others = self
            .other_problems()
            .map(|problem| spell(describe(problem)));
        let paragraphs = self.blockers.iter().map(describe_blocker).chain(others);
        paragraphs.map(|paragraph| escape_controls(&paragraph))
    }

    /// Returns the same as [`Self::paragraphs`], for a terminal.
    pub(super) fn diagnostics(&self) -> impl Iterator<Item = Diagnostic> {
        let blockers = self.blockers.iter().map(|blocker| {
            let reason = blocker.event.reason.replace('\n', "\n  -> ");
            let text = format!("{}: {reason}", name_blocker(blocker));
            Diagnostic {
                fix: Some(Fix::Do(format!(
                    "to give the event up: {}",
                    blocker.command
                ))),
                ..Diagnostic::new(Tone::Bad, "blocker", text)
            }
        });
        blockers.chain(self.other_problems().map(to_diagnostic))
    }

    /// Returns the tone of [`Self::headline`].
    pub(super) fn tone(&self) -> Tone {
        match self.most_urgent().map(|problem| problem.severity) {
            Some(ProblemSeverity::Page) => Tone::Bad,
            Some(ProblemSeverity::Warn) => Tone::Warning,
            None if !self.is_unknown() => Tone::Good,
            _ => Tone::Neutral,
        }
    }

    pub(super) const fn is_unknown(&self) -> bool {
        self.doubt.is_some()
    }

    fn most_urgent(&self) -> Option<&ProblemView> {
        let problems = self.reported.iter().chain(&self.found);
        problems.min_by_key(|problem| Reverse(problem.severity))
    }

    /// Returns the problems that only the instance has reported, except expected states.
    pub(super) fn reported(&self) -> impl Iterator<Item = &ProblemView> {
        self.reported.iter().filter(|problem| {
            problem.severity > ProblemSeverity::Info
                && self.found.iter().all(|it| it.cause != problem.cause)
                && !self.described.contains(&problem.cause.as_str())
        })
    }

    /// Returns the exit code. Neither a warning nor a doubt is a failure.
    pub(super) fn exit(&self) -> Exit {
        match self.most_urgent().map(|problem| problem.severity) {
            Some(ProblemSeverity::Page) => Exit::Failed,
            _ => Exit::Clean,
        }
    }

    /// Returns the severity, which is `ok` or `unknown` if no problem is known.
    fn severity(&self) -> &'static str {
        match self.most_urgent().map(|problem| problem.severity) {
            None | Some(ProblemSeverity::Info) if self.is_unknown() => "unknown",
            Some(severity) => severity.name(),
            None => "ok",
        }
    }

    /// Returns the verdict in one line, which starts with the severity.
    pub(super) fn headline(&self) -> String {
        let problem = self.most_urgent().map(|problem| match problem.severity {
            ProblemSeverity::Info => problem.cause.clone(),
            _ if Cause::find(&problem.cause).is_some_and(|cause| cause.runbook().is_none()) => {
                format!("{} (see `outboxd runbook`)", problem.cause)
            }
            _ => Runbook::append_reference(&problem.cause, &problem.runbook),
        });
        let doubt = self.doubt.as_ref().map(|reason| {
            if self.is_stopped {
                return "no instance is reading the outbox".to_owned();
            }
            format!(
                "cannot tell whether events are being delivered, because {reason}; give the active \
                 instance's address with --http"
            )
        });
        let parts = Vec::from_iter(problem.into_iter().chain(doubt));
        match parts.is_empty() {
            true => "ok: the running instance is delivering".to_owned(),
            false => format!("{}: {}", self.severity(), parts.join("; ")),
        }
    }

    /// Returns the form that `status --json` prints. Keys may be added but never renamed.
    pub(super) fn to_json(&self) -> Value {
        let problem = self.most_urgent();
        json!({
            "severity": self.severity(),
            "cause": problem.map(|it| &it.cause),
            "runbook": problem.map(|it| &it.runbook),
            "unknown": self.doubt,
            "instance_problems": self.reported,
        })
    }
}

/// Describes a problem that the instance has reported.
pub(super) fn describe(problem: &ProblemView) -> String {
    let since = Duration::from_secs(problem.since);
    let age = format_age(clock::unix_time().saturating_sub(since));
    let ProblemView { cause, detail, .. } = problem;
    format!("The running instance has reported {cause} for {age}: {detail}")
}

fn to_diagnostic(problem: &ProblemView) -> Diagnostic {
    let (tone, label) = match problem.severity {
        ProblemSeverity::Page => (Tone::Bad, "error"),
        _ => (Tone::Warning, "warning"),
    };
    let names_runbook = problem.detail.contains("`outboxd runbook");
    let fix = format!("see `outboxd runbook {}`", problem.runbook);
    Diagnostic {
        fix: (!names_runbook).then_some(Fix::Do(fix)),
        ..Diagnostic::new(tone, label, spell(describe(problem)))
    }
}

/// Describes a blocker: the fact, and then each choice on its own line.
fn describe_blocker(blocker: &BlockerView) -> String {
    format!(
        "blocker         {}\n    {}\n    -> to give the event up: {}",
        name_blocker(blocker),
        blocker.event.reason.replace('\n', "\n    -> "),
        blocker.command
    )
}

/// Names a blocker's event and cause, and says how long it has blocked.
fn name_blocker(blocker: &BlockerView) -> String {
    let Blocker {
        id,
        table,
        destination,
        ..
    } = &blocker.event;
    let mut text = format!("event {} in {table}", escape_line(id));
    if let Some(destination) = destination {
        text += &format!(", for {destination:?}");
    }

    text += &format!(": {}", blocker.cause);
    if let Some(since) = blocker.since {
        let age = clock::unix_time().saturating_sub(Duration::from_secs(since));
        text += &format!(" for {}", format_age(age));
    }
    text
}
