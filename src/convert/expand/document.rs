//! Validates a JSON text, and lists where its values are.

use std::borrow::Cow;
use std::iter::successors;

use serde::de::IgnoredAny;

use super::ExpansionError;
use super::names::{NameId, NameMap, Names};
use super::table::{NONE, Table, count_step};

/// A limit of Jackson's parser (`StreamReadConstraints`).
const MAX_DEPTH: usize = 1000;

/// The position of a value among a document's tokens.
pub(super) type ValueId = u32;
pub(super) const ROOT: ValueId = 0;

/// A valid JSON text of less than 4 GiB, with a token for each value and each member's name.
pub(super) struct Document<'t> {
    text: &'t str,
    tokens: Table<Token>,
    /// Whether a string has an escape for half of a surrogate pair, which JSON allows.
    has_lone_surrogate: bool,
}

/// Two numbers, whose meaning depends on what the token stands for.
///
/// | Token | `start` | `link` |
/// |---|---|---|
/// | Scalar | Its offset | The offset of its end |
/// | Array or object | Its offset | The token after its contents |
/// | Name, followed by a value | The name | The last value of that name, or `NONE` for a repetition |
#[derive(Clone, Copy)]
struct Token {
    start: u32,
    link: u32,
}

/// A value. Numbers and strings are given as they are written.
#[derive(Clone, Copy)]
pub(super) enum Written<'t> {
    Null,
    Boolean(bool),
    Number(&'t str),
    String(&'t str),
    Array,
    Object,
}

impl<'t> Document<'t> {
    /// Reads the one value of `text`, and adds its members' names to `names`.
    pub(super) fn parse(text: &'t str, names: &mut Names) -> Result<Self, ExpansionError> {
        let mut parser = Parser {
            document: Self {
                text,
                tokens: Table::new(),
                has_lone_surrogate: false,
            },
            offset: 0,
            names,
            first_uses: NameMap::new(),
        };
        parser.read_value(0).ok_or(ExpansionError::NoJson)?;

        if parser.peek().is_some() {
            return Err(ExpansionError::NoJson);
        }
        Ok(parser.document)
    }

    pub(super) fn text(&self) -> &'t str {
        self.text
    }

    pub(super) fn value(&self, id: ValueId) -> Written<'t> {
        let Token { start, link } = self.tokens[id];
        let text = || {
            self.text
                .get(start as usize..link as usize)
                .unwrap_or_default()
        };
        match self.text.as_bytes().get(start as usize) {
            Some(b'{') => Written::Object,
            Some(b'[') => Written::Array,
            Some(b'"') => Written::String(text()),
            Some(b'n') => Written::Null,
            Some(b't') => Written::Boolean(true),
            Some(b'f') => Written::Boolean(false),
            _ => Written::Number(text()),
        }
    }

    /// Returns whether one of the document's strings, as it is written, stands for Unicode text.
    pub(super) fn is_unicode(&self, written: &str) -> bool {
        !self.has_lone_surrogate || unquote(written).is_some()
    }

    pub(super) fn elements(&self, array: ValueId) -> impl Iterator<Item = ValueId> {
        self.contents(array, 0)
    }

    /// Returns an object's members. A repeated name has its first position and its last value.
    pub(super) fn members(&self, object: ValueId) -> impl Iterator<Item = (NameId, ValueId)> {
        let names = self.contents(object, 1).map(|name| self.tokens[name]);
        names
            .filter(|name| name.link != NONE)
            .map(|name| (name.start, name.link))
    }

    /// Returns the first token of each item, whose value follows after `name_tokens` tokens.
    fn contents(&self, container: ValueId, name_tokens: u32) -> impl Iterator<Item = u32> {
        let end = self.tokens[container].link;
        let if_inside = move |token: u32| (token < end).then_some(token);
        successors(if_inside(container + 1), move |item| {
            if_inside(self.token_after(item + name_tokens))
        })
    }

    fn token_after(&self, value: ValueId) -> u32 {
        count_step();
        let token = self.tokens[value];
        match self.text.as_bytes().get(token.start as usize) {
            Some(b'{' | b'[') => token.link,
            _ => value + 1,
        }
    }
}

/// Returns the content of a string that is written in quotes, unless an escape is invalid.
pub(super) fn unquote(written: &str) -> Option<Cow<'_, str>> {
    if written.contains('\\') {
        return serde_json::from_str::<String>(written).ok().map(Cow::Owned);
    }
    written.get(1..written.len() - 1).map(Cow::Borrowed)
}

/// A parser, whose methods return `None` if the text is invalid.
struct Parser<'t, 'n> {
    document: Document<'t>,
    offset: usize,
    names: &'n mut Names,
    first_uses: NameMap,
}

