//! Reads container environment variables from a Deployment or other Kubernetes workload.

use std::collections::HashMap;

use crate::config::forms::container::{ContainerDefinition, ContainerVariable};
use crate::config::forms::document::{CandidateFile, Diagnostic, Document, DocumentValue};
use crate::config::forms::expression;
use crate::config::forms::variables;
use crate::config::forms::yaml::{YamlNode, YamlSchema};
use crate::config::limits::{Expansions, Limit};

/// The paths at which a resource can list its containers.
const CONTAINER_PATHS: [&[&str]; 3] = [
    &["spec", "template", "spec", "containers"],
    &[
        "spec",
        "jobTemplate",
        "spec",
        "template",
        "spec",
        "containers",
    ],
    &["spec", "containers"],
];

/// Reads the containers that run a Debezium Server or a Connect worker.
pub(super) fn read(
    resource: &YamlNode,
    input: &CandidateFile<'_>,
    expansions: &Expansions,
) -> Result<Document, Diagnostic> {
    let containers = CONTAINER_PATHS.iter().find_map(|path| resource.at(path));
    let mut document = Document {
        form: "a Kubernetes container environment",
        ..Document::default()
    };
    for container in containers.map(YamlNode::items).unwrap_or_default() {
        let mut warnings = Vec::new();
        let mut variables: HashMap<&str, ContainerVariable> = HashMap::new();
        for item in container
            .get("env")
            .map(YamlNode::items)
            .unwrap_or_default()
        {
            let Some(name) = item.get("name").and_then(YamlNode::text) else {
                continue;
            };
            let value = item.get("value");
            let value = match (value, item.get("valueFrom"), input.environment.get(name)) {
                (Some(value), None, _) => {
                    let text = value
                        .scalar()
                        .and_then(|text| text.read(YamlSchema::Kubernetes));
                    let text = expand_references(&text.unwrap_or_default(), &variables, expansions);
                    DocumentValue::Text(text.map_err(|limit| Diagnostic::limit(value.line, limit))?)
                }
                (_, Some(_), Some(text)) => DocumentValue::External(text.to_owned()),
                (_, Some(from), None) => {
                    let warning = unreadable_value_warning(name, from);
                    if !variables::shapes_records(name) {
                        warnings.extend(variables::is_config_variable(name).then_some(warning));
                        continue;
                    }
                    DocumentValue::unknown(warning.message, warning.fix)
                }
                (None, None, _) => DocumentValue::Text(String::new()),
            };
            variables.insert(
                name,
                ContainerVariable {
                    name: name.to_owned(),
                    value,
                    line: value_line(item),
                    file: None,
                },
            );
        }
        let mut variables = Vec::from_iter(variables.into_values());
        variables.sort_by(|a, b| (a.line, &a.name).cmp(&(b.line, &b.name)));
        let text = |key| {
            container
                .get(key)
                .and_then(YamlNode::text)
                .map(str::to_owned)
        };
        let container = ContainerDefinition {
            kind: "container",
            name: text("name").unwrap_or_default(),
            line: container.line,
            image: text("image"),
            unread: find_config_map(container),
            warnings,
            ..ContainerDefinition::from_variables(variables)
        };
        document.add(container.into_document());
    }
    Ok(document)
}

fn value_line(item: &YamlNode) -> usize {
    item.get("value").map_or(item.line, |value| value.line)
}

/// Returns the reason that variables are missing if `envFrom` refers to a `ConfigMap`.
fn find_config_map(container: &YamlNode) -> Option<Diagnostic> {
    let mut sources = container.get("envFrom")?.items().iter();
    let name = sources.find_map(|source| source.at(&["configMapRef", "name"]))?;
    let message = format!(
        "variables are stored in the ConfigMap {}, which outboxd does not read",
        name.text()?
    );
    let fix = "list them under env instead of envFrom";
    Some(Diagnostic::new(name.line, message, fix))
}

/// Returns the warning for a variable whose value is stored in a Secret or a ConfigMap.
fn unreadable_value_warning(name: &str, from: &YamlNode) -> Diagnostic {
    let kinds = [("secretKeyRef", "Secret"), ("configMapKeyRef", "ConfigMap")];
    let source = kinds.iter().find_map(|(key, kind)| {
        let reference = from.get(key)?.get("name")?.text()?;
        Some(format!("the {kind} {reference}"))
    });
    let location = source.unwrap_or_else(|| "the cluster".to_owned());
    let message = format!("the value of {name} is stored in {location}, which outboxd cannot read");
    let fix = format!("set {name} in outboxd's environment as well");
    Diagnostic::new(from.line, message, fix)
}

/// Replaces `$(NAME)` with the previously defined variable of that name. `$$(` escapes it.
fn expand_references(
    text: &str,
    variables: &HashMap<&str, ContainerVariable>,
    expansions: &Expansions,
) -> Result<String, Limit> {
    expression::expand(text, |after| {
        let reference = after.strip_prefix('(').and_then(|rest| {
            let (name, after) = rest.split_at(rest.find([')', '$'])?);
            Some((variables.get(name)?.value.text()?, after.strip_prefix(')')?))
        });
        let Some((value, after)) = reference else {
            return Ok(None);
        };
        expansions.count(value.len())?;
        Ok(Some((value.to_owned(), after)))
    })
}
