//! Paths to fields of a JSON document, and access to the document without building a tree.
//!
//! A selected value therefore keeps its bytes, and a key equals the result of PostgreSQL's `#>>`.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::bytea;

/// A sequence of field names, each one level deeper. The empty path selects the document.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JsonPath(Vec<String>);

/// A syntactically valid JSON value, borrowed from its document.
#[derive(Clone, Copy)]
pub(crate) struct JsonValue<'j>(&'j str);

/// The reason why a JSON document cannot be used. It never includes the document's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum JsonError {
    #[error("is not valid JSON")]
    Invalid,
    #[error("does not have that field")]
    MissingField,
    #[error("has {found} where {expected} is required")]
    Shape {
        found: &'static str,
        expected: &'static str,
    },
}

impl JsonPath {
    pub(crate) const fn new(fields: Vec<String>) -> Self {
        Self(fields)
    }

    /// Returns the field names, outermost first.
    pub(crate) fn fields(&self) -> &[String] {
        &self.0
    }

    /// Returns the value at this path, or `None` if a field is missing. Of several fields with the
    /// same name, the last one counts.
    ///
    /// # Errors
    /// Fails if the document is not valid JSON.
    pub(crate) fn find<'j>(&self, json: &'j [u8]) -> Result<Option<JsonValue<'j>>, JsonError> {
        let text = std::str::from_utf8(json).map_err(|_| JsonError::Invalid)?;
        let mut value = JsonValue(text.trim_start_matches([' ', '\t', '\n', '\r']));
        // Searching an object validates it, so it need not be parsed twice.
        if self.0.is_empty() || !value.is_object() {
            value = JsonValue(parse::<&RawValue>(text)?.get());
        }
        for field in self.fields() {
            let mut found = None;
            if value.is_object() {
                value.for_each_member(|name, member| {
                    if name == field.as_str() {
                        found = Some(member);
                    }
                })?;
            }
            match found {
                Some(member) => value = member,
                None => return Ok(None),
            }
        }
        Ok(Some(value))
    }

    /// Returns the scalar at this path as PostgreSQL's `json #>> path` does: a string unescaped, a
    /// number or boolean as written, and `None` for JSON null or a missing field. The document may be
    /// in the hex format of a binary column, with which no JSON starts.
    ///
    /// # Errors
    /// Fails if the document is not valid JSON, or the value is an object or an array.
    pub(crate) fn extract_key<'j>(
        &self,
        json: &'j [u8],
    ) -> Result<Option<Cow<'j, str>>, JsonError> {
        match bytea::decode(json) {
            Some(bytes) => Ok(self
                .find_scalar(&bytes)?
                .map(|key| Cow::Owned(key.into_owned()))),
            None => self.find_scalar(json),
        }
    }

    fn find_scalar<'j>(&self, json: &'j [u8]) -> Result<Option<Cow<'j, str>>, JsonError> {
        match self.find(json)? {
            None => Ok(None),
            Some(value) if value.is_object() || value.is_array() => {
                Err(value.shape_error("a string, number or boolean"))
            }
            Some(value) => value.to_text(),
        }
    }
}

impl<'j> JsonValue<'j> {
    /// Returns the value as it is written in the document.
    pub(crate) const fn as_json(self) -> &'j str {
        self.0
    }

    pub(crate) fn is_null(self) -> bool {
        self.0 == "null"
    }

    pub(crate) fn is_object(self) -> bool {
        self.0.starts_with('{')
    }

    pub(crate) fn is_array(self) -> bool {
        self.0.starts_with('[')
    }

    pub(crate) fn is_string(self) -> bool {
        self.0.starts_with('"')
    }

    /// Returns a string's content, `None` for null, and the JSON text of any other value.
    ///
    /// # Errors
    /// Fails if a string has an unpaired surrogate escape.
    pub(crate) fn to_text(self) -> Result<Option<Cow<'j, str>>, JsonError> {
        match self.is_string() {
            true => Ok(Some(parse::<Text<'j>>(self.0)?.0)),
            false => Ok((!self.is_null()).then_some(Cow::Borrowed(self.0))),
        }
    }

    /// Passes each member of an object to `visit`, in document order.
    ///
    /// # Errors
    /// Fails if the value is not an object, or a name has an unpaired surrogate escape.
    pub(crate) fn for_each_member(
        self,
        visit: impl FnMut(Cow<'j, str>, Self),
    ) -> Result<(), JsonError> {
        if !self.is_object() {
            return Err(self.shape_error("an object"));
        }
        let mut parser = serde_json::Deserializer::from_str(self.0);
        let result = parser.deserialize_map(Members(visit));
        result
            .and_then(|()| parser.end())
            .map_err(|_| JsonError::Invalid)
    }

    /// Returns the elements of an array.
    ///
    /// # Errors
    /// Fails if the value is not an array.
    pub(crate) fn elements(self) -> Result<impl Iterator<Item = Self>, JsonError> {
        let elements = parse::<Vec<&RawValue>>(self.0)?.into_iter();
        Ok(elements.map(|element| Self(element.get())))
    }

    /// Returns the error for finding this value in place of the `expected` kind of value.
    fn shape_error(self, expected: &'static str) -> JsonError {
        let found = match self.0.as_bytes().first() {
            Some(b'{') => "an object",
            Some(b'[') => "an array",
            Some(b'"') => "a string",
            Some(b't' | b'f') => "a boolean",
            Some(b'n') => "null",
            _ => "a number",
        };
        JsonError::Shape { found, expected }
    }
}

/// Parses JSON text. The parser's error is discarded, because it can quote the text.
fn parse<'j, T: Deserialize<'j>>(text: &'j str) -> Result<T, JsonError> {
    serde_json::from_str(text).map_err(|_| JsonError::Invalid)
}

/// A JSON string, borrowed unless it has escapes.
#[derive(serde::Deserialize)]
struct Text<'j>(#[serde(borrow)] Cow<'j, str>);

