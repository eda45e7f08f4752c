//! Expansion of SmallRye Config property expressions.

use std::collections::BTreeMap;

use crate::config::environment::Environment;
use crate::config::forms::expression::split_braced;
use crate::config::limits::{Expansions, Limit};

/// The sources from which expressions are resolved.
pub(super) struct Lookup<'a> {
    /// The file's values by key.
    pub(super) properties: &'a BTreeMap<String, String>,
    pub(super) environment: &'a Environment,
    pub(super) expansions: Expansions,
}

/// The reason an expression cannot be resolved.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum PropertyExpressionError {
    #[error("${{{0}}} is not defined as an environment variable or a configuration key")]
    Missing(String),
    #[error("${{{0}}} is a circular reference")]
    Circular(String),
    #[error(transparent)]
    Limit(#[from] Limit),
}

impl Lookup<'_> {
    /// The maximum depth of nested references (`ExpressionConfigSourceInterceptor`).
    const MAX_DEPTH: usize = 32;

    /// Returns the expanded text, and whether it includes an external value.
    pub(super) fn expand(
        &self,
        text: &str,
        depth: usize,
    ) -> Result<(String, bool), PropertyExpressionError> {
        let mut result = String::new();
        let mut is_external = false;
        let mut rest = text;
        while let Some(at) = rest.find('$') {
            let (before, after) = rest.split_at(at);
            let tail = after.get(1..).unwrap_or_default();
            if let Some(prefix) = before.strip_suffix('\\') {
                result.push_str(prefix);
                result.push('$');
                rest = tail;
                continue;
            }
            result.push_str(before);
            if let Some(tail) = tail.strip_prefix('$') {
                result.push('$');
                rest = tail;
                continue;
            }
            let Some((expression, tail)) = split_braced(tail)? else {
                result.push('$');
                rest = tail;
                continue;
            };
            let (name, default) = match expression.split_once(':') {
                Some((name, default)) => (name, Some(default)),
                None => (expression, None),
            };
            let value = self.value(name);
            self.expansions
                .count(value.or(default).map_or(0, str::len))?;
            match (value, default) {
                (Some(_), _) if depth == Self::MAX_DEPTH => {
                    return Err(PropertyExpressionError::Circular(name.to_owned()));
                }
                (Some(value), _) => {
                    result.push_str(&self.expand(value, depth + 1)?.0);
                    is_external = true;
                }
                // Keep config provider placeholders and the router's capture group. Debezium Server
                // itself fails to start unless the latter is escaped.
                _ if name == "routedByValue" || ["file", "dir", "env"].contains(&name) => {
                    result.push_str(&format!("${{{expression}}}"));
                }
                (None, Some(default)) => {
                    let (default, is_default_external) = self.expand(default, depth)?;
                    result.push_str(&default);
                    is_external |= is_default_external;
                }
                (None, None) => return Err(PropertyExpressionError::Missing(name.to_owned())),
            }
            rest = tail;
        }
        result.push_str(rest);
        Ok((result, is_external))
    }

    fn value(&self, name: &str) -> Option<&str> {
        let variable = self.environment.get(name);
        variable
            .or_else(|| self.environment.get(&to_variable_name(name)))
            .or_else(|| self.properties.get(name).map(String::as_str))
    }
}

/// Converts a key to uppercase, replacing non-alphanumeric characters with `_`.
pub(super) fn to_variable_name(key: &str) -> String {
    let replaced = key.chars().map(|c| match c.is_ascii_alphanumeric() {
        true => c.to_ascii_uppercase(),
        false => '_',
    });
    replaced.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_are_replaced_and_escaped_ones_kept() {
        let properties = [
            ("other.key", "v"),
            ("chained", "${other.key}-${DB}"),
            ("itself", "a${itself}"),
        ];
        let properties = properties.map(|(key, text)| (key.to_owned(), text.to_owned()));
        let properties = BTreeMap::from(properties);
        let environment = Environment::from([("DB", "claims"), ("DB_PASSWORD", "s")]);
        let lookup = Lookup {
            properties: &properties,
            environment: &environment,
            expansions: Expansions::default(),
        };
        for (text, expected) in [
            ("${DB}", Ok(("claims", true))),
            ("a-${DB:x}-${NO:y}", Ok(("a-claims-y", true))),
            ("${other.key}", Ok(("v", true))),
            ("${chained}", Ok(("v-claims", true))),
            ("${db.password}", Ok(("s", true))),
            ("${DB:${other.key}}.", Ok(("claims.", true))),
            ("${NO:${other.key}}.", Ok(("v.", true))),
            ("${NO:${NO:y}}.", Ok(("y.", false))),
            (
                "${itself}",
                Err(PropertyExpressionError::Circular("itself".to_owned())),
            ),
            (
                "claims.$${routedByValue}.events",
                Ok(("claims.${routedByValue}.events", false)),
            ),
            (
                r"claims.\${routedByValue}.events",
                Ok(("claims.${routedByValue}.events", false)),
            ),
            (
                "claims.${routedByValue}.events",
                Ok(("claims.${routedByValue}.events", false)),
            ),
            ("${file:/a:b}", Ok(("${file:/a:b}", false))),
            ("p$1 $", Ok(("p$1 $", false))),
            (
                "${NO}",
                Err(PropertyExpressionError::Missing("NO".to_owned())),
            ),
        ] {
            let actual = lookup.expand(text, 0);
            let expected = expected.map(|(text, is_external)| (text.to_owned(), is_external));
            assert_eq!(actual, expected, "{text}");
        }
    }
}
