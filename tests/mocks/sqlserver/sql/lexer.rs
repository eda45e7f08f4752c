//! Splits a batch into tokens, and provides the cursor that the parsers use.

use super::super::value::Value;
use super::convert::parse_hex;
use super::{Result, SYNTAX_ERROR, fail};

#[derive(Clone, PartialEq)]
pub enum Token {
    /// A keyword, a regular identifier, a variable or a symbol.
    Word(String),
    /// A delimited identifier.
    Name(String),
    Literal(Value),
}

const RESERVED: &str = "ALTER AND AS ASC BEGIN BETWEEN BY CASE COMMIT CREATE DECLARE DEFAULT DELETE \
    DESC DISTINCT DROP ELSE END EXISTS FOR FROM GRANT GROUP HAVING IF IN INSERT INTO IS KEY LIKE NOT NULL ON \
    OR ORDER ROLLBACK SAVE SELECT SET TABLE THEN TOP UPDATE VALUES WHEN WHERE WITH";

pub struct Parser<'s> {
    sql: &'s str,
    /// The tokens and their offsets.
    tokens: Vec<(Token, usize)>,
    pub position: usize,
}

/// Splits off text that ends with `quote`, in which a doubled `quote` stands for itself.
fn split_quoted(text: &str, quote: char) -> Result<(String, &str)> {
    let (mut content, mut rest) = (String::new(), text);
    while let Some((part, after)) = rest.split_once(quote) {
        content.push_str(part);
        let Some(after) = after.strip_prefix(quote) else {
            return Ok((content, after));
        };
        content.push(quote);
        rest = after;
    }
    fail(
        105,
        "Unclosed quotation mark after the character string.".into(),
    )
}

fn split_token(text: &str, first: char) -> Result<(Token, &str)> {
    if let Some(text) = text.strip_prefix("N'").or(text.strip_prefix('\'')) {
        let (content, rest) = split_quoted(text, '\'')?;
        return Ok((Token::Literal(Value::Text(content)), rest));
    }
    if matches!(first, '[' | '"') {
        let (name, rest) = split_quoted(&text[1..], if first == '[' { ']' } else { '"' })?;
        return Ok((Token::Name(name), rest));
    }
    let is_word = |c: char| c.is_alphanumeric() || "_@$".contains(c);
    let is_pair = ["<>", "<=", ">=", "!="]
        .iter()
        .any(|op| text.starts_with(op));
    let (word, rest) = text.split_at(match is_word(first) {
        true => text.find(|c| !is_word(c)).unwrap_or(text.len()),
        false => first.len_utf8() + usize::from(is_pair),
    });
    let binary = word.strip_prefix("0x").and_then(parse_hex);
    let literal = word.parse().ok().map(Value::Number).or(binary);
    Ok((
        literal.map_or(Token::Word(word.to_owned()), Token::Literal),
        rest,
    ))
}

impl<'s> Parser<'s> {
    pub fn new(sql: &'s str) -> Result<Self> {
        let (mut tokens, mut rest) = (Vec::new(), sql.trim_start());
        while let Some(first) = rest.chars().next() {
            if rest.starts_with("--") || rest.starts_with("/*") {
                let end = if first == '-' { "\n" } else { "*/" };
                rest = rest.split_once(end).unwrap_or_default().1;
            } else {
                let (token, after) = split_token(rest, first)?;
                tokens.push((token, sql.len() - rest.len()));
                rest = after;
            }
            rest = rest.trim_start();
        }
        Ok(Self {
            sql,
            tokens,
            position: 0,
        })
    }

    pub fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.position).map(|(token, _)| token)
    }

    /// Returns the text from the token at `start` up to the current one.
    pub fn text_since(&self, start: usize) -> &str {
        let offset = |index: usize| self.tokens.get(index).map_or(self.sql.len(), |it| it.1);
        self.sql[offset(start)..offset(self.position)].trim()
    }

    pub fn syntax_error<T>(&self) -> Result<T> {
        let offset = self.tokens.get(self.position).or(self.tokens.last());
        let near = self.sql[offset.map_or(0, |it| it.1)..]
            .split_whitespace()
            .next();
        fail(
            SYNTAX_ERROR,
            format!("Incorrect syntax near '{}'.", near.unwrap_or_default()),
        )
    }

    /// Returns whether these space-separated words come next.
    pub fn is_at(&self, words: &str) -> bool {
        words.split(' ').zip(self.position..).all(|(word, index)| {
            matches!(self.tokens.get(index), Some((Token::Word(next), _)) if next.eq_ignore_ascii_case(word))
        })
    }

    /// Consumes these space-separated words if they come next.
    pub fn accept(&mut self, words: &str) -> bool {
        let is_next = self.is_at(words);
        if is_next {
            self.position += words.split(' ').count();
        }
        is_next
    }

    pub fn expect(&mut self, words: &str) -> Result<()> {
        match self.accept(words) {
            true => Ok(()),
            false => self.syntax_error(),
        }
    }

    /// Consumes any word, and returns it in upper case.
    pub fn word(&mut self) -> Result<String> {
        let Some(Token::Word(word)) = self.peek().cloned() else {
            return self.syntax_error();
        };
        self.position += 1;
        Ok(word.to_uppercase())
    }

    pub fn name(&mut self) -> Result<String> {
        let is_regular = |word: &str| {
            word.starts_with(|c: char| c.is_alphabetic() || "_@".contains(c))
                && !RESERVED.split(' ').any(|it| it.eq_ignore_ascii_case(word))
        };
        let name = match self.peek() {
            Some(Token::Name(name)) => name.clone(),
            Some(Token::Word(word)) if is_regular(word) => word.clone(),
            _ => return self.syntax_error(),
        };
        self.position += 1;
        Ok(name)
    }

    /// Parses a table name. All tables are in the schema `dbo`.
    pub fn table_name(&mut self) -> Result<String> {
        let first = self.name()?;
        match self.accept(".") {
            true if first == "dbo" => self.name(),
            true => Ok(format!("{first}.{}", self.name()?)),
            false => Ok(first),
        }
    }

    /// Parses one or more comma-separated items.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.accept(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub fn in_parentheses<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect("(")?;
        let result = inner(self)?;
        self.expect(")")?;
        Ok(result)
    }

    pub fn tuple<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.in_parentheses(|parser| parser.list(item))
    }
}
