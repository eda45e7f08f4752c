//! Translates a Java pattern to `fancy_regex` syntax.

use super::class;
use super::escape::{END_OR_LAST_TERMINATOR, Escape, escape};
use super::scanner::{Scanner, Symbol};
use super::{Case, PatternError};

/// The nesting limit, which prevents parsing from overflowing the stack.
const MAX_DEPTH: usize = 50;

/// A pattern in `fancy_regex` syntax, free of flags and constructs that the two engines interpret
/// differently.
pub(super) struct Translation {
    pub(super) regex: String,
    /// The number of capturing groups, including named ones.
    pub(super) groups: usize,
    /// The group names and their numbers.
    pub(super) names: Vec<(String, usize)>,
    /// The groups whose captures can differ from Java's, although the match is the same.
    pub(super) unreliable_groups: Vec<usize>,
}

/// Parses `pattern` by the rules of `java.util.regex.Pattern` and translates it.
pub(super) fn translate(pattern: &str, case: Case) -> Result<Translation, PatternError> {
    let mut translator = PatternTranslator {
        scanner: Scanner::new(pattern),
        depth: 0,
        ignore_case: case == Case::Insensitive,
        dot_all: false,
        out: Translation {
            regex: String::with_capacity(pattern.len() * 2),
            groups: 0,
            names: Vec::new(),
            unreliable_groups: Vec::new(),
        },
    };
    translator.translate_alternation()?;
    if translator.scanner.peek().is_some() {
        return Err(translator.scanner.error("unmatched )"));
    }
    Ok(translator.out)
}

/// The amount of input that a subexpression consumes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MatchWidth {
    /// A zero-width assertion, which cannot be repeated.
    Zero,
    /// An expression that can match the empty string. When it is repeated, Java counts and captures
    /// empty iterations differently from other engines.
    MaybeEmpty,
    NonEmpty,
}

struct Quantifier {
    text: String,
    /// Whether zero repetitions are allowed.
    allows_zero: bool,
}

struct PatternTranslator {
    scanner: Scanner,
    depth: usize,
    ignore_case: bool,
    dot_all: bool,
    out: Translation,
}

impl PatternTranslator {
    /// Translates an alternation and returns whether it can match the empty string.
    fn translate_alternation(&mut self) -> Result<bool, PatternError> {
        let mut can_be_empty = false;
        loop {
            let mut all_can_be_empty = true;
            while let Some(symbol) = self.scanner.peek()
                && (symbol.quoted || !matches!(symbol.c, '|' | ')'))
            {
                self.scanner.skip();
                all_can_be_empty &= self.translate_piece(symbol)?;
            }
            can_be_empty |= all_can_be_empty;
            if !self.scanner.eat('|') {
                return Ok(can_be_empty);
            }
            self.out.regex.push('|');
        }
    }

    /// Translates an atom with its quantifier and returns whether it can match the empty string.
    fn translate_piece(&mut self, symbol: Symbol) -> Result<bool, PatternError> {
        let start = self.out.regex.len();
        let groups = self.out.groups;
        let width = self.translate_atom(symbol)?;
        let Some(quantifier) = self.parse_quantifier()? else {
            return Ok(width != MatchWidth::NonEmpty);
        };
        match width {
            MatchWidth::Zero => {
                return Err(self
                    .scanner
                    .error("a zero-width expression cannot be repeated"));
            }
            MatchWidth::MaybeEmpty if quantifier.text != "?" => {
                return Err(self
                    .scanner
                    .error("an expression that can match the empty string cannot be repeated"));
            }
            MatchWidth::MaybeEmpty | MatchWidth::NonEmpty => {}
        }
        if self.scanner.eat('+') {
            // Possessive: no backtracking into the repetition or any of its iterations.
            self.distrust_captures_since(groups);
            self.out.regex.insert_str(start, "(?>(?>");
            self.out.regex.push(')');
            self.out.regex.push_str(&quantifier.text);
            self.out.regex.push(')');
        } else {
            self.out.regex.push_str(&quantifier.text);
            if self.scanner.eat('?') {
                self.out.regex.push('?');
            }
        }
        Ok(width == MatchWidth::MaybeEmpty || quantifier.allows_zero)
    }

    /// Parses `?`, `*`, `+` or `{n,m}`, if present.
    fn parse_quantifier(&mut self) -> Result<Option<Quantifier>, PatternError> {
        let (text, allows_zero) = match self.scanner.peek_unquoted(0) {
            Some(c @ ('?' | '*' | '+')) => {
                self.scanner.skip();
                (c.to_string(), c != '+')
            }
            Some('{') => {
                self.scanner.skip();
                let min = self.scanner.take_while(usize::MAX, char::is_ascii_digit);
                let max = self
                    .scanner
                    .eat(',')
                    .then(|| self.scanner.take_while(usize::MAX, char::is_ascii_digit));
                if min.is_empty() || !self.scanner.eat('}') {
                    return Err(self.scanner.error(
                        "a repetition must have the form {2}, {2,} or {2,5}; use \\{ for a literal brace",
                    ));
                }
                let max = max.map(|max| format!(",{max}")).unwrap_or_default();
                (
                    format!("{{{min}{max}}}"),
                    min.bytes().all(|digit| digit == b'0'),
                )
            }
            _ => return Ok(None),
        };
        Ok(Some(Quantifier { text, allows_zero }))
    }

