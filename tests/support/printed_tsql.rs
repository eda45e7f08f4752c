//! Collects the T-SQL that commands print, for `dev/checks/tsql`.

#[allow(
    clippy::duplicate_mod,
    reason = "the benchmarks use this module without the mock"
)]
#[path = "../mocks/sqlserver/statement_log.rs"]
mod statement_log;

use super::outboxd::{CommandOutput, Setup};

pub(super) fn record(setup: &Setup, subcommand: &[&str], output: &CommandOutput) {
    let class = setup.connector.get("connector.class");
    if !class.is_some_and(|class| class.to_string().contains("SqlServer")) {
        return;
    }
    match subcommand {
        ["setup"] => {
            statement_log::record(&output.stdout, None);
            // The statements that create the user are alternatives in comments.
            let lines = output.stdout.lines().filter(|it| it.starts_with("--   "));
            for line in lines.filter(|line| line.contains("CREATE USER")) {
                let statement = line.split_once(": ").map_or(&line[2..], |(_, it)| it);
                statement_log::record(statement, None);
            }
        }
        ["check" | "adopt"] => {
            let fixes = output.suggested_sql();
            let is_command = |line: &str| line.starts_with("curl") || line.starts_with("outboxd ");
            let is_option = |line: &str| line.starts_with("outboxd.");
            let lines = fixes
                .lines()
                .filter(|line| !is_command(line) && !is_option(line));
            statement_log::record(&lines.collect::<Vec<_>>().join("\n"), None);
        }
        ["teardown"] => {
            let lines = output.stdout.lines();
            let statements = lines.filter(|line| line.starts_with("    ") && line.ends_with(';'));
            statements.for_each(|statement| statement_log::record(statement, None));
        }
        ["status"] => {
            let lines = output.stdout.lines();
            for statement in lines.filter_map(|line| Some(&line[line.find("KILL ")?..])) {
                statement_log::record(statement, None);
            }
        }
        _ => {}
    }
}
