//! Expands an OpenShift `Template`, which contains resources with `${NAME}` parameters.

use std::collections::BTreeMap;

use crate::config::environment::Environment;
use crate::config::forms::document::Diagnostic;
use crate::config::forms::yaml::{YamlNode, YamlScalar};
use crate::config::limits::Expansions;

/// Returns the template's resources with parameters substituted. The template's value takes
/// precedence over the environment variable of the same name. References to a required parameter
/// that has no value in either place are left unchanged.
pub(super) fn objects(
    template: &YamlNode,
    environment: &Environment,
    expansions: &Expansions,
) -> Result<Vec<YamlNode>, Diagnostic> {
    let items = |key: &str| template.get(key).map(YamlNode::items).unwrap_or_default();
    let mut values = BTreeMap::new();
    for parameter in items("parameters") {
        let name = parameter.get("name").and_then(YamlNode::text);
        let is_required = parameter.get("required").and_then(YamlNode::text) == Some("true");
        let declared_value = parameter
            .get("value")
            .and_then(YamlNode::scalar)
            .map(YamlScalar::text);
        let value = |name: &str| match (declared_value, environment.get(name)) {
            (Some(value), _) | (None, Some(value)) => Some(value.to_owned()),
            (None, None) => (!is_required).then(String::new),
        };
        values.extend(name.and_then(|name| Some((name, value(name)?))));
    }
    let value = |name: &str| {
        let value = values.get(name)?;
        expansions.count(value.len()).ok().map(|()| value.as_str())
    };
    let substitute = |scalar: &YamlScalar| substitute(scalar.text(), value);
    let objects = items("objects").iter().cloned();
    let objects = objects.map(|it| it.map_scalars(&substitute)).collect();
    let result = expansions.check().map(|()| objects);
    result.map_err(|limit| Diagnostic::limit(template.line, limit))
}

/// Substitutes parameters. `${NAME}` yields a string; a standalone `${{NAME}}` yields a plain
/// scalar.
fn substitute<'v>(text: &str, value: impl Fn(&str) -> Option<&'v str>) -> Option<YamlScalar> {
    let standalone = text
        .strip_prefix("${{")
        .and_then(|rest| rest.strip_suffix("}}"));
    if let Some(value) = standalone.and_then(&value) {
        return Some(YamlScalar::plain(value.into()));
    }
    let mut parts = text.split("${");
    let mut result = parts.next()?.to_owned();
    for part in parts {
        let reference = part.split_once('}');
        let known = reference.and_then(|(name, rest)| Some([value(name)?, rest]));
        result.extend(known.unwrap_or(["${", part]));
    }
    (result != text).then(|| YamlScalar::quoted(result.into()))
}
