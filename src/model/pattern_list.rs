//! Include and exclude lists of Java regular expressions.

use std::collections::{BTreeSet, HashSet};
use std::sync::OnceLock;

use super::{Case, JavaPattern, MatchError, PatternError};

/// The number of a list's patterns that are compiled at once. Each takes about 1 ms and 40 kB.
const MAX_COMPILED_IN_ADVANCE: usize = 50;

/// A comma-separated list of Java regular expressions (`\,` is a literal comma). A pattern must
/// match the whole name, ignoring case (Debezium's `Strings.setOfRegex`).
#[derive(Debug, Clone, Default)]
pub struct PatternList {
    patterns: Vec<Item>,
    /// The lowercase names that the plain items spell out.
    names: HashSet<String>,
}

/// A list can name thousands of tables, so plain names are not compiled.
#[derive(Debug, Clone)]
enum Item {
    /// A pattern of letters, digits, `_`, `-`, `.` and `\.`.
    Plain(String),
    /// Any other pattern. It is compiled at the latest when a name contains all its words.
    Pattern {
        text: String,
        words: Vec<String>,
        compiled: OnceLock<Result<Box<JavaPattern>, PatternError>>,
    },
}

impl Item {
    /// Parses an item. `patterns` counts the items that are not plain.
    fn new(text: String, patterns: &mut usize) -> Result<Self, PatternListError> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
        if text.split(r"\.").flat_map(str::chars).all(is_plain) {
            return Ok(Self::Plain(text));
        }
        *patterns += 1;
        let compiled = match *patterns <= MAX_COMPILED_IN_ADVANCE {
            true => compile(&text).map(|pattern| OnceLock::from(Ok(pattern))),
            false => JavaPattern::check(&text, Case::Insensitive).map(|()| OnceLock::new()),
        };
        match compiled {
            Ok(compiled) => Ok(Self::Pattern {
                words: required_words(&text).unwrap_or_default(),
                text,
                compiled,
            }),
            Err(problem) => Err(PatternListError {
                item: text,
                problem,
            }),
        }
    }

    fn as_str(&self) -> &str {
        match self {
            Self::Plain(text) | Self::Pattern { text, .. } => text,
        }
    }

    fn matches(&self, name: &str) -> Result<bool, MatchError> {
        const LINE_TERMINATORS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];
        let (mut pattern, mut name) = match self {
            Self::Plain(text) => (text.chars(), name.chars()),
            Self::Pattern {
                text,
                words,
                compiled,
            } => {
                let is_in_name = |word: &String| {
                    let mut parts = name.as_bytes().windows(word.len());
                    parts.any(|part| part.eq_ignore_ascii_case(word.as_bytes()))
                };
                if name.is_ascii() && compiled.get().is_none() && !words.iter().all(is_in_name) {
                    return Ok(false);
                }
                return match compiled.get_or_init(|| compile(text)) {
                    Ok(pattern) => pattern.matches(name),
                    Err(error) => Err(MatchError::uncompilable(text, error)),
                };
            }
        };
        loop {
            let is_match = match (pattern.next(), name.next()) {
                (None, None) => return Ok(true),
                (Some('\\'), c @ Some(_)) => pattern.next() == c,
                (Some('.'), Some(c)) => !LINE_TERMINATORS.contains(&c),
                (Some(expected), Some(c)) => expected.eq_ignore_ascii_case(&c),
                _ => false,
            };
            if !is_match {
                return Ok(false);
            }
        }
    }
}

fn compile(text: &str) -> Result<Box<JavaPattern>, PatternError> {
    JavaPattern::new(text, Case::Insensitive).map(Box::new)
}

