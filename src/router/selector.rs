//! Selectors, which take a record's key, value or headers from a column or from its JSON.

use std::borrow::Cow;
use std::fmt;

use crate::model::{JsonError, JsonPath, JsonValue};

const SEPARATOR: &str = "->";

/// The value of an option of the form `COLUMN` or `COLUMN->field->field`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Selector {
    /// The option's name, for messages.
    pub(crate) option: &'static str,
    pub(crate) column: String,
    pub(crate) path: JsonPath,
}

/// An error parsing a selector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SelectorSyntaxError {
    #[error("a column or field name is empty")]
    EmptyName,
    #[error("names are written without quotes, and separated by -> rather than ->>")]
    SqlSyntax,
    #[error("array subscripts are not supported")]
    Subscript,
}

/// An event whose value cannot be read, or does not suit a selector or its filters. The message
/// never includes the value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct SelectorError(Box<Unreadable>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Unreadable {
    Selected(Selector, ValueProblem),
    /// The database cannot compute the value, as this clause explains.
    Computed(String),
}

impl SelectorError {
    /// Creates the error for a column whose value the source could not convert to text.
    pub(crate) fn inconvertible(column: &str, reason: &'static str) -> Self {
        Selector::column("", column).error(ValueProblem::Inconvertible(reason))
    }

    /// Creates the error for an expression that fails in the database.
    pub(crate) fn uncomputable(reason: String) -> Self {
        Self(Box::new(Unreadable::Computed(reason)))
    }

    /// Returns whether a selector of this option has failed.
    pub(crate) fn is_from(&self, option: &str) -> bool {
        matches!(&*self.0, Unreadable::Selected(selector, _) if selector.option == option)
    }
}

