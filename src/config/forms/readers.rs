//! Chooses the reader for a file.
//!
//! A file's name or a single line can suggest the wrong format, so a failure of one reader is not
//! final. The lenient readers accept almost any text, so they need more evidence after a failure.

use super::document::{CandidateFile, Diagnostic, Document, FormatReader};
use super::{env_file, json, manifest, properties, script};
use crate::config::text::has_invalid_byte;

type Predicate = fn(&CandidateFile<'_>) -> bool;

struct Reader {
    read: FormatReader,
    /// Whether the content suggests this format, so that the reader's error is the one to report.
    is_likely: Predicate,
    /// Whether the reader is tried after another one has failed.
    is_fallback: Predicate,
}

/// The format readers, in the order they are tried. `.properties` is the last resort.
const READERS: [Reader; 6] = [
    reader(script::read_markdown, always, always),
    reader(read_manifest, starts_like_yaml, always),
    reader(script::read, always, is_not_manifest),
    reader(json::read, starts_like_json, always),
    reader(env_file::read, never, always),
    reader(script::read_variables, always, is_shell_script),
];

const fn reader(read: FormatReader, is_likely: Predicate, is_fallback: Predicate) -> Reader {
    Reader {
        read,
        is_likely,
        is_fallback,
    }
}

/// Parses the input with the first reader that accepts it.
///
/// # Errors
/// Fails with the error of the likeliest reader if all fail.
pub(super) fn parse_document(input: &CandidateFile<'_>) -> Result<Document, Diagnostic> {
    let mut failure: Option<(Diagnostic, bool)> = None;
    for reader in &READERS {
        if failure.is_some() && !(reader.is_fallback)(input) {
            continue;
        }
        match (reader.read)(input) {
            None => {}
            Some(Ok(document)) => return Ok(document),
            Some(Err(error)) => {
                let is_likely = (reader.is_likely)(input);
                if failure
                    .as_ref()
                    .is_none_or(|(_, was_likely)| is_likely && !was_likely)
                {
                    failure = Some((error, is_likely));
                }
            }
        }
    }
    match failure {
        Some((error, _)) if !is_properties(input) => Err(blame_encoding(input, error)),
        _ => properties::read(input),
    }
}

fn read_manifest(input: &CandidateFile<'_>) -> Option<Result<Document, Diagnostic>> {
    manifest::read(input, parse_document)
}

/// Returns the error's real cause if that is an invalid byte, such as a no-break space or a
/// typographic quote in Windows-1252. A parser may notice one only on the next line.
fn blame_encoding(input: &CandidateFile<'_>, error: Diagnostic) -> Diagnostic {
    let lines = (1..).zip(input.text.lines());
    let nearby = lines.take(error.line).skip(error.line.saturating_sub(2));
    for (number, line) in nearby {
        let before_comment = line.split('#').next().unwrap_or_default();
        if has_invalid_byte(before_comment) {
            return Diagnostic::invalid_byte(number);
        }
    }
    error
}

fn always(_: &CandidateFile<'_>) -> bool {
    true
}

fn never(_: &CandidateFile<'_>) -> bool {
    false
}

fn starts_like_json(input: &CandidateFile<'_>) -> bool {
    input.skip_leading_comments().starts_with(['{', '['])
}

/// Returns whether the first line after any comments is a YAML key, list item or template action.
fn starts_like_yaml(input: &CandidateFile<'_>) -> bool {
    let text = input.skip_leading_comments();
    let word = text.split_whitespace().next().unwrap_or_default();
    let is_yaml = word.ends_with(':') || word == "-" || word.starts_with("{{");
    is_yaml && !input.text.starts_with("#!")
}

/// Returns `false` for a Compose file, a Kubernetes resource or a template. JSON taken from one
/// would lack the file's own escaping, conditions and worker settings.
fn is_not_manifest(input: &CandidateFile<'_>) -> bool {
    let is_marker = |line: &str| {
        let markers = ["services:", "apiVersion:", "{{"];
        markers.iter().any(|marker| line.starts_with(marker))
    };
    !(starts_like_yaml(input) && input.text.lines().any(is_marker))
}

fn is_shell_script(input: &CandidateFile<'_>) -> bool {
    !starts_like_yaml(input) && !starts_like_json(input) && !input.text.contains("```")
}

/// Returns whether nearly all entries are unindented `dotted.key=value` lines.
fn is_properties(input: &CandidateFile<'_>) -> bool {
    let is_key_char = |c: char| c.is_ascii_alphanumeric() || "._-%,$\"".contains(c);
    let is_assignment = |line: &&str| {
        let key = line.split_once('=').map_or("", |(key, _)| key.trim_end());
        let is_dotted = key.contains('.') || ["name", "transforms", "predicates"].contains(&key);
        is_dotted && key.chars().all(is_key_char) && !key.starts_with('"')
    };
    let assignments = input.text.lines().filter(is_assignment).count();
    let entries = properties::parse(input.text).map_or(usize::MAX, |entries| entries.len());
    assignments > 0 && entries.saturating_sub(assignments) <= assignments / 4
}
