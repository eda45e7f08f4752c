//! Prints the problems of a generated configuration and the next steps.

use std::fmt::Display;
use std::path::Path;

use super::destination::Destination;
use super::draft::{ConfigDraft, wrap};
use super::{InitArgs, watching};
use crate::cli::terminal::{Screen, render_item};
use crate::cli::{Exit, Terminal, check, print_error, print_line, print_verbatim};
use crate::config::Connector;
use crate::driver::{self, Output};
use crate::infer::setting::Setting;
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, TableName, list_names, shell_word};

pub(super) struct Report<'a> {
    file: &'a Path,
    /// The environment variables that the user must still set, each with what it holds.
    missing_variables: Vec<(&'static str, &'static str)>,
    /// Whether `adopt` can read the old worker's records.
    can_compare: bool,
}

/// Prints only the steps of a setup script that create a table, without their explanations.
struct TablesOnly;

impl Output for TablesOnly {
    fn line(&self, step: &dyn Display) {
        let step = step.to_string();
        let lines = step.lines().filter(|line| !line.starts_with("--"));
        let sql = Vec::from_iter(lines).join("\n");
        if sql.contains("CREATE TABLE") {
            print_verbatim(&sql.trim());
        }
    }

    fn notice(&self, text: &dyn Display) {
        Terminal.notice(text);
    }
}

impl InitArgs {
    /// Creates the report. `missing_variable` is for the database's password, if it is not set.
    pub(super) fn report(&self, missing_variable: Option<&'static str>) -> Report<'_> {
        let destination = self.destination();
        let secret = destination.secret();
        let secret =
            secret.filter(|it| !std::env::var(it.variable).is_ok_and(|set| set == it.value));
        let variables = [
            missing_variable.map(|name| (name, "password")),
            secret.map(|it| (it.variable, it.description)),
        ];
        Report {
            file: &self.file,
            missing_variables: variables.into_iter().flatten().collect(),
            can_compare: matches!(destination, Destination::Kafka(_)),
        }
    }
}

impl Report<'_> {
    /// Checks the configuration of an existing table.
    pub(super) async fn finish(&self, config: &Connector, draft: &ConfigDraft) -> Exit {
        let mut findings = Box::pin(driver::check_connector(config, &Terminal)).await;
        // The backlog is still the old worker's, and its size has been shown.
        findings.retain(|finding| finding.cause != Some(Cause::RowsLate));

        let mut steps = watching::steps(self.file, config, &findings, false);
        steps.extend(self.switch_steps(draft));
        self.print_problems(&findings, &steps)
    }

    /// Prints the SQL that creates the table, and checks what does not depend on the table.
    /// `near_matches` are the tables that the user may have meant.
    pub(super) async fn finish_new_table(
        &self,
        config: &Connector,
        near_matches: &[&TableName],
    ) -> Exit {
        let plan = driver::select(config).plan_new_table(&TablesOnly).await;
        let step = match plan.can_apply {
            true => self.command(
                "setup",
                " --apply     # creates the table and what outboxd needs to read it",
            ),
            false => self.command(
                "setup",
                "     # prints the complete SQL; run it as an administrator",
            ),
        };
        print_line(&"");
        let findings = crate::relay::findings::check_with_sink(config, None, async {
            (plan.server_findings, Vec::new().into())
        });
        let mut findings = Box::pin(findings).await;
        // What cannot be examined yet needs no action.
        findings.retain(|finding| finding.severity != Severity::Unknown);

        let condition = match near_matches {
            [] => "If you already have an outbox table".to_owned(),
            names => format!("If your outbox is among {}", list_names(names)),
        };
        let file = self.file.display();
        let hint = format!("# {condition}, delete {file} and run init with --table. Otherwise:");

        let mut steps = vec![hint, step];
        steps.extend(watching::steps(self.file, config, &findings, true));
        self.print_problems(&findings, &steps)
    }

