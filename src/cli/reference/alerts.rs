//! Renders the template of the alerting rules as docs/reference/alerts.md.

use super::{format_table, join_lines};
use crate::ops::Runbook;

const RULES_TEMPLATE: &str = include_str!("../monitoring/alerts.yml");

const INTRODUCTION: &str = r#"# Alerts

`outboxd alerts` prints these Prometheus rules. [Monitor outboxd](../operate/monitor.md#alerts) shows how to load them, and
`outboxd alerts --help` lists the thresholds that you can change.

An alert with the severity `page` is urgent, and one with `warn` can wait until morning. It fires once its condition has
held for the time under "After". Its summary is shown here in bold, with NAME for the connector and "…" for other values. Each
alert also carries a first action, in the annotation `action`.
"#;

/// The link to the table that has the runbook of each cause.
const RUNBOOK_OF_CAUSE: &str = "That of the [cause](causes.md#causes)";

pub(super) fn render() -> String {
    let mut rules = Vec::from_iter(RULES_TEMPLATE.split("- alert: ").skip(1));
    rules.sort_by_key(|rule| rule.lines().next());

    let header = ["Alert", "Severity", "After", "Meaning", "Runbook"];
    INTRODUCTION.to_owned() + &format_table(header, rules.into_iter().map(format_rule))
}

/// Returns the cells for a rule, whose text begins with the alert's name.
fn format_rule(rule: &str) -> [String; 5] {
    let name = rule.lines().next().unwrap();
    let field = |key: &str| read_field(rule, key).unwrap_or_else(|| panic!("{name} lacks {key}"));

    let severity = field("labels").replace("{severity: ", "");
    let summary = replace_values(&field("summary").replace("<<trend>>", ""));
    [
        format!("`{name}`"),
        severity.replace("<<labels>>}", ""),
        read_field(rule, "for").unwrap_or_else(|| "At once".to_owned()),
        format!("**{summary}** {}", field("meaning")),
        format_runbook(&field("runbook_url")),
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

/// Replaces Prometheus's `{{ }}` templates: the connector's with `NAME`, others with an ellipsis.
fn replace_values(text: &str) -> String {
    let text = text.replace("{{ $labels.connector }}", "NAME");
    let parts = text.split("{{").map(|part| match part.split_once("}}") {
        Some((_, rest)) => format!("…{rest}"),
        None => part.to_owned(),
    });
    String::from_iter(parts).replace("….", "…")
}

/// Returns the link for a rule's `runbook_url`, which can depend on the connector's cause.
fn format_runbook(url: &str) -> String {
    let target = url.trim_start_matches("<<runbooks>>/");
    if target.starts_with("{{") {
        return RUNBOOK_OF_CAUSE.to_owned();
    }
    match target.strip_prefix("<<cause-or>>") {
        Some(default) => {
            let link = format_link(&default.replace("{{ end }}", ""));
            format!("{RUNBOOK_OF_CAUSE}, or else {link}")
        }
        None => format_link(target),
    }
}

/// Returns a link to a runbook, labelled with the name of its page.
fn format_link(target: &str) -> String {
    let link = Runbook::find(Some(target)).expect(target).link();
    let (page, _) = link.split_once(".md").unwrap();
    let label = page.replace("README", "first steps");
    format!("[{label}](../runbooks/{link})")
}
