//! Adds the computed columns of the message options to a row.

use std::borrow::Cow;
use std::ops::Range;

use smallvec::SmallVec;

use crate::model::{Column, MessageProperty, Relation, Row, TableFacts, Value};
use crate::router::{Expression, MessageOptions, Plan, SelectorError};

/// The computed columns of one table.
pub(super) struct ComputedColumns {
    /// The values that the source supplies: the table's columns, then those that it computes.
    inputs: Vec<Column>,
    /// The number of the table's columns.
    width: usize,
    expressions: Vec<Expression>,
    /// Whether each expression is NULL, because the rows predate one of its columns.
    is_absent: Vec<bool>,
    /// The name and the column index of each header that has its own option.
    pub(super) headers: Vec<(String, usize)>,
    /// The column index of each property that is computed.
    pub(super) properties: Vec<(MessageProperty, usize)>,
}

impl ComputedColumns {
    /// Returns `None` if the options need no computed column.
    pub(super) fn new(
        message: &MessageOptions,
        plan: &Plan,
        (relation, facts): (&Relation, &TableFacts),
    ) -> Option<Self> {
        let mut inputs = relation.columns.clone();
        for column in &mut inputs {
            column.type_oid = facts.base_type(column.type_oid);
        }
        inputs.extend(facts.computed.iter().map(|it| it.column.clone()));
        let width = relation.columns.len();
        let used = relation.columns.iter().enumerate();
        let used = used.filter(|(index, _)| plan.uses_column(*index));
        let used = used.map(|(_, column)| column.name.as_str());
        let computed = message.computed.iter();
        let headers = message.named_headers.iter().filter_map(|(name, column)| {
            let index = computed
                .clone()
                .position(|it| Some(&it.name) == column.as_ref())?;
            Some((name.clone(), width + index))
        });
        let properties = computed
            .clone()
            .zip(width..)
            .filter_map(|(column, index)| Some((MessageOptions::property(&column.name)?, index)));
        (!message.computed.is_empty()).then(|| Self {
            inputs,
            width,
            is_absent: (width..width + message.computed.len())
                .map(|index| plan.is_absent(index))
                .collect(),
            headers: headers.collect(),
            properties: properties.collect(),
            expressions: (message.computed.iter())
                .map(|it| it.expression.bind(used.clone(), &it.name))
                .map(|expression| expression.with_zones(&facts.zones))
                .collect(),
        })
    }

    /// Returns the table's columns followed by the computed ones, whose text is in `buffer`.
    ///
    /// # Errors
    /// Fails if a value does not suit an expression.
    pub(super) fn extend<'a, 'r: 'a>(
        &self,
        row: &Row<'r>,
        buffer: &'a mut Vec<u8>,
    ) -> Result<Row<'a>, SelectorError> {
        let mut ranges = SmallVec::<[Option<Range<usize>>; 16]>::new();
        for (expression, is_absent) in self.expressions.iter().zip(&self.is_absent) {
            let start = buffer.len();
            let is_present = !is_absent && expression.write(&self.inputs, row, buffer)?;
            ranges.push(is_present.then_some(start..buffer.len()));
        }
        let buffer: &'a [u8] = buffer;
        let computed = ranges
            .into_iter()
            .map(|range| range.and_then(|it| buffer.get(it)));
        let own = (0..self.width).filter_map(|index| -> Option<Value<'a>> { row.get(index) });
        let values = own.chain(computed.map(|it| it.map_or(Value::Null, Value::Text)));
        Ok(Row::new(values).with_defects(row.defects()))
    }

    /// Returns the expression of the column at `index`, if that is computed.
    pub(super) fn expression(&self, index: usize) -> Option<&Expression> {
        self.expressions.get(index.checked_sub(self.width)?)
    }

    /// Returns the routing key, if that is computed and its values suit it.
    pub(super) fn raw_routing_key(&self, row: &Row<'_>) -> Option<Vec<u8>> {
        let mut properties = self.properties.iter();
        let (_, index) =
            properties.find(|(property, _)| *property == MessageProperty::RoutingKey)?;
        let expression = self.expression(*index)?;

        let mut key = Vec::new();
        let is_present = expression.write(&self.inputs, row, &mut key).ok()?;
        is_present.then_some(key)
    }

    /// Returns an expression's result. If there is none, returns its longest input, so that a dead
    /// letter keeps the payload.
    pub(super) fn raw_value<'r>(
        &self,
        expression: &Expression,
        row: &Row<'r>,
    ) -> Option<Cow<'r, [u8]>> {
        let mut result = Vec::new();
        if let Ok(is_present) = expression.write(&self.inputs, row, &mut result) {
            return is_present.then(|| result.into());
        }
        let inputs = expression.selectors().filter_map(|selector| {
            match row.get(
                self.inputs
                    .iter()
                    .position(|it| it.name == selector.column)?,
            )? {
                Value::Text(text) => Some(text),
                _ => None,
            }
        });
        inputs.max_by_key(|text| text.len()).map(Cow::from)
    }
}
