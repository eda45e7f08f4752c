//! `outboxd check`: inspects the database and the broker and prints the findings.

use std::cmp::Reverse;
use std::path::PathBuf;

use clap::Args;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::config_args::{ConfigArgs, LoadError};
use super::terminal::{Diagnostic, Screen, TerminalReport, Tone, escape_controls};
use super::verdict::{CommandVerdict, InstanceArgs, describe};
use super::{Exit, Terminal, block_on, print_data, print_error, print_line, traces};
use crate::config::{ConfigFinding, LoadedConnector};
use crate::driver::check_connector;
use crate::model::finding::{Finding, FindingSubject, Severity};
use crate::model::{Cause, Fix, ProblemSeverity, quantity};
use crate::relay::recovery_command;
use crate::spelling::{Spelling, spell};

/// Each check has a few sessions, and can need a replication slot for a moment.
const CONCURRENT_CHECKS: usize = 4;

/// A connector, and what its servers have shown.
type Checked = Result<(LoadedConnector, Vec<Finding>), LoadError>;

/// `outboxd check`
#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    /// Connector configuration files. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    #[command(flatten)]
    instance: InstanceArgs,
    /// Print one JSON object per connector, each on its own line.
    #[arg(long)]
    json: bool,
}

impl CheckArgs {
    /// Checks each connector and returns the most severe result. In decreasing severity: an invalid
    /// configuration, an error that prevents `run` from starting, a condition that delays delivery,
    /// or a drawback.
    pub(super) fn execute(self) -> Exit {
        let mut max_severity = self.check_config_topic();
        let connectors = match self.sources.connectors(self.connectors.clone()) {
            Ok(connectors) => connectors,
            Err(error) => return print_error(&error, Exit::Usage),
        };
        let mut has_invalid_config = false;
        let checks = connectors.chunks(CONCURRENT_CHECKS);
        let checks = checks.flat_map(|paths| self.check_together(paths));
        for (connector, check) in connectors.iter().zip(checks) {
            // A configuration that comes only from environment variables has no file.
            let origin = if connector.as_os_str().is_empty() {
                "the environment".to_owned()
            } else {
                connector.display().to_string()
            };
            let (loaded, of_servers) = match check {
                Ok(Ok(checked)) => checked,
                Err(error) => return print_error(&error, Exit::Failed),
                Ok(Err(errors)) => {
                    Spelling::default().select_for_process();
                    print_error(
                        &format_args!("{}: {errors}", connector.display()),
                        Exit::Usage,
                    );
                    if self.json {
                        print_unchecked(
                            &origin,
                            &load_findings(&errors),
                            "the configuration is invalid",
                        );
                    }
                    has_invalid_config = true;
                    continue;
                }
            };
            // The last file that was loaded has selected its own.
            recovery_command::spelling(&loaded.config).select_for_process();

            // A finding about a first start includes the configuration's warning.
            let mut findings =
                Vec::from_iter(loaded.warnings.iter().map(ConfigFinding::to_warning));
            findings.retain(|warning| {
                let mut others = of_servers.iter();
                !others.any(|finding| finding.what.starts_with(&warning.what))
            });
            findings.extend(of_servers);
            if let Ok(environment) = self.sources.environment() {
                findings.extend(traces::check_exporter(&loaded.config, &environment));
            }

            let name = loaded.config.name.clone();
            let mut verdict = self.instance.ask(&loaded.config, &self.sources);
            if !self.json {
                findings.retain(|finding| {
                    !verdict.has_blocker_for(finding) && !verdict.repeats(finding)
                });
                verdict.leave_to_findings(&findings);
            }
            if self.json {
                print_json(Some(name), &origin, &findings, &verdict);
            } else if let Some(screen) = Screen::stdout() {
                let subject = if connectors.len() == 1 {
                    name
                } else {
                    format!("{name} ({origin})")
                };
                report_connector(&subject, &findings, &verdict).print(screen);
                if connectors.last() != Some(connector) {
                    print_line(&"");
                }
            } else {
                print_line(&format_args!("{origin}: connector {name}\n"));
                print_text(&findings, &verdict);
            }

            if verdict.exit() == Exit::Failed || find_drawback(&findings).is_some() {
                max_severity = max_severity.max(Severity::Wait);
            }
            max_severity = findings
                .iter()
                .map(|finding| finding.severity)
                .fold(max_severity, Severity::max);
        }
        match max_severity {
            _ if has_invalid_config => Exit::Usage,
            Severity::Error => Exit::Preflight,
            Severity::Wait => Exit::Failed,
            Severity::Warning | Severity::Unknown | Severity::Ok => Exit::Clean,
        }
    }

