//! Tests of the layout on a terminal.

use console::{measure_text_width, strip_ansi_codes};

use super::*;
use crate::model::Fix;

const fn plain(width: usize) -> Screen {
    Screen {
        width,
        has_colour: false,
        is_verbose: false,
    }
}

fn diagnostic(tone: Tone, label: &'static str) -> Diagnostic {
    Diagnostic {
        fix: Some(Fix::Do("do this ".repeat(15) + "at last")),
        ..Diagnostic::new(tone, label, "some words ".repeat(13))
    }
}

fn report(tone: Tone, problems: Vec<Diagnostic>) -> TerminalReport {
    let mut report = TerminalReport::new(tone, "the verdict".to_owned());
    report.problems = problems;
    report.set_passed(
        "2 checks passed".to_owned(),
        vec!["ok: one".to_owned(), "ok: two".to_owned()],
    );
    report
}

#[test]
fn prose_is_wrapped_under_its_label_bullet_or_column() {
    for (text, expected) in [
        (
            "one two three four five six",
            "one two three four\nfive six",
        ),
        (
            "warning: one two three four",
            "warning: one two\n  three four",
        ),
        ("- one two three four five", "- one two three four\n  five"),
        (
            "    -> one two three four",
            "    -> one two three\n       four",
        ),
        ("  1. one two three four", "  1. one two three\n     four"),
        ("rate    one two three", "rate    one two\n        three"),
        (
            "    A sentence of some words",
            "    A sentence of\n    some words",
        ),
        (
            "日本語 日本語 日本語 日本語",
            "日本語 日本語 日本語\n日本語",
        ),
        (
            "DROP TABLE a;\none two three four five",
            "DROP TABLE a;\none two three four\nfive",
        ),
        ("\none\n", "\none\n"),
    ] {
        assert_eq!(render_text(plain(20), text), expected);
    }
}

#[test]
fn what_can_be_copied_is_whole_at_every_width() {
    for (before, code, after) in [
        ("use", "`outboxd peek c.json --json`", "instead"),
        ("give it up:", "outboxd skip 'a b.json' --id 'x or y'", ""),
        ("so run", "outboxd gaps close c.json --gap 1", "to close it"),
        ("it can't; run", "kafka-acls.sh --add --topic a", "and wait"),
        ("then run", "ALTER ROLE \"a b\" REPLICATION;", "or wait"),
        ("to fix it:", "DO $$ BEGIN x; y; END $$; /* a b */", ""),
        ("please set", "\"slot.name\": \"a b\"", "there"),
        ("or pass", "--set a.b=c", "instead"),
    ] {
        for width in 1..80 {
            let text = render_text(plain(width), &format!("{before} {code} {after}"));
            assert!(text.contains(code), "{text}");
        }
    }
}

#[test]
fn sql_commands_and_data_are_not_wrapped() {
    for text in [
        "DO $$\n  x integer := 1 + 2 + 3;\nEND of it $$;",
        "-- a comment in a script",
        "    outboxd run FILE     # and a remark",
        "    value    {\"a\": \"b c\"} and more",
        "a.b = one two three    [c.json:7]",
    ] {
        assert_eq!(render_text(plain(10), text), text);
    }
}

#[test]
fn control_characters_are_shown_instead_of_obeyed() {
    let hostile = "a\u{1b}[2J\u{9b}\r\u{202e}b";
    let mut report = TerminalReport::new(Tone::Bad, hostile.to_owned());
    report.details.push(hostile.to_owned());
    for fix in [Fix::Do, Fix::Sql] {
        report.problems.push(Diagnostic {
            fix: Some(fix(hostile.to_owned())),
            ..Diagnostic::new(Tone::Bad, "error", hostile.to_owned())
        });
    }

    for text in [
        report.render(plain(80)),
        render_error(plain(80), Tone::Bad, hostile),
        render_markdown(plain(80), &format!("```\n{hostile}\n```"), &str::to_owned),
    ] {
        assert!(text.contains("a\\u001b[2J\\u009b"), "{text}");
        assert!(!text.contains(['\u{1b}', '\u{9b}', '\r', '\u{202e}']));
    }
}

#[test]
fn report_has_its_verdict_then_errors_then_one_line_for_the_rest() {
    let warning = Diagnostic::new(Tone::Warning, "warning", "Careful.".to_owned());
    let error = Diagnostic {
        fix: Some(Fix::Sql("CREATE THIS;\nAND THAT;".to_owned())),
        ..Diagnostic::new(Tone::Bad, "error", "Missing.".to_owned())
    };
    let report = report(Tone::Bad, vec![warning, error]);
    let problems =
        "✗ the verdict\n\nerror: Missing.\n    CREATE THIS;\n    AND THAT;\n\nwarning: Careful.";
    assert_eq!(
        report.render(plain(80)),
        format!("{problems}\n\n✓ 2 checks passed (--verbose lists them)")
    );

    let verbose = Screen {
        is_verbose: true,
        ..plain(80)
    };
    assert_eq!(
        report.render(verbose),
        format!("{problems}\n\nok: one\nok: two")
    );
}

#[test]
fn every_problem_keeps_its_text_and_its_fix() {
    let problems = (0..8).map(|_| diagnostic(Tone::Warning, "warning"));
    let text = report(Tone::Good, problems.collect()).render(plain(80));

    assert!(text.lines().all(|row| measure_text_width(row) <= 80));
    assert_eq!(text.matches("words").count(), 8 * 13, "{text}");
    assert_eq!(text.matches("last").count(), 8, "{text}");
}

#[test]
fn colour_does_not_change_the_layout() {
    let mut problem = diagnostic(Tone::Bad, "error");
    problem.text += "and `a code span` too";
    let report = report(Tone::Bad, vec![problem]);

    for width in 20..100 {
        let coloured = report.render(Screen {
            has_colour: true,
            ..plain(width)
        });
        assert!(coloured.contains("\u{1b}[31m"));
        assert_eq!(strip_ansi_codes(&coloured), report.render(plain(width)));
    }
}

#[test]
fn help_is_wrapped_in_its_columns() {
    let help = "  check  Check the database and the broker\n\n      Run `outboxd help COMMAND` for its options";
    assert_eq!(
        render_help(plain(36), help),
        "  check  Check the database and the\n         broker\n\n      Run `outboxd help COMMAND` for\n      its options"
    );
}

#[test]
fn markdown_has_no_markup_and_its_code_is_untouched() {
    let markdown = "# Title\n\nSee **the** [gaps](gap.md)\nand <topic>. <!-- for wal -->\n\n\
        1. First of several long steps\n   - inner\n2. Run:\n\n   ```sh\n   psql <<END   # a long remark\n   END\n```\n\n\
        | A | B |\n|---|---|\n| one | two |\n\n| A | B |\n|---|---|\n| one | far too wide for a column |\n";
    let expected = "Title\n═════\n\nSee the gaps (to gap.md)\nand <topic>.\n\n\
        1. First of several long\n   steps\n\n   - inner\n2. Run:\n\npsql <<END   # a long remark\nEND\n\n\
        A    B\none  two\n\n- A: one\n  B: far too wide for a\n    column";
    let text = render_markdown(plain(24), markdown, &|link| format!("to {link}"));
    assert_eq!(text, expected);
}