/// Returns runs of letters, digits and underscores that every match of a valid pattern contains,
/// ignoring case. Returns `None` if its syntax is too intricate to tell.
fn required_words(pattern: &str) -> Option<Vec<String>> {
    if ["(?x", "#", " ", "[]", "[^]"]
        .iter()
        .any(|it| pattern.contains(it))
    {
        return None;
    }
    let (mut words, mut word) = (Vec::new(), String::new());
    let (mut groups, mut classes) = (0, 0);
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            // Other escapes can extend over the following characters.
            '\\' => {
                _ = chars
                    .next()
                    .filter(|c| !c.is_alphanumeric() || "dDsSwW".contains(*c))?
            }
            '[' => classes += 1,
            ']' if classes > 0 => classes -= 1,
            _ if classes > 0 => {}
            '(' => groups += 1,
            ')' => groups -= 1,
            _ if groups > 0 => {}
            '|' => return None,
            '?' | '*' => _ = word.pop(),
            '{' => _ = (word.pop(), chars.find(|c| *c == '}')),
            _ if c.is_ascii_alphanumeric() || c == '_' => {
                word.push(c);
                continue;
            }
            // A repetition can itself be made optional.
            '+' if chars.clone().next().is_some_and(|c| "?*{+".contains(c)) => return None,
            _ => {}
        }
        words.push(std::mem::take(&mut word));
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    Some(words)
}

/// The error for a list item that is not a supported pattern.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid pattern '{item}': {problem}; escape a comma within a pattern as \\,")]
pub struct PatternListError {
    item: String,
    problem: PatternError,
}

impl PatternList {
    /// Parses a list.
    ///
    /// # Errors
    /// Fails if an item is not a supported pattern.
    pub fn new(text: &str) -> Result<Self, PatternListError> {
        let mut count = 0;
        let items = split_items(text).map(|item| Item::new(item, &mut count));
        let patterns: Vec<Item> = items.collect::<Result<_, _>>()?;
        let plain = patterns.iter().filter(|it| matches!(it, Item::Plain(_)));
        let names = plain.map(|it| it.as_str().replace('\\', "").to_ascii_lowercase());
        Ok(Self {
            names: names.collect(),
            patterns,
        })
    }

    /// Returns whether any pattern matches the name.
    ///
    /// # Errors
    /// Fails if a pattern exceeds the backtracking limit, because neither result is a safe guess.
    pub fn matches(&self, name: &str) -> Result<bool, MatchError> {
        if self.names.contains(&name.to_ascii_lowercase()) {
            return Ok(true);
        }
        for pattern in &self.patterns {
            if pattern.matches(name)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the index of the first pattern that is known to match.
    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.patterns
            .iter()
            .position(|pattern| matches!(pattern.matches(name), Ok(true)))
    }

    /// Returns the source text of the patterns that match none of `names`.
    ///
    /// # Errors
    /// See [`matches`](Self::matches).
    pub fn unmatched(&self, names: impl Iterator<Item = String>) -> Result<Vec<&str>, MatchError> {
        let mut remaining: Vec<&Item> = self.patterns.iter().collect();
        for name in names {
            let mut still_unmatched = Vec::with_capacity(remaining.len());
            for pattern in remaining {
                if !pattern.matches(&name)? {
                    still_unmatched.push(pattern);
                }
            }
            remaining = still_unmatched;
        }
        Ok(remaining.into_iter().map(Item::as_str).collect())
    }

    /// Returns a text that ignores the order and case of the patterns, and escaped dots.
    pub(crate) fn signature(&self) -> String {
        let texts = self.texts().map(|it| it.replace(r"\.", ".").to_lowercase());
        Vec::from_iter(BTreeSet::from_iter(texts)).join(",")
    }

    /// Returns the source text of the patterns.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        self.patterns.iter().map(Item::as_str)
    }
}

/// A name filter configured by one of Debezium's `include.list` options or by the corresponding
/// `exclude.list` option.
#[derive(Debug, Clone, Default)]
pub enum NameFilter {
    /// Includes all names.
    #[default]
    All,
    /// Includes the names that match.
    Include(PatternList),
    /// Includes the names that do not match.
    Exclude(PatternList),
}

