//! Parses and expands Java replacement strings.

use fancy_regex::Captures;

use super::JavaPattern;

/// A replacement string with the semantics of `Matcher.replaceFirst`: `$1` and `${name}` refer to
/// groups, and a backslash escapes the next character.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JavaReplacement {
    parts: Vec<ReplacementPart>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum ReplacementPart {
    Literal(String),
    Group(usize),
}

/// An error for a replacement that Java would reject for the given pattern.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplacementError {
    /// The replacement ends with a backslash.
    #[error("the replacement ends with a backslash; use \\\\ for a literal backslash")]
    NothingEscaped,
    /// A `$` starts neither `$1` nor `${name}`.
    #[error("a $ is followed by neither a digit nor {{name}}; use \\$ for a literal $")]
    NoGroup,
    /// `${` is not followed by a valid group name and a closing `}`.
    #[error(
        "${{ is not followed by a group name (letters and digits, starting with a letter) and }}; use \
         \\$ for a literal $"
    )]
    MalformedName,
    /// The pattern has no such named group.
    #[error("the pattern has no group named '{0}'; add (?<{0}>…) to it")]
    UnknownName(String),
    /// The group number exceeds the number of groups in the pattern, or the group is one whose capture
    /// can differ from Java's.
    #[error("the replacement refers to group ${group}, {}", explain_unusable(*.group, *.groups))]
    UnknownNumber {
        /// The referenced group.
        group: usize,
        /// The number of capturing groups in the pattern.
        groups: usize,
    },
}

fn explain_unusable(group: usize, groups: usize) -> String {
    if group > groups {
        return format!("but the pattern has {groups} capturing group(s)");
    }
    "which is not supported for a group inside look-ahead, an atomic group or a possessive repetition"
        .to_owned()
}

impl JavaReplacement {
    /// Parses a replacement for `pattern` by the rules of `Matcher.appendReplacement`. The first
    /// digit after `$` is always part of the group number; further digits are included as long as
    /// the resulting group exists.
    ///
    /// # Errors
    /// Fails if the replacement is malformed or refers to a group that does not exist. Java detects
    /// this only at the first match. Also fails for a group whose capture can differ from Java's.
    pub fn parse(text: &str, pattern: &JavaPattern) -> Result<Self, ReplacementError> {
        let mut parts = Vec::new();
        let mut literal = String::new();
        let mut rest = text;
        while let Some(c) = next_char(&mut rest) {
            match c {
                '\\' => literal.push(next_char(&mut rest).ok_or(ReplacementError::NothingEscaped)?),
                '$' => {
                    let group = match rest.strip_prefix('{') {
                        Some(name) => {
                            rest = name;
                            named_group(&mut rest, pattern)?
                        }
                        None => numbered_group(&mut rest, pattern)?,
                    };
                    if pattern.unreliable_groups.contains(&group) {
                        let groups = pattern.groups();
                        return Err(ReplacementError::UnknownNumber { group, groups });
                    }
                    if !literal.is_empty() {
                        parts.push(ReplacementPart::Literal(std::mem::take(&mut literal)));
                    }
                    parts.push(ReplacementPart::Group(group));
                }
                c => literal.push(c),
            }
        }
        if !literal.is_empty() {
            parts.push(ReplacementPart::Literal(literal));
        }
        Ok(Self { parts })
    }

    /// Appends the replacement for these captures. An unmatched group expands to nothing.
    pub(super) fn expand(&self, captures: &Captures<'_, str>, out: &mut String) {
        for part in &self.parts {
            match part {
                ReplacementPart::Literal(text) => out.push_str(text),
                ReplacementPart::Group(number) => {
                    if let Some(group) = captures.get(*number) {
                        out.push_str(group.as_str());
                    }
                }
            }
        }
    }

    /// Returns the number of literal bytes in the replacement.
    pub(super) fn literal_len(&self) -> usize {
        let bytes = |part: &ReplacementPart| match part {
            ReplacementPart::Literal(text) => text.len(),
            ReplacementPart::Group(_) => 0,
        };
        self.parts.iter().map(bytes).sum()
    }
}

fn next_char(rest: &mut &str) -> Option<char> {
    let mut chars = rest.chars();
    let c = chars.next()?;
    *rest = chars.as_str();
    Some(c)
}

fn named_group(rest: &mut &str, pattern: &JavaPattern) -> Result<usize, ReplacementError> {
    let (name, after) = rest
        .split_once('}')
        .ok_or(ReplacementError::MalformedName)?;
    let is_well_formed = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric());
    if !is_well_formed {
        return Err(ReplacementError::MalformedName);
    }
    *rest = after;
    pattern
        .group_index(name)
        .ok_or_else(|| ReplacementError::UnknownName(name.to_owned()))
}

fn numbered_group(rest: &mut &str, pattern: &JavaPattern) -> Result<usize, ReplacementError> {
    let digit = |rest: &str| {
        let digit = rest.chars().next()?.to_digit(10)?;
        usize::try_from(digit).ok()
    };
    let mut group = digit(rest).ok_or(ReplacementError::NoGroup)?;
    let groups = pattern.groups();
    if group > groups {
        return Err(ReplacementError::UnknownNumber { group, groups });
    }
    next_char(rest);
    while let Some(next) = digit(rest) {
        let candidate = group * 10 + next;
        if candidate > groups {
            break;
        }
        group = candidate;
        next_char(rest);
    }
    Ok(group)
}
