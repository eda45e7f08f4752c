//! Renders the alerting rules and the declarations of the causes as docs/reference/alerts.md.

use super::{format_table, join_lines};
use crate::model::{Cause, ProblemSeverity};
use crate::ops::Runbook;

const RULES_TEMPLATE: &str = include_str!("../monitoring/alerts.yml");

const INTRODUCTION: &str = r#"# Alerts and causes

When a connector is not delivering or needs attention, outboxd names the *cause*, and Prometheus raises an *alert*. Give either
name to `outboxd runbook` for the steps to take. [Monitor outboxd](../operate/monitor.md) explains the severities `page`, `warn` and
`info`, and how to load the rules.

## Alerts

An alert fires once its condition has held for the time under "After". Its annotations give an explanation, a first action and a
link to the runbook, which for a general alert is that of the connector's cause. `outboxd alerts --help` lists the thresholds.
"#;

const CAUSES: &str = r#"
## Causes

Match on the cause in scripts and log queries: its name is stable, whereas the wording of a message can change. Later releases may
add causes. The cause alone determines the severity and the runbook, to which its name links.

Of a connector's problems, outboxd shows the most urgent one first: the one with the highest severity, then the one that stops
delivery, then the one that comes first below. JSON log lines, `/health/ready` and `/overview` have its `cause` and `severity`, and
`outboxd_problem` is 1 for it. `/overview` and `/report` also list all `problems`, with `since` (Unix seconds) and `detail`. There,
errors have `cause`, and interruptions `cause_name`.
"#;

pub(super) fn render() -> String {
    let mut page = INTRODUCTION.to_owned();
    let mut rules = Vec::from_iter(RULES_TEMPLATE.split("- alert: ").skip(1));
    rules.sort_by_key(|rule| rule.lines().next());
    for (severity, title) in [("page", "Alerts that page"), ("warn", "Alerts that warn")] {
        let label = format!("{{severity: {severity}");
        let rules = rules.iter().filter(|rule| rule.contains(&label));
        page += &format!("\n### {title}\n");
        page += &format_table(
            ["Alert", "After", "Summary"],
            rules.map(|rule| format_rule(rule)),
        );
    }

    page += CAUSES;
    for (severity, title) in [
        (ProblemSeverity::Page, "Causes that page"),
        (ProblemSeverity::Warn, "Causes that warn"),
        (ProblemSeverity::Info, "Expected states"),
    ] {
        let causes = Cause::ALL.iter().copied();
        let causes = causes.filter(|cause| cause.severity() == severity);
        page += &format!("\n### {title}\n");
        page += &format_table(["Cause", "Meaning"], causes.map(format_cause));
    }
    page
}

fn format_cause(cause: Cause) -> [String; 2] {
    let name = link_to_runbook(cause.name(), cause.runbook());
    [name, join_lines(cause.meaning())]
}

/// Returns the cells for a rule, whose text begins with the alert's name.
fn format_rule(rule: &str) -> [String; 3] {
    let name = rule.lines().next().unwrap();
    let field = |key: &str| read_field(rule, key).unwrap_or_else(|| panic!("{name} lacks {key}"));

    // A link that depends on the cause may have a default.
    let url = field("runbook_url").replace("{{ end }}", "");
    let runbook = url.rsplit(['/', '>']).next().unwrap();
    let summary = field("summary").replace("<<trend>>", "");
    [
        link_to_runbook(name, Some(runbook).filter(|page| !page.contains("}}"))),
        read_field(rule, "for").unwrap_or_else(|| "0s".to_owned()),
        replace_values(&summary),
    ]
}

/// Returns the value of a key, which is plain, quoted, or folded over the following lines.
fn read_field(rule: &str, key: &str) -> Option<String> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let prefix = format!("{key}: ");
    let mut lines = rule.lines();
    let first = lines.find(|line| line.trim_start().starts_with(&prefix))?;

    let (_, value) = first.split_once(&prefix)?;
    if value != ">-" {
        return Some(value.trim_matches('"').to_owned());
    }
    let folded = Vec::from_iter(lines.take_while(|line| indent(line) > indent(first)));
    Some(join_lines(&folded))
}

/// Replaces Prometheus's `{{ }}` templates: the connector's and the cause's with a placeholder,
/// and others with an ellipsis.
fn replace_values(text: &str) -> String {
    let text = text.replace("{{ $labels.connector }}", "NAME");
    let text = text.replace("{{ $labels.cause }}", "CAUSE");
    let parts = text.split("{{").map(|part| match part.split_once("}}") {
        Some((_, rest)) => format!("…{rest}"),
        None => part.to_owned(),
    });
    String::from_iter(parts).replace("….", "…")
}

fn link_to_runbook(name: &str, runbook: Option<&str>) -> String {
    let link = Runbook::find(runbook).expect(name).link();
    format!("[`{name}`](../runbooks/{link})")
}
