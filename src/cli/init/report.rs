//! Prints the problems of a generated configuration and the next steps.

use std::path::Path;

use super::draft::wrap;
use crate::cli::{Exit, Terminal, check, print_error, print_line};
use crate::config::Connector;
use crate::driver;
use crate::infer::setting::Setting;
use crate::model::shell_word;
use crate::relay::findings::{Finding, Severity};

pub(super) struct Report<'a> {
    pub(super) file: &'a Path,
    /// The environment variable for the password, if the user must still set it.
    pub(super) missing_variable: Option<&'static str>,
}

impl Report<'_> {
    /// Checks the configuration of an existing table.
    pub(super) async fn finish(&self, config: &Connector) -> Exit {
        let findings = Box::pin(driver::check_connector(config, &Terminal)).await;
        self.print_problems(&findings, None)
    }

    /// Prints the SQL that creates the table, and checks what does not depend on the table.
    pub(super) async fn finish_new_table(&self, config: &Connector) -> Exit {
        let plan = driver::select(config).plan_new_table(&Terminal).await;
        let step = match plan.can_apply {
            true => ("setup", " --apply     # runs the SQL above"),
            false => (
                "setup",
                "     # prints the SQL above; run it as an administrator",
            ),
        };
        print_line(&"");
        let findings = crate::relay::findings::check_with_sink(config, None, async {
            (plan.server_findings, Vec::new())
        });
        self.print_problems(&Box::pin(findings).await, Some(step))
    }

    /// Names each line that the user must set.
    pub(super) fn finish_with_questions(&self, questions: &[(usize, Setting)]) -> Exit {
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
            let details: Vec<_> = wrap(comment).into_iter().chain(choices).collect();
            let message = format!(
                "{}:{line}: {key} could not be inferred; set this line.\n    {}\n",
                self.file.display(),
                details.join("\n    ")
            );
            print_error(&message, Exit::Preflight);
        }
        self.print_next_steps(&[
            ("check", "     # once those lines are set"),
            ("peek", "     # shows the messages that would be sent"),
        ]);
        Exit::Preflight
    }

    fn print_problems(&self, findings: &[Finding], step: Option<(&str, &str)>) -> Exit {
        let problems = findings
            .iter()
            .filter(|finding| finding.severity > Severity::Ok);
        for finding in problems.clone() {
            print_line(&check::format_finding(finding));
        }
        let severity = problems.map(|finding| finding.severity).max();
        let has_errors = severity == Some(Severity::Error);
        let check = has_errors.then_some(("check", "     # once the errors above are fixed"));
        self.print_next_steps(&Vec::from_iter(check.into_iter().chain(step)));
        match severity {
            Some(Severity::Error) => Exit::Preflight,
            Some(Severity::Wait) => Exit::Failed,
            _ => Exit::Clean,
        }
    }

    /// Prints commands that are ready to paste into a shell: the steps, each with the text that
    /// follows the file name, and then `run`.
    fn print_next_steps(&self, steps: &[(&str, &str)]) {
        let name = self.file.to_string_lossy();
        let file = shell_word(&name);
        print_line(&"Next:\n");
        if let Some(variable) = self.missing_variable {
            print_line(&format_args!(
                "    read -rs {variable}; export {variable}     # enter the password; it is not stored in the file"
            ));
        }
        for (command, rest) in steps.iter().chain(&[("run", "")]) {
            print_line(&format_args!("    outboxd {command} {file}{rest}"));
        }
    }
}
