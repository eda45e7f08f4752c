//! Extracts connector JSON that is embedded in other text.
//!
//! The JSON may be in a script's `curl` command, a Markdown guide, an `.http` request file, or the
//! body of an HTTP response.

mod loaded;

use std::collections::HashMap;

use super::container::ContainerVariable;
use super::document::{CandidateFile, Diagnostic, Document, RawProperty};
use super::excerpt::Excerpt;
use super::variables;
use super::{json, shell};
use crate::config::dialect::Notation;
use crate::config::environment::Environment;
use crate::config::limits::{Limit, MAX_VALUE_BYTES};
use crate::spelling::Syntax;
use loaded::LoadedVariables;

/// Reads text that contains connector JSON but does not start with JSON.
pub(super) fn read(input: &CandidateFile<'_>) -> Option<Result<Document, Diagnostic>> {
    let text = input.text.trim_start();
    if starts_with_json(text) || !input.text.contains("connector.class") {
        return None;
    }
    let blocks = fenced_blocks(input.text);
    let parts = match blocks.is_empty() {
        true => vec![Excerpt::new(input.text, 1)],
        false => blocks,
    };
    if parts.iter().map(|part| part.text().len()).sum::<usize>() > MAX_VALUE_BYTES {
        let has_json = ["connector.class\"", "connector.class\\\""]
            .iter()
            .any(|key| text.contains(key));
        return has_json.then(|| Err(Diagnostic::limit(0, Limit::ScriptSize)));
    }
    let mut bodies: Vec<RequestBody> = Vec::new();
    let mut indexes = HashMap::new();
    for part in &parts {
        for body in
            bodies_in_script(part, input.environment).unwrap_or_else(|| bodies_in_requests(part))
        {
            // A body that is first assigned to a variable appears twice.
            let index = indexes.entry(body.json.text().to_owned());
            let index = *index.or_insert(bodies.len());
            match bodies.get_mut(index) {
                Some(earlier) => earlier.add_use(body),
                None => bodies.push(body),
            }
        }
    }
    if bodies.iter().any(|body| !body.json.is_complete()) {
        let loaded = LoadedVariables::read(input);
        for body in &mut bodies {
            body.json.withdraw_assumptions(|it| loaded.contradicts(it));
        }
    }
    (!bodies.is_empty()).then(|| parse_bodies(&bodies))
}

/// Returns whether the text starts with a JSON object or array, even an invalid one, and not with a
/// shell's `[ … ]` test or `{ … }` group.
fn starts_with_json(text: &str) -> bool {
    let Some(rest) = text.strip_prefix(['{', '[']).map(str::trim_start) else {
        return false;
    };
    let is_test = text.starts_with("[[ ") || text.starts_with("[ ") && !rest.starts_with('{');
    let word = rest.split_whitespace().next().unwrap_or_default();
    let is_command = word.chars().all(|c| c.is_ascii_lowercase()) && !word.is_empty();
    !is_test && !is_command
}

/// Reads Markdown that has connector JSON in a code block.
pub(super) fn read_markdown(input: &CandidateFile<'_>) -> Option<Result<Document, Diagnostic>> {
    match fenced_blocks(input.text).is_empty() {
        true => None,
        false => read(input),
    }
}

/// Reads a script that sets Debezium Server or Connect worker variables.
pub(super) fn read_variables(input: &CandidateFile<'_>) -> Option<Result<Document, Diagnostic>> {
    let names = ["DEBEZIUM_SINK_TYPE=", "CONNECT_BOOTSTRAP_SERVERS="];
    if !names.iter().any(|name| input.text.contains(name)) {
        return None;
    }
    if input.text.len() > MAX_VALUE_BYTES {
        return Some(Err(Diagnostic::limit(0, Limit::ScriptSize)));
    }
    let mut assignments = shell::variables(&Excerpt::new(input.text, 1), input.environment);
    if assignments.values().any(|value| !value.is_complete()) {
        let loaded = LoadedVariables::read(input);
        for value in assignments.values_mut() {
            value.withdraw_assumptions(|it| loaded.contradicts(it));
        }
    }
    let variables = assignments
        .into_iter()
        .map(|(name, text)| ContainerVariable {
            name,
            value: text.value(&(0..usize::MAX), text.text().to_owned()),
            line: text.line_at(0),
            file: None,
        });
    let document = variables::document(variables.collect());
    let form = "variables set by a script";
    document
        .has_config()
        .then_some(Ok(Document { form, ..document }))
}

