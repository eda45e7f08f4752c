//! Splits a document's condition or assignments into tokens.

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum QueryToken<'t> {
    /// A keyword, or the name of a property or function.
    Word(&'t str),
    /// The content of a string in single or double quotes.
    Text(String),
    Number(&'t str),
    Symbol(&'t str),
}

pub(super) fn tokenize(sql: &str) -> Result<Vec<QueryToken<'_>>, &'static str> {
    let (mut tokens, mut rest) = (Vec::new(), sql.trim_start());
    while let Some(first) = rest.chars().next() {
        let span = |matches: fn(char) -> bool| rest.find(|c| !matches(c)).unwrap_or(rest.len());
        let (token, length) = if matches!(first, '\'' | '"') {
            let (text, length) = unquote(rest, first)?;
            (QueryToken::Text(text), length)
        } else if first.is_ascii_digit() {
            let length = span(|c| c.is_ascii_digit() || c == '.');
            (QueryToken::Number(&rest[..length]), length)
        } else if is_word_character(first) {
            let length = span(is_word_character);
            (QueryToken::Word(&rest[..length]), length)
        } else {
            let is_pair = ["<=", ">=", "!=", "<>", "->"]
                .iter()
                .any(|pair| rest.starts_with(pair));
            let length = if is_pair { 2 } else { first.len_utf8() };
            (QueryToken::Symbol(&rest[..length]), length)
        };
        tokens.push(token);
        rest = rest[length..].trim_start();
    }
    Ok(tokens)
}

fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '$')
}

/// Returns the content and the length of the string at the start of `sql`. It can contain JSON's
/// escapes and doubled quotes.
fn unquote(sql: &str, quote: char) -> Result<(String, usize), &'static str> {
    const UNCLOSED: &str = "a quotation mark is not closed";
    const INVALID: &str = "a string contains an invalid escape";
    let (mut units, mut characters) = (Vec::new(), sql[1..].chars());
    loop {
        let character = match characters.next().ok_or(UNCLOSED)? {
            '\\' => match characters.next().ok_or(UNCLOSED)? {
                'u' => {
                    let digits: String = characters.by_ref().take(4).collect();
                    units.push(u16::from_str_radix(&digits, 16).map_err(|_| INVALID)?);
                    continue;
                }
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                escaped @ ('\\' | '/' | '\'' | '"') => escaped,
                _ => return Err(INVALID),
            },
            character if character != quote => character,
            _ if characters.as_str().starts_with(quote) => characters.next().ok_or(UNCLOSED)?,
            _ => break,
        };
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
    let text = String::from_utf16(&units).map_err(|_| INVALID)?;
    Ok((text, sql.len() - characters.as_str().len()))
}
