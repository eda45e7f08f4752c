//! Resolves the names in a statement, so that errors do not depend on the table's rows.

use super::ast::{Expr, Select, Source};
use super::convert::convert;
use super::execute::Batch;
use super::{Result, fail, functions};

/// The alias and column names of each enclosing query, innermost last.
pub type Scopes = Vec<(String, Vec<String>)>;

impl Batch<'_> {
    /// Replaces column names with positions, and variables with their current values.
    pub fn bind(&self, expr: &mut Expr, scopes: &mut Scopes) -> Result<()> {
        match expr {
            Expr::Literal(_) | Expr::Slot(..) => {}
            Expr::Column(table, name) => {
                let mut scopes = scopes.iter().rev().enumerate();
                let slot = scopes.find_map(|(depth, (alias, columns))| {
                    let index = columns
                        .iter()
                        .position(|it| it.eq_ignore_ascii_case(name))?;
                    let is_in_scope = table
                        .as_ref()
                        .is_none_or(|it| it.eq_ignore_ascii_case(alias));
                    is_in_scope.then_some(Expr::Slot(depth, index))
                });
                match slot {
                    Some(slot) => *expr = slot,
                    None => return fail(207, format!("Invalid column name '{name}'.")),
                }
            }
            Expr::Variable(name) => match self.variables.get(name) {
                Some(value) => *expr = Expr::Literal(value.clone()),
                None => return fail(137, format!("Must declare the scalar variable \"{name}\".")),
            },
            Expr::Call(name, _) if !functions::exists(name) => {
                return fail(
                    195,
                    format!("'{name}' is not a recognized built-in function name."),
                );
            }
            Expr::Predicate(_, operands) | Expr::Call(_, operands) | Expr::Case(operands) => {
                for operand in operands {
                    self.bind(operand, scopes)?;
                }
            }
            Expr::Aggregate(_, operand) => self.bind(operand, scopes)?,
            Expr::Convert(target, operand, style) => {
                self.bind(operand, scopes)?;
                if let Expr::Literal(value) = &**operand
                    && let Ok(value) = convert(value, *target, *style)
                {
                    *expr = Expr::Literal(value);
                }
            }
            Expr::Query(select) => self.bind_select(select, scopes)?,
        }
        Ok(())
    }

    pub fn bind_select(&self, select: &mut Select, scopes: &mut Scopes) -> Result<()> {
        self.add_row_filter(select)?;
        let columns: Vec<String> = match &mut select.source {
            Source::None => Vec::new(),
            Source::Table(name) => {
                let columns = self.table(name)?.columns.iter();
                columns.map(|column| column.name.clone()).collect()
            }
            Source::Values(rows, names) => {
                for value in rows.iter_mut().flatten() {
                    self.bind(value, scopes)?;
                }
                names.clone()
            }
            Source::Query(query) => {
                if query.top.is_none() && !query.order_by.is_empty() {
                    return fail(1033, "The ORDER BY clause is invalid in derived tables, unless TOP is also specified.".into());
                }
                self.bind_select(query, scopes)?;
                let names: Vec<String> = query.items.iter().map(|(_, name)| name.clone()).collect();
                if names.iter().any(String::is_empty) {
                    return fail(8155, "No column name was specified for a column.".into());
                }
                if (1..names.len()).any(|index| names[..index].contains(&names[index])) {
                    return fail(8156, "A column was specified multiple times.".into());
                }
                names
            }
        };
        if select.items.is_empty() {
            let all = columns.iter().enumerate();
            select.items = all
                .map(|(index, name)| (Expr::Slot(0, index), name.clone()))
                .collect();
        }
        scopes.push((select.alias.clone(), columns));
        let clauses = (select.items.iter_mut().map(|(item, _)| item))
            .chain(&mut select.top)
            .chain(&mut select.filter)
            .chain(&mut select.group_by)
            .chain(&mut select.having)
            .chain(select.order_by.iter_mut().map(|(key, _)| key));
        for expr in clauses {
            self.bind(expr, scopes)?;
        }
        scopes.pop();
        let mut sorted = Vec::new();
        for (key, _) in &select.order_by {
            if let Expr::Slot(0, index) = key {
                if sorted.contains(index) {
                    return fail(
                        169,
                        "A column has been specified more than once in the order by list.".into(),
                    );
                }
                sorted.push(*index);
            }
        }
        Ok(())
    }
}