/// Connector JSON, with the connector name from the request URL.
struct RequestBody {
    json: Excerpt,
    name: Option<RawProperty>,
    /// The reason that the request does not contain this JSON as it is.
    error: Option<Diagnostic>,
}

impl RequestBody {
    /// Adds another use of the same text. A doubt about either use applies to both.
    fn add_use(&mut self, other: Self) {
        if self.json.is_complete() && !other.json.is_complete() {
            self.json = other.json;
        }
        self.error = self.error.take().or(other.error);
    }
}

fn parse_bodies(bodies: &[RequestBody]) -> Result<Document, Diagnostic> {
    let mut merged = Document {
        form: "connector JSON embedded in text",
        notation: Notation::Keys(Syntax::Json),
        ..Document::default()
    };
    for RequestBody { json, name, error } in bodies {
        if let Some(error) = error.clone().or_else(|| find_missing_structure(json)) {
            return Err(error);
        }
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

/// Returns the first missing text that is not part of a value, and so could add or rename keys.
fn find_missing_structure(json: &Excerpt) -> Option<Diagnostic> {
    let mut missing = json.missing().peekable();
    let (mut is_in_value, mut is_in_string, mut is_escaped) = (false, false, false);
    for (offset, c) in json.text().char_indices() {
        while let Some((_, diagnostic)) = missing.next_if(|(at, _)| *at <= offset) {
            let is_after_value = !is_in_string && !is_value_start(json.text(), offset);
            if !is_in_value || is_after_value {
                let fix = "replace the expression with the text that it produces";
                return Some(Diagnostic::new(diagnostic.line, &diagnostic.message, fix));
            }
        }
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = is_in_string,
            '"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            ':' => is_in_value = true,
            ',' | '{' | '}' | '[' | ']' => is_in_value = false,
            _ => {}
        }
    }
    None
}

/// Returns whether `offset` directly follows a colon, ignoring spaces.
fn is_value_start(json: &str, offset: usize) -> bool {
    let before = json.get(..offset).unwrap_or_default();
    before.trim_end().ends_with(':')
}

/// Returns an error if the pipeline edits the body before sending it.
fn find_editor(pipeline: &[shell::Word]) -> Option<Diagnostic> {
    let is_any = |word: &shell::Word, names: &[&str]| names.contains(&word.text.text());
    let client = pipeline
        .iter()
        .position(|word| is_any(word, &["curl", "http", "wget"]));
    let mut before_client = pipeline.iter().take(client.unwrap_or(usize::MAX));
    let editor = before_client.find(|word| is_any(word, &["awk", "perl", "sed"]))?;
    let message = format!(
        "the script edits the connector JSON with {}, which outboxd does not execute",
        editor.text.text()
    );
    let fix = "save the edited JSON to a file, and specify that file";
    Some(Diagnostic::new(editor.text.line_at(0), message, fix))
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
    let mut bodies = Vec::new();
    for pipeline in words.chunk_by(|a, b| a.command == b.command) {
        let name = pipeline.iter().find_map(|word| name_from_word(&word.text));
        let error = find_editor(pipeline);
        let texts = pipeline.iter().map(|word| &word.text);
        let texts = texts.filter(|text| is_connector(text.text()));
        bodies.extend(texts.map(|json| RequestBody {
            json: json.clone(),
            name: name.clone(),
            error: error.clone(),
        }));
    }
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
                    error: None,
                });
            }
        } else {
            name = name_from_url(line, text.line_at(offset)).or(name);
        }
        rest = rest.get(length.max(1)..).unwrap_or_default();
    }
    bodies
}

/// Extracts the connector name from a word, unless that part of the word is unknown.
fn name_from_word(word: &Excerpt) -> Option<RawProperty> {
    let path = word.text().find("/connectors/")? + 1..word.text().len();
    let name = name_from_url(word.text(), word.line_at(0));
    name.filter(|_| word.missing_in(&path).is_none())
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