    /// Loads and checks these connectors at the same time, because a check mostly waits.
    fn check_together(&self, paths: &[PathBuf]) -> Vec<anyhow::Result<Checked>> {
        let files = paths
            .iter()
            .map(|path| self.sources.load(Some(path.clone())));
        let checks = Vec::from_iter(files).into_iter().map(async |file| {
            let file = file?;
            let findings = check_connector(&file.config, &Terminal).await;
            Ok((file, findings))
        });
        match block_on(join_all(checks)) {
            Ok(checks) => checks.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        }
    }

    /// Reports a worker's config topic that cannot store or keep its connectors, and its replicas' group.
    /// Listing the connectors reports any failure.
    fn check_config_topic(&self) -> Severity {
        let worker = self
            .sources
            .sole_worker()
            .filter(|_| self.connectors.is_empty());
        let check = async {
            let settings = worker?.settings;
            let topic = settings.topic;
            let mut findings = Vec::from_iter(topic.check_retention().await.ok()?);
            findings.extend(topic.check_write().await);
            if let Some(replicas) = settings.replicas {
                findings.push(replicas.check().await);
            }
            Some(findings)
        };
        let findings = block_on(check).ok().flatten().unwrap_or_default();

        if !self.json {
            let shows_passed = Screen::stdout().is_none_or(|screen| screen.is_verbose);
            for finding in &findings {
                if shows_passed || finding.severity > Severity::Ok {
                    print_line(&format_finding(finding));
                }
            }
        } else if !findings.is_empty() {
            print_unchecked("the config topic", &findings, "this is not a connector");
        }

        let severity =
            |finding: &Finding| finding.cause.map_or(finding.severity, |_| Severity::Wait);
        findings.iter().map(severity).max().unwrap_or(Severity::Ok)
    }
}

/// Returns the consequence of a warning that fails `check`, although `run` starts.
fn find_drawback(findings: &[Finding]) -> Option<&'static str> {
    findings.iter().find_map(|finding| match finding.subject? {
        FindingSubject::ChangedDeletes => Some("would change what consumers receive for a delete"),
        FindingSubject::SlotWithoutFailover => Some("its slot does not follow slot.failover"),
        _ => None,
    })
}

/// Builds the report for a terminal, with what the running instance says.
fn report_connector(name: &str, findings: &[Finding], verdict: &CommandVerdict) -> TerminalReport {
    let has_failure = findings.iter().any(Finding::is_failure);
    let mut report = report_findings(name, findings);
    report.problems.extend(verdict.diagnostics());
    if has_failure || find_drawback(findings).is_some() {
        return report;
    }

    match verdict.tone() {
        Tone::Good => report.verdict = format!("{name} is delivering"),
        Tone::Warning => {
            report.tone = Tone::Warning;
            report.verdict += "; the running instance has a warning";
        }
        Tone::Bad => {
            report.tone = Tone::Bad;
            report.verdict += ", but the running instance needs attention now";
        }
        Tone::Neutral => {
            let headline = verdict.headline();
            let (_, text) = headline.split_once(": ").unwrap_or_default();
            let label = if verdict.is_unknown() {
                "unknown"
            } else {
                "info"
            };
            let diagnostic = Diagnostic::new(Tone::Neutral, label, text.to_owned());
            report.problems.push(diagnostic);
        }
    }
    report
}

