//! The effect of CREATE, ALTER, RENAME and DROP on the names and the order of columns.
//!
//! A clause that is not known to leave the columns alone makes them unknown.

use serde::{Deserialize, Serialize};

use super::Statement;
use super::cursor::TokenCursor;
use super::tokens::{StatementToken, StatementTokens};
use crate::model::TableName;

/// The reserved words that start the definition of something other than a column.
const NOT_COLUMNS: &[&str] = &[
    "CHECK",
    "CONSTRAINT",
    "FOREIGN",
    "FULLTEXT",
    "INDEX",
    "KEY",
    "PRIMARY",
    "SPATIAL",
    "UNIQUE",
];

/// The first words of the clauses of ALTER TABLE that change no column.
const TABLE_OPTIONS: &[&str] = &[
    "ALGORITHM",
    "AUTO_INCREMENT",
    "AUTOEXTEND_SIZE",
    "AVG_ROW_LENGTH",
    "CHAR",
    "CHARACTER",
    "CHARSET",
    "CHECKSUM",
    "COLLATE",
    "COMMENT",
    "COMPRESSION",
    "DEFAULT",
    "DELAY_KEY_WRITE",
    "DISABLE",
    "DISCARD",
    "ENABLE",
    "ENCRYPTION",
    "ENGINE",
    "FORCE",
    "IMPORT",
    "KEY_BLOCK_SIZE",
    "LOCK",
    "MAX_ROWS",
    "MIN_ROWS",
    "ORDER",
    "PACK_KEYS",
    "PARTITION",
    "REMOVE",
    "ROW_FORMAT",
    "SECONDARY_ENGINE",
    "SECONDARY_LOAD",
    "SECONDARY_UNLOAD",
    "STATS_AUTO_RECALC",
    "STATS_PERSISTENT",
    "STATS_SAMPLE_PAGES",
    "TABLESPACE",
    "WITH",
    "WITHOUT",
];

/// A change to one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TableChange {
    /// A new table, with its columns if the statement lists all of them.
    Create(TableName, Option<Vec<NamedColumn>>),
    /// `CREATE TABLE … LIKE`.
    Copy {
        from: TableName,
        to: TableName,
    },
    /// The edits of one statement, which all refer to the columns before it, or `None` if they are
    /// not understood.
    Alter(TableName, Option<Vec<ColumnEdit>>),
    Rename {
        from: TableName,
        to: TableName,
    },
    Drop(TableName),
    DropDatabase(String),
    /// A change to a table whose name cannot be read.
    Unreadable,
}

/// A clause of ALTER TABLE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ColumnEdit {
    Add(NamedColumn, Option<ColumnPlacement>),
    Drop(String),
    /// CHANGE or MODIFY: the former name, and the new definition.
    Replace(String, NamedColumn, Option<ColumnPlacement>),
    Rename {
        from: String,
        to: String,
    },
    /// A change to the default or character set of one column or all, which keeps types and labels.
    Adjust(Option<String>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ColumnPlacement {
    First,
    After(String),
}

/// What a table map with minimal metadata does not say about a column.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NamedColumn {
    pub(crate) name: String,
    /// The type of an ENUM or SET as the catalog writes it, if its labels are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) labels: Option<String>,
}

/// Interprets a statement that starts with CREATE, ALTER, RENAME or DROP. Unless it `is_whole`,
/// only its first tokens can be trusted.
pub(super) fn parse(mut cursor: TokenCursor<'_>, is_whole: bool) -> Statement {
    let mut filled = None;
    let changes = if cursor.eat(&["CREATE", "TABLE"]) {
        parse_create(cursor, is_whole, &mut filled)
    } else if cursor.eat(&["ALTER", "TABLE"]) {
        parse_alter(cursor, is_whole)
    } else if cursor.eat(&["RENAME", "TABLE"]) || cursor.eat(&["RENAME", "TABLES"]) {
        let renames = cursor.split(b',').into_iter().map(|mut clause| {
            let from = clause.take_table()?;
            let to = clause.eat(&["TO"]).then(|| clause.take_table())??;
            Some(TableChange::Rename { from, to })
        });
        renames.collect::<Option<_>>().filter(|_| is_whole)
    } else if cursor.eat(&["DROP", "TABLE"]) || cursor.eat(&["DROP", "TABLES"]) {
        cursor.eat(&["IF", "EXISTS"]);
        let tables = cursor.split(b',').into_iter();
        let drops = tables.map(|mut clause| clause.take_table().map(TableChange::Drop));
        drops.collect::<Option<_>>().filter(|_| is_whole)
    } else if cursor.eat(&["DROP", "DATABASE"]) || cursor.eat(&["DROP", "SCHEMA"]) {
        cursor.eat(&["IF", "EXISTS"]);
        (cursor.take_name()).map(|name| vec![TableChange::DropDatabase(name)])
    } else {
        return Statement::Other;
    };
    let changes = changes.unwrap_or_else(|| vec![TableChange::Unreadable]);
    Statement::Ddl { changes, filled }
}

