//! Sorts rows, and selects them by a unique key.

use std::collections::HashMap;
use std::ops::ControlFlow;

use super::{Layout, Result};
use crate::source::mysql::catalog::{ColumnDefinition, DataType};
use crate::source::mysql::connection::{Connection, TextRow, literal, quote, quote_table};
use crate::source::poll::RowId;
use crate::source::table::{OrderedBatch, StoredRow};

/// The number of rows that a statement lists. From 1,000, MariaDB turns the list into a join.
pub(super) const MAX_LISTED_ROWS: usize = 900;

/// Columns by which rows are sorted, and whose values compare in SQL as they sort.
pub(in crate::source::mysql) struct SortKey(Vec<KeyColumn>);

struct KeyColumn {
    /// The expression that is sorted and compared.
    sql: String,
    form: Form,
}

/// The form in which a value travels to the client and back without loss.
#[derive(Clone, Copy)]
enum Form {
    Number,
    /// The number of an ENUM's label, or the bits of a SET or BIT.
    Ordinal,
    /// A FLOAT, whose own text is rounded.
    Double,
    Hexadecimal,
    Text,
}

impl KeyColumn {
    fn new(column: &ColumnDefinition) -> Self {
        let form = match column.data_type() {
            DataType::Integer { .. } | DataType::Decimal { .. } | DataType::Year => Form::Number,
            DataType::Enum(_) | DataType::Set(_) | DataType::Bit(_) => Form::Ordinal,
            DataType::Float { .. } | DataType::Double => Form::Double,
            DataType::Binary(_) | DataType::VarBinary(_) | DataType::Blob(_) => Form::Hexadecimal,
            _ => Form::Text,
        };
        let sql = quote(&column.name);
        Self { sql, form }
    }

    fn select(&self) -> String {
        match self.form {
            Form::Number | Form::Text => self.sql.clone(),
            Form::Ordinal => format!("{} + 0", self.sql),
            Form::Double => format!("{} + 0e0", self.sql),
            Form::Hexadecimal => format!("HEX({})", self.sql),
        }
    }

    /// Returns the SQL for a value that [`Self::select`] has returned.
    fn literal(&self, text: &str) -> String {
        match self.form {
            Form::Number | Form::Ordinal | Form::Double => text.to_owned(),
            Form::Hexadecimal => format!("X'{text}'"),
            Form::Text => literal(text),
        }
    }
}

impl SortKey {
    /// Creates a key for the order of these columns. Unless the session's zone is `steady`, a
    /// TIMESTAMP is compared as a number, because an hour of local times occurs twice.
    pub(in crate::source::mysql) fn new(
        layout: &Layout,
        names: &[&str],
        is_zone_steady: bool,
    ) -> Result<Self> {
        let columns = names.iter().map(|name| {
            let column = layout.column(name)?;
            Ok(match column.data_type() {
                DataType::Timestamp(_) if !is_zone_steady => KeyColumn {
                    sql: format!("UNIX_TIMESTAMP({})", quote(&column.name)),
                    form: Form::Number,
                },
                _ => KeyColumn::new(column),
            })
        });
        Ok(Self(columns.collect::<Result<_>>()?))
    }

    pub(in crate::source::mysql) fn len(&self) -> usize {
        self.0.len()
    }

    pub(in crate::source::mysql) fn select_list(&self) -> String {
        Vec::from_iter(self.0.iter().map(KeyColumn::select)).join(", ")
    }

    /// Like [`Self::select_list`], but each value is a string in the binary protocol too.
    pub(in crate::source::mysql) fn text_list(&self) -> String {
        let as_text = |column: &KeyColumn| format!("CONCAT({})", column.select());
        Vec::from_iter(self.0.iter().map(as_text)).join(", ")
    }

    pub(in crate::source::mysql) fn order_list(&self, is_descending: bool) -> String {
        let direction = if is_descending { " DESC" } else { "" };
        let columns = self.0.iter().map(|it| format!("{}{direction}", it.sql));
        Vec::from_iter(columns).join(", ")
    }

    /// Returns the condition for the rows that follow one with these values. In descending order,
    /// it leaves out those with NULL.
    pub(in crate::source::mysql) fn follows(
        &self,
        values: &[Option<String>],
        is_descending: bool,
    ) -> String {
        let operator = if is_descending { '<' } else { '>' };
        let pairs = self.0.iter().zip(values).rev();
        pairs.fold("1 = 0".to_owned(), |rest, (column, value)| {
            let sql = &column.sql;
            match value.as_ref().map(|text| column.literal(text)) {
                Some(value) => format!("({sql} {operator} {value} OR {sql} = {value} AND {rest})"),
                None => format!("({sql} IS NOT NULL OR {rest})"),
            }
        })
    }
}

/// The columns that identify the rows of a table.
pub(in crate::source::mysql) struct Identity {
    pub(in crate::source::mysql) key: SortKey,
    /// The table, with the hint for the key's index.
    pub(in crate::source::mysql) source: String,
    /// Whether the key is unique, and its index supplies its order.
    pub(in crate::source::mysql) has_ordered_index: bool,
    /// A condition that is always true, and that no index covers. Without it, a small table is
    /// read in full despite the hint, which waits for every uncommitted row.
    uncovered: String,
}

