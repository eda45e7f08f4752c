//! Translates Java escape sequences.

use super::PatternError;
use super::class::{self, PredefinedClass};
use super::scanner::{Scanner, Symbol};
use super::translate::MatchWidth;

/// A parsed escape sequence.
pub(super) enum Escape {
    Char(char),
    Class(PredefinedClass),
    /// A standalone construct, already translated to the target syntax.
    Construct(String, MatchWidth),
}

/// Java's `$` and `\Z`, which match at the end of input or before a final line terminator.
pub(super) const END_OR_LAST_TERMINATOR: &str =
    r"(?:\z|(?=(?:\r\n|[\r\x{85}\x{2028}\x{2029}])\z)|(?<!\r)(?=\n\z))";
/// Java's `\R`.
const LINE_BREAK: &str = r"(?:\r\n|[\n\x{B}\x{C}\r\x{85}\x{2028}\x{2029}])";

/// Parses an escape sequence, starting after the backslash.
pub(super) fn escape(scanner: &mut Scanner, ignore_case: bool) -> Result<Escape, PatternError> {
    let Some(Symbol { c, .. }) = scanner.next() else {
        return Err(
            scanner.error("the pattern ends with a backslash; use \\\\ for a literal backslash")
        );
    };
    if let Some(predefined) = class::predefined(c) {
        return Ok(Escape::Class(predefined));
    }
    let assertion = |text: &str| Ok(Escape::Construct(text.to_owned(), MatchWidth::Zero));
    match c {
        't' => Ok(Escape::Char('\t')),
        'n' => Ok(Escape::Char('\n')),
        'r' => Ok(Escape::Char('\r')),
        'f' => Ok(Escape::Char('\x0C')),
        'a' => Ok(Escape::Char('\x07')),
        'e' => Ok(Escape::Char('\x1B')),
        'x' | 'u' => code_point(scanner, c).map(Escape::Char),
        'p' | 'P' => property(scanner, c == 'P', ignore_case).map(Escape::Class),
        'A' => assertion(r"\A"),
        'z' => assertion(r"\z"),
        'Z' => assertion(END_OR_LAST_TERMINATOR),
        // Unicode-aware before JDK 19, ASCII-only from JDK 19 on.
        'b' | 'B' => Err(scanner.error(format!(
            "\\{c} is not supported: its meaning differs between Java versions"
        ))),
        'R' => Ok(Escape::Construct(
            LINE_BREAK.to_owned(),
            MatchWidth::NonEmpty,
        )),
        '0'..='9' | 'k' => Err(scanner.error("backreferences and octal escapes are not supported")),
        c if c.is_ascii_alphabetic() => Err(scanner.error(format!("\\{c} is not supported"))),
        c => Ok(Escape::Char(c)),
    }
}

/// Parses `\xhh`, `\x{h…h}` or `\uhhhh`, starting after the letter.
fn code_point(scanner: &mut Scanner, letter: char) -> Result<char, PatternError> {
    let (digits, is_complete) = if letter == 'x' && scanner.eat('{') {
        let digits = scanner.take_while(6, char::is_ascii_hexdigit);
        (digits, scanner.eat('}'))
    } else {
        let length = if letter == 'x' { 2 } else { 4 };
        let digits = scanner.take_while(length, char::is_ascii_hexdigit);
        let is_complete = digits.len() == length;
        (digits, is_complete)
    };
    let code = u32::from_str_radix(&digits, 16)
        .ok()
        .and_then(char::from_u32);
    code.filter(|_| is_complete).ok_or_else(|| {
        scanner.error(
            "a character code must have the form \\x2D, \\x{2D} or \\u002D and must not be a \
            surrogate",
        )
    })
}

/// Parses the property name after `\p` or `\P`: a single letter, or a name in braces.
fn property(
    scanner: &mut Scanner,
    negated: bool,
    ignore_case: bool,
) -> Result<PredefinedClass, PatternError> {
    let (name, is_complete) = if scanner.eat('{') {
        let name = scanner.take_while(usize::MAX, |c| *c != '}');
        (name, scanner.eat('}'))
    } else {
        let letter = scanner.next().map(|symbol| symbol.c);
        (letter.map(String::from).unwrap_or_default(), true)
    };
    // In case-insensitive mode, these two classes differ between Java versions.
    let is_ambiguous = ignore_case && matches!(name.as_str(), "Lower" | "Upper");
    match class::posix(&name) {
        Some(members) if is_complete && !is_ambiguous => Ok(PredefinedClass { members, negated }),
        _ => Err(scanner.error(format!(
            "\\p{{{name}}} is not supported; list the characters explicitly, as in [a-z0-9]"
        ))),
    }
}