fn parse_create(
    mut cursor: TokenCursor<'_>,
    is_whole: bool,
    filled: &mut Option<TableName>,
) -> Option<Vec<TableChange>> {
    let is_conditional = cursor.eat(&["IF", "NOT", "EXISTS"]);
    let table = cursor.take_table()?;
    let group = cursor.take_group();
    // All three words are reserved. VALUES also occurs in the definition of a partition.
    let is_query = |token: &StatementToken<'_>| token.is_any(&["SELECT", "TABLE"]);
    let mut tokens = group.iter().flat_map(|it| it.tokens).chain(cursor.tokens);
    let has_query = tokens.any(is_query)
        || group.is_some_and(|it| it.is_at(&["VALUES"]))
        || cursor
            .tokens
            .windows(2)
            .any(|pair| matches!(pair, [a, b] if a.is("VALUES") && b.is("ROW")));
    *filled = has_query.then(|| table.clone());
    // The statement is logged even if the table exists. Nothing is known about one that did not.
    if is_conditional {
        return Some(Vec::new());
    }
    let mut definition = group.unwrap_or(cursor);
    if definition.eat(&["LIKE"]) {
        let (from, to) = (definition.take_table()?, table);
        return Some(vec![TableChange::Copy { from, to }]);
    }
    let group = group.filter(|_| is_whole && !has_query);
    let columns = group.and_then(parse_columns);
    Some(vec![TableChange::Create(table, columns)])
}

/// Parses `database.table (columns)` as a user writes it. Only an ENUM or SET has a type, so that
/// a missing comma is an error.
pub(crate) fn parse_table_columns(text: &str) -> Option<(TableName, Vec<NamedColumn>)> {
    let tokens = &Vec::from_iter(StatementTokens::new(text.as_bytes(), 0));
    let database = "";
    let mut cursor = TokenCursor { tokens, database };
    let table = cursor.take_table().filter(|it| !it.schema.is_empty())?;
    let columns = cursor
        .take_group()?
        .split(b',')
        .into_iter()
        .map(|mut clause| {
            let has_type = clause.tokens.len() > 1;
            let column = take_column(&mut clause, true)?;
            (clause.tokens.is_empty() && has_type == column.labels.is_some()).then_some(column)
        });
    let columns: Vec<_> = columns.collect::<Option<_>>()?;
    (cursor.tokens.is_empty() && !columns.is_empty()).then_some((table, columns))
}

fn parse_columns(list: TokenCursor<'_>) -> Option<Vec<NamedColumn>> {
    let clauses = list.split(b',').into_iter();
    let columns = clauses.filter(|clause| !clause.is_at(NOT_COLUMNS));
    columns.map(|mut it| take_column(&mut it, false)).collect()
}

/// Takes a column's name and labels. A client can use any character set, so labels that are not
/// ASCII remain unknown unless the text `is_utf8` for certain.
fn take_column(cursor: &mut TokenCursor<'_>, is_utf8: bool) -> Option<NamedColumn> {
    let name = cursor.take_name()?;
    let kind = ["enum", "set"].into_iter().find(|kind| cursor.eat(&[kind]));
    let labels = kind.and_then(|kind| {
        let labels = cursor.take_group()?.split(b',').into_iter().map(|label| {
            let [token] = label.tokens else { return None };
            let text = token.to_text()?;
            // The catalog escapes control characters, and most columns drop trailing spaces.
            let is_plain = !text.contains(char::is_control) && !text.ends_with(' ');
            (is_plain && (is_utf8 || text.is_ascii()))
                .then(|| format!("'{}'", text.replace('\'', "''")))
        });
        let labels: Vec<_> = labels.collect::<Option<_>>()?;
        Some(format!("{kind}({})", labels.join(",")))
    });
    Some(NamedColumn { name, labels })
}

