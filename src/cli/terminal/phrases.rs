//! Wraps a line of prose without breaking anything that a user may copy.
//!
//! A line is divided into *phrases*, and is broken only between them. Most are single words. Quoted
//! text, a command, an SQL statement and an option with its value are one phrase each. A phrase that
//! is wider than the terminal is left for the terminal to fold, which keeps it whole in a selection.

use std::borrow::Cow;

use console::{measure_text_width, strip_ansi_codes};

use crate::cli::groups::GROUPS;

/// The words with which the suggested SQL statements and their comments start.
const SQL_VERBS: [&str; 24] = [
    "/*", "ALTER", "ANALYZE", "BEGIN", "CALL", "COMMENT", "CREATE", "DECLARE", "DELETE", "DO",
    "DROP", "EXEC", "FLUSH", "GRANT", "IF", "INSERT", "KILL", "REINDEX", "REVOKE", "SELECT", "SET",
    "UPDATE", "USE", "VACUUM",
];

/// The programs other than outboxd and Kafka's scripts whose commands are suggested.
const PROGRAMS: [&str; 6] = ["az", "curl", "keytool", "openssl", "psql", "rabbitmqctl"];

/// The words that show that a command has ended, and its sentence continues.
const PROSE_WORDS: [&str; 24] = [
    "a", "again", "and", "as", "because", "but", "can", "for", "has", "if", "in", "instead", "is",
    "of", "on", "once", "or", "so", "that", "the", "then", "to", "which", "with",
];

/// A word, or quoted text with its spaces.
struct Word<'t> {
    start: usize,
    end: usize,
    /// The text without its colours.
    plain: Cow<'t, str>,
}

/// Returns the rows of `line`. The first starts with `prefix`, and the others with `indent` spaces.
pub(super) fn wrap(prefix: &str, indent: usize, line: &str, width: usize) -> Vec<String> {
    let mut rows = Vec::new();
    let mut row = prefix.to_owned();
    let mut used = measure_text_width(prefix);

    for (index, phrase) in split_phrases(line).into_iter().enumerate() {
        let needed = measure_text_width(phrase);
        if index > 0 && used + needed > width {
            rows.push(row);
            row = format!("{:indent$}{}", "", phrase.trim_start_matches(' '));
            used = measure_text_width(&row);
        } else {
            row.push_str(phrase);
            used += needed;
        }
    }

    rows.push(row);
    rows
}

/// Returns whether a line starts with an SQL statement.
pub(super) fn starts_with_sql(line: &str) -> bool {
    let first = line.split_whitespace().next().unwrap_or_default();
    SQL_VERBS.contains(&first.trim_end_matches(';'))
}

/// Returns the phrases of a line, each with the spaces before it.
fn split_phrases(line: &str) -> Vec<&str> {
    let words = split_words(line);
    let mut phrases = Vec::new();
    let mut rest = words.as_slice();
    let mut previous: Option<&Word<'_>> = None;

    while !rest.is_empty() {
        let follows_colon = previous.is_some_and(|word| word.plain.ends_with(':'));
        let (phrase, tail) = rest.split_at(count_phrase_words(rest, follows_colon));
        let start = previous.map_or(0, |word| word.end);
        previous = phrase.last();
        phrases.extend(previous.map(|word| &line[start..word.end]));
        rest = tail;
    }
    phrases
}

/// Returns the number of words in the phrase at the start of `words`, which is at least one.
fn count_phrase_words(words: &[Word<'_>], follows_colon: bool) -> usize {
    let [first, second, ..] = words else {
        return 1;
    };
    let head = first.plain.trim_start_matches('(');
    let next = second.plain.as_ref();
    let is_sql = SQL_VERBS.contains(&head);

    if is_sql && follows_colon {
        // Several statements can follow, and a block has semicolons of its own.
        let is_end = |word: &Word<'_>| word.plain.trim_end_matches('.').ends_with([';', '/']);
        return words.iter().rposition(is_end).unwrap_or(words.len() - 1) + 1;
    }
    if is_sql || is_command(head, next) {
        return count_command_words(words);
    }

    // A flag with its value, or an option as JSON or YAML has it.
    let is_value = next.contains('=') || next.starts_with(char::is_uppercase);
    let is_flag = head.starts_with("--") && !head.ends_with(['.', ',', ';']);
    let is_key = head.ends_with("\":") || (head.ends_with(':') && head.contains('.'));
    if (is_flag && is_value) || (is_key && next.starts_with(['"', '{'])) {
        2
    } else if next == "=" {
        words.len().min(3)
    } else {
        1
    }
}

fn is_command(program: &str, argument: &str) -> bool {
    let argument = argument.trim_end_matches(['.', ',', ';', ')']);
    let is_own = || GROUPS.iter().any(|(_, names)| names.contains(&argument));
    (program == "outboxd" && is_own()) || PROGRAMS.contains(&program) || program.ends_with(".sh")
}

/// Counts the words up to the end of the clause, or to the first one that is plainly prose.
fn count_command_words(words: &[Word<'_>]) -> usize {
    let is_last = |(word, next): (&Word<'_>, &Word<'_>)| {
        let is_placeholder = word.plain.ends_with("...");
        let ends_clause = word.plain.ends_with(['.', ';']) && !is_placeholder;
        let continues_sql = word.plain.ends_with(';') && starts_with_sql(&next.plain);
        let is_prose = PROSE_WORDS.contains(&next.plain.as_ref()) && !word.plain.starts_with("--");
        (ends_clause && !continues_sql) || is_prose
    };
    let last = words.iter().zip(words.iter().skip(1)).position(is_last);
    last.map_or(words.len(), |index| index + 1)
}

/// Splits a line at the spaces that are outside quotes.
fn split_words(line: &str) -> Vec<Word<'_>> {
    let mut words: Vec<Word<'_>> = Vec::new();
    let mut position = 0;
    let mut is_in_word = false;

    while let Some(character) = line[position..].chars().next() {
        let length = measure_quotation(&line[..position], &line[position..]);
        let end = position + length.unwrap_or(character.len_utf8());
        match words.last_mut() {
            _ if character == ' ' => {}
            Some(word) if is_in_word => word.end = end,
            _ => words.push(Word {
                start: position,
                end,
                plain: Cow::Borrowed(""),
            }),
        }
        is_in_word = character != ' ';
        position = end;
    }

    for word in &mut words {
        word.plain = strip_ansi_codes(&line[word.start..word.end]);
    }
    words
}

/// Returns the length of the quoted text at the start of `rest`, if there is any.
fn measure_quotation(before: &str, rest: &str) -> Option<usize> {
    let (quote, closer) = match rest.chars().next()? {
        '{' => ('{', '}'),
        quote @ ('`' | '"' | '\'') => (quote, quote),
        _ => return None,
    };
    let is_apostrophe = quote == '\'' && before.ends_with(char::is_alphanumeric);
    if is_apostrophe {
        return None;
    }
    Some(rest[1..].find(closer)? + 2)
}