impl fmt::Display for SelectorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (selector, cause) = match &*self.0 {
            Unreadable::Selected(selector, cause) => (selector, cause),
            Unreadable::Computed(reason) => return f.write_str(reason),
        };
        if !matches!(cause, ValueProblem::Inconvertible(_)) {
            write!(
                f,
                "{}={selector} cannot be applied, because ",
                selector.option
            )?;
        }
        write!(f, "column '{}' {cause}", selector.column)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ValueProblem {
    #[error(transparent)]
    Json(#[from] JsonError),
    #[error("is not Base64")]
    NotBase64,
    #[error("does not have the 16 bytes of a UUID")]
    NotUuid,
    #[error("is not a time")]
    NotTime,
    #[error("is not text in UTF-8")]
    NotText,
    #[error("is NULL or lacks the field, so a part of the name is missing")]
    Null,
    #[error("was not supplied by the database")]
    Unavailable,
    #[error("cannot be converted exactly, because {0}")]
    Inconvertible(&'static str),
}

impl Selector {
    /// Selects a whole column.
    pub(crate) fn column(option: &'static str, name: &str) -> Self {
        Self {
            option,
            column: name.to_owned(),
            path: JsonPath::default(),
        }
    }

    /// Parses the value of `option`. Names are case-sensitive.
    ///
    /// # Errors
    /// Fails if a name is empty, quoted or a number.
    pub(crate) fn parse(option: &'static str, text: &str) -> Result<Self, SelectorSyntaxError> {
        let mut names = text.split(SEPARATOR).map(str::trim);
        if names.clone().any(str::is_empty) {
            return Err(SelectorSyntaxError::EmptyName);
        }
        if names.clone().any(|name| name.starts_with(['>', '\'', '"'])) {
            return Err(SelectorSyntaxError::SqlSyntax);
        }
        let column = names.next().unwrap_or_default().to_owned();
        // PostgreSQL reads a number as a subscript and SQL Server as a name, so SQL that extracts
        // the key could disagree with the record.
        if names.clone().any(|name| name.parse::<i64>().is_ok()) {
            return Err(SelectorSyntaxError::Subscript);
        }
        Ok(Self {
            option,
            column,
            path: JsonPath::new(names.map(str::to_owned).collect()),
        })
    }

    /// Returns whether the selector refers to a field rather than to the whole column.
    pub(crate) fn is_field(&self) -> bool {
        !self.path.fields().is_empty()
    }

    /// Returns the key in a column's JSON. See [`JsonPath::extract_key`].
    ///
    /// # Errors
    /// Fails if the JSON is invalid, or the field is an object or an array.
    pub(crate) fn key<'j>(
        &self,
        json: Option<&'j [u8]>,
    ) -> Result<Option<Cow<'j, str>>, SelectorError> {
        let key = json.map_or(Ok(None), |json| self.path.extract_key(json));
        key.map_err(|cause| self.error(cause))
    }

    /// Returns the JSON text of the field as it is written, or `None` for NULL and JSON null.
    ///
    /// # Errors
    /// Fails if the JSON is invalid or lacks the field. Sending a null value instead would lose the
    /// payload, and delete the key from a compacted topic.
    pub(crate) fn value<'j>(
        &self,
        json: Option<&'j [u8]>,
    ) -> Result<Option<&'j str>, SelectorError> {
        let Some(json) = json else {
            return Ok(None);
        };
        let value = self.path.find(json);
        let value = value.and_then(|value| value.ok_or(JsonError::MissingField));
        let value = value.map_err(|cause| self.error(cause))?;
        Ok((!value.is_null()).then(|| value.as_json()))
    }

    /// Returns the names and values of the headers in an object, or in an array of name-value pairs,
    /// in document order. NULL, blank text, JSON null and a missing field yield no headers.
    ///
    /// # Errors
    /// Fails if the JSON is invalid or has another shape.
    pub(crate) fn headers<'j>(
        &self,
        json: Option<&'j [u8]>,
    ) -> Result<Vec<SelectedHeader<'j>>, SelectorError> {
        let Some(json) = json.filter(|json| !json.trim_ascii().is_empty()) else {
            return Ok(Vec::new());
        };
        let headers = self.path.find(json).and_then(|value| match value {
            Some(value) if !value.is_null() => read_headers(value),
            _ => Ok(Vec::new()),
        });
        headers.map_err(|cause| self.error(cause))
    }

    pub(crate) fn error(&self, cause: impl Into<ValueProblem>) -> SelectorError {
        SelectorError(Box::new(Unreadable::Selected(self.clone(), cause.into())))
    }
}

/// The name and value of a header.
type SelectedHeader<'j> = (Cow<'j, str>, Cow<'j, str>);

