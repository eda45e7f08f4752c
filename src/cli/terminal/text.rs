//! Lays out a message that was written as plain text.
//!
//! The conventions of the messages show what each line is. SQL, and anything that is indented by
//! three spaces or more, is left as it is, unless it is a list item or a sentence. The rest is prose,
//! which is wrapped under its bullet, label or column.

use console::{Style, measure_text_width};

use super::phrases::{starts_with_sql, wrap};
use super::screen::{Screen, Tone, escape_controls};

/// The labels with which a line can start.
const LABELS: [(&str, Tone); 13] = [
    ("ok: ", Tone::Good),
    ("done: ", Tone::Good),
    ("already exists: ", Tone::Neutral),
    ("info: ", Tone::Neutral),
    ("note: ", Tone::Neutral),
    ("unknown: ", Tone::Neutral),
    ("skipped: ", Tone::Warning),
    ("warn: ", Tone::Warning),
    ("warning: ", Tone::Warning),
    ("waiting: ", Tone::Warning),
    ("blocker: ", Tone::Bad),
    ("error: ", Tone::Bad),
    ("page: ", Tone::Bad),
];

/// The indentation of the rows that continue a labelled line.
const HANGING_INDENT: usize = 2;

/// The indentation from which a line is a command or data.
const CODE_INDENT: usize = 3;

/// The last column in which the value of a `name   value` line can start.
const MAX_VALUE_COLUMN: usize = 24;

/// The narrowest column in which the description of a command or a flag is wrapped.
const MIN_HELP_COLUMN_WIDTH: usize = 24;

/// Renders a message.
pub(in crate::cli) fn render_text(screen: Screen, text: &str) -> String {
    render_rows(screen, text).join("\n")
}

/// Renders prose that is indented by `indent` spaces, and would otherwise be taken for data.
pub(in crate::cli) fn render_item(screen: Screen, indent: usize, text: &str) -> String {
    render_after(screen, &" ".repeat(indent), indent, text).join("\n")
}

/// Renders a message for standard error, with the program's name in `tone`.
pub(in crate::cli) fn render_error(screen: Screen, tone: Tone, text: &str) -> String {
    let mut prefix = paint_label(screen, tone, "outboxd: ");
    let mut text = text;
    if let Some((label, rest)) = split_label(screen, text) {
        prefix += &label;
        text = rest;
    }
    render_after(screen, &prefix, HANGING_INDENT, text).join("\n")
}

/// Wraps the help that clap has rendered, with its colours.
///
/// clap's own wrapping would break commands, ignore the columns of the lists of commands and
/// variables, and change the layout of piped help.
pub(in crate::cli) fn render_help(screen: Screen, help: &str) -> String {
    let rows = help.lines().flat_map(|line| {
        let indent = count_indent(line);
        let column = find_column(line).filter(|column| {
            let (name, description) = line.split_at(*column);
            measure_text_width(name) + MIN_HELP_COLUMN_WIDTH <= screen.width
                && !description.contains("  ")
        });
        let start = column.unwrap_or(indent + measure_bullet(&line[indent..]));
        let (prefix, rest) = line.split_at(start);
        wrap(prefix, measure_text_width(prefix), rest, screen.width)
    });
    Vec::from_iter(rows).join("\n")
}

/// Renders a message whose first line is prose that follows `prefix`.
pub(super) fn render_after(screen: Screen, prefix: &str, indent: usize, text: &str) -> Vec<String> {
    let (first, rest) = match text.split_once('\n') {
        Some((first, rest)) => (first, Some(rest)),
        None => (text, None),
    };
    let mut rows = wrap_prose(screen, prefix, indent, &escape_controls(first));
    rows.extend(rest.into_iter().flat_map(|rest| render_rows(screen, rest)));
    rows
}

