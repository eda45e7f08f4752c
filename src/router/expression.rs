//! Expressions, which state a part of a message (`outboxd.message.*`).
//!
//! | Form | Example |
//! |---|---|
//! | A reference | `payload->order->id`, `id\|lower`, `now()\|millis` |
//! | A constant or a text template | `'orders'`, `'{type}-{id}'` |
//! | A JSON template | `{"id":{id},"data":{payload}}` |
//! | The row as JSON | `*` |
//! | SQL, which the source evaluates | `CASE …`, `lo_get(payload)`, `(…)` |

mod reference;
mod syntax;
#[cfg(test)]
mod tests;
mod time_format;

use std::fmt;

use super::selector::{SelectorSyntaxError, ValueProblem};
use super::{MessageOptions, Selector, SelectorError};
use crate::model::{Column, ColumnZones, InvalidName, Naming, Relation, Row, Term};
pub(crate) use reference::{NOW, RANDOM_ID};
use reference::{Reference, push_json_string};
pub(crate) use time_format::{TIME_FORMATS, format_time};

/// The options whose result is a name that can be empty.
const ADDRESS_OPTIONS: [&str; 2] = [MessageOptions::EXCHANGE, MessageOptions::ROUTING_KEY];

/// The value of a message option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Expression {
    /// The option's name, for messages.
    pub(crate) option: &'static str,
    text: String,
    form: Form,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Form {
    /// A column or a field without filters, which the converters receive with its own type.
    Selected(Reference),
    Parts(Vec<Part>),
    Row,
    Sql,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Literal(String),
    Text(Reference),
    JsonValue(Reference),
    /// A reference within a JSON string.
    JsonContent(Reference),
}

/// An error parsing an expression.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ExpressionError {
    #[error(transparent)]
    Selector(#[from] SelectorSyntaxError),
    #[error(
        "each pair of braces must enclose one column; write {{{{ and }}}} for the braces themselves"
    )]
    Braces,
    #[error("the closing quote is missing")]
    Quote,
    #[error("the template does not form valid JSON")]
    Json,
    #[error(
        "there is no filter {0:?}; the filters are lower, upper, base64, json, compact, string, iso, iso0, iso3, \
         iso6, iso7, iso-java, iso-python, offset, local, millis, seconds, jackson, jackson-array, uuid, \
         uuid-swapped and uuid-dotnet"
    )]
    UnknownFilter(String),
    #[error("a topic or routing key can use only the filters lower and upper")]
    TopicFilter,
    #[error("a key or topic must be the same each time that a row is sent")]
    Fresh,
    #[error(transparent)]
    Name(#[from] InvalidName),
}

impl Expression {
    /// Parses the value of `option`.
    ///
    /// # Errors
    /// Fails if the text is malformed. Only the database can validate SQL.
    pub(crate) fn parse(option: &'static str, text: &str) -> Result<Self, ExpressionError> {
        let is_name = [MessageOptions::TOPIC, MessageOptions::EXCHANGE].contains(&option)
            || MessageOptions::property(option).is_some();
        let form = match option {
            _ if syntax::is_sql(text) => Form::Sql,
            _ if is_name => Form::Parts(syntax::topic(option, text)?),
            _ if text == "*" => Form::Row,
            _ if syntax::is_json(text) => Form::Parts(syntax::json_template(option, text)?),
            _ if text.starts_with('\'') || text.contains(['{', '}']) => {
                Form::Parts(syntax::text_template(option, text)?)
            }
            _ => match Reference::parse(option, text)? {
                reference if reference.is_plain() => Form::Selected(reference),
                reference => Form::Parts(vec![Part::Text(reference)]),
            },
        };
        let text = text.to_owned();
        let expression = Self { option, text, form };
        let selects_partition = is_name || option == MessageOptions::KEY;
        match selects_partition && expression.references().any(Reference::is_fresh) {
            true => Err(ExpressionError::Fresh),
            false => Ok(expression),
        }
    }