impl<'t> Parser<'t, '_> {
    fn read_value(&mut self, depth: usize) -> Option<()> {
        let first = self.peek()?;
        let id = self.document.tokens.push(Token {
            start: u32::try_from(self.offset).ok()?,
            link: NONE,
        });

        match first {
            b'{' | b'[' if depth == MAX_DEPTH => return None,
            b'{' => return self.read_object(id, depth + 1),
            b'[' => return self.read_array(id, depth + 1),
            b'"' => self.read_string_value()?,
            b'n' => self.read_word("null")?,
            b't' => self.read_word("true")?,
            b'f' => self.read_word("false")?,
            _ => self.read_number()?,
        }
        self.document.tokens[id].link = u32::try_from(self.offset).ok()?;
        Some(())
    }

    fn read_array(&mut self, array: ValueId, depth: usize) -> Option<()> {
        self.offset += 1;
        let mut has_more = !self.accept(b']');
        while has_more {
            self.read_value(depth)?;
            has_more = self.has_next_item(b']')?;
        }

        self.document.tokens[array].link = self.document.tokens.len();
        Some(())
    }

    fn read_object(&mut self, object: ValueId, depth: usize) -> Option<()> {
        self.offset += 1;
        let mut has_more = !self.accept(b'}');
        while has_more {
            (self.peek()? == b'"').then_some(())?;
            let name = unquote(self.read_string()?)?;
            let token = Token {
                start: self.names.insert(&name),
                link: self.document.tokens.len() + 1,
            };
            self.document.tokens.push(token);

            self.accept(b':').then_some(())?;
            self.read_value(depth)?;
            has_more = self.has_next_item(b'}')?;
        }

        self.document.tokens[object].link = self.document.tokens.len();
        self.resolve_repeated_names(object);
        Some(())
    }

    fn resolve_repeated_names(&mut self, object: ValueId) {
        let document = &mut self.document;
        let mut token = object + 1;
        while token < document.tokens[object].link {
            let name = document.tokens[token].start;
            match self.first_uses.get(name) {
                NONE => self.first_uses.set(name, token),
                first => {
                    document.tokens[first].link = token + 1;
                    document.tokens[token].link = NONE;
                }
            }
            token = document.token_after(token + 1);
        }

        for (name, _) in document.members(object) {
            self.first_uses.set(name, NONE);
        }
    }

    fn read_string_value(&mut self) -> Option<()> {
        let written = self.read_string()?;
        if unquote(written).is_none() {
            // This checks the form of each escape, but not what it stands for.
            serde_json::from_str::<IgnoredAny>(written).ok()?;
            self.document.has_lone_surrogate = true;
        }
        Some(())
    }

    /// Returns a string as it is written, without checking its escapes.
    fn read_string(&mut self) -> Option<&'t str> {
        let start = self.offset;
        self.offset += 1;
        loop {
            let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | ..b' ');
            self.offset += self.rest().iter().position(is_special)?;
            match self.rest().first()? {
                b'"' => break,
                b'\\' => self.offset += 2,
                _ => return None,
            }
        }
        self.offset += 1;

        self.document.text.get(start..self.offset)
    }

    fn read_number(&mut self) -> Option<()> {
        self.accept_any(b"-");
        if !self.accept_any(b"0") {
            self.read_digits()?;
        }
        if self.accept_any(b".") {
            self.read_digits()?;
        }
        if self.accept_any(b"eE") {
            self.accept_any(b"+-");
            self.read_digits()?;
        }
        Some(())
    }

    fn read_digits(&mut self) -> Option<()> {
        let digits = self.rest().iter().take_while(|byte| byte.is_ascii_digit());
        let count = digits.count();
        self.offset += count;
        (count > 0).then_some(())
    }

    fn read_word(&mut self, word: &str) -> Option<()> {
        self.rest().starts_with(word.as_bytes()).then_some(())?;
        self.offset += word.len();
        Some(())
    }

    /// Consumes a comma or the closing bracket, and returns whether it was a comma.
    fn has_next_item(&mut self, bracket: u8) -> Option<bool> {
        let has_comma = self.accept(b',');
        (has_comma || self.accept(bracket)).then_some(has_comma)
    }

    fn rest(&self) -> &'t [u8] {
        let bytes = self.document.text.as_bytes();
        bytes.get(self.offset..).unwrap_or_default()
    }

    /// Skips whitespace and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.document.text.as_bytes().get(self.offset)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.offset += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Skips whitespace, and consumes `byte` if it is next.
    fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.offset += usize::from(is_next);
        is_next
    }

    /// Consumes the next byte if it is one of `bytes`.
    fn accept_any(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.rest().first().is_some_and(|next| bytes.contains(next));
        self.offset += usize::from(is_next);
        is_next
    }
}