    fn translate_atom(&mut self, symbol: Symbol) -> Result<MatchWidth, PatternError> {
        if symbol.quoted {
            self.push_literal(symbol.c);
            return Ok(MatchWidth::NonEmpty);
        }
        match symbol.c {
            '(' => return self.translate_group(),
            '[' => {
                let class = class::translate_bracketed(&mut self.scanner, self.ignore_case)?;
                self.out.regex.push_str(&class);
            }
            '\\' => match escape(&mut self.scanner, self.ignore_case)? {
                Escape::Char(c) => self.push_literal(c),
                Escape::Class(predefined) => self.out.regex.push_str(&predefined.to_class()),
                Escape::Construct(text, width) => {
                    self.out.regex.push_str(&text);
                    return Ok(width);
                }
            },
            '.' if self.dot_all => self.out.regex.push_str("(?s:.)"),
            '.' => {
                let dot_class = format!("[^{}]", class::LINE_TERMINATORS);
                self.out.regex.push_str(&dot_class);
            }
            '^' => {
                self.out.regex.push_str(r"\A");
                return Ok(MatchWidth::Zero);
            }
            '$' => {
                self.out.regex.push_str(END_OR_LAST_TERMINATOR);
                return Ok(MatchWidth::Zero);
            }
            '*' | '+' | '?' => {
                return Err(self.scanner.error(format!(
                    "dangling quantifier {0}; use \\{0} to match it literally",
                    symbol.c
                )));
            }
            '{' => {
                return Err(self
                    .scanner
                    .error("dangling quantifier {; use \\{ to match it literally"));
            }
            c => self.push_literal(c),
        }
        Ok(MatchWidth::NonEmpty)
    }

    fn push_literal(&mut self, c: char) {
        if self.ignore_case && c.is_ascii_alphabetic() {
            self.out.regex.push('[');
            class::push_range(&mut self.out.regex, c, c, true);
            self.out.regex.push(']');
        } else {
            class::push_literal(&mut self.out.regex, c);
        }
    }

    // === Groups ===

    fn translate_group(&mut self) -> Result<MatchWidth, PatternError> {
        let flags = (self.ignore_case, self.dot_all);
        let groups = self.out.groups;
        let mut is_look_around = false;
        let mut captures_leak = false;
        if self.scanner.eat('?') {
            match (self.scanner.peek_unquoted(0), self.scanner.peek_unquoted(1)) {
                (Some('<'), Some('=' | '!')) => {
                    return Err(self.scanner.error("look-behind is not supported"));
                }
                (Some('<'), _) => {
                    self.scanner.skip();
                    self.parse_group_name()?;
                    self.out.regex.push('(');
                }
                (Some(c @ ('=' | '!')), _) => {
                    self.scanner.skip();
                    self.out
                        .regex
                        .push_str(if c == '=' { "(?=" } else { "(?!" });
                    is_look_around = true;
                    captures_leak = true;
                }
                (Some('>'), _) => {
                    self.scanner.skip();
                    self.out.regex.push_str("(?>");
                    captures_leak = true;
                }
                _ => {
                    self.parse_flags()?;
                    if self.scanner.eat(')') {
                        // (?i) applies from here to the end of the enclosing group.
                        return Ok(MatchWidth::Zero);
                    }
                    self.scanner.skip();
                    self.out.regex.push_str("(?:");
                }
            }
        } else {
            self.out.groups += 1;
            self.out.regex.push('(');
        }
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(self.scanner.error(format!(
                "groups are nested more than {MAX_DEPTH} levels deep"
            )));
        }
        let can_be_empty = self.translate_alternation()?;
        self.depth -= 1;
        if !self.scanner.eat(')') {
            return Err(self
                .scanner
                .error("unclosed group; use \\( for a literal parenthesis"));
        }
        if captures_leak {
            self.distrust_captures_since(groups);
        }
        (self.ignore_case, self.dot_all) = flags;
        self.out.regex.push(')');
        Ok(match (is_look_around, can_be_empty) {
            (true, _) => MatchWidth::Zero,
            (false, true) => MatchWidth::MaybeEmpty,
            (false, false) => MatchWidth::NonEmpty,
        })
    }

    /// Marks the capturing groups after the first `groups` as unreliable. In look-around, atomic groups
    /// and possessive repetitions, Java keeps captures even after the match backtracks to another path.
    fn distrust_captures_since(&mut self, groups: usize) {
        let inner_groups = groups + 1..=self.out.groups;
        self.out.unreliable_groups.extend(inner_groups);
    }

    /// Parses a group name and the closing `>`.
    fn parse_group_name(&mut self) -> Result<(), PatternError> {
        let name = self
            .scanner
            .take_while(usize::MAX, char::is_ascii_alphanumeric);
        if !name.starts_with(|c: char| c.is_ascii_alphabetic()) || !self.scanner.eat('>') {
            return Err(self
                .scanner
                .error("a group name must consist of letters and digits and start with a letter: (?<name>…)"));
        }
        if self.out.names.iter().any(|(existing, _)| *existing == name) {
            return Err(self.scanner.error(format!("duplicate group name '{name}'")));
        }
        self.out.groups += 1;
        self.out.names.push((name, self.out.groups));
        Ok(())
    }

    /// Parses the flags of `(?i-s)` or `(?i-s:…)`, up to but not including the `)` or `:`.
    fn parse_flags(&mut self) -> Result<(), PatternError> {
        let mut is_enabled = true;
        loop {
            match self.scanner.peek_unquoted(0) {
                Some('i') => self.ignore_case = is_enabled,
                Some('s') => self.dot_all = is_enabled,
                Some('-') if is_enabled => is_enabled = false,
                Some(')' | ':') => return Ok(()),
                Some(c @ ('d' | 'm' | 'u' | 'x' | 'U')) => {
                    return Err(self
                        .scanner
                        .error(format!("the flag (?{c}) is not supported")));
                }
                _ => return Err(self.scanner.error("(? does not start a valid Java group")),
            }
            self.scanner.skip();
        }
    }
}