    /// Names each line that the user must set.
    pub(super) fn finish_with_questions(
        &self,
        questions: &[(usize, Setting)],
        draft: &ConfigDraft,
    ) -> Exit {
        for (
            line,
            Setting {
                key,
                comment,
                choices,
                ..
            },
        ) in questions
        {
            let choices = choices
                .iter()
                .map(|choice| format!("possible value: {choice}"));
            let comment = match Screen::stderr() {
                Some(screen) => {
                    let plain = Screen {
                        has_colour: false,
                        ..screen
                    };
                    vec![render_item(plain, 4, comment).trim_start().to_owned()]
                }
                None => wrap(comment),
            };
            let details: Vec<_> = comment.into_iter().chain(choices).collect();
            let message = format!(
                "{}:{line}: {key} could not be inferred; set this line.\n    {}\n",
                self.file.display(),
                details.join("\n    ")
            );
            print_error(&message, Exit::Preflight);
        }
        let check = self.command("check", "     # once those lines are set");
        self.print_next_steps([check].iter().chain(&self.switch_steps(draft)));
        Exit::Preflight
    }

    /// Returns what must be done before outboxd takes over an existing table.
    fn switch_steps(&self, draft: &ConfigDraft) -> Vec<String> {
        let guesses = draft.guesses();
        let mut steps = Vec::from_iter((!guesses.is_empty()).then(|| {
            let (file, guesses) = (self.file.display(), guesses.join(", "));
            format!("# Review the guesses in {file}: {guesses}.")
        }));
        if draft.is_polled() {
            let purpose = if self.can_compare {
                "     # if you are replacing a worker: compares the messages of both"
            } else {
                "     # if you are replacing a worker: shows messages to compare with its code"
            };
            steps.extend([
                self.command("adopt", purpose),
                "# If a worker polls this table, stop it.".to_owned(),
            ]);
        }
        steps
    }

    fn print_problems(&self, findings: &[Finding], steps: &[String]) -> Exit {
        let (problems, exit) = judge(findings);
        if let Some(screen) = Screen::stdout() {
            let mut report = check::report_findings("The connector", findings);
            if exit == Exit::Clean && !steps.is_empty() {
                report.verdict += " after the steps below";
            }
            // A second `init` would refuse to overwrite the file.
            report.verbose_hint = format!("`{}`", self.command("check", " --verbose"));
            report.print(screen);
            print_line(&"");
        } else {
            for finding in problems {
                print_line(&check::format_finding(finding));
            }
        }

        let check = (exit == Exit::Preflight)
            .then(|| self.command("check", "     # once the errors above are fixed"));
        self.print_next_steps(check.iter().chain(steps));
        exit
    }

    /// Returns a command for the file. `rest` follows the file's name.
    fn command(&self, name: &str, rest: &str) -> String {
        let file = self.file.to_string_lossy();
        format!("outboxd {name} {}{rest}", shell_word(&file))
    }

    /// Prints lines that are ready to paste into a shell: the steps, and then `run`.
    fn print_next_steps<'s>(&self, steps: impl Iterator<Item = &'s String>) {
        print_line(&"Next:\n");
        for (variable, content) in &self.missing_variables {
            print_line(&format_args!(
                "    read -rs {variable}; export {variable}     # enter the {content}; it is not stored in the file"
            ));
        }
        for step in steps {
            print_line(&format_args!("    {step}"));
        }
        print_line(&format_args!("    {}", self.command("run", "")));
    }
}

/// Returns the findings of the checks that have not passed, and the exit code for them.
fn judge(findings: &[Finding]) -> (Vec<&Finding>, Exit) {
    let problems = findings
        .iter()
        .filter(|finding| finding.severity > Severity::Ok);
    let exit = match problems.clone().map(|finding| finding.severity).max() {
        Some(Severity::Error) => Exit::Preflight,
        Some(Severity::Wait) => Exit::Failed,
        _ => Exit::Clean,
    };
    (problems.collect(), exit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::advice;

    #[test]
    fn unknown_result_is_shown_without_failing() {
        let unknown = Finding::unknown("Cannot tell.", advice("look"));
        let findings = [Finding::ok("Well."), unknown.clone()];
        assert_eq!(judge(&findings), (vec![&unknown], Exit::Clean));
    }
}