impl NameFilter {
    /// See [`PatternList::signature`].
    pub(crate) fn signature(&self) -> String {
        match self {
            Self::All => "*".to_owned(),
            Self::Include(patterns) => format!("+{}", patterns.signature()),
            Self::Exclude(patterns) => format!("-{}", patterns.signature()),
        }
    }

    /// Returns whether the filter includes the name.
    ///
    /// # Errors
    /// Fails if a pattern exceeds the backtracking limit.
    pub fn includes(&self, name: &str) -> Result<bool, MatchError> {
        match self {
            Self::All => Ok(true),
            Self::Include(patterns) => patterns.matches(name),
            Self::Exclude(patterns) => patterns.matches(name).map(|is_match| !is_match),
        }
    }
}

/// Splits the text at commas, trims the items and drops empty ones. A comma after a backslash is
/// not a separator, and the backslash is removed.
fn split_items(text: &str) -> impl Iterator<Item = String> {
    let mut is_escaped = false;
    let is_separator = move |c: char| {
        let separator = c == ',' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        separator
    };
    text.split(is_separator)
        .map(|item| item.trim().replace(r"\,", ","))
        .filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_comma_is_not_a_separator() {
        assert_eq!(split_items(r"a\\,b").collect::<Vec<_>>(), [r"a\\", "b"]);
        assert_eq!(split_items(r" a\,b , c,").collect::<Vec<_>>(), ["a,b", "c"]);
    }

    #[test]
    fn long_list_compiles_only_the_patterns_that_it_needs() {
        let items = Vec::from_iter((0..9900).map(|n| format!(r"t{n}_.*\.outbox")));
        let list = PatternList::new(&items.join(",")).unwrap();
        assert_eq!(list.matches("T9899_a.outbox"), Ok(true));
        assert_eq!(list.matches("public.outbox"), Ok(false));
        let is_compiled =
            |it: &&Item| matches!(it, Item::Pattern { compiled, .. } if compiled.get().is_some());
        let count = list.patterns.iter().filter(is_compiled).count();
        assert_eq!(count, MAX_COMPILED_IN_ADVANCE + 1);
        assert!(PatternList::new(&(items.join(",") + ",a(")).is_err());
    }

    proptest::proptest! {
        #[test]
        fn match_contains_the_required_words(text in r"([ab]|[ab?*+|()\[\].]|\\d|\{0,1\}|\\\(){1,6}") {
            let (Ok(pattern), Some(words)) = (compile(&text), required_words(&text)) else {
                return Ok(());
            };
            for name in ["", "a", "b", "1", "aa", "ab", "ba", "bb", "a1", "a(", "aab", "abb", "aba"] {
                let has_words = words.iter().all(|word| name.contains(word));
                proptest::prop_assert!(has_words || pattern.matches(name) != Ok(true), "{name}");
            }
        }

        #[test]
        fn plain_item_matches_like_its_pattern(text in r"([aA.-]|\\\.){1,3}", name in r"[aA.ä😀\n\u{85}-]{0,3}") {
            let expected = JavaPattern::new(&text, Case::Insensitive).unwrap().matches(&name);
            proptest::prop_assert_eq!(PatternList::new(&text).unwrap().matches(&name), expected);
        }
    }

    #[test]
    fn pattern_must_match_whole_prefix() {
        let list = || PatternList::new("outbox, app-.*").unwrap();
        for (prefix, is_listed) in [
            ("outbox", true),
            ("OUTBOX", true),
            ("app-1", true),
            ("outbox2", false),
            ("", false),
        ] {
            let include = NameFilter::Include(list()).includes(prefix);
            let exclude = NameFilter::Exclude(list()).includes(prefix);
            assert_eq!(
                (include, exclude),
                (Ok(is_listed), Ok(!is_listed)),
                "{prefix}"
            );
        }
    }
}