    /// Returns the number of times and random ids that are made with each message.
    pub(crate) fn fresh_values(&self) -> usize {
        const CALLS: &str = "now( clock_timestamp() current_timestamp utc_timestamp uuid() newid() \
            sysutcdatetime() sysdatetimeoffset() getutcdate()";
        let sql = self.sql().unwrap_or_default().to_lowercase();
        let calls = CALLS.split(' ').map(|call| sql.matches(call).count());
        calls.sum::<usize>() + self.references().filter(|it| it.is_fresh()).count()
    }

    fn references(&self) -> impl Iterator<Item = &Reference> {
        self.parts().iter().filter_map(Part::reference)
    }

    /// Returns the selector if the expression is nothing more.
    pub(crate) fn as_selector(&self) -> Option<&Selector> {
        match &self.form {
            Form::Selected(reference) => Some(&reference.selector),
            _ => None,
        }
    }

    /// Returns the column if the expression gives its text, in any case, or its bytes as a UUID.
    pub(crate) fn as_column(&self) -> Option<&str> {
        let reference = match &self.form {
            Form::Selected(reference) => reference,
            Form::Parts(parts) => match parts.as_slice() {
                [Part::Text(reference)]
                    if reference.changes_only_spelling() && !reference.is_fresh() =>
                {
                    reference
                }
                _ => return None,
            },
            Form::Row | Form::Sql => return None,
        };
        let selector = &reference.selector;
        (!selector.is_field()).then_some(&selector.column)
    }

    /// Returns the column if the expression is one reference, with any filters.
    pub(crate) fn sole_input(&self) -> Option<&str> {
        match self.parts() {
            [Part::Text(reference)] if !reference.is_fresh() => Some(&reference.selector.column),
            _ => None,
        }
    }

    /// Returns the result if it is the same text for every row.
    pub(crate) fn as_constant(&self) -> Option<&str> {
        match (&self.form, self.parts()) {
            (Form::Parts(_), []) => Some(""),
            (_, [Part::Literal(text)]) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn sql(&self) -> Option<&str> {
        (self.form == Form::Sql).then_some(&self.text)
    }

    pub(crate) fn is_whole_row(&self) -> bool {
        self.form == Form::Row
    }

    /// Returns the columns and fields that the expression names.
    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        let references = self.references().filter(|it| !it.is_fresh());
        self.as_selector()
            .into_iter()
            .chain(references.map(|it| &it.selector))
    }

    /// Returns the terms whose concatenation is equal for rows with equal results.
    pub(crate) fn terms(&self) -> Vec<Term> {
        let term = |part: &Part| match part {
            Part::Literal(text) => Term::Literal(text.clone()),
            Part::Text(it) | Part::JsonValue(it) | Part::JsonContent(it) => it.term(),
        };
        match &self.form {
            Form::Selected(reference) => vec![reference.term()],
            _ => self.parts().iter().map(term).collect(),
        }
    }

    /// Fails if no row could give a valid topic name.
    pub(super) fn check_topic(&self, naming: Naming) -> Result<(), InvalidName> {
        let example = self.parts().iter().map(|part| match part {
            Part::Literal(text) => text.as_str(),
            _ => "x",
        });
        match self.form {
            Form::Sql => Ok(()),
            _ => naming.topic(example.collect::<String>()).map(drop),
        }
    }

    fn parts(&self) -> &[Part] {
        match &self.form {
            Form::Parts(parts) => parts,
            _ => &[],
        }
    }

    /// Returns an expression that names its columns: for `*` these, and for SQL the one in which the
    /// source supplies the result.
    pub(crate) fn bind<'c>(&self, columns: impl Iterator<Item = &'c str>, result: &str) -> Self {
        let parts = match &self.form {
            Form::Row => syntax::json_object(self.option, columns),
            Form::Sql => vec![Part::Text(Reference::column(self.option, result))],
            Form::Selected(_) | Form::Parts(_) => return self.clone(),
        };
        Self {
            form: Form::Parts(parts),
            ..self.clone()
        }
    }

