//! Variable interpolation as implemented by Docker Compose.

use std::cell::RefCell;
use std::collections::HashMap;

use crate::config::environment::Environment;
use crate::config::environment::file::EnvLine;
use crate::config::forms::document::{Diagnostic, DocumentValue};
use crate::config::forms::expression::{self, split_braced};
use crate::config::limits::Expansions;

/// Expands `$NAME`, `${NAME}`, `${NAME:-default}` and similar expressions. Variables come from the
/// environment, falling back to the `.env` file next to the Compose file.
pub(super) struct Interpolation<'a> {
    environment: &'a Environment,
    dotenv: HashMap<&'a str, Option<&'a str>>,
    /// The names of the variables whose values have been substituted.
    references: RefCell<Vec<String>>,
    expansions: &'a Expansions,
}

/// The expanded text, and whether it includes an external value.
type InterpolatedText = (String, bool);

impl<'a> Interpolation<'a> {
    pub(super) fn new(
        environment: &'a Environment,
        dotenv: &'a [EnvLine],
        expansions: &'a Expansions,
    ) -> Self {
        let dotenv = dotenv
            .iter()
            .map(|line| (&*line.name, line.value.as_deref()));
        Self {
            environment,
            dotenv: dotenv.collect(),
            references: RefCell::default(),
            expansions,
        }
    }

    /// Counts text that the file takes from elsewhere.
    pub(super) fn count(&self, bytes: usize, line: usize) -> Result<(), Diagnostic> {
        let result = self.expansions.count(bytes);
        result.map_err(|limit| Diagnostic::limit(line, limit))
    }

    /// Returns the variables substituted since the last call, including unset ones.
    pub(super) fn take_references(&self) -> Vec<String> {
        self.references.take()
    }

    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        let dotenv = || *self.dotenv.get(name)?;
        self.environment.get(name).or_else(dotenv)
    }

    pub(super) fn value(&self, text: &str, line: usize) -> Result<DocumentValue, Diagnostic> {
        self.count(text.len(), line)?;
        let (text, is_external) = self.expand(text, line)?;
        Ok(match is_external {
            true => DocumentValue::External(text),
            false => DocumentValue::Text(text),
        })
    }

    pub(super) fn text(&self, text: &str, line: usize) -> Result<String, Diagnostic> {
        Ok(self.expand(text, line)?.0)
    }

    fn expand(&self, text: &str, line: usize) -> Result<InterpolatedText, Diagnostic> {
        let mut is_external = false;
        let exceeded = |limit| Diagnostic::limit(line, limit);
        let text = expression::expand(text, |after| {
            let (inner, after) = match after.starts_with('{') {
                true => split_braced(after)
                    .map_err(exceeded)?
                    .ok_or_else(|| invalid_expression(line))?,
                false => after.split_at(name_length(after)),
            };
            let (name, modifier) = inner.split_at(name_length(inner));
            if name.is_empty() {
                return Err(invalid_expression(line));
            }
            let (text, is_external_value) = self.evaluate(name, modifier, line)?;
            self.count(text.len(), line)?;
            is_external |= is_external_value;
            Ok(Some((text, after)))
        })?;
        Ok((text, is_external))
    }

    fn evaluate(
        &self,
        name: &str,
        modifier: &str,
        line: usize,
    ) -> Result<InterpolatedText, Diagnostic> {
        let value = self.variable(name);
        let (operator, value) = match modifier.strip_prefix(':') {
            Some(operator) => (operator, value.filter(|value| !value.is_empty())),
            None => (modifier, value),
        };
        let external = |value: &str| {
            self.references.borrow_mut().push(name.to_owned());
            Ok((value.to_owned(), true))
        };
        match (operator.split_at_checked(1), value) {
            (None, value) => external(value.unwrap_or_default()),
            (Some(("-", default)), None) => self.expand(default, line),
            (Some(("-" | "?", _)), Some(value)) => external(value),
            (Some(("?", _)), None) => {
                let message = format!("the required variable {name} is not set");
                Err(Diagnostic::new(line, message, "set the variable"))
            }
            (Some(("+", replacement)), Some(_)) => self.expand(replacement, line),
            (Some(("+", _)), None) => Ok((String::new(), false)),
            _ => Err(invalid_expression(line)),
        }
    }
}

fn invalid_expression(line: usize) -> Diagnostic {
    let message = "invalid Compose interpolation: $ is not followed by a variable name";
    Diagnostic::new(line, message, "use $$ for a literal $")
}

/// Returns the length in bytes of the variable name at the start of `text`.
fn name_length(text: &str) -> usize {
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || c == '_';
    match text.starts_with(|c: char| c.is_ascii_digit()) {
        true => 0,
        false => text.find(|c| !is_name_char(c)).unwrap_or(text.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::environment::file;

    #[test]
    fn interpolation_matches_docker_compose() {
        let environment = Environment::from([("A", "a"), ("EMPTY", ""), ("BOTH", "process")]);
        let dotenv = file::parse("BOTH=file\nB=b").unwrap();
        let expansions = Expansions::default();
        let interpolation = Interpolation::new(&environment, &dotenv, &expansions);
        for (text, expected) in [
            ("x", Some(("x", false))),
            ("$A-${B}", Some(("a-b", true))),
            ("${BOTH}", Some(("process", true))),
            ("${NO:-x}", Some(("x", false))),
            ("${NO-x}${EMPTY-y}${EMPTY:-z}", Some(("xz", true))),
            ("${NO:-${A}}", Some(("a", true))),
            ("${NO:-a:b-c}", Some(("a:b-c", false))),
            ("${A:+x}${NO:+y}", Some(("x", false))),
            ("[$NO]", Some(("[]", true))),
            (
                "a.$${routedByValue}.b",
                Some(("a.${routedByValue}.b", false)),
            ),
            ("${NO:?set it}", None),
            ("${A", None),
            ("100$", None),
        ] {
            let actual = interpolation.expand(text, 1).ok();
            let expected = expected.map(|(text, is_external)| (text.to_owned(), is_external));
            assert_eq!(actual, expected, "{text}");
        }
    }
}
