//! The SQL for the order in which a table's rows were written. Snapshots, `replay` and polling share it.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::age::age_sql;
use crate::model::{Column, TypeOid};
use crate::source::table::Table;

/// The condition that a sequence numbers the rows one by one in the column `a` of `pg_attribute`.
///
/// A sequence that caches hands out blocks of numbers to sessions, and one with a larger increment to
/// applications such as Hibernate. Each writer then uses up its own block, so the numbers are no order.
///
/// It has no join. With the stale statistics that follow the creation of many tables, the planner would
/// repeat the other side for every sequence.
pub(super) const IS_SEQUENCE: &str = "(a.attnotnull
    AND a.atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype, 'numeric'::regtype)
    AND EXISTS (SELECT FROM (
            SELECT p.objid FROM pg_catalog.pg_depend p
            WHERE p.refclassid = 'pg_catalog.pg_class'::regclass AND p.refobjid = a.attrelid
              AND p.refobjsubid = a.attnum AND p.classid = p.refclassid AND p.deptype = 'i'
            UNION ALL
            SELECT p.refobjid FROM pg_catalog.pg_depend p
            WHERE p.classid = 'pg_catalog.pg_attrdef'::regclass AND p.refclassid = 'pg_catalog.pg_class'::regclass
              AND p.objid = (SELECT f.oid FROM pg_catalog.pg_attrdef f
                             WHERE f.adrelid = a.attrelid AND f.adnum = a.attnum
                               AND pg_catalog.pg_get_expr(f.adbin, f.adrelid) ~ '^nextval[(][^()]*[)]$')
            OFFSET 0) AS source (id)
        WHERE (SELECT s.seqcache = 1 AND s.seqincrement = 1 AND NOT s.seqcycle
               FROM pg_catalog.pg_sequence s WHERE s.seqrelid = source.id)))";

/// The number of a row's statement. Unlike the transaction ID, it ascends across savepoints.
const STATEMENT: &str = "cmin::text::int8";

/// Returns an expression that ascends with the ID of the transaction that wrote a row's version.
pub(super) fn transaction_key() -> String {
    format!("-{}", age_sql("xmin"))
}

/// Returns the sort keys for rows that are known to belong to one transaction.
pub(super) fn statement_keys() -> Vec<String> {
    vec![STATEMENT.to_owned(), transaction_key(), "ctid".to_owned()]
}

/// Returns the sort keys for rows that have the same value in `column`, or for all rows if there is none.
///
/// Rows that share an exact time belong to one transaction, so their statements decide. Otherwise the
/// transaction IDs come first. They cannot always do so, because a savepoint has a later ID than the
/// statements after it, and nothing shows to which transaction it belonged.
pub(super) fn tie_breakers(table: &Table, column: Option<&Column>) -> Vec<String> {
    let is_inexact = column.map_or("true".to_owned(), |column| inexact_sql(table, column));

    let mut keys = Vec::from_iter(uuid_key(table));
    keys.push(format!(
        "CASE WHEN {is_inexact} THEN {} END",
        transaction_key()
    ));
    keys.extend(statement_keys());
    keys
}

/// Returns the condition that separate transactions can easily have written a row's value.
fn inexact_sql(table: &Table, column: &Column) -> String {
    /// A time since 1970 that is below this number counts seconds.
    const MAX_EPOCH_SECONDS: u64 = 100_000_000_000;

    let name = escape_identifier(&column.name);
    let type_name = match table.facts.base_type(column.type_oid) {
        TypeOid::TIMESTAMP => "timestamp",
        TypeOid::TIMESTAMPTZ => "timestamptz",
        TypeOid::INT8 => return format!("coalesce({name} < {MAX_EPOCH_SECONDS}, true)"),
        _ => return "true".to_owned(),
    };

    // All rows from before a column was added have the one value that its default had then.
    let added_at = format!(
        "(SELECT (attmissingval::text::{type_name}[])[1] FROM pg_catalog.pg_attribute \
         WHERE attrelid = {} AND attname = {})",
        table.relation.id.0,
        escape_literal(&column.name)
    );
    let mut conditions = vec![format!("{name} IS NULL"), format!("{name} = {added_at}")];

    // With few digits, too many exact times are whole seconds by chance.
    if !(1..=5).contains(&column.type_modifier) {
        conditions.push(format!("{name} = {name}::{type_name}(0)"));
    }
    format!("({})", conditions.join(" OR "))
}

/// Returns the sort key for the time in a primary key that is a UUID of version 7. It survives updates.
///
/// Many libraries make the bits after the milliseconds random, so those do not count.
fn uuid_key(table: &Table) -> Option<String> {
    let mut columns = table.relation.columns.iter();
    let column = columns.find(|column| {
        column.type_oid == TypeOid::UUID && table.facts.primary_key.contains(&column.name)
    })?;

    let bytes = format!("pg_catalog.uuid_send({})", escape_identifier(&column.name));
    Some(format!(
        "CASE WHEN pg_catalog.get_byte({bytes}, 6) >> 4 = 7 THEN pg_catalog.substr({bytes}, 1, 6) END"
    ))
}
