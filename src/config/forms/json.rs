//! Reads connector JSON as Kafka Connect accepts and returns it.
//!
//! The supported shapes are the bare configuration object, the `{"name": …, "config": {…}}`
//! envelope, and the response to `GET /connectors?expand=info`.

use std::fmt;
use std::ops::Range;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::document::{CandidateFile, Diagnostic, Document, DocumentValue, RawProperty};
use super::excerpt::Excerpt;
use crate::config::dialect::Notation;
use crate::config::limits::{Limit, MAX_PARTS};
use crate::config::text::describe_invisible;
use crate::spelling::Syntax;

const FORM_FLAT: &str = "connector JSON";
const FORM_ENVELOPE: &str = "connector JSON, as posted to Kafka Connect";
const FORM_LIST: &str = "a list of connectors, as returned by Kafka Connect";

const NOT_AN_OBJECT: &str = "connector JSON must be a single object of keys and values";
const SYNTAX_FIX: &str =
    "correct the syntax there; JSON allows no comments, and only straight double quotes";

/// Reads the input if it has a `.json` extension or starts like JSON after any leading comments.
pub(super) fn read(input: &CandidateFile<'_>) -> Option<Result<Document, Diagnostic>> {
    let extension = input.path.extension();
    let is_json = extension.is_some_and(|extension| extension == "json")
        || input.skip_leading_comments().starts_with(['{', '[']);
    is_json.then(|| parse(&Excerpt::new(input.text, 1)))
}

/// Parses the connectors in a JSON text.
///
/// # Errors
/// Fails with the location and cause if the JSON is invalid or does not describe a connector.
pub(super) fn parse(text: &Excerpt) -> Result<Document, Diagnostic> {
    if text.text().trim().is_empty() {
        let fix = "add the connector configuration";
        return Err(Diagnostic::new(0, "the file is empty", fix));
    }
    if let Some(offset) = separators(text.text()).nth(MAX_PARTS) {
        return Err(Diagnostic::limit(text.line_at(offset), Limit::Values));
    }
    let json = Json(text);
    let root = json.deserialize_slice(text.text())?;
    let mut document = Document::default();
    json.collect(root, None, 0, &mut document)?;
    document.notation = Notation::Keys(Syntax::Json);
    if document.connectors.is_empty() {
        return Err(Diagnostic::new(
            json.line(root),
            "the list contains no connectors",
            "provide connector JSON, as returned by GET /connectors/NAME",
        ));
    }
    Ok(document)
}

/// Returns the offsets of the commas outside strings.
fn separators(text: &str) -> impl Iterator<Item = usize> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    text.bytes().enumerate().filter_map(move |(offset, byte)| {
        is_quoted ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        (byte == b',' && !is_quoted).then_some(offset)
    })
}

fn is_suspended(state: &str) -> bool {
    (["paused", "stopped"].iter()).any(|it| it.eq_ignore_ascii_case(state.trim()))
}

/// The envelope fields, other than `name` and `config`, in Connect's requests and responses.
const CONNECT_ENVELOPE: [&str; 3] = ["initial_state", "tasks", "type"];

/// The nesting limit. The deepest valid position is the `info` field of a named entry in a list.
const MAX_DEPTH: usize = 5;

/// The members of an object in source order, with unparsed values.
type Object<'a> = Vec<(String, &'a RawValue)>;

/// A JSON text that can map its slices back to source lines.
struct Json<'a>(&'a Excerpt);

impl<'a> Json<'a> {
    /// Collects the connectors in `value`. `name` is its key in a map of connectors by name.
    fn collect(
        &self,
        value: &'a RawValue,
        name: Option<RawProperty>,
        depth: usize,
        document: &mut Document,
    ) -> Result<(), Diagnostic> {
        let fail = |message, fix| Err(Diagnostic::new(self.line(value), message, fix));
        let depth = depth + 1;
        if value.get().starts_with('[') && depth < MAX_DEPTH {
            document.form = FORM_LIST;
            for element in self.deserialize_raw::<Vec<&RawValue>>(value)? {
                self.collect(element, None, depth, document)?;
            }
            return Ok(());
        }
        if !value.get().starts_with('{') || depth >= MAX_DEPTH {
            return match document.form {
                FORM_LIST => fail(
                    "the list contains only connector names",
                    "use the output of Kafka Connect's GET /connectors?expand=info",
                ),
                _ => fail(NOT_AN_OBJECT, "provide the connector JSON"),
            };
        }
        let outer = self.object(value)?;
        let has_key = |key: &str| outer.iter().any(|(member_key, _)| member_key == key);
        let child_object = |key: &str| {
            let mut entry = outer.iter().rev();
            let entry = entry.find(|(member_key, _)| member_key == key);
            entry.filter(|(_, value)| value.get().starts_with('{'))
        };
        if !has_key("connector.class") {
            if let Some((_, config)) = child_object("config") {
                return self.collect_envelope(&outer, config, document);
            }
            if let Some((_, info)) = child_object("info") {
                return self.collect(info, name, depth, document);
            }
            if has_key("error_code") && has_key("message") {
                return fail(
                    "this is an error response from Kafka Connect",
                    "retry GET /connectors/NAME",
                );
            }
            if has_key("status") && child_object("status").is_some()
                || child_object("connector").is_some()
            {
                return fail(
                    "this is a connector's status, not its configuration",
                    "request GET /connectors/NAME or GET /connectors?expand=info from Kafka Connect",
                );
            }
            if !outer.is_empty() && self.is_connector_map(&outer)? {
                document.form = FORM_LIST;
                for (key, value) in outer {
                    let name = RawProperty::text("name", key, self.line(value));
                    self.collect(value, Some(name), depth, document)?;
                }
                return Ok(());
            }
        }
        let mut members = self.members(outer)?;
        if let Some(name) = name.filter(|_| members.iter().all(|member| member.key != "name")) {
            members.insert(0, name);
        }
        if document.form.is_empty() {
            document.form = FORM_FLAT;
        }
        document.connectors.push(members);
        Ok(())
    }

