//! Splits a record into its fields, whichever converter has written it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::value::RawValue;

use super::ids::decode_id;
use crate::translate::avro::readable_text;
use crate::translate::layout::field_path;

/// The fields of a record that are not null, each with its [path](crate::translate::layout).
#[derive(Default)]
pub(super) struct RecordFields<'r>(Vec<(String, &'r [u8])>);

/// What `JsonConverter` writes with `schemas.enable`.
#[derive(Deserialize)]
struct WithSchema<'r> {
    #[serde(borrow)]
    payload: &'r RawValue,
}

impl<'r> RecordFields<'r> {
    /// Adds a key, a value or a header. Only the paths in `structs` are split further.
    pub(super) fn add_part(
        &mut self,
        path: String,
        bytes: Option<&'r [u8]>,
        structs: &BTreeSet<String>,
    ) {
        let Some(bytes) = bytes else {
            return;
        };

        let mut text = readable_text(bytes).unwrap_or(bytes);
        if text.starts_with(br#"{"schema":"#)
            && let Ok(WithSchema { payload }) = serde_json::from_slice(text)
        {
            text = payload.get().as_bytes();
        }
        if text != b"null" {
            self.add(path, text, structs);
        }
    }

    fn add(&mut self, path: String, text: &'r [u8], structs: &BTreeSet<String>) {
        let Some(members) = structs.contains(&path).then(|| split(text)).flatten() else {
            return self.0.push((path, text));
        };
        for (name, value) in members {
            self.add(field_path(&path, &name), value, structs);
        }
    }

    /// Returns a field's text without quotes, unless the field is null or ambiguous.
    pub(super) fn text(&self, path: &str) -> Option<Cow<'r, [u8]>> {
        let mut matches = self.iter().filter(|(other, _)| *other == path);
        let (_, text) = matches.next()?;
        matches.next().is_none().then(|| decode_id(text))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &'r [u8])> {
        self.0.iter().map(|(path, text)| (path.as_str(), *text))
    }
}

/// Returns the members of a struct that are not null.
fn split(text: &[u8]) -> Option<Vec<(String, &[u8])>> {
    if let Some(rest) = text.strip_prefix(b"Struct{") {
        return split_java_struct(rest.strip_suffix(b"}")?);
    }

    let mut members: BTreeMap<String, &RawValue> = serde_json::from_slice(text).ok()?;
    members.retain(|_, value| value.get() != "null");
    let members = members.into_iter();
    Some(
        members
            .map(|(name, value)| (name, value.get().as_bytes()))
            .collect(),
    )
}

/// Splits the `a=1,b=2` of `StringConverter`. It escapes nothing, so a text can look like several
/// members or swallow later ones. The caller must check the result against the row.
fn split_java_struct(mut rest: &[u8]) -> Option<Vec<(String, &[u8])>> {
    let mut members = Vec::new();
    while !rest.is_empty() {
        let (name, tail) = split_name(rest)?;

        let mut depth = 0_usize;
        let end = tail.iter().enumerate().position(|(index, byte)| {
            match byte {
                b'{' => depth += 1,
                b'}' => depth = depth.saturating_sub(1),
                _ => {}
            }
            *byte == b',' && depth == 0 && tail.get(index + 1..).and_then(split_name).is_some()
        });

        let (value, tail) = tail.split_at_checked(end.unwrap_or(tail.len()))?;
        members.push((String::from_utf8_lossy(name).into_owned(), value));
        rest = tail.get(1..).unwrap_or_default();
    }
    Some(members)
}

/// Splits `name=rest`.
fn split_name(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let is_letter =
        |byte: &u8| byte.is_ascii_alphanumeric() || b"_$-".contains(byte) || !byte.is_ascii();
    let (name, rest) = text.split_at_checked(text.iter().position(|byte| !is_letter(byte))?)?;
    Some((name, rest.strip_prefix(b"=")?))
}