/// Returns the names and values in an object, or in an array of name-value pairs.
pub(super) fn read_headers(container: JsonValue<'_>) -> Result<Vec<SelectedHeader<'_>>, JsonError> {
    let mut members = Vec::new();
    if container.is_array() {
        for element in container.elements()? {
            members.extend(read_pair(element)?);
        }
    } else {
        container.for_each_member(|name, value| members.push((name, value)))?;
    }
    let mut headers = Vec::with_capacity(members.len());
    for (name, value) in members {
        headers.extend(value.to_text()?.map(|text| (name, text)));
    }
    Ok(headers)
}

/// Reads an element such as `{"Key": "tenant", "Value": 7}`. Returns `None` if it has no value.
fn read_pair(pair: JsonValue<'_>) -> Result<Option<(Cow<'_, str>, JsonValue<'_>)>, JsonError> {
    let (mut name, mut value) = (None, None);
    pair.for_each_member(|member, content| {
        if member.eq_ignore_ascii_case("key") || member.eq_ignore_ascii_case("name") {
            name = Some(content);
        } else if member.eq_ignore_ascii_case("value") {
            value = Some(content);
        }
    })?;
    let Some(name) = name.filter(|name| name.is_string()) else {
        return Err(JsonError::Shape {
            found: "an array element without a name",
            expected: "an object with the members key (or name) and value",
        });
    };
    Ok(name.to_text()?.zip(value))
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.column)?;
        let mut fields = self.path.fields().iter();
        fields.try_for_each(|field| write!(f, "{SEPARATOR}{field}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selector(text: &str) -> Selector {
        Selector::parse("option", text).unwrap()
    }

    fn headers(text: &str, json: &str) -> Result<String, String> {
        let headers = selector(text).headers(Some(json.as_bytes()));
        let headers = headers.map_err(|error| error.to_string())?.into_iter();
        let headers: Vec<_> = headers
            .map(|(name, text)| format!("{name}={text}"))
            .collect();
        Ok(headers.join(" "))
    }

    #[test]
    fn names_are_trimmed_and_keep_their_case() {
        let parsed = selector("Event Data -> Order.Id->a-b");
        assert_eq!(parsed.column, "Event Data");
        assert_eq!(parsed.path.fields(), ["Order.Id", "a-b"]);
        assert!(parsed.is_field() && !selector("7").is_field());
    }

    #[test]
    fn malformed_selector_is_rejected() {
        for (text, expected) in [
            ("a->", SelectorSyntaxError::EmptyName),
            ("->a", SelectorSyntaxError::EmptyName),
            ("a->>b", SelectorSyntaxError::SqlSyntax),
            ("a->'b'", SelectorSyntaxError::SqlSyntax),
            ("\"A\"", SelectorSyntaxError::SqlSyntax),
            ("a->0", SelectorSyntaxError::Subscript),
            ("a->b->-1", SelectorSyntaxError::Subscript),
        ] {
            assert_eq!(Selector::parse("option", text), Err(expected), "{text}");
        }
    }

    #[test]
    fn value_keeps_its_bytes() {
        for value in [r#"{ "b":1.50,"a" : "\u00e4" }"#, r#""a\nb""#, "[ ]"] {
            let json = format!(r#"{{"v": {value} }}"#);
            assert_eq!(
                selector("c->v").value(Some(json.as_bytes())),
                Ok(Some(value))
            );
        }
    }

    #[test]
    fn null_value_is_accepted_but_missing_field_is_not() {
        let selector = selector("c->v");
        assert_eq!(selector.value(None), Ok(None));
        assert_eq!(selector.value(Some(br#"{"v":null}"#)), Ok(None));
        assert_eq!(
            selector.value(Some(br#"{"V":1}"#)).unwrap_err().to_string(),
            "option=c->v cannot be applied, because column 'c' does not have that field"
        );
    }

    #[test]
    fn members_become_headers_in_document_order() {
        let json = r#"{"z":"a\"b","n":1.0,"none":null,"o":{"a": [true]},"z":""}"#;
        let expected = r#"z=a"b n=1.0 o={"a": [true]} z="#;
        assert_eq!(headers("c", json).as_deref(), Ok(expected));
        let nested = format!(r#"{{"h":{json}}}"#);
        assert_eq!(headers("c->h", &nested).as_deref(), Ok(expected));
    }

    #[test]
    fn array_of_pairs_becomes_headers() {
        let json = r#"[{"Key":"a","Value":"x"},{"value":2,"name":"b"},{"key":"c"},{"key":"a","value":[]}]"#;
        assert_eq!(headers("c", json).as_deref(), Ok("a=x b=2 a=[]"));
    }

    #[test]
    fn absent_headers_are_no_error() {
        for (text, json) in [("c", "null"), ("c", " "), ("c", "[]"), ("c->h", "{}")] {
            assert_eq!(headers(text, json).as_deref(), Ok(""), "{json}");
        }
    }

    #[test]
    fn errors_do_not_quote_the_json() {
        for (json, expected) in [
            ("secret", "is not valid JSON"),
            (r#""secret""#, "has a string where an object is required"),
            (r#"["secret"]"#, "has a string where an object is required"),
            (r#"[{"secret":1}]"#, "has an array element without a name"),
            (r#"[{"key":1,"value":"secret"}]"#, "without a name"),
        ] {
            let error = headers("c", json).unwrap_err();
            assert!(
                error.contains(expected) && !error.contains("secret"),
                "{error}"
            );
        }
    }
}
