//! Applies row-level security, masks and encryption to queries.

use super::super::protection::{encrypt, mask};
use super::super::value::DataType;
use super::super::wire::ResultSet;
use super::Result;
use super::ast::{Expr, Select, Source, Test};
use super::execute::Batch;
use super::lexer::Parser;

/// Returns whether a bound expression uses a column of the query that is `depth` levels out.
fn uses_column(expr: &Expr, depth: usize, column: usize) -> bool {
    match expr {
        Expr::Slot(level, index) => (*level, *index) == (depth, column),
        Expr::Predicate(_, operands) | Expr::Call(_, operands) | Expr::Case(operands) => {
            operands.iter().any(|it| uses_column(it, depth, column))
        }
        Expr::Aggregate(_, operand) | Expr::Convert(_, operand, _) => {
            uses_column(operand, depth, column)
        }
        Expr::Query(select) => select
            .items
            .iter()
            .any(|(it, _)| uses_column(it, depth + 1, column)),
        _ => false,
    }
}

impl Batch<'_> {
    /// Adds the filter predicate of the table's policy to a query that is not yet bound.
    pub fn add_row_filter(&self, select: &mut Select) -> Result<()> {
        if let Source::Table(name) = &select.source
            && let Some(condition) = self.database.row_filter(name)
        {
            let mut conditions = vec![Parser::new(condition)?.predicate()?];
            conditions.extend(select.filter.take());
            select.filter = Some(Expr::Predicate(Test::And, conditions));
        }
        Ok(())
    }

    /// Masks each result column that derives from a masked column, and replaces encrypted columns
    /// with their ciphertext. Conditions see the real values.
    pub fn protect_values(&self, select: &Select, result: &mut ResultSet) -> Result<()> {
        let Source::Table(table) = &select.source else {
            return Ok(());
        };
        for (index, column) in self.table(table)?.columns.iter().enumerate() {
            let is_masked = self.database.is_masked(table, &column.name);
            let is_encrypted = self.database.is_encrypted(table, &column.name);
            for (position, (item, _)) in select.items.iter().enumerate() {
                let convert = if is_masked && uses_column(item, 0, index) {
                    mask
                } else if is_encrypted && matches!(item, Expr::Slot(0, it) if *it == index) {
                    result.columns[position] = DataType::Binary;
                    encrypt
                } else {
                    continue;
                };
                for row in &mut result.rows {
                    row[position] = convert(&row[position]);
                }
            }
        }
        Ok(())
    }
}