    /// Makes a [bound](Self::bind) expression convert the local times of these columns to UTC.
    pub(crate) fn with_zones(mut self, zones: &ColumnZones) -> Self {
        match &mut self.form {
            Form::Selected(reference) => reference.set_zone(zones),
            Form::Parts(parts) => {
                for part in parts {
                    match part {
                        Part::Literal(_) => {}
                        Part::Text(reference)
                        | Part::JsonValue(reference)
                        | Part::JsonContent(reference) => reference.set_zone(zones),
                    }
                }
            }
            Form::Row | Form::Sql => {}
        }
        self
    }

    /// Returns the result for a row, or `None` for NULL.
    ///
    /// # Errors
    /// Fails if a value does not suit its reference, or the expression is SQL.
    pub(crate) fn evaluate(
        &self,
        relation: &Relation,
        row: &Row<'_>,
    ) -> Result<Option<Vec<u8>>, SelectorError> {
        let (columns, mut result) = (&relation.columns, Vec::new());
        let bound = self.bind(columns.iter().map(|it| it.name.as_str()), self.option);
        Ok(bound.write(columns, row, &mut result)?.then_some(result))
    }

    /// Appends the result of a [bound](Self::bind) expression. Returns `false` for NULL.
    ///
    /// # Errors
    /// Fails if a value does not suit its reference.
    pub(crate) fn write(
        &self,
        columns: &[Column],
        row: &Row<'_>,
        out: &mut Vec<u8>,
    ) -> Result<bool, SelectorError> {
        let is_value = self.option == MessageOptions::VALUE;
        if let Form::Selected(reference) = &self.form {
            let as_written = is_value && reference.selector.is_field();
            let result = reference
                .read(columns, row, is_value)
                .and_then(|datum| match datum {
                    Some(datum) if as_written => datum.write_json(out).map(|()| true),
                    Some(datum) => datum.write_text(out).map(|()| true),
                    None => Ok(false),
                });
            return result.map_err(|cause| reference.selector.error(cause));
        }
        // NULL is the empty name, which a name with other parts cannot be meant to become.
        let is_compound_name = ADDRESS_OPTIONS.contains(&self.option) && self.parts().len() > 1;
        for part in self.parts() {
            let reference = match part {
                Part::Literal(text) => {
                    out.extend_from_slice(text.as_bytes());
                    continue;
                }
                Part::Text(it) | Part::JsonValue(it) | Part::JsonContent(it) => it,
            };
            // A null value would lose the payload, and delete the key from a compacted topic.
            let is_required = is_value && matches!(part, Part::Text(_));
            let datum = reference.read(columns, row, is_required);
            let written = datum.and_then(|datum| match (part, datum) {
                (Part::Text(_), None) if is_compound_name => Err(ValueProblem::Null),
                (Part::Text(_), None) => Ok(false),
                (Part::JsonValue(_), None) => {
                    out.extend_from_slice(b"null");
                    Ok(true)
                }
                (_, None) => Ok(true),
                (Part::JsonValue(_), Some(datum)) => datum.write_json(out).map(|()| true),
                (Part::JsonContent(_), Some(datum)) => {
                    let start = out.len();
                    push_json_string(out, &datum.into_text()?)?;
                    out.pop();
                    out.remove(start);
                    Ok(true)
                }
                (_, Some(datum)) => datum.write_text(out).map(|()| true),
            });
            if !written.map_err(|cause| reference.selector.error(cause))? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Part {
    fn reference(&self) -> Option<&Reference> {
        match self {
            Self::Literal(_) => None,
            Self::Text(it) | Self::JsonValue(it) | Self::JsonContent(it) => Some(it),
        }
    }
}

impl fmt::Display for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
