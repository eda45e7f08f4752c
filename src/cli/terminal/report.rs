//! Lays out a command's result: the verdict, each problem with its fix, and then the rest.
//!
//! The top of a long report would scroll away, so what matters least is shortened until the report
//! fits. Errors and their fixes are never shortened, and with `--verbose` nothing is.

use std::cmp::Reverse;

use console::{Style, measure_text_width};

use super::phrases::wrap;
use super::screen::{Screen, Tone, escape_controls};
use super::text::{paint_label, render_after, render_rows};
use crate::model::Fix;

/// The rows for a report that needs no action: twelve, without the notice that names the file.
const HEALTHY_ROWS: usize = 11;

/// The rows for any other: a standard terminal, without the command and the next prompt.
const FAILING_ROWS: usize = 22;

const ELLIPSIS: &str = " …";

/// A command's result. Its text must already be spelt for the connector's file.
#[derive(Debug)]
pub(in crate::cli) struct TerminalReport {
    pub(in crate::cli) tone: Tone,
    pub(in crate::cli) verdict: String,
    pub(in crate::cli) problems: Vec<Diagnostic>,
    pub(in crate::cli) details: Vec<Detail>,
    /// The line that stands for `passed`, such as "9 checks passed".
    passed_summary: String,
    passed: Vec<String>,
    /// The flag or command that shows what has been left out.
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

/// Text that follows the problems.
#[derive(Debug)]
pub(in crate::cli) enum Detail {
    Essential(String),
    /// Text that is left out if the report is too long.
    Optional(String),
}

/// The steps by which a report is shortened. Each includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Brevity {
    Complete,
    NoOptionalDetails,
    /// Unknown results and notes have no fix.
    NoNeutralFixes,
    OneRowPerNeutral,
    /// Warnings have no fix, unless they decide the verdict.
    NoWarningFixes,
    OneRowPerWarning,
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
        let limit = match self.tone {
            _ if screen.is_verbose => usize::MAX,
            Tone::Good | Tone::Neutral => HEALTHY_ROWS,
            Tone::Warning | Tone::Bad => FAILING_ROWS,
        };

        for brevity in [
            Brevity::Complete,
            Brevity::NoOptionalDetails,
            Brevity::NoNeutralFixes,
            Brevity::OneRowPerNeutral,
            Brevity::NoWarningFixes,
            Brevity::OneRowPerWarning,
        ] {
            let blocks = self.lay_out(screen, brevity);
            let spaced = blocks.join(&String::new());
            if count_screen_rows(&spaced, screen.width) <= limit {
                return spaced.join("\n");
            }

            // Empty rows are worth more than optional details, but less than any part of a problem.
            let dense = blocks.concat();
            if brevity > Brevity::Complete && count_screen_rows(&dense, screen.width) <= limit {
                return dense.join("\n");
            }
        }

        // It cannot be made to fit, so it may as well be easy to read.
        let blocks = self.lay_out(screen, Brevity::NoOptionalDetails);
        blocks.join(&String::new()).join("\n")
    }

    /// Returns the rows of the verdict, of each problem, of the details and of the footer.
    fn lay_out(&self, screen: Screen, brevity: Brevity) -> Vec<Vec<String>> {
        let mut blocks = vec![render_rows(screen, &self.tone.verdict(&self.verdict))];
        let mut is_shortened = false;

        let mut problems = Vec::from_iter(&self.problems);
        problems.sort_by_key(|problem| Reverse(problem.tone));
        let has_failure = problems.iter().any(|problem| problem.tone == Tone::Bad);
        let are_warnings_minor = has_failure || matches!(self.tone, Tone::Good | Tone::Neutral);
        for problem in problems {
            let complete = problem.render(screen);
            let shown = match problem.tone {
                Tone::Neutral if brevity >= Brevity::OneRowPerNeutral => problem.render_row(screen),
                Tone::Neutral if brevity >= Brevity::NoNeutralFixes => problem.render_text(screen),
                Tone::Warning if brevity >= Brevity::OneRowPerWarning && are_warnings_minor => {
                    problem.render_row(screen)
                }
                Tone::Warning if brevity >= Brevity::NoWarningFixes && are_warnings_minor => {
                    problem.render_text(screen)
                }
                _ => complete.clone(),
            };
            is_shortened |= shown != complete;
            blocks.push(shown);
        }

        let mut details = Vec::new();
        for detail in &self.details {
            match detail {
                Detail::Optional(_) if brevity >= Brevity::NoOptionalDetails => is_shortened = true,
                Detail::Essential(text) | Detail::Optional(text) => {
                    details.extend(render_rows(screen, text));
                }
            }
        }
        blocks.push(details);
        blocks.push(self.render_footer(screen, is_shortened));

        blocks.retain(|block| !block.is_empty());
        blocks
    }

    fn render_footer(&self, screen: Screen, is_shortened: bool) -> Vec<String> {
        if screen.is_verbose {
            let rows = self.passed.iter().map(|text| render_rows(screen, text));
            return rows.flatten().collect();
        }

        let effect = if is_shortened {
            "shows everything"
        } else {
            "lists them"
        };
        let hint = escape_controls(&format!("({} {effect})", self.verbose_hint));
        let hint = screen.paint(Style::new().dim(), &hint);

        if self.passed.is_empty() {
            return Vec::from_iter(is_shortened.then_some(hint));
        }
        let mark = paint_label(screen, Tone::Good, Tone::Good.mark());
        wrap(
            &mark,
            2,
            &format!("{} {hint}", self.passed_summary),
            screen.width,
        )
    }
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
        let mut rows = self.render_text(screen);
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

    fn render_text(&self, screen: Screen) -> Vec<String> {
        let label = paint_label(screen, self.tone, &format!("{}:", self.label));
        render_after(screen, &label, 2, &self.text)
    }

    /// Renders as much of the text as one row can hold.
    fn render_row(&self, screen: Screen) -> Vec<String> {
        let rows = self.render_text(screen);
        if rows.len() == 1 {
            return rows;
        }

        let narrower = Screen {
            width: screen.width.saturating_sub(measure_text_width(ELLIPSIS)),
            ..screen
        };
        let first = self.render_text(narrower).into_iter().take(1);
        first.map(|row| row + ELLIPSIS).collect()
    }
}

/// Counts the rows that a terminal needs, which folds those that are too wide.
fn count_screen_rows(rows: &[String], width: usize) -> usize {
    let count = |row: &String| measure_text_width(row).div_ceil(width.max(1)).max(1);
    rows.iter().map(count).sum()
}
