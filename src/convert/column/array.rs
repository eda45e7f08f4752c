//! Parsing of PostgreSQL array values.

use super::Column;
use crate::convert::{ConvertError, Data};

/// Parses a one-dimensional array such as `{a,"b c",NULL}`. See "Array Input and Output Syntax" in
/// the PostgreSQL documentation.
pub(super) fn parse(text: &str, element: &Column) -> Result<Data, ConvertError> {
    // If the lower bound is not 1, the bounds precede the elements: `[0:1]={a,b}`.
    let text = match text.starts_with('[') {
        true => text.split_once('=').map_or(text, |(_, items)| items),
        false => text,
    };
    let invalid_format = || ConvertError::invalid_format("array");
    let inner = text
        .strip_prefix('{')
        .and_then(|rest| rest.strip_suffix('}'));
    let mut rest = inner.ok_or_else(invalid_format)?;
    let mut items = Vec::new();
    while !rest.is_empty() {
        let (item, remainder) = item(rest).ok_or_else(invalid_format)?;
        items.push(match item {
            None => Data::Null,
            Some(text) => element.read(text.as_bytes())?,
        });
        rest = match remainder.strip_prefix(',') {
            Some("") => return Err(invalid_format()),
            Some(remainder) => remainder,
            None if remainder.is_empty() => "",
            None => return Err(invalid_format()),
        };
    }
    Ok(Data::Array(items))
}

/// Parses the first element and returns it (`None` for NULL) with the remaining input.
fn item(text: &str) -> Option<(Option<String>, &str)> {
    if let Some(quoted) = text.strip_prefix('"') {
        let mut item = String::new();
        let mut chars = quoted.char_indices();
        while let Some((index, c)) = chars.next() {
            match c {
                '"' => return Some((Some(item), quoted.get(index + 1..)?)),
                '\\' => item.push(chars.next()?.1),
                c => item.push(c),
            }
        }
        return None;
    }
    let end = text.find(',').unwrap_or(text.len());
    let (item, remainder) = text.split_at(end);
    match item {
        "NULL" => Some((None, remainder)),
        // Debezium does not support nested arrays.
        "" => None,
        item if item.contains(['{', '}', '"', '\\']) => None,
        item => Some((Some(item.to_owned()), remainder)),
    }
}
