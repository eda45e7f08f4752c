//! Extracts connector JSON that is embedded in other text.
//!
//! The JSON may be in a script's `curl` command, a Markdown guide, an `.http` request file, or the
//! body of an HTTP response.

use super::document::{Diagnostic, Document, Input, RawProperty};
use super::excerpt::Excerpt;
use super::variables::{self, ContainerVariable};
use super::{json, shell};
use crate::config::environment::Environment;

/// Reads text that contains connector JSON but does not start with JSON.
pub(super) fn read(input: &Input<'_>) -> Option<Result<Document, Diagnostic>> {
    let text = input.text.trim_start();
    if text.starts_with(['{', '[']) || !input.text.contains("connector.class") {
        return None;
    }
    let full_text = Excerpt::new(input.text, 1);
    let blocks = fenced_blocks(input.text);
    let parts = match blocks.is_empty() {
        true => vec![full_text],
        false => blocks,
    };
    let mut bodies: Vec<RequestBody> = Vec::new();
    for part in &parts {
        for body in
            bodies_in_script(part, input.environment).unwrap_or_else(|| bodies_in_requests(part))
        {
            // A body that is first assigned to a variable appears twice.
            if bodies
                .iter()
                .all(|existing| existing.json.text() != body.json.text())
            {
                bodies.push(body);
            }
        }
    }
    (!bodies.is_empty()).then(|| parse_bodies(&bodies))
}

/// Reads Markdown that has connector JSON in a code block.
pub(super) fn read_markdown(input: &Input<'_>) -> Option<Result<Document, Diagnostic>> {
    match fenced_blocks(input.text).is_empty() {
        true => None,
        false => read(input),
    }
}

/// Reads a script that sets Debezium Server or Connect worker variables.
pub(super) fn read_variables(input: &Input<'_>) -> Option<Result<Document, Diagnostic>> {
    let names = ["DEBEZIUM_SINK_TYPE=", "CONNECT_BOOTSTRAP_SERVERS="];
    if !names.iter().any(|name| input.text.contains(name)) {
        return None;
    }
    let assignments = shell::variables(&Excerpt::new(input.text, 1), input.environment);
    let variables = assignments
        .into_iter()
        .map(|(name, text)| ContainerVariable {
            name,
            value: text.value(&(0..usize::MAX), text.text().to_owned()),
            line: text.line_at(0),
            file: None,
        });
    let document = variables::document(variables.collect(), None);
    let form = "variables set by a script";
    document
        .has_config()
        .then_some(Ok(Document { form, ..document }))
}

/// Connector JSON, with the connector name from the request URL.
struct RequestBody {
    json: Excerpt,
    name: Option<RawProperty>,
}

fn parse_bodies(bodies: &[RequestBody]) -> Result<Document, Diagnostic> {
    let mut merged = Document {
        form: "connector JSON embedded in text",
        ..Document::default()
    };
    for RequestBody { json, name } in bodies {
        merged.warnings.extend_from_slice(json.warnings());
        let document = json::parse(json).map_err(|error| {
            let missing = json.missing_in(&(0..json.text().len()));
            missing.cloned().unwrap_or(error)
        })?;
        merged.warnings.extend(document.warnings);
        for mut properties in document.connectors {
            if properties.iter().all(|property| property.key != "name") {
                properties.extend(name.clone());
            }
            merged.connectors.push(properties);
        }
    }
    Ok(merged)
}

fn is_connector(json: &str) -> bool {
    json.trim_start().starts_with(['{', '[']) && json.contains("\"connector.class\"")
}

/// Returns the fenced code blocks of a Markdown text.
fn fenced_blocks(text: &str) -> Vec<Excerpt> {
    let mut blocks = Vec::new();
    let mut current_block: Option<(usize, String)> = None;
    for (line, number) in text.split_inclusive('\n').zip(1..) {
        let is_fence = line.trim_start().starts_with("```");
        match current_block.take() {
            None if is_fence => current_block = Some((number + 1, String::new())),
            Some((first_line, block)) if is_fence => blocks.push(Excerpt::new(&block, first_line)),
            Some((first_line, block)) => current_block = Some((first_line, block + line)),
            None => {}
        }
    }
    blocks
}

/// Returns the connector JSON that a script passes to its commands, or `None` if there is none.
fn bodies_in_script(text: &Excerpt, environment: &Environment) -> Option<Vec<RequestBody>> {
    let words = shell::words(text, environment);
    let name = |command: usize| {
        let mut words = words.iter().filter(|word| word.command == command);
        words.find_map(|word| name_from_url(word.text.text(), word.text.line_at(0)))
    };
    let bodies = words.iter().filter(|word| is_connector(word.text.text()));
    let bodies = bodies.map(|word| RequestBody {
        json: word.text.clone(),
        name: name(word.command),
    });
    let bodies: Vec<RequestBody> = bodies.collect();
    (!bodies.is_empty()).then_some(bodies)
}

/// Returns the connector JSON bodies that start on a new line. An invalid body extends to the next
/// request separator.
fn bodies_in_requests(text: &Excerpt) -> Vec<RequestBody> {
    let mut bodies = Vec::new();
    let mut name = None;
    let mut rest = text.text();
    while !rest.is_empty() {
        let offset = text.text().len() - rest.len();
        let line = rest.split_inclusive('\n').next().unwrap_or_default();
        let mut length = line.len();
        if line.trim_start().starts_with(['{', '[']) {
            let json = serde_json::Deserializer::from_str(rest);
            let mut json = json.into_iter::<serde::de::IgnoredAny>();
            length = match json.next() {
                Some(Ok(_)) => json.byte_offset(),
                _ => rest.find("\n###").unwrap_or(rest.len()),
            };
            let (body, _) = rest.split_at_checked(length).unwrap_or((rest, ""));
            if is_connector(body) {
                bodies.push(RequestBody {
                    json: Excerpt::new(body, text.line_at(offset)),
                    name: name.take(),
                });
            }
        } else {
            name = name_from_url(line, text.line_at(offset)).or(name);
        }
        rest = rest.get(length.max(1)..).unwrap_or_default();
    }
    bodies
}

/// Extracts the connector name from a URL such as `/connectors/NAME/config`.
fn name_from_url(text: &str, line: usize) -> Option<RawProperty> {
    let (_, after) = text.split_once("/connectors/")?;
    let (name, _) = after.split_once("/config")?;
    let is_name = !name.is_empty() && !name.contains(['/', ' ', '$', '{']);
    is_name.then(|| RawProperty::text("name", name, line))
}

#[cfg(test)]
mod tests;
