//! Topic templates (`outboxd.message.topic` and `outboxd.rabbitmq.exchange`).

use std::fmt;

use super::{Expression, ExpressionError, MessageOptions};
use crate::model::{Naming, Term};

/// A topic name around the value of at most one column. A template that needs more is the value of
/// a computed column.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TopicTemplate {
    option: &'static str,
    prefix: String,
    column: Option<String>,
    suffix: String,
    /// The expression of the computed column, which has the option's name.
    computed: Option<Expression>,
}

impl TopicTemplate {
    /// Parses a template.
    ///
    /// # Errors
    /// Fails if it is malformed, or no row would give a valid topic name.
    pub(crate) fn parse(text: &str, naming: Naming) -> Result<Self, ExpressionError> {
        Self::parse_option(MessageOptions::TOPIC, text, naming)
    }

    /// Like [`Self::parse`], for the value of this option.
    pub(crate) fn parse_option(
        option: &'static str,
        text: &str,
        naming: Naming,
    ) -> Result<Self, ExpressionError> {
        let expression = Expression::parse(option, text)?;
        expression.check_topic(naming)?;
        let empty = || Self {
            option,
            ..Self::default()
        };
        let (mut template, mut is_computed) = (empty(), expression.sql().is_some());
        for term in expression.terms() {
            match (term, &template.column) {
                (Term::Literal(text), None) => template.prefix = text,
                (Term::Literal(text), Some(_)) => template.suffix = text,
                (Term::Value { column, path, case }, None) => {
                    is_computed |= case.is_some() || !path.fields().is_empty();
                    template.column = Some(column);
                }
                (Term::Value { .. }, Some(_)) => is_computed = true,
            }
        }
        Ok(match is_computed {
            false => template,
            true => Self {
                column: Some(option.to_owned()),
                computed: Some(expression),
                ..empty()
            },
        })
    }

    pub(crate) fn option(&self) -> &'static str {
        self.option
    }

    /// Returns whether NULL is the empty name, because it would be the whole name of an exchange.
    pub(super) fn accepts_null(&self) -> bool {
        self.option == MessageOptions::EXCHANGE && self.prefix.is_empty() && self.suffix.is_empty()
    }

    pub(crate) fn computed(&self) -> Option<&Expression> {
        self.computed.as_ref()
    }

    /// Returns the column, or `None` if the topic is fixed.
    pub(crate) fn column(&self) -> Option<&str> {
        self.column.as_deref()
    }

    /// Returns the unvalidated topic for a column value, without the padding of a `char(n)`.
    pub(super) fn render(&self, value: &str) -> String {
        let value = match self.column {
            Some(_) => value.trim_end_matches(' '),
            None => "",
        };
        [&self.prefix, value, &self.suffix].concat()
    }
}

impl fmt::Display for TopicTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.computed, &self.column) {
            (Some(expression), _) => expression.fmt(f),
            (None, Some(column)) => write!(f, "{}{{{column}}}{}", self.prefix, self.suffix),
            (None, None) => f.write_str(&self.prefix),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_value_replaces_the_braces() {
        for (text, column, expected) in [
            ("orders", None, "orders"),
            ("{Topic}", Some("Topic"), "a$1"),
            ("shop.{event type}.v1", Some("event type"), "shop.a$1.v1"),
            ("{a}.{b}", Some(MessageOptions::TOPIC), "a$1"),
            ("shop.{a|lower}", Some(MessageOptions::TOPIC), "a$1"),
        ] {
            let template = TopicTemplate::parse(text, Naming::Kafka).unwrap();
            assert_eq!(template.column(), column);
            assert_eq!(template.render("a$1  "), expected);
            assert_eq!(template.to_string(), text);
        }
    }

    #[test]
    fn malformed_template_is_rejected() {
        for text in ["{a", "a}", "{}", "}a{"] {
            assert_eq!(
                TopicTemplate::parse(text, Naming::Kafka),
                Err(ExpressionError::Braces)
            );
        }
        for text in ["a b", "a/{b}", "shop.${type}", "..", "{{a}}", "{a} {b}"] {
            let result = TopicTemplate::parse(text, Naming::Kafka);
            assert!(matches!(result, Err(ExpressionError::Name(_))), "{text}");
        }
    }
}