/// Builds the report for a terminal, whose verdict says whether `subject` can start.
pub(super) fn report_findings(subject: &str, findings: &[Finding]) -> TerminalReport {
    let (tone, outlook) = match findings.iter().map(|finding| finding.severity).max() {
        Some(Severity::Error) => (Tone::Bad, "cannot start"),
        Some(Severity::Wait) => (Tone::Bad, "would start, but would not deliver events yet"),
        _ => (Tone::Good, "can start"),
    };
    let (tone, outlook) = match find_drawback(findings) {
        Some(drawback) if tone == Tone::Good => (Tone::Bad, format!("would start, but {drawback}")),
        _ => (tone, outlook.to_owned()),
    };
    let mut report = TerminalReport::new(tone, format!("{subject} {outlook}"));

    let mut findings = Vec::from_iter(findings);
    findings.sort_by_key(|finding| Reverse(finding.severity));
    let mut passed = Vec::new();
    for finding in findings {
        match finding.severity {
            Severity::Ok => passed.push(format!("ok: {}", spell(finding.what.clone()))),
            _ => report.problems.push(to_diagnostic(finding)),
        }
    }

    let summary = format!("{} passed", quantity(passed.len(), "check", "checks"));
    report.set_passed(summary, passed);
    report
}

/// Returns a finding for a terminal, labelled with its severity.
pub(super) fn to_diagnostic(finding: &Finding) -> Diagnostic {
    let tone = match finding.severity {
        Severity::Ok => Tone::Good,
        Severity::Unknown => Tone::Neutral,
        Severity::Warning => Tone::Warning,
        Severity::Wait | Severity::Error => Tone::Bad,
    };
    let fix = finding.mend.clone().map(|fix| match fix {
        Fix::Sql(sql) => Fix::Sql(spell(sql)),
        Fix::Do(action) => Fix::Do(spell(action)),
    });
    Diagnostic {
        fix,
        ..Diagnostic::new(tone, label(finding.severity), spell(finding.what.clone()))
    }
}

fn print_text(findings: &[Finding], verdict: &CommandVerdict) {
    for finding in findings {
        print_line(&escape_controls(&format_finding(finding)));
    }

    // After a failure, it is no news that no instance is known to be delivering.
    let has_news = !verdict.is_unknown() || verdict.reported().next().is_some();
    if has_news || !findings.iter().any(Finding::is_failure) {
        print_line(&escape_controls(&format_verdict(verdict)));
    }
    print_line(&format_summary(findings, verdict));
}

/// Prints one line of `--json`. Keys may be added but never renamed.
fn print_json(name: Option<String>, origin: &str, findings: &[Finding], verdict: &CommandVerdict) {
    print_data(&json!({
        "connector": name,
        "origin": origin,
        "findings": Vec::from_iter(findings.iter().map(finding_to_json)),
        "verdict": verdict.to_json(),
    }));
}

/// Prints the line of `--json` for findings that have no connector, and thus no instance to ask.
fn print_unchecked(origin: &str, findings: &[Finding], reason: &str) {
    let verdict = CommandVerdict::unknown(reason.to_owned());
    print_json(None, origin, findings, &verdict);
}

fn finding_to_json(finding: &Finding) -> Value {
    let fix = finding
        .mend
        .clone()
        .map(|(Fix::Sql(text) | Fix::Do(text))| spell(text));
    json!({
        "severity": label(finding.severity),
        "message": spell(finding.what.clone()),
        "fix": fix,
        "cause": finding.cause.map(Cause::name),
    })
}

/// Returns an error for each reason why a configuration cannot be loaded.
fn load_findings(error: &LoadError) -> Vec<Finding> {
    let mut findings = match error {
        LoadError::Invalid(errors) => {
            Vec::from_iter(errors.problems().iter().map(ConfigFinding::to_warning))
        }
        _ => vec![Finding::ok(error.to_string())],
    };
    for finding in &mut findings {
        finding.severity = Severity::Error;
    }
    findings
}

