//! Arranges a source's status for a terminal: its problems first, and then its fields.

use crate::cli::check;
use crate::cli::terminal::{Diagnostic, TerminalReport};
use crate::driver::{Details, Field, Remark, TableFields};
use crate::model::ProblemSeverity;
use crate::model::finding::{Finding, Severity};
use crate::spelling::spell;

pub(super) fn add_details(report: &mut TerminalReport, details: &Details) {
    let mut fields = match &details.tables[..] {
        [table] => table.to_fields(),
        tables => fold_tables(tables),
    };
    fields.extend_from_slice(&details.fields);
    let lines = fields.iter().map(|field| spell(field.to_string()));
    report.details.extend(lines);

    let remarks = details.remarks.iter();
    report.problems.extend(remarks.map(to_diagnostic));
}

fn to_diagnostic(remark: &Remark) -> Diagnostic {
    let mut finding = match remark {
        Remark::Finding(finding) => finding.clone(),
        Remark::Prose(severity, text) => Finding {
            severity: *severity,
            ..Finding::ok(text)
        },
    };

    // A finding's severity says whether `run` can start, which it can despite late rows or a gap.
    let cause = finding.cause;
    if cause.is_some_and(|cause| cause.severity() == ProblemSeverity::Page) {
        finding.severity = Severity::Error;
    }
    check::to_diagnostic(&finding)
}

/// Gives each polled table one line, and names an instance that serves several of them once.
fn fold_tables(tables: &[TableFields]) -> Vec<Field> {
    let mut fields = Vec::new();
    let mut instances: Vec<(&Field, Vec<&str>)> = Vec::new();
    for table in tables {
        let mut line = table.name.clone();
        for count in &table.counts {
            line += &format!("; {} {}", count.name, count.value);
        }
        fields.push(Field::new("table", line));

        for instance in &table.instances {
            match instances.iter_mut().find(|(seen, _)| *seen == instance) {
                Some((_, served)) => served.push(&table.name),
                None => instances.push((instance, vec![&table.name])),
            }
        }
    }

    for (instance, served) in instances {
        let mut field = instance.clone();
        if served.len() != tables.len() {
            field.value += &format!(", for {}", served.join(", "));
        }
        fields.push(field);
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::terminal::{Screen, Tone};
    use crate::model::{Cause, advice, sql};

    fn render(details: &Details) -> String {
        let mut report = TerminalReport::new(Tone::Bad, "page".to_owned());
        add_details(&mut report, details);
        report.render(Screen {
            width: 80,
            has_colour: false,
            is_verbose: false,
        })
    }

    #[test]
    fn each_remark_has_its_own_severity_in_a_failing_report() {
        let late = Finding::warning("Late.", advice("start it")).with_cause(Cause::RowsLate);
        let details = Details {
            fields: vec![Field::new("slot", "s")],
            remarks: vec![
                Remark::Finding(Finding::unknown("Routine.", advice("do nothing"))),
                Remark::Prose(Severity::Warning, "Unverified.".to_owned()),
                Remark::Finding(Finding::error("Broken.", sql("SELECT 1;"))),
                Remark::Finding(late),
            ],
            ..Details::default()
        };

        assert_eq!(
            render(&details),
            "✗ page\n\nerror: Broken.\n    SELECT 1;\n\nerror: Late.\n  -> start it\n\n\
             warning: Unverified.\n\nunknown: Routine.\n  -> do nothing\n\nslot            s"
        );
        assert_eq!(
            details.to_string(),
            "slot            s\n\nRoutine; do nothing\n\nUnverified.\n\n\
             Broken; to fix it: SELECT 1;\n\nLate; start it"
        );
    }

    #[test]
    fn several_tables_have_one_line_each() {
        let table = |name: &str, pending, standby: Option<&str>| TableFields {
            name: name.to_owned(),
            counts: vec![Field::new("pending", pending)],
            instances: [Field::new("published by", "x")]
                .into_iter()
                .chain(standby.map(|name| Field::new("standby", name)))
                .collect(),
        };
        let fields = fold_tables(&[table("a", "1 row", None), table("b", "2 rows", Some("y"))]);

        assert_eq!(
            Vec::from_iter(fields.iter().map(Field::to_string)),
            [
                "table           a; pending 1 row",
                "table           b; pending 2 rows",
                "published by    x",
                "standby         y, for b",
            ]
        );
    }
}