pub(super) fn render_rows(screen: Screen, text: &str) -> Vec<String> {
    let mut rows = Vec::new();
    // The later lines of a statement can look like anything, and a block has semicolons of its own.
    let mut is_in_sql = false;
    let mut is_in_block = false;

    for line in escape_controls(text).split('\n') {
        is_in_sql |= starts_with_sql(line);
        if is_in_sql || is_code(line) {
            rows.push(line.to_owned());
        } else {
            rows.extend(render_prose(screen, line));
        }

        is_in_block ^= is_in_sql && line.matches("$$").count() % 2 == 1;
        is_in_sql &= is_in_block || !(line.is_empty() || line.ends_with(';'));
    }
    rows
}

fn is_code(line: &str) -> bool {
    let content = line.trim_start_matches(' ');
    let mut words = content.split(' ');
    let first = words.next().unwrap_or_default();
    let is_assignment = words.next() == Some("=");
    if matches!(first, "--" | "#") || is_assignment {
        return true;
    }

    let mut letters = first.trim_end_matches([',', ':']).chars();
    let is_sentence = letters.next().is_some_and(char::is_uppercase)
        && letters.all(char::is_lowercase)
        && !content.contains("  ");
    count_indent(line) >= CODE_INDENT && measure_bullet(content) == 0 && !is_sentence
}

fn render_prose(screen: Screen, line: &str) -> Vec<String> {
    for tone in Tone::ALL {
        if let Some(verdict) = line.strip_prefix(tone.mark()) {
            let rows = wrap(tone.mark(), HANGING_INDENT, verdict, screen.width);
            return Vec::from_iter(rows.iter().map(|row| screen.paint(tone.style(), row)));
        }
    }
    if let Some((label, rest)) = split_label(screen, line) {
        return wrap_prose(screen, &label, HANGING_INDENT, rest);
    }

    let indent = count_indent(line);
    let bullet = measure_bullet(&line[indent..]);
    let column = find_column(line).filter(|column| bullet == 0 && *column <= MAX_VALUE_COLUMN);
    let (prefix, rest) = line.split_at(column.unwrap_or(indent + bullet));
    if indent > 0 && prefix.len() == indent && indent < CODE_INDENT {
        // These are the items of a list without bullets, so each must stand out from the next.
        return wrap_prose(screen, prefix, indent + HANGING_INDENT, rest);
    }

    let is_heading = prefix.is_empty() && line.ends_with(':') && line.len() <= screen.width;
    if is_heading {
        return vec![screen.paint(Style::new().bold(), line)];
    }
    wrap_prose(screen, prefix, measure_text_width(prefix), rest)
}

/// Wraps a line, and paints its code spans.
fn wrap_prose(screen: Screen, prefix: &str, indent: usize, line: &str) -> Vec<String> {
    let mut painted = String::new();
    let mut rest = line;
    while let Some((before, tail)) = rest.split_once('`')
        && let Some((code, after)) = tail.split_once('`')
    {
        painted += &format!("{before}`{}`", screen.paint_code(code));
        rest = after;
    }

    wrap(prefix, indent, &(painted + rest), screen.width)
}

/// Returns the painted label at the start of `text`, and the text after it.
fn split_label(screen: Screen, text: &str) -> Option<(String, &str)> {
    LABELS.iter().find_map(|(label, tone)| {
        let rest = text.strip_prefix(label)?;
        Some((paint_label(screen, *tone, label), rest))
    })
}

pub(super) fn paint_label(screen: Screen, tone: Tone, label: &str) -> String {
    format!("{} ", screen.paint(tone.style(), label.trim_end()))
}

fn count_indent(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

/// Returns the length of the bullet, arrow or number at the start of `text`, with its space.
fn measure_bullet(text: &str) -> usize {
    let Some((word, _)) = text.split_once(' ') else {
        return 0;
    };
    let number = word.strip_suffix('.');
    let is_number = number.is_some_and(|number| number.parse::<u16>().is_ok());
    if is_number || matches!(word, "-" | "->") {
        word.len() + 1
    } else {
        0
    }
}

/// Returns the offset of a line's second column, which follows two spaces or more.
fn find_column(line: &str) -> Option<usize> {
    let (_, rest) = line.trim_start_matches(' ').split_once("  ")?;
    Some(line.len() - rest.trim_start_matches(' ').len())
}
