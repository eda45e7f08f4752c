//! Matches SQL statements against patterns with `{}` placeholders.

/// Removes comments and collapses whitespace into single spaces.
pub fn normalize_sql(sql: &str) -> String {
    let lines = sql.lines().filter_map(|line| line.split("--").next());
    let words = lines.flat_map(str::split_whitespace);
    words.collect::<Vec<_>>().join(" ")
}

/// Returns the text matched by each `{}` in `pattern`, or `None` if `text` does not match.
pub fn match_pattern<'s>(pattern: &str, text: &'s str) -> Option<Vec<&'s str>> {
    let (first, rest) = pattern.split_once("{}").unwrap_or((pattern, ""));
    let mut text = text.strip_prefix(first)?;
    if first.len() == pattern.len() {
        return text.is_empty().then(Vec::new);
    }
    let mut pieces = rest.split("{}").peekable();
    let mut captures = Vec::new();
    while let Some(piece) = pieces.next() {
        let index = match pieces.peek() {
            Some(_) => text.find(piece)?,
            None if piece.is_empty() => text.len(),
            None => text.strip_suffix(piece)?.len(),
        };
        captures.push(&text[..index]);
        text = &text[index + piece.len()..];
    }
    Some(captures)
}

/// Splits `text` at each separator that is not inside parentheses.
pub fn split_top_level<'s>(text: &'s str, separator: &str) -> Vec<&'s str> {
    let (mut parts, mut depth, mut start) = (Vec::new(), 0_i32, 0);
    for (index, character) in text.char_indices() {
        match character {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ if depth == 0 && index >= start && text[index..].starts_with(separator) => {
                parts.push(&text[start..index]);
                start = index + separator.len();
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}