const fn label(severity: Severity) -> &'static str {
    match severity {
        Severity::Ok => "ok",
        Severity::Unknown => "unknown",
        Severity::Warning => "warning",
        Severity::Wait => "waiting",
        Severity::Error => "error",
    }
}

/// Formats a finding, with its fix indented on separate lines so that SQL can be copied.
pub(super) fn format_finding(finding: &Finding) -> String {
    let label = label(finding.severity);
    let mut text = format!("{label}: {}\n", finding.what);
    match &finding.mend {
        None => {}
        Some(Fix::Sql(sql)) => sql
            .lines()
            .for_each(|line| text.push_str(&format!("    {line}\n"))),
        Some(Fix::Do(action)) => text.push_str(&format!("    -> {action}\n")),
    }
    text
}

/// Formats what the running instance reports, in the same form as a finding.
fn format_verdict(verdict: &CommandVerdict) -> String {
    let details = verdict
        .reported()
        .map(|it| format!("    -> {}\n", describe(it)));
    format!("{}\n{}", verdict.headline(), String::from_iter(details))
}

/// Counts the findings and the instance's problems. Only findings decide whether `run` can start.
fn format_summary(findings: &[Finding], verdict: &CommandVerdict) -> String {
    let count = |severity| findings.iter().filter(|f| f.severity == severity).count();
    let reported = |severity| {
        verdict
            .reported()
            .filter(|it| it.severity == severity)
            .count()
    };
    let pages = reported(ProblemSeverity::Page);
    let (errors, waits, warnings) = (
        count(Severity::Error),
        count(Severity::Wait),
        count(Severity::Warning),
    );
    let drawback = find_drawback(findings);
    let drawback = drawback.map(|drawback| format!("`outboxd run` would start, but {drawback}."));
    let conclusion = match (errors, waits) {
        (0, 0) if verdict.exit() == Exit::Failed => {
            "`outboxd run` can start, but the running instance needs attention now."
        }
        (0, _) if let Some(drawback) = &drawback => drawback.as_str(),
        (0, 0) => "`outboxd run` can start.",
        (0, _) => "`outboxd run` would start, but would not deliver events immediately.",
        _ => "`outboxd run` cannot start until the errors are fixed.",
    };
    let (errors, warnings) = (errors + pages, warnings + reported(ProblemSeverity::Warn));
    format!("errors: {errors}, waiting: {waits}, warnings: {warnings}; {conclusion}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fix_is_indented_below_its_finding() {
        let fix = Fix::Sql("CREATE THIS;\nAND THAT;".to_owned());
        let finding = Finding::error("Something is missing.", fix);
        assert_eq!(
            format_finding(&finding),
            "error: Something is missing.\n    CREATE THIS;\n    AND THAT;\n"
        );
        let verdict = CommandVerdict::unknown(String::new());
        assert!(
            format_summary(&[finding], &verdict).starts_with("errors: 1, waiting: 0, warnings: 0")
        );
    }

    #[test]
    fn terminal_is_told_that_no_instance_responds_unless_a_check_fails() {
        let screen = Screen {
            width: 200,
            has_colour: false,
            is_verbose: false,
        };
        let verdict = CommandVerdict::unknown("nothing responds".to_owned());
        let render = |finding| report_connector("a", &[finding], &verdict).render(screen);

        let healthy = render(Finding::ok("Well."));
        assert!(healthy.starts_with("✓ a can start\n\nunknown: cannot tell"));
        assert_eq!(
            render(Finding::error("Bad.", Fix::Do("fix it".to_owned()))),
            "✗ a cannot start\n\nerror: Bad.\n  -> fix it"
        );
    }

    #[test]
    fn doubt_is_not_labelled_ok() {
        let finding = Finding::unknown("Cannot tell.", Fix::Do("look".to_owned()));
        assert_eq!(
            format_finding(&finding),
            "unknown: Cannot tell.\n    -> look\n"
        );
    }
}