    /// Collects a configuration that is wrapped in Connect's envelope.
    fn collect_envelope(
        &self,
        outer: &Object<'a>,
        config: &'a RawValue,
        document: &mut Document,
    ) -> Result<(), Diagnostic> {
        let mut inner = self.members(self.object(config)?)?;
        let mut members = Vec::new();
        for member in self.members(outer.clone())? {
            match member.key.as_str() {
                "name" => {
                    // Connect's responses include the name in both places.
                    inner.retain(|other| other.key != "name" || other.value != member.value);
                    members.push(member);
                }
                "config" => {}
                "initial_state" if member.value.text().is_some_and(is_suspended) => {
                    document.warnings.push(Diagnostic::suspension(member.line));
                }
                key if CONNECT_ENVELOPE.contains(&key) => {}
                _ => document.warnings.push(Diagnostic {
                    line: member.line,
                    key: member.key,
                    message: "this key has no effect outside the config object".to_owned(),
                    fix: "move it into the config object, or remove it".to_owned(),
                }),
            }
        }
        members.append(&mut inner);
        if document.form.is_empty() {
            document.form = FORM_ENVELOPE;
        }
        document.connectors.push(members);
        Ok(())
    }

    /// Returns whether the object maps connector names to connectors.
    fn is_connector_map(&self, object: &Object<'a>) -> Result<bool, Diagnostic> {
        for (_, value) in object {
            let is_connector = value.get().starts_with('{')
                && self.object(value)?.iter().any(|(key, _)| {
                    ["info", "status", "config", "connector.class"].contains(&key.as_str())
                });
            if !is_connector {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn members(&self, object: Object<'a>) -> Result<Vec<RawProperty>, Diagnostic> {
        let member = |(key, raw): (String, &'a RawValue)| {
            let span = self.span(raw.get());
            let text = |text| self.0.value(&span, text);
            let value = match raw.get().bytes().next() {
                Some(b'"') => text(self.deserialize_raw(raw)?),
                Some(b'{' | b'[') => DocumentValue::Nested,
                Some(b'n') => DocumentValue::Null,
                _ => text(raw.get().to_owned()),
            };
            let line = self.line(raw);
            Ok(RawProperty {
                key,
                value,
                line,
                file: None,
            })
        };
        object.into_iter().map(member).collect()
    }

    fn object(&self, value: &'a RawValue) -> Result<Object<'a>, Diagnostic> {
        self.deserialize_raw::<Members<'a>>(value)
            .map(|members| members.0)
    }

    fn deserialize_raw<T: Deserialize<'a>>(&self, value: &'a RawValue) -> Result<T, Diagnostic> {
        self.deserialize_slice(value.get())
    }

    fn deserialize_slice<T: Deserialize<'a>>(&self, part: &'a str) -> Result<T, Diagnostic> {
        serde_json::from_str(part).map_err(|error| {
            // serde_json is more precise about a value that it builds than about one that it skips.
            let precise = serde_json::from_str::<serde_json::Value>(part).err();
            let precise = precise.filter(|precise| !precise.is_data());
            self.describe_error(part, &precise.unwrap_or(error))
        })
    }

    /// Returns serde_json's error for a slice of the text, with its position in the whole text.
    fn describe_error(&self, part: &str, error: &serde_json::Error) -> Diagnostic {
        let earlier_lines = part
            .split_inclusive('\n')
            .take(error.line().saturating_sub(1));
        let end = earlier_lines.map(str::len).sum::<usize>() + error.column();
        let text = self.0.text();
        let offset = text.floor_char_boundary(self.span(part).start + end.saturating_sub(1));
        let (before, after) = text.split_at(offset);
        let line = self.0.line_at(offset);

        // Only this kind of error quotes the input, which may be a secret.
        if error.is_data() {
            return Diagnostic::new(line, NOT_AN_OBJECT, "provide the connector JSON");
        }
        let character = String::from_iter(after.chars().next());
        if let Some((message, fix)) = describe_invisible(&character) {
            return Diagnostic::new(line, message, fix);
        }

        let error = error.to_string();
        let cause = error.split(" at line ").next().unwrap_or_default();
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        let message = format!("the text is not valid JSON ({cause} at column {column})");
        Diagnostic::new(line, message, SYNTAX_FIX)
    }

    fn line(&self, value: &RawValue) -> usize {
        self.0.line_at(self.span(value.get()).start)
    }

    /// Returns the byte range of a slice within the text.
    fn span(&self, part: &str) -> Range<usize> {
        let start = part.as_ptr().addr();
        let start = start.saturating_sub(self.0.text().as_ptr().addr());
        start..start + part.len()
    }
}

/// An object's members in source order, including the duplicates that a map would drop.
struct Members<'a>(Object<'a>);

impl<'de: 'a, 'a> Deserialize<'de> for Members<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(MembersVisitor).map(Members)
    }
}

struct MembersVisitor;

impl<'de> Visitor<'de> for MembersVisitor {
    type Value = Object<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }
        Ok(members)
    }
}

#[cfg(test)]
mod tests;