/// A visitor that passes each member of an object to a function.
struct Members<F>(F);

impl<'j, F: FnMut(Cow<'j, str>, JsonValue<'j>)> Visitor<'j> for Members<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'j>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some((Text(name), value)) = map.next_entry::<Text<'j>, &RawValue>()? {
            (self.0)(name, JsonValue(value.get()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(path: &str, json: &str) -> Result<Option<String>, JsonError> {
        let path = JsonPath::new(path.split('.').map(str::to_owned).collect());
        Ok(path.extract_key(json.as_bytes())?.map(Cow::into_owned))
    }

    #[test]
    fn scalar_key_is_its_text() {
        for (path, json, expected) in [
            ("a", r#"{"a":"x"}"#, "x"),
            ("a", r#"{"a":""}"#, ""),
            ("a", r#"{"a":"null"}"#, "null"),
            ("a", r#"{"a":"\"\u00e4\n\ud83d\ude00"}"#, "\"ä\n😀"),
            ("a", r#"{"\u0061":"x"}"#, "x"),
            ("a", " \n{ \"a\" : 1.50e+3 } ", "1.50e+3"),
            (
                "a",
                r#"{"a":12345678901234567890123}"#,
                "12345678901234567890123",
            ),
            ("a", r#"{"a":false}"#, "false"),
            ("a", r#"{"a":{},"b":2,"a":3}"#, "3"),
            ("a.b", r#"{"b":1,"a":{"c":{"b":2},"b":3}}"#, "3"),
        ] {
            assert_eq!(key(path, json), Ok(Some(expected.to_owned())), "{json}");
        }
    }

    #[test]
    fn null_or_missing_field_is_no_key() {
        for json in [
            r#"{"a":{"b":null}}"#,
            r#"{"a":{"B":1}}"#,
            r#"{"a":null}"#,
            r#"{"a":"b"}"#,
            r#"{"a":[{"b":1}]}"#,
            "{}",
            "[]",
            "7",
            "null",
        ] {
            assert_eq!(key("a.b", json), Ok(None), "{json}");
        }
    }

    #[test]
    fn invalid_document_is_an_error() {
        for json in [
            "",
            "text",
            r#"{"a":1"#,
            r#"{"a":1} x"#,
            r#"{"a":1,"b":[1,]}"#,
            r#"{"a":"\ud83d"}"#,
            "[1",
        ] {
            assert_eq!(key("a", json), Err(JsonError::Invalid), "{json}");
        }
    }

    #[test]
    fn object_or_array_is_not_a_key() {
        for (json, found) in [(r#"{"a":{}}"#, "an object"), (r#"{"a":[1]}"#, "an array")] {
            let error = key("a", json).unwrap_err().to_string();
            assert!(error.starts_with(&format!("has {found} where")), "{error}");
        }
    }

    #[test]
    fn deep_nesting_does_not_overflow_the_stack() {
        let nested = "[".repeat(100_000) + &"]".repeat(100_000);
        let json = format!(r#"{{"b":{nested},"a":1}}"#);
        assert_eq!(key("a", &json), Ok(Some("1".to_owned())));
    }
}
