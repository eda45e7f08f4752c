//! Renders the values that the message options need from the database.

use super::validation::{OPERATION, invalid_sql};
use super::{Dialect, SqlDatabase};
use crate::model::finding::Finding;
use crate::model::{Column, Computation, ComputedValue, Formula, LetterCase, Term, TypeOid};
use crate::source::poll::TableMapping;
use crate::source::table::Table;

/// Adds the computed values to a table. The inner error is the server's reason for rejecting one.
pub(super) async fn add_computed_values<D: SqlDatabase>(
    database: &D,
    table: &mut Table,
    computations: &[Computation],
) -> Result<Result<(), Finding>, D::Error> {
    let dialect = D::DIALECT;
    for Computation { name, formula } in computations {
        let columns = table.relation.columns.iter().enumerate();
        let (mut sql, mut type_oid, mut inputs) = (String::new(), TypeOid::TEXT, Vec::new());
        match formula {
            // The planner reports a missing column, and reads the others.
            Formula::Concatenation(terms) => sql += &concatenation(dialect, table, terms),
            Formula::Sql(expression) => {
                sql += &expression.to_string();
                inputs.extend(
                    columns
                        .filter(|it| expression.uses_column(&it.1.name))
                        .map(|it| it.0),
                );
                let query = dialect.describe(&dialect.table(table), &sql);
                match database.try_fetch(OPERATION, &query).await? {
                    Err(reason) => return Ok(Err(invalid_sql(table, name, &reason))),
                    Ok(rows) if rows.concat().into_iter().flatten().any(|it| it == "bytea") => {
                        type_oid = TypeOid::BYTEA;
                        sql = dialect.output_bytes(sql);
                    }
                    Ok(_) => sql = dialect.cast_to_text(&sql),
                }
            }
        }
        let column = Column {
            name: name.clone(),
            type_oid,
            type_modifier: -1,
            is_key: false,
        };
        table.facts.computed.push(ComputedValue {
            column,
            sql,
            inputs,
        });
    }
    Ok(Ok(()))
}

fn concatenation(dialect: &dyn Dialect, table: &Table, terms: &[Term]) -> String {
    // `json_field` reads only what every server supports from this mapping.
    let mapping = TableMapping::without_sql(table.clone(), "", 0);
    let terms = terms.iter().map(|term| match term {
        Term::Literal(text) => dialect.literal(text),
        Term::Value { column, path, case } => {
            let value = match path.fields().is_empty() {
                true => dialect.term(table, dialect.quote(column)),
                false => dialect.json_field(&mapping, &dialect.quote(column), path),
            };
            match case {
                None => value,
                Some(LetterCase::Lower) => format!("LOWER({})", dialect.cast_to_text(&value)),
                Some(LetterCase::Upper) => format!("UPPER({})", dialect.cast_to_text(&value)),
            }
        }
    });
    // SQL Server needs two arguments, and returns Unicode if one of them is.
    let empty = || std::iter::once(dialect.literal(""));
    dialect.concatenate(&Vec::from_iter(empty().chain(terms).chain(empty())))
}
