//! Java regular expressions, translated to run on `fancy_regex`.
//!
//! That engine has look-around and backreferences. A pattern that the two engines interpret
//! differently is rewritten or rejected.
//!
//! - `scanner` tokenises a pattern.
//! - `class` and `escape` parse character classes and escape sequences.
//! - `translate` rewrites the pattern in `fancy_regex` syntax.
//! - `engine` holds the compiled expression.
//! - `replacement` implements the replacement syntax of `Matcher`.

mod class;
mod engine;
mod escape;
mod replacement;
mod scanner;
mod translate;

use std::fmt;

use fancy_regex::Regex;

use engine::OpaqueRegex;
pub use replacement::{JavaReplacement, ReplacementError};

/// A regular expression with the semantics of `java.util.regex.Pattern`.
///
/// Rust's engines silently interpret several constructs differently (`\w` is Unicode-aware, `\h` is
/// a hexadecimal digit, `.` matches a carriage return). The pattern is therefore parsed by Java's
/// rules and rewritten using constructs that mean the same in both. A construct with no equivalent
/// is rejected, never reinterpreted.
#[derive(Clone)]
pub struct JavaPattern {
    text: String,
    anchored_regex: OpaqueRegex,
    unanchored_regex: OpaqueRegex,
    groups: usize,
    names: Vec<(String, usize)>,
    unreliable_groups: Vec<usize>,
}

/// The case sensitivity of a pattern. As with `Pattern.CASE_INSENSITIVE`, only ASCII is folded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    /// `a` matches `a`.
    Sensitive,
    /// `a` matches `a` and `A`.
    Insensitive,
}

/// An error for a pattern that is invalid in Java or uses an unsupported construct.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason} (at character {position} of the pattern)")]
pub struct PatternError {
    reason: String,
    position: usize,
}

/// An error for a match that exceeds the backtracking limit. Java would run for minutes or overflow
/// its stack on the same input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("pattern '{pattern}' {reason}")]
pub struct MatchError {
    pattern: String,
    reason: String,
}

impl MatchError {
    /// Creates the error for a pattern that was compiled only when it was first needed.
    pub(super) fn uncompilable(pattern: &str, error: &PatternError) -> Self {
        Self {
            pattern: pattern.to_owned(),
            reason: format!("is invalid: {error}"),
        }
    }
}

impl JavaPattern {
    /// Compiles `pattern`.
    ///
    /// # Errors
    /// Fails if Java would reject the pattern or if it uses a construct that cannot be translated.
    pub fn new(pattern: &str, case: Case) -> Result<Self, PatternError> {
        let translation = translate::translate(pattern, case)?;
        let compile = |regex: &str| {
            let compiled = Regex::new(regex).map(OpaqueRegex::new);
            compiled.map_err(|error| PatternError {
                reason: format!("could not compile the pattern: {error}"),
                position: 1,
            })
        };
        Ok(Self {
            text: pattern.to_owned(),
            anchored_regex: compile(&format!(r"\A(?:{})\z", translation.regex))?,
            unanchored_regex: compile(&translation.regex)?,
            groups: translation.groups,
            names: translation.names,
            unreliable_groups: translation.unreliable_groups,
        })
    }

    /// Checks the syntax of `pattern`, which takes a small part of the time to compile it.
    pub(super) fn check(pattern: &str, case: Case) -> Result<(), PatternError> {
        translate::translate(pattern, case).map(drop)
    }

    /// Returns the original pattern.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns whether the pattern matches all of `text` (`Matcher.matches`).
    ///
    /// # Errors
    /// Fails if the match exceeds the backtracking limit.
    pub fn matches(&self, text: &str) -> Result<bool, MatchError> {
        self.anchored_regex
            .get()
            .is_match(text)
            .map_err(|_| self.backtrack_error(text))
    }

    /// Applies the replacement as Kafka's `RegexRouter` does. Returns `None` unless the pattern
    /// matches all of `text`, and otherwise the result of `Matcher.replaceFirst`. That method
    /// searches again, so if the first match is shorter than the input (`a|ab` in `ab`), the rest
    /// of the input is kept.
    ///
    /// # Errors
    /// Fails if the match exceeds the backtracking limit.
    pub fn replace_whole(
        &self,
        text: &str,
        replacement: &JavaReplacement,
    ) -> Result<Option<String>, MatchError> {
        if !self.matches(text)? {
            return Ok(None);
        }
        let first_match = self
            .unanchored_regex
            .get()
            .captures(text)
            .map_err(|_| self.backtrack_error(text))?;
        let Some((captures, matched)) = first_match.and_then(|captures| {
            let matched = captures.get(0)?;
            Some((captures, matched))
        }) else {
            return Ok(None);
        };
        let mut replaced = String::with_capacity(text.len() + replacement.literal_len());
        replaced.push_str(text.get(..matched.start()).unwrap_or_default());
        replacement.expand(&captures, &mut replaced);
        replaced.push_str(text.get(matched.end()..).unwrap_or_default());
        Ok(Some(replaced))
    }

    /// Returns the number of capturing groups (`Matcher.groupCount`).
    fn groups(&self) -> usize {
        self.groups
    }

    /// Returns the number of the group called `name`.
    fn group_index(&self, name: &str) -> Option<usize> {
        let entry = self.names.iter().find(|(group_name, _)| group_name == name);
        entry.map(|(_, number)| *number)
    }

    fn backtrack_error(&self, text: &str) -> MatchError {
        MatchError {
            pattern: self.text.clone(),
            reason: format!(
                "exceeded the backtracking limit on an input of {} bytes; make its repetitions unambiguous",
                text.len()
            ),
        }
    }
}

impl fmt::Debug for JavaPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JavaPattern({:?})", self.text)
    }
}

#[cfg(test)]
mod tests;
