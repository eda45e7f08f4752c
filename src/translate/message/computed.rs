//! Adds the computed columns of the message options to a logical decoding message's fields.

use std::borrow::Cow;

use super::{DecodedEvent, EventMessage};
use crate::convert::{self, ConvertError, Data, Field};
use crate::model::{Column, JsonPath, Row, TypeOid, Value};
use crate::router::{ComputedColumn, Selector};
use crate::translate::problem::TranslationFailure;

impl DecodedEvent {
    /// Returns the result of a property's option, unless it is NULL.
    pub(super) fn property(&self, option: &str) -> Option<&[u8]> {
        match self.get(option)? {
            (_, Data::Text(text)) => Some(text.as_bytes()),
            _ => None,
        }
    }

    /// Evaluates the expressions with the message's top-level members as columns.
    pub(super) fn add_computed(
        &mut self,
        computed: &[ComputedColumn],
        message: &EventMessage<'_>,
    ) -> Result<(), TranslationFailure> {
        if computed.is_empty() {
            return Ok(());
        }
        let mut members = members(message.content);
        let present = members.len();
        for Selector { column, .. } in computed.iter().flat_map(|it| it.expression.selectors()) {
            members.push((text_column(column), None));
        }
        let (columns, values): (Vec<_>, Vec<_>) = members.into_iter().unzip();
        let values = values.iter().map(|it| it.as_deref().map(str::as_bytes));
        let row = Row::new(values.map(|it| it.map_or(Value::Null, Value::Text)));
        let mut fields = self.fields.to_vec();
        for ComputedColumn { name, expression } in computed {
            let names = columns.iter().take(present).map(|it| it.name.as_str());
            let mut text = Vec::new();
            let is_present = expression
                .bind(names, name)
                .write(&columns, &row, &mut text)?;
            let text = String::from_utf8(text).map_err(|_| ConvertError::NotUtf8)?;
            self.values.push(if is_present {
                Data::Text(text)
            } else {
                Data::Null
            });
            fields.push(Field {
                name: name.as_str().into(),
                schema: convert::Column::text().schema().clone(),
            });
        }
        self.fields = fields.into();
        Ok(())
    }
}

/// Returns the members of content that is known to be an object.
fn members(content: &[u8]) -> Vec<(Column, Option<Cow<'_, str>>)> {
    let mut members = Vec::new();
    if let Ok(Some(object)) = JsonPath::default().find(content) {
        let _ = object.for_each_member(|name, value| {
            let mut column = text_column(&name);
            if !value.is_string() {
                column.type_oid = TypeOid::JSON;
            }
            members.push((column, value.to_text().ok().flatten()));
        });
    }
    members
}

fn text_column(name: &str) -> Column {
    Column {
        name: name.to_owned(),
        type_oid: TypeOid::TEXT,
        type_modifier: -1,
        is_key: false,
    }
}