fn parse_alter(mut cursor: TokenCursor<'_>, is_whole: bool) -> Option<Vec<TableChange>> {
    let table = cursor.take_table()?;
    let (mut edits, mut is_understood, mut new_name) = (Vec::new(), is_whole, None);
    for mut clause in cursor.split(b',') {
        let second = clause.tokens.get(1);
        // An operation on partitions ends the statement, and can have a list of its own.
        if second.is_some_and(|it| it.is("PARTITION")) && is_partition_operation(clause) {
            break;
        }
        let renames_part = second.is_some_and(|it| it.is_any(&["COLUMN", "INDEX", "KEY"]));
        if !renames_part && clause.eat(&["RENAME"]) {
            clause.skip(&["TO", "AS"]);
            clause.eat_symbol(b'=');
            new_name = Some(clause.take_table()?);
        } else {
            is_understood &= parse_edit(clause, &mut edits).is_some();
        }
    }
    let mut changes = Vec::new();
    if !is_understood || !edits.is_empty() {
        changes.push(TableChange::Alter(
            table.clone(),
            is_understood.then_some(edits),
        ));
    }
    changes.extend(new_name.map(|to| TableChange::Rename { from: table, to }));
    Some(changes)
}

fn is_partition_operation(clause: TokenCursor<'_>) -> bool {
    clause.is_at(&[
        "ADD",
        "ANALYZE",
        "CHECK",
        "COALESCE",
        "DISCARD",
        "DROP",
        "EXCHANGE",
        "IMPORT",
        "OPTIMIZE",
        "REBUILD",
        "REORGANIZE",
        "REPAIR",
        "TRUNCATE",
    ])
}

/// Adds the edits of one clause, or returns `None` if it is not understood.
fn parse_edit(mut clause: TokenCursor<'_>, edits: &mut Vec<ColumnEdit>) -> Option<()> {
    let verb = clause.take()?;
    if verb.is_any(TABLE_OPTIONS)
        || verb.is_any(&["ADD", "ALTER", "DROP", "RENAME"]) && clause.is_at(NOT_COLUMNS)
    {
        return Some(());
    }
    clause.eat(&["COLUMN"]);
    // Only MariaDB has IF EXISTS here, whose effect depends on the table.
    if clause.is_at(&["IF"]) {
        return None;
    }
    let edit = if verb.is("ADD") {
        if let Some(list) = clause.take_group() {
            let columns = parse_columns(list)?.into_iter();
            edits.extend(columns.map(|column| ColumnEdit::Add(column, None)));
            return Some(());
        }
        ColumnEdit::Add(take_column(&mut clause, false)?, parse_placement(clause)?)
    } else if verb.is("DROP") {
        ColumnEdit::Drop(clause.take_name()?)
    } else if verb.is("CHANGE") {
        let (from, column) = (clause.take_name()?, take_column(&mut clause, false)?);
        ColumnEdit::Replace(from, column, parse_placement(clause)?)
    } else if verb.is("MODIFY") {
        let column = take_column(&mut clause, false)?;
        ColumnEdit::Replace(column.name.clone(), column, parse_placement(clause)?)
    } else if verb.is("RENAME") {
        let from = clause.take_name()?;
        let to = clause.eat(&["TO"]).then(|| clause.take_name())??;
        ColumnEdit::Rename { from, to }
    } else if verb.is("ALTER") {
        ColumnEdit::Adjust(Some(clause.take_name()?))
    } else if verb.is("CONVERT") && clause.eat(&["TO"]) {
        ColumnEdit::Adjust(None)
    } else {
        return None;
    };
    edits.push(edit);
    Some(())
}

/// Finds FIRST or AFTER at the end of a column's definition. Neither word is reserved, so the
/// result is `None` if one of them occurs where it could be a name.
fn parse_placement(definition: TokenCursor<'_>) -> Option<Option<ColumnPlacement>> {
    let tokens = definition.outer().map(|(_, token)| token);
    let mut tokens = Vec::from_iter(tokens.take_while(|token| !token.is("PARTITION")));
    if matches!(tokens.as_slice(), [.., a, b] if a.is("REMOVE") && b.is("PARTITIONING")) {
        tokens.truncate(tokens.len() - 2);
    }
    let (rest, placement) = match tokens.as_slice() {
        [rest @ .., word, name] if word.is("AFTER") => {
            (rest, Some(ColumnPlacement::After(name.to_name()?)))
        }
        [rest @ .., word] if word.is("FIRST") => (rest, Some(ColumnPlacement::First)),
        all => (all, None),
    };
    let expects_name = |token: &StatementToken<'_>| {
        token.is("REFERENCES") || *token == StatementToken::Symbol(b'.')
    };
    let is_ambiguous = rest.iter().any(|token| token.is_any(&["FIRST", "AFTER"]))
        || rest.last().is_some_and(expects_name);
    (!is_ambiguous).then_some(placement)
}
