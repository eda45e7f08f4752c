//! Translates Java character classes.

use std::fmt::Write as _;

use super::PatternError;
use super::escape::{Escape, escape};
use super::scanner::Scanner;

/// The characters that `.` does not match (`Pattern`, "Line terminators").
pub(super) const LINE_TERMINATORS: &str = r"\n\r\x{85}\x{2028}\x{2029}";

/// The members of a predefined class, and whether the class is negated.
pub(super) struct PredefinedClass {
    pub(super) members: &'static str,
    pub(super) negated: bool,
}

impl PredefinedClass {
    /// Formats the class so that it works both standalone and inside a bracketed class.
    pub(super) fn to_class(&self) -> String {
        let negation = if self.negated { "^" } else { "" };
        format!("[{negation}{}]", self.members)
    }
}

/// Returns the class for `\d`, `\W` and so on (`Pattern`, "Predefined character classes").
pub(super) fn predefined(letter: char) -> Option<PredefinedClass> {
    let members = match letter.to_ascii_lowercase() {
        'd' => "0-9",
        'h' => r" \t\x{A0}\x{1680}\x{180E}\x{2000}-\x{200A}\x{202F}\x{205F}\x{3000}",
        's' => r" \t\n\x{B}\x{C}\r",
        'v' => r"\n\x{B}\x{C}\r\x{85}\x{2028}\x{2029}",
        'w' => "0-9A-Za-z_",
        _ => return None,
    };
    Some(PredefinedClass {
        members,
        negated: letter.is_ascii_uppercase(),
    })
}

/// Returns the members of a POSIX class `\p{name}`. In Java these classes are ASCII-only.
pub(super) fn posix(name: &str) -> Option<&'static str> {
    Some(match name {
        "ASCII" => r"\x{0}-\x{7F}",
        "Alnum" => "0-9A-Za-z",
        "Alpha" => "A-Za-z",
        "Blank" => r" \t",
        "Cntrl" => r"\x{0}-\x{1F}\x{7F}",
        "Digit" => "0-9",
        "Graph" => r"\x{21}-\x{7E}",
        "Lower" => "a-z",
        "Print" => r"\x{20}-\x{7E}",
        "Punct" => r"\x{21}-\x{2F}\x{3A}-\x{40}\x{5B}-\x{60}\x{7B}-\x{7E}",
        "Space" => r" \t\n\x{B}\x{C}\r",
        "Upper" => "A-Z",
        "XDigit" => "0-9A-Fa-f",
        _ => return None,
    })
}

/// Appends a character in a form that is literal both inside and outside a class.
pub(super) fn push_literal(regex: &mut String, c: char) {
    if c.is_ascii_alphanumeric() {
        regex.push(c);
    } else {
        // Writing to a String cannot fail.
        let _ = write!(regex, r"\x{{{:X}}}", u32::from(c));
    }
}

/// Appends a range to a bracketed class. With `ignore_case`, also appends the opposite case of its
/// ASCII letters.
pub(super) fn push_range(regex: &mut String, first: char, last: char, ignore_case: bool) {
    let mut push = |first: char, last: char| {
        push_literal(regex, first);
        if first != last {
            regex.push('-');
            push_literal(regex, last);
        }
    };
    push(first, last);
    if ignore_case {
        for letters in ['a'..='z', 'A'..='Z'] {
            let (from, to) = (first.max(*letters.start()), last.min(*letters.end()));
            if from <= to {
                push(swap_case(from), swap_case(to));
            }
        }
    }
}

fn swap_case(letter: char) -> char {
    if letter.is_ascii_lowercase() {
        letter.to_ascii_uppercase()
    } else {
        letter.to_ascii_lowercase()
    }
}

/// Translates a bracketed class, starting after its `[`.
pub(super) fn translate_bracketed(
    scanner: &mut Scanner,
    ignore_case: bool,
) -> Result<String, PatternError> {
    let mut items = String::from(if scanner.eat('^') { "[^" } else { "[" });
    let empty_len = items.len();
    while items.len() == empty_len || !scanner.eat(']') {
        if scanner.peek_unquoted(0) == Some('&') && scanner.peek_unquoted(1) == Some('&') {
            return Err(scanner.error(
                "class intersection (&&) is not supported; use \\& for a literal ampersand",
            ));
        }
        let Some(first) = parse_member(scanner, ignore_case, &mut items)? else {
            continue;
        };
        let is_range = scanner.peek_unquoted(0) == Some('-')
            && scanner.peek_unquoted(1).is_none_or(|c| c != ']');
        let last = if is_range {
            scanner.skip();
            match parse_member(scanner, ignore_case, &mut items)? {
                Some(last) if last >= first => last,
                _ => {
                    return Err(
                        scanner.error("a range must consist of two characters in ascending order")
                    );
                }
            }
        } else {
            first
        };
        push_range(&mut items, first, last, ignore_case);
    }
    items.push(']');
    Ok(items)
}

/// Parses the next member. Returns its character, or `None` after appending a class to `items`.
fn parse_member(
    scanner: &mut Scanner,
    ignore_case: bool,
    items: &mut String,
) -> Result<Option<char>, PatternError> {
    let Some(symbol) = scanner.next() else {
        return Err(scanner.error("unclosed character class; use \\[ for a literal bracket"));
    };
    match symbol.c {
        c if symbol.quoted => Ok(Some(c)),
        '[' => Err(scanner
            .error("nested character classes are not supported; use \\[ for a literal bracket")),
        // This can only be the first member, and engines disagree about its meaning there.
        ']' => Err(scanner.error("empty character class; use \\] for a literal bracket")),
        '\\' => match escape(scanner, ignore_case)? {
            Escape::Char(c) => Ok(Some(c)),
            Escape::Class(predefined) => {
                items.push_str(&predefined.to_class());
                Ok(None)
            }
            Escape::Construct(..) => {
                Err(scanner.error("invalid escape sequence in character class"))
            }
        },
        c => Ok(Some(c)),
    }
}
