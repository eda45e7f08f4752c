//! Prints the problems of a generated configuration and the next steps.

use std::fmt::Display;
use std::path::Path;

use super::destination::Destination;
use super::draft::{ConfigDraft, wrap};
use super::own_role::OwnRole;
use super::{InitArgs, watching};
use crate::cli::terminal::{Screen, render_item};
use crate::cli::{Exit, Terminal, check, print_error, print_line, print_verbatim};
use crate::config::Connector;
use crate::driver::{self, Output};
use crate::infer::setting::Setting;
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, TableName, list_names, shell_word};

#[derive(Clone)]
pub(super) struct Report<'a> {
    file: &'a Path,
    /// The variable for the password of `--database`, if the user must still set it.
    missing_password: Option<&'static str>,
    /// The role that the file names instead of that login.
    role: Option<OwnRole>,
    /// The variable for the broker's secret and what it holds, if the user must still set it.
    missing_secret: Option<(&'static str, &'static str)>,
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

/// Prints nothing.
struct Silence;

impl Output for Silence {
    fn line(&self, _: &dyn Display) {}

    fn notice(&self, _: &dyn Display) {}
}

impl InitArgs {
    /// Creates the report. `missing_variable` is for the database's password, if it is not set.
    pub(super) fn report(&self, missing_variable: Option<&'static str>) -> Report<'_> {
        let destination = self.destination();
        let secret = destination.secret();
        let secret =
            secret.filter(|it| !std::env::var(it.variable).is_ok_and(|set| set == it.value));
        Report {
            file: &self.file,
            missing_password: missing_variable,
            role: None,
            missing_secret: secret.map(|secret| (secret.variable, secret.description)),
            can_compare: matches!(destination, Destination::Kafka(_)),
        }
    }
}

impl Report<'_> {
    pub(super) fn with_role(&self, role: Option<OwnRole>) -> Self {
        let needs_login = role.as_ref().is_none_or(OwnRole::is_created_by_login);
        Self {
            missing_password: self.missing_password.filter(|_| needs_login),
            role,
            ..self.clone()
        }
    }

    /// Checks the configuration of an existing table.
    pub(super) async fn finish(&self, config: &Connector, draft: &ConfigDraft) -> Exit {
        if self.role.is_some() {
            // What the login of `--database` lacks says nothing about the new role.
            let plan = driver::select(config).plan_new_table(&Silence).await;
            let findings = check_servers(config, plan.server_findings).await;

            let mut steps = self.role_steps();
            steps.extend(watching::steps(self.file, config, &findings, true));
            steps.extend(self.switch_steps(draft));
            return self.print_problems(&findings, &steps);
        }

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
        let findings = check_servers(config, plan.server_findings).await;

        let condition = match near_matches {
            [] => "If you already have an outbox table".to_owned(),
            names => format!("If your outbox is among {}", list_names(names)),
        };
        let file = self.file.display();
        let hint = format!("# {condition}, delete {file} and run init with --table. Otherwise:");

        let mut steps = vec![hint];
        match self.role {
            Some(_) => steps.extend(self.role_steps()),
            None => steps.push(step),
        }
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

        let mut steps = match self.role {
            Some(_) => vec!["# Once those lines are set:".to_owned()],
            None => vec![self.command("check", "     # once those lines are set")],
        };
        steps.extend(self.role_steps());
        steps.extend(self.switch_steps(draft));
        self.print_next_steps(steps.iter());
        Exit::Preflight
    }

    fn role_steps(&self) -> Vec<String> {
        let Some(role) = &self.role else {
            return Vec::new();
        };
        role.creation_steps(&shell_word(&self.file.to_string_lossy()))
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

        let check = (exit == Exit::Preflight).then(|| match self.role {
            Some(_) => "# Once the errors above are fixed:".to_owned(),
            None => self.command("check", "     # once the errors above are fixed"),
        });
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
        let password = self.missing_password.map(|variable| (variable, "password"));
        for (variable, content) in password.into_iter().chain(self.missing_secret) {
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

/// Checks the broker, and adds the findings about the database server. Neither depends on `setup`.
async fn check_servers(config: &Connector, of_database: Vec<Finding>) -> Vec<Finding> {
    let database = async { (of_database, Vec::new().into()) };
    let findings = crate::relay::findings::check_with_sink(config, None, database);
    let mut findings = Box::pin(findings).await;

    // What cannot be examined yet needs no action.
    findings.retain(|finding| finding.severity != Severity::Unknown);
    findings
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
