//! Collects the SQL of `outboxd setup`, so that a terminal can first be told what it does.

use std::fmt::Display;

use parking_lot::Mutex;

use crate::cli::{Terminal, print_verbatim};
use crate::driver::Output;
use crate::model::DatabaseKind;

/// What the scripts for MySQL and SQL Server can contain, and its effect.
const EFFECTS: [(&str, &str); 9] = [
    ("sp_cdc_enable_db", "enables change data capture"),
    (
        "sp_configure",
        "lifts the server's limit on the size of captured values",
    ),
    (
        "sp_cdc_enable_table",
        "captures the outbox, which then cannot be truncated",
    ),
    ("CREATE TABLE", "creates the tables that are missing"),
    ("ALTER TABLE", "alters an existing table"),
    ("CREATE INDEX", "creates an index"),
    ("CREATE UNIQUE INDEX", "creates a unique index"),
    ("DROP ", "drops an object"),
    ("GRANT ", "grants outboxd's user its privileges"),
];

/// The parts of a script. For PostgreSQL, each step is one part, and starts with its description.
#[derive(Default)]
pub(super) struct Script(Mutex<Vec<String>>);

impl Output for Script {
    fn line(&self, text: &dyn Display) {
        self.0.lock().push(text.to_string());
    }

    fn notice(&self, text: &dyn Display) {
        Terminal.notice(text);
    }
}

impl Script {
    /// Prints the script unchanged.
    pub(super) fn print(&self) {
        for part in self.0.lock().iter() {
            print_verbatim(part);
        }
    }

    /// Prints the script between comments that say what it does, and how to run it.
    pub(super) fn print_with_summary(&self, database: DatabaseKind) {
        let is_postgres = matches!(database, DatabaseKind::Postgres);
        let steps = list_steps(&self.0.lock(), is_postgres);
        if steps.is_empty() {
            print_verbatim(&"-- There is no SQL to run.\n");
            return self.print();
        }

        let heading = if is_postgres { " sets up" } else { "" };
        print_verbatim(&format_args!("-- The SQL below{heading}:"));
        for step in steps {
            print_verbatim(&format_args!("--   {step}"));
        }
        print_verbatim(&"");
        self.print();

        print_verbatim(&if is_postgres {
            "\n-- Nothing has been changed. To run this SQL: outboxd setup FILE --apply"
        } else {
            "\n-- Nothing has been changed. Run this SQL as an administrator."
        });
    }
}

fn list_steps(parts: &[String], has_descriptions: bool) -> Vec<String> {
    let is_sql = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with("--");
    if has_descriptions {
        let steps = parts
            .iter()
            .filter(|part| part.lines().any(|line| is_sql(&line)));
        let descriptions = steps.filter_map(|step| step.trim_start().lines().next());
        return descriptions
            .map(|comment| comment.trim_start_matches("-- ").to_owned())
            .collect();
    }

    let sql = Vec::from_iter(parts.iter().flat_map(|part| part.lines()).filter(is_sql));
    let effects = EFFECTS.iter();
    let effects = effects.filter(|(statement, _)| sql.iter().any(|line| line.contains(*statement)));
    effects.map(|(_, effect)| (*effect).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steps_with_sql_are_listed() {
        let parts = [
            "-- CREATE TABLE is only mentioned here.",
            "\n-- Already exists: role relay.",
            "\n-- SELECT on table outbox\n-- A note.\nGRANT SELECT ON outbox TO relay;",
        ];
        let parts = parts.map(str::to_owned);
        assert_eq!(list_steps(&parts, true), ["SELECT on table outbox"]);
        assert_eq!(
            list_steps(&parts, false),
            ["grants outboxd's user its privileges"]
        );
    }
}
