//! Expands an OpenShift `Template`, which contains resources with `${NAME}` parameters.

use std::collections::BTreeMap;

use crate::config::environment::Environment;
use crate::config::forms::yaml::{Node, YamlScalar};

/// Returns the template's resources with parameters substituted. The template's value takes
/// precedence over the environment variable of the same name. References to a required parameter
/// that has no value in either place are left unchanged.
pub(super) fn objects(template: &Node, environment: &Environment) -> Vec<Node> {
    let items = |key: &str| template.get(key).map(Node::items).unwrap_or_default();
    let mut values = BTreeMap::new();
    for parameter in items("parameters") {
        let name = parameter.get("name").and_then(Node::text);
        let is_required = parameter.get("required").and_then(Node::text) == Some("true");
        let declared_value = parameter
            .get("value")
            .and_then(Node::scalar)
            .map(YamlScalar::text);
        let value = |name: &str| match (declared_value, environment.get(name)) {
            (Some(value), _) | (None, Some(value)) => Some(value.to_owned()),
            (None, None) => (!is_required).then(String::new),
        };
        values.extend(name.and_then(|name| Some((name, value(name)?))));
    }
    let substitute = |scalar: &YamlScalar| substitute(scalar.text(), &values);
    let objects = items("objects").iter().cloned();
    objects
        .map(|object| object.map_scalars(&substitute))
        .collect()
}

/// Substitutes parameters. `${NAME}` yields a string; a standalone `${{NAME}}` yields a plain
/// scalar.
fn substitute(text: &str, values: &BTreeMap<&str, String>) -> Option<YamlScalar> {
    let standalone = text
        .strip_prefix("${{")
        .and_then(|rest| rest.strip_suffix("}}"));
    if let Some(value) = standalone.and_then(|name| values.get(name)) {
        return Some(YamlScalar::plain(value.into()));
    }
    let mut result = text.to_owned();
    for (name, value) in values {
        result = result.replace(&format!("${{{name}}}"), value);
    }
    (result != text).then(|| YamlScalar::quoted(result.into()))
}
