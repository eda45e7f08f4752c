//! `outboxd explain`: shows how each configuration property is interpreted.

use std::path::{Path, PathBuf};

use clap::Args;

use super::config_args::ConfigArgs;
use super::terminal::{Diagnostic, Screen, TerminalReport, Tone};
use super::{Exit, print_error, print_line, print_verbatim};
use crate::config::{self, ExplainedProperty, Explanation, PropertyStatus};
use crate::model::quantity;
use crate::spelling::spell;

/// `outboxd explain`
#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    /// Connector configuration files: Kafka Connect JSON or .properties, Debezium Server's
    /// application.properties, or Strimzi or Compose YAML. Defaults to the same locations as
    /// `outboxd run`.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    /// Print a JSON array with one object per file.
    #[arg(long)]
    json: bool,
    /// Print all options as Markdown: outboxd's own, then those of Debezium and Kafka Connect.
    #[arg(long, conflicts_with_all = ["connectors", "json"])]
    all: bool,
    #[command(flatten)]
    sources: ConfigArgs,
}

impl ExplainArgs {
    pub(super) fn execute(self) -> Exit {
        if self.all {
            print_verbatim(&config::reference().trim_end());
            return Exit::Clean;
        }
        let connectors = match self.sources.connectors(self.connectors) {
            Ok(connectors) => connectors,
            Err(error) => return print_error(&error, Exit::Usage),
        };
        let mut explanations = Vec::new();
        for connector in &connectors {
            match self.sources.explain(Some(connector.clone())) {
                Ok(explanation) => explanations.push(explanation),
                Err(error) => return print_error(&error, Exit::Usage),
            }
        }
        if self.json {
            match serde_json::to_string_pretty(&explanations) {
                Ok(json) => print_verbatim(&json),
                Err(error) => return print_error(&error, Exit::Failed),
            }
        } else if let Some(screen) = Screen::stdout() {
            let files = connectors.iter().zip(&explanations);
            let reports =
                files.map(|(file, explanation)| report_file(file, explanation).render(screen));
            Screen::print(&Vec::from_iter(reports).join("\n\n"));
        } else {
            for (connector, explanation) in connectors.iter().zip(&explanations) {
                // An environment-only configuration has no file; the "Read as" line identifies it.
                if !connector.as_os_str().is_empty() {
                    print_line(&format_args!("# {}\n", connector.display()));
                }
                if !explanation.form.is_empty() {
                    print_line(&format_args!("Read as {}.\n", explanation.form));
                }
                print_line(&format_explanation(explanation));
            }
        }
        let is_valid = explanations
            .iter()
            .all(|explanation| explanation.problems.is_empty());
        if is_valid { Exit::Clean } else { Exit::Usage }
    }
}

/// Builds the report for a terminal.
fn report_file(file: &Path, explanation: &Explanation) -> TerminalReport {
    let subject = if file.as_os_str().is_empty() {
        "The configuration".to_owned()
    } else {
        file.display().to_string()
    };
    let mut report = match explanation.problems.len() {
        0 => TerminalReport::new(Tone::Good, format!("{subject} is valid")),
        count => {
            let errors = quantity(count, "error", "errors");
            TerminalReport::new(Tone::Bad, format!("{subject} has {errors}"))
        }
    };

    for (tone, label, texts) in [
        (Tone::Bad, "error", &explanation.problems),
        (Tone::Warning, "warning", &explanation.warnings),
    ] {
        let diagnose = |text: &String| Diagnostic::new(tone, label, spell(text.clone()));
        report.problems.extend(texts.iter().map(diagnose));
    }

    let mut honoured = Vec::new();
    let mut others = Vec::new();
    for property in &explanation.properties {
        // With this indentation, the description is wrapped as prose.
        let text = spell(format_property(property, "  ").trim_end().to_owned());
        match property.status {
            PropertyStatus::Honoured => honoured.push(text),
            _ => others.push(text),
        }
    }
    let count = quantity(honoured.len(), "option is", "options are");
    report.set_passed(format!("{count} honoured"), honoured);

    let mut paragraphs = Vec::new();
    if !explanation.form.is_empty() {
        paragraphs.push(format!("Read as {}.", explanation.form));
    }
    if let Some(worker) = &explanation.worker {
        paragraphs.push(format!("The Connect worker is {worker}."));
    }
    if !others.is_empty() {
        paragraphs.push(others.join("\n"));
    }
    if !explanation.differences.is_empty() {
        let list = explanation.differences.join("\n- ");
        paragraphs.push(spell(format!("Differences from Debezium:\n- {list}")));
    }

    report.details.push(paragraphs.join("\n\n"));
    report
}

pub(super) fn format_explanation(explanation: &Explanation) -> String {
    let mut output = String::new();
    if let Some(worker) = &explanation.worker {
        output.push_str(&format!("The Connect worker is {worker}.\n\n"));
    }
    for property in &explanation.properties {
        output.push_str(&format_property(property, "    "));
    }
    let mut section = |title: &str, items: &[String]| {
        if !items.is_empty() {
            output.push_str(&format!("\n## {title}\n\n"));
            for item in items {
                output.push_str(&format!("- {item}\n"));
            }
        }
    };
    section("Errors", &explanation.problems);
    section("Warnings", &explanation.warnings);
    section("Differences from Debezium", &explanation.differences);
    output
}

fn format_property(property: &ExplainedProperty, indent: &str) -> String {
    let ExplainedProperty {
        key,
        value,
        origin,
        status,
        why: reason,
        meaning,
    } = property;
    let reason = match reason.as_str() {
        "" => String::new(),
        reason => format!(", {reason}"),
    };
    let meaning = match meaning.as_str() {
        "" => String::new(),
        meaning => format!(" ({})", meaning.trim_end_matches('.')),
    };
    format!(
        "{key} = {value}    [{origin}]\n{indent}{}{reason}{meaning}\n",
        status.label()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_is_named_in_text_and_json() {
        let samples = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/forms");
        let connector = samples.join("worker-in-compose.json");
        let worker = samples.join("worker-in-compose.json.worker.yaml");
        let explanation = config::explain(&connector, Some(&worker), &[], &Default::default());
        let name = format!("service connect ({}:6)", worker.display());
        let text = format_explanation(&explanation);
        assert!(
            text.starts_with(&format!("The Connect worker is {name}.")),
            "{text}"
        );
        let json = serde_json::to_value(&explanation).unwrap();
        assert_eq!(json["worker"], name);
        assert!(json["properties"].is_array());
    }

    #[test]
    fn property_shows_its_status_and_origin() {
        let property = ExplainedProperty {
            key: "poll.interval.ms".to_owned(),
            value: "500".to_owned(),
            origin: "c.json:7".to_owned(),
            status: PropertyStatus::NoEffect,
            why: "a reason".to_owned(),
            meaning: "Pause.".to_owned(),
        };
        assert_eq!(
            format_property(&property, "    "),
            "poll.interval.ms = 500    [c.json:7]\n    no effect here, a reason (Pause)\n"
        );
    }
}
