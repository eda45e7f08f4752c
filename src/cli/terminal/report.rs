//! Lays out a command's result: the verdict, each problem with its fix, and then the rest.

use std::cmp::Reverse;

use console::Style;

use super::phrases::wrap;
use super::screen::{Screen, Tone, escape_controls};
use super::text::{paint_label, render_after, render_rows};
use crate::model::Fix;

/// A command's result. Its text must already be spelt for the connector's file.
#[derive(Debug)]
pub(in crate::cli) struct TerminalReport {
    pub(in crate::cli) tone: Tone,
    pub(in crate::cli) verdict: String,
    pub(in crate::cli) problems: Vec<Diagnostic>,
    pub(in crate::cli) details: Vec<String>,
    /// The line that stands for `passed`, such as "9 checks passed".
    passed_summary: String,
    passed: Vec<String>,
    /// The flag or command that lists what is only counted.
    pub(in crate::cli) verbose_hint: String,
}

/// A problem and its fix.
#[derive(Debug)]
pub(in crate::cli) struct Diagnostic {
    pub(in crate::cli) tone: Tone,
    pub(in crate::cli) label: &'static str,
    pub(in crate::cli) text: String,
    pub(in crate::cli) fix: Option<Fix>,
}

impl TerminalReport {
    pub(in crate::cli) fn new(tone: Tone, verdict: String) -> Self {
        Self {
            tone,
            verdict,
            problems: Vec::new(),
            details: Vec::new(),
            passed_summary: String::new(),
            passed: Vec::new(),
            verbose_hint: "--verbose".to_owned(),
        }
    }

    /// Sets what has passed, and the line that replaces it without `--verbose`.
    pub(in crate::cli) fn set_passed(&mut self, summary: String, passed: Vec<String>) {
        self.passed_summary = summary;
        self.passed = passed;
    }

    pub(in crate::cli) fn print(&self, screen: Screen) {
        Screen::print(&self.render(screen));
    }

    pub(in crate::cli) fn render(&self, screen: Screen) -> String {
        let mut blocks = vec![render_rows(screen, &self.tone.verdict(&self.verdict))];

        let mut problems = Vec::from_iter(&self.problems);
        problems.sort_by_key(|problem| Reverse(problem.tone));
        blocks.extend(problems.iter().map(|problem| problem.render(screen)));

        blocks.push(render_lines(screen, &self.details));
        blocks.push(self.render_footer(screen));

        blocks.retain(|block| !block.is_empty());
        blocks.join(&String::new()).join("\n")
    }

    fn render_footer(&self, screen: Screen) -> Vec<String> {
        if screen.is_verbose || self.passed.is_empty() {
            return render_lines(screen, &self.passed);
        }

        let hint = escape_controls(&format!("({} lists them)", self.verbose_hint));
        let hint = screen.paint(Style::new().dim(), &hint);
        let mark = paint_label(screen, Tone::Good, Tone::Good.mark());
        let summary = format!("{} {hint}", self.passed_summary);
        wrap(&mark, 2, &summary, screen.width)
    }
}

fn render_lines(screen: Screen, lines: &[String]) -> Vec<String> {
    let rows = lines.iter().flat_map(|line| render_rows(screen, line));
    rows.collect()
}

impl Diagnostic {
    /// Creates a diagnostic whose text includes any fix.
    pub(in crate::cli) const fn new(tone: Tone, label: &'static str, text: String) -> Self {
        Self {
            tone,
            label,
            text,
            fix: None,
        }
    }

    fn render(&self, screen: Screen) -> Vec<String> {
        let label = paint_label(screen, self.tone, &format!("{}:", self.label));
        let mut rows = render_after(screen, &label, 2, &self.text);
        match &self.fix {
            None => {}
            Some(Fix::Do(action)) => rows.extend(render_after(screen, "  -> ", 5, action)),
            Some(Fix::Sql(sql)) => {
                let sql = escape_controls(sql);
                let lines = sql.lines();
                rows.extend(lines.map(|line| format!("    {}", screen.paint_code(line))));
            }
        }
        rows
    }
}
