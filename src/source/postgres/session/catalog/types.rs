//! Resolution of user-defined types by OID.

use std::collections::{BTreeSet, HashMap};

use tokio_postgres::Row;

use crate::model::{ColumnType, TypeNames, TypeOid, UserType};
use crate::source::postgres::{Database, SourceError};

/// Selects each type's base type, array element type and enum labels. A dropped type is replaced by
/// its substitute, or else by the type that now has the name that the stream reported. That cannot
/// be a domain, because the stream names base types, or an array of one, which has no conversion.
const TYPES_QUERY: &str = "
WITH RECURSIVE
  exact AS (
    SELECT w.*, coalesce((SELECT t.oid FROM pg_catalog.pg_type t WHERE t.oid = w.wanted),
                         (SELECT max(t.oid) FROM pg_catalog.pg_type t WHERE t.typname = w.substitute::name)) AS type
    FROM unnest($1::oid[], $2::text[], $3::text[], $4::text[]) AS w (wanted, substitute, schema, name)),
  chain (wanted, is_exact, is_domain, type, modifier) AS (
      SELECT x.wanted, x.type IS NOT NULL, false, coalesce(x.type, (
                 SELECT t.oid FROM pg_catalog.pg_type t JOIN pg_catalog.pg_namespace n ON n.oid = t.typnamespace
                 WHERE t.typname = x.name::name AND n.nspname = x.schema::name AND NOT EXISTS (
                     SELECT FROM pg_catalog.pg_type d WHERE d.oid IN (t.oid, t.typelem) AND d.typtype = 'd'))), -1
      FROM exact x
    UNION ALL
      SELECT c.wanted, c.is_exact, true, t.typbasetype, CASE WHEN c.modifier = -1 THEN t.typtypmod ELSE c.modifier END
      FROM chain c JOIN pg_catalog.pg_type t ON t.oid = c.type WHERE t.typtype = 'd')
SELECT c.wanted, c.is_exact, c.is_domain, c.modifier, e.oid IS NOT NULL, coalesce(e.oid, t.oid),
       coalesce(e.typname, t.typname), coalesce(e.typtype, t.typtype) = 'e',
       ARRAY(SELECT l.enumlabel::text FROM pg_catalog.pg_enum l
             WHERE l.enumtypid = coalesce(e.oid, t.oid) ORDER BY l.enumsortorder)
FROM chain c
JOIN pg_catalog.pg_type t ON t.oid = c.type AND t.typtype <> 'd'
LEFT JOIN pg_catalog.pg_type e ON e.oid = t.typelem AND t.typcategory = 'A'";

/// The extension types that have a conversion, which depends only on their name.
const EXTENSION_TYPES: [&str; 3] = ["citext", "hstore", "ltree"];

/// Resolves the user-defined types among `oids`, without a statement if there are none. A
/// dropped type has an entry only if it is in `names`.
pub(super) async fn user_types(
    database: &Database,
    mut oids: BTreeSet<TypeOid>,
    names: &TypeNames,
) -> Result<HashMap<TypeOid, UserType>, SourceError> {
    oids.retain(|oid| oid.is_user_defined());
    if oids.is_empty() {
        return Ok(HashMap::new());
    }
    let wanted: Vec<u32> = oids.iter().map(|oid| oid.0).collect();
    let substitutes = oids.iter().copied().map(UserType::substitute_name);
    let substitutes: Vec<String> = substitutes.collect();
    let (schemas, bare_names): (Vec<Option<&str>>, Vec<Option<&str>>) = oids
        .iter()
        .map(|oid| names.get(oid))
        .map(|name| name.map(|name| (&*name.schema, &*name.name)).unzip())
        .unzip();
    let rows = database
        .query(
            "reading the types of the outbox table's columns",
            TYPES_QUERY,
            &[&wanted, &substitutes, &schemas, &bare_names],
        )
        .await?;
    let mut types: HashMap<_, _> = rows.iter().map(|row| parse_row(row, names)).collect();
    for oid in oids {
        if let Some(name) = names.get(&oid) {
            types.entry(oid).or_insert_with(|| UserType {
                column_type: infer_from_name(oid, &name.name),
                is_domain: false,
                dropped: Some(name.clone()),
            });
        }
    }
    Ok(types)
}

fn parse_row(row: &Row, names: &TypeNames) -> (TypeOid, UserType) {
    let (wanted, base) = (TypeOid(row.get(0)), TypeOid(row.get(5)));
    let (is_exact, is_array, is_enum): (bool, bool, bool) = (row.get(1), row.get(4), row.get(7));
    let scalar = match base.is_user_defined() {
        false => ColumnType::from_oid(base, row.get(3)),
        true if is_enum => ColumnType::Enum { labels: row.get(8) },
        true => ColumnType::Extension { name: row.get(6) },
    };
    let user_type = UserType {
        column_type: match is_array {
            true => ColumnType::Array(Box::new(scalar)),
            false => scalar,
        },
        // Only a domain is reported under the name of a built-in type.
        is_domain: row.get::<_, bool>(2) || !base.is_user_defined(),
        dropped: names.get(&wanted).filter(|_| !is_exact).cloned(),
    };
    (wanted, user_type)
}

/// Returns what the name of a dropped type implies. PostgreSQL names an array type after its
/// element type, with a leading underscore.
fn infer_from_name(oid: TypeOid, name: &str) -> ColumnType {
    let element = name.trim_start_matches('_');
    let scalar = match EXTENSION_TYPES.contains(&element) {
        true => ColumnType::Extension {
            name: element.to_owned(),
        },
        false => ColumnType::Unknown(oid),
    };
    match element == name {
        true => scalar,
        false => ColumnType::Array(Box::new(scalar)),
    }
}
