//! Runs queries, with the locking behaviour of their table hints.

use std::cmp::Ordering;

use super::super::LOCK_TIMEOUT;
use super::super::value::Value;
use super::Result;
use super::ast::{Expr, Select, Source};
use super::convert::{sort_order, sort_order_of_rows};
use super::evaluate::Scope;
use super::execute::Batch;

/// A row's number in its table, if any, and its values.
pub type NumberedRow<V> = (i64, V);

impl Batch<'_> {
    pub fn query(&self, select: &Select, outer: &Scope<'_>) -> Result<Vec<Vec<Value>>> {
        let rows = self.query_numbered(select, outer)?;
        Ok(rows.into_iter().map(|(_, values)| values).collect())
    }

    pub fn query_numbered(
        &self,
        select: &Select,
        outer: &Scope<'_>,
    ) -> Result<Vec<NumberedRow<Vec<Value>>>> {
        let derived = match &select.source {
            Source::None => vec![Vec::new()],
            Source::Table(_) => Vec::new(),
            Source::Values(rows, _) => {
                let rows = rows.iter().map(|row| self.evaluate_all(row.iter(), outer));
                rows.collect::<Result<_>>()?
            }
            Source::Query(query) => self.query(query, outer)?,
        };
        let rows = self.scan(select, &derived, outer)?;
        let groups = self.group(select, &rows, outer)?;
        let scopes = groups.iter().map(|(number, group)| {
            let row = group.first().copied().unwrap_or_default();
            let scope = Scope {
                row,
                group,
                outer: Some(outer),
            };
            let keys = self.evaluate_all(select.order_by.iter().map(|(key, _)| key), &scope)?;
            Ok((keys, *number, scope))
        });
        let mut scopes = scopes.collect::<Result<Vec<_>>>()?;
        scopes.sort_by(|(left, ..), (right, ..)| {
            let keys = left.iter().zip(right).zip(&select.order_by);
            let mut orders = keys.map(|((a, b), (_, is_descending))| match is_descending {
                true => sort_order(b, a),
                false => sort_order(a, b),
            });
            orders
                .find(|order| order.is_ne())
                .unwrap_or(Ordering::Equal)
        });
        let top = select
            .top
            .as_ref()
            .map(|top| self.evaluate(top, outer))
            .transpose()?;
        let top = top.map_or(usize::MAX, |top| usize::try_from(top.as_number()).unwrap());
        let mut result: Vec<NumberedRow<Vec<Value>>> = Vec::new();
        for (_, number, scope) in scopes {
            if result.len() == top {
                break;
            }
            if let Some(having) = &select.having
                && self.test(having, &scope)? != Some(true)
            {
                continue;
            }
            let values = self.evaluate_all(select.items.iter().map(|(item, _)| item), &scope)?;
            if !select.is_distinct
                || result
                    .iter()
                    .all(|(_, row)| sort_order_of_rows(row, &values).is_ne())
            {
                result.push((number, values));
            }
        }
        if let Source::Table(name) = &select.source
            && select.has_hint("UPDLOCK")
        {
            let numbers: Vec<i64> = match select.top {
                Some(_) => result.iter().map(|row| row.0).collect(),
                None => rows.iter().map(|row| row.0).collect(),
            };
            self.locks.borrow_mut().push((name.clone(), numbers));
        }
        Ok(result)
    }

    fn evaluate_all<'e>(
        &self,
        exprs: impl Iterator<Item = &'e Expr>,
        scope: &Scope<'_>,
    ) -> Result<Vec<Value>> {
        exprs.map(|expr| self.evaluate(expr, scope)).collect()
    }

    /// Returns the rows that satisfy the filter. Waiting for a locked row always times out.
    fn scan<'r>(
        &'r self,
        select: &Select,
        derived: &'r [Vec<Value>],
        outer: &Scope<'_>,
    ) -> Result<Vec<NumberedRow<&'r [Value]>>> {
        let is_match = |row: &[Value]| match &select.filter {
            None => Ok(true),
            Some(filter) => {
                let scope = Scope {
                    row,
                    group: &[],
                    outer: Some(outer),
                };
                self.test(filter, &scope).map(|result| result == Some(true))
            }
        };
        let mut rows = Vec::new();
        for row in derived {
            if is_match(row)? {
                rows.push((0, &row[..]));
            }
        }
        let Source::Table(name) = &select.source else {
            return Ok(rows);
        };
        self.require_privilege(name, "SELECT", None)?;
        for (number, row) in &self.table(name)?.rows {
            if self.missed_row == Some(*number) || !is_match(&row.values)? {
                continue;
            }
            if row.locked_by.is_none_or(|owner| owner == self.session) || select.has_hint("NOLOCK")
            {
                rows.push((*number, &row.values[..]));
            } else if !select.has_hint("READPAST") {
                return Err(LOCK_TIMEOUT);
            }
        }
        Ok(rows)
    }

    /// Groups the rows. In a query without aggregates, each row is a group.
    fn group<'r>(
        &self,
        select: &Select,
        rows: &[NumberedRow<&'r [Value]>],
        outer: &Scope<'_>,
    ) -> Result<Vec<NumberedRow<Vec<&'r [Value]>>>> {
        if select.group_by.is_empty() {
            return Ok(
                match select.items.iter().any(|(item, _)| item.is_aggregate()) {
                    true => vec![(0, rows.iter().map(|row| row.1).collect())],
                    false => rows
                        .iter()
                        .map(|(number, row)| (*number, vec![*row]))
                        .collect(),
                },
            );
        }
        let keyed = rows.iter().map(|(_, row)| {
            let scope = Scope {
                row,
                group: &[],
                outer: Some(outer),
            };
            Ok((self.evaluate_all(select.group_by.iter(), &scope)?, *row))
        });
        let mut keyed = keyed.collect::<Result<Vec<_>>>()?;
        keyed.sort_by(|a, b| sort_order_of_rows(&a.0, &b.0));
        let groups = keyed.chunk_by(|a, b| sort_order_of_rows(&a.0, &b.0).is_eq());
        Ok(groups
            .map(|group| (0, group.iter().map(|row| row.1).collect()))
            .collect())
    }
}