impl Identity {
    /// Creates an identity. It can include a TIMESTAMP only if the session's zone is steady.
    pub(in crate::source::mysql) fn new(layout: &Layout, names: &[&str]) -> Result<Self> {
        let mut indexes = layout.indexes.iter();
        let index = indexes.find(|index| index.is_unique && index.columns == names);
        let hint = index.map(|index| format!(" FORCE INDEX ({})", quote(&index.name)));
        let others = layout.definition.columns.iter();
        let others = others.filter(|it| it.key_position.is_none() && !names.contains(&&*it.name));
        let is_large = |it| matches!(it, DataType::Text(_) | DataType::Blob(_) | DataType::Json);
        let other = others.min_by_key(|it| is_large(it.data_type()));
        let uncovered =
            other.map(|it| format!(" AND COALESCE(LENGTH({}), 0) >= 0", quote(&it.name)));
        Ok(Self {
            key: SortKey::new(layout, names, true)?,
            source: quote_table(layout.name()) + &hint.unwrap_or_default(),
            has_ordered_index: index.is_some_and(|index| !index.has_prefix),
            uncovered: uncovered.unwrap_or_default(),
        })
    }

    /// Returns the identity that a result row starts with, or `None` if it contains NULL.
    pub(in crate::source::mysql) fn read(&self, row: &TextRow) -> Option<RowId> {
        if let [
            KeyColumn {
                form: Form::Number, ..
            },
        ] = self.key.0[..]
            && let Some(number) = row.parse(0)
        {
            return Some(RowId::from_number(number));
        }
        let values = (0..self.key.len()).map(|index| row.text(index));
        Some(RowId::from_values(values.collect::<Option<Vec<_>>>()?))
    }

    /// Returns the condition for the rows that sort after or before this one.
    pub(super) fn follows(&self, row: &RowId, is_descending: bool) -> String {
        let values = Vec::from_iter(row.values().map(|it| Some(it.into_owned())));
        self.key.follows(&values, is_descending)
    }

    /// Returns the condition for one or more rows. It is a lookup for up to [`MAX_LISTED_ROWS`].
    pub(in crate::source::mysql) fn is_one_of(&self, rows: &[RowId]) -> String {
        let condition = match &self.key.0[..] {
            [column] => {
                let values = rows.iter().flat_map(RowId::values);
                let values = Vec::from_iter(values.map(|text| column.literal(&text)));
                format!("{} IN ({})", column.sql, values.join(", "))
            }
            columns => {
                let rows = rows.iter().map(|row| {
                    let pairs = columns.iter().zip(row.values());
                    let tests =
                        pairs.map(|(it, text)| format!("{} = {}", it.sql, it.literal(&text)));
                    Vec::from_iter(tests).join(" AND ")
                });
                format!("({})", Vec::from_iter(rows).join(" OR "))
            }
        };
        condition + &self.uncovered
    }

    /// Returns a query for the identity and `columns` of those of the rows that meet a condition.
    pub(super) fn select(&self, columns: &str, rows: &[RowId], condition: &str) -> String {
        format!(
            "SELECT {}, {columns} FROM {} WHERE {} AND ({condition})",
            self.key.select_list(),
            self.source,
            self.is_one_of(rows)
        )
    }

    /// Fetches rows in the given order, up to the one that reaches `max_bytes` (rule R5). Returns
    /// them, and the number of `rows` that need not be requested again.
    ///
    /// The client sorts them, because a large JSON value does not fit the server's sort buffer.
    pub(in crate::source::mysql) async fn fetch(
        &self,
        connection: &Connection,
        (columns, condition): (&str, &str),
        rows: &[RowId],
        max_bytes: usize,
        convert: &(dyn Fn(&TextRow) -> StoredRow + Sync),
    ) -> Result<(Vec<(RowId, StoredRow)>, usize)> {
        let (mut fetched, mut count, mut bytes) = (Vec::with_capacity(rows.len()), 0, 0);
        for rows in rows.chunks(MAX_LISTED_ROWS) {
            let positions: HashMap<&RowId, usize> = rows.iter().zip(0..).collect();
            let mut batch = OrderedBatch::new(max_bytes - bytes);
            let add = |row: TextRow| {
                if let Some(id) = self.read(&row) {
                    // A key whose spelling has changed since it was listed stays in this batch.
                    let position = positions.get(&id).copied().unwrap_or_default();
                    let values = convert(&row);
                    let size = values.size();
                    batch.add(position, (id, values), size);
                }
                ControlFlow::Continue(())
            };
            let sql = self.select(columns, rows, condition);
            connection.visit(&sql, add).await?;
            let (batch, first_discarded) = batch.finish();
            bytes += batch.iter().map(|(_, row)| row.size()).sum::<usize>();
            count += first_discarded.unwrap_or(rows.len());
            fetched.extend(batch);
            if bytes >= max_bytes {
                break;
            }
        }
        Ok((fetched, count))
    }
}
