//! Arranges a source's status for a terminal: its problems first, and then its fields.

use serde_json::Value;

use crate::cli::terminal::{Detail, Diagnostic, TerminalReport, Tone};
use crate::model::Fix;
use crate::spelling::spell;

/// The width of a field's name in the text of every source.
const NAME_WIDTH: usize = 16;

/// The fields that only matter to somebody who is investigating.
const OPTIONAL_FIELDS: [&str; 9] = [
    "slot  ",
    "confirmed ",
    "unread WAL ",
    "wal_status      reserved",
    "binlog          from",
    "change table ",
    "captured ",
    "retention ",
    "standby ",
];

/// Adds the text and the JSON form of a source's status to a report.
pub(super) fn add_source(report: &mut TerminalReport, text: &str, json: &Value, is_healthy: bool) {
    let mut paragraphs = text.split("\n\n");
    let fields = paragraphs.next().unwrap_or_default();
    for field in fold_tables(fields) {
        let is_optional = OPTIONAL_FIELDS.iter().any(|name| field.starts_with(name));
        report.details.push(if is_optional {
            Detail::Optional(spell(field))
        } else {
            Detail::Essential(spell(field))
        });
    }

    let is_listed = |key: &str, paragraph: &str| {
        let list = json.get(key).and_then(Value::as_array);
        list.is_some_and(|list| list.iter().any(|item| item.as_str() == Some(paragraph)))
    };
    for paragraph in paragraphs {
        let (tone, label) = if is_healthy || is_listed("warnings", paragraph) {
            (Tone::Warning, "warning")
        } else {
            (Tone::Bad, "error")
        };
        report.problems.push(to_diagnostic(tone, label, paragraph));
    }
}

/// Puts any SQL of a finding's single-line form back on a line of its own.
fn to_diagnostic(tone: Tone, label: &'static str, paragraph: &str) -> Diagnostic {
    let paragraph = spell(paragraph.to_owned());
    match paragraph.split_once("; to fix it: ") {
        Some((text, sql)) if !sql.contains('\n') => Diagnostic {
            fix: Some(Fix::Sql(sql.to_owned())),
            ..Diagnostic::new(tone, label, format!("{text}. To fix it:"))
        },
        _ => Diagnostic::new(tone, label, paragraph),
    }
}

/// Returns the fields. If they describe several polled tables, each of those gets one line, and an
/// instance that serves them all is named once.
fn fold_tables(fields: &str) -> Vec<String> {
    let is_table = |line: &str| line.starts_with("table ");
    let table_count = fields.lines().filter(|line| is_table(line)).count();
    if table_count < 2 {
        return fields.lines().map(str::to_owned).collect();
    }

    let mut tables: Vec<String> = Vec::new();
    let mut instances: Vec<(&str, Vec<&str>)> = Vec::new();
    let mut table_name = "";
    for line in fields.lines() {
        let (name, value) = line.split_at_checked(NAME_WIDTH).unwrap_or((line, ""));
        if is_table(line) {
            table_name = value;
            tables.push(line.to_owned());
        } else if !matches!(name.trim_end(), "published by" | "standby") {
            if let Some(table) = tables.last_mut() {
                *table += &format!("; {} {value}", name.trim_end());
            }
        } else if let Some((_, served)) = instances.iter_mut().find(|(seen, _)| *seen == line) {
            served.push(table_name);
        } else {
            instances.push((line, vec![table_name]));
        }
    }

    tables.extend(instances.into_iter().map(|(line, served)| {
        if served.len() == table_count {
            line.to_owned()
        } else {
            format!("{line}, for {}", served.join(", "))
        }
    }));
    tables
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::terminal::Screen;

    #[test]
    fn problems_precede_the_fields_and_their_sql_has_its_own_line() {
        let text = "slot            s\n\nUnsure\n\nBroken; to fix it: SELECT 1;";
        let mut report = TerminalReport::new(Tone::Bad, "page".to_owned());
        add_source(&mut report, text, &json!({"warnings": ["Unsure"]}), false);

        let screen = Screen {
            width: 80,
            has_colour: false,
            is_verbose: false,
        };
        assert_eq!(
            report.render(screen),
            "✗ page\n\nerror: Broken. To fix it:\n    SELECT 1;\n\nwarning: Unsure\n\nslot            s"
        );
    }

    #[test]
    fn several_tables_have_one_line_each() {
        let fields = "table           a\npending         1 row\npublished by    x\n\
                      table           b\npending         2 rows\npublished by    x\nstandby         y";
        assert_eq!(
            fold_tables(fields),
            [
                "table           a; pending 1 row",
                "table           b; pending 2 rows",
                "published by    x",
                "standby         y, for b",
            ]
        );
    }
}
