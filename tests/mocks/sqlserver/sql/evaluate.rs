//! Evaluates expressions and predicates.

use super::super::value::Value;
use super::ast::{Expr, Test};
use super::convert::{compare, convert, read_day_first, sort_order};
use super::execute::Batch;
use super::{Result, fail};

/// The current row of a query and of the queries that enclose it.
#[derive(Clone, Copy, Default)]
pub struct Scope<'s> {
    pub row: &'s [Value],
    /// The rows over which aggregates are computed.
    pub group: &'s [&'s [Value]],
    pub outer: Option<&'s Scope<'s>>,
}

fn is_like(text: &[char], pattern: &[char]) -> bool {
    match (pattern, text) {
        ([], _) => text.is_empty(),
        (['%', rest @ ..], _) => (0..=text.len()).any(|skip| is_like(&text[skip..], rest)),
        (['[', expected, ']', rest @ ..], [first, text @ ..]) => {
            expected == first && is_like(text, rest)
        }
        ([expected, rest @ ..], [first, text @ ..]) => {
            (*expected == '_' || expected == first) && is_like(text, rest)
        }
        _ => false,
    }
}

/// Combines results with OR if `decisive` is true, and otherwise with AND.
fn combine(
    results: impl Iterator<Item = Result<Option<bool>>>,
    decisive: bool,
) -> Result<Option<bool>> {
    let mut combined = Some(!decisive);
    for result in results {
        match result? {
            Some(result) if result == decisive => return Ok(Some(decisive)),
            Some(_) => {}
            None => combined = None,
        }
    }
    Ok(combined)
}

impl Batch<'_> {
    pub fn evaluate(&self, expr: &Expr, scope: &Scope<'_>) -> Result<Value> {
        Ok(match expr {
            Expr::Literal(value) => value.clone(),
            Expr::Slot(depth, index) => {
                let scope = (0..*depth).fold(scope, |scope, _| scope.outer.unwrap());
                scope.row[*index].clone()
            }
            Expr::Call(name, operands) => {
                let values = operands.iter().map(|operand| self.evaluate(operand, scope));
                self.call(name, &values.collect::<Result<Vec<_>>>()?)?
            }
            Expr::Aggregate(name, operand) => {
                let rows = scope.group.iter();
                let values = rows.map(|row| self.evaluate(operand, &Scope { row, ..*scope }));
                let values = values.collect::<Result<Vec<_>>>()?.into_iter();
                let values = values.filter(|value| !value.is_null());
                match name.as_str() {
                    "COUNT" => Value::count(values.count()),
                    "MIN" => values.min_by(sort_order).unwrap_or(Value::Null),
                    _ => values.max_by(sort_order).unwrap_or(Value::Null),
                }
            }
            Expr::Case(operands) => {
                for [condition, result] in operands.as_chunks().0 {
                    if self.test(condition, scope)? == Some(true) {
                        return self.evaluate(result, scope);
                    }
                }
                self.evaluate(operands.last().unwrap(), scope)?
            }
            Expr::Convert(target, operand, style) => {
                convert(&self.evaluate(operand, scope)?, *target, *style)?
            }
            Expr::Query(select) => match &self.query(select, scope)?[..] {
                [] => Value::Null,
                rows if select.is_for_json => Value::Text(format!("{rows:?}")),
                [row] => row[0].clone(),
                _ => return fail(512, "Subquery returned more than 1 value.".into()),
            },
            Expr::Column(..) | Expr::Variable(_) | Expr::Predicate(..) => {
                unreachable!("names are bound, and a predicate is not a value")
            }
        })
    }

    /// Evaluates a predicate. `None` means unknown.
    pub fn test(&self, predicate: &Expr, scope: &Scope<'_>) -> Result<Option<bool>> {
        let Expr::Predicate(test, operands) = predicate else {
            unreachable!("the parser accepts only predicates as conditions");
        };
        let value = |index: usize| self.evaluate(&operands[index], scope);
        let results = operands.iter().map(|operand| self.test(operand, scope));
        Ok(match (test, &operands[..]) {
            (Test::And, _) => combine(results, false)?,
            (Test::Or, _) => combine(results, true)?,
            (Test::Not, _) => self.test(&operands[0], scope)?.map(|result| !result),
            (Test::Compare(is_match), _) => {
                let (left, mut right) = (value(0)?, value(1)?);
                if self.database.is_day_first {
                    right = read_day_first(right, &left);
                }
                compare(&left, &right)?.map(is_match)
            }
            (Test::IsNull, _) => Some(value(0)?.is_null()),
            (Test::Like, _) => {
                let letters = |value: Value| {
                    let text = (!value.is_null()).then(|| value.to_string().to_lowercase());
                    text.map(|text| text.chars().collect::<Vec<_>>())
                };
                let operands = letters(value(0)?).zip(letters(value(1)?));
                operands.map(|(text, pattern)| is_like(&text, &pattern))
            }
            (Test::In, [_, list @ ..]) => {
                let left = value(0)?;
                let equals = |item: &Value| Ok(compare(&left, item)?.map(|order| order.is_eq()));
                match list {
                    [Expr::Query(select)] => combine(
                        self.query(select, scope)?.iter().map(|row| equals(&row[0])),
                        true,
                    )?,
                    _ => combine(
                        list.iter().map(|item| equals(&self.evaluate(item, scope)?)),
                        true,
                    )?,
                }
            }
            (Test::Exists, [Expr::Query(select)]) => Some(!self.query(select, scope)?.is_empty()),
            _ => {
                return fail(
                    super::SYNTAX_ERROR,
                    "Incorrect syntax near 'EXISTS'.".into(),
                );
            }
        })
    }
}
