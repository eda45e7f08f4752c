//! Catalog inspection of a polled table's privileges, indexes, triggers and sequence.

use postgres_protocol::escape::escape_identifier;

use crate::source::poll::{NumberSource, QueueFacts, TableMapping};
use crate::source::postgres::{Database, NOTIFICATIONS, SourceError};

const FACTS_QUERY: &str = r#"
WITH named AS (
    SELECT attrelid, attnum, attname, attidentity, atthasdef, attnotnull, atttypid = 'bool'::regtype AS is_flag,
           '"' || replace(attname, '"', '""') || '"' AS name
    FROM pg_catalog.pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped),
numbered AS (SELECT * FROM named WHERE name = $3),
sequences AS (
    SELECT d.objid AS id FROM pg_catalog.pg_depend d JOIN numbered o ON d.refobjid = o.attrelid AND d.refobjsubid = o.attnum
    WHERE d.classid = 'pg_catalog.pg_class'::regclass AND d.refclassid = d.classid AND d.deptype = 'i'
  UNION
    SELECT d.refobjid FROM pg_catalog.pg_attrdef f JOIN numbered o ON f.adrelid = o.attrelid AND f.adnum = o.attnum
    JOIN pg_catalog.pg_depend d ON d.classid = 'pg_catalog.pg_attrdef'::regclass AND d.objid = f.oid
        AND d.refclassid = 'pg_catalog.pg_class'::regclass)
SELECT coalesce(r.rolname::text, $2, current_user::text),
       ARRAY(SELECT w FROM unnest($4::text[]) w WHERE NOT EXISTS (
             SELECT FROM named n WHERE n.name = w AND pg_catalog.has_column_privilege(r.oid, $1, n.attnum, 'UPDATE'))),
       coalesce(pg_catalog.has_table_privilege(r.oid, $1, 'DELETE'), false),
       EXISTS (SELECT FROM pg_catalog.pg_index i JOIN numbered o ON i.indkey[0] = o.attnum, named p
               WHERE i.indrelid = $1 AND i.indisvalid AND p.name = $5
                 AND pg_catalog.pg_get_expr(i.indpred, i.indrelid) = ANY (CASE
                     WHEN NOT p.is_flag THEN ARRAY[format('(%I IS NULL)', p.attname)]
                     WHEN p.attnotnull THEN ARRAY[format('(NOT %I)', p.attname), format('(%I = false)', p.attname)]
                     ELSE ARRAY[format('(%I IS NOT TRUE)', p.attname)] END)),
       EXISTS (SELECT FROM pg_catalog.pg_trigger t JOIN pg_catalog.pg_proc p ON p.oid = t.tgfoid
               WHERE t.tgrelid = $1 AND t.tgenabled <> 'D' AND t.tgtype & 4 <> 0
                 AND p.prosrc ILIKE '%notify%' AND strpos(p.prosrc, $6) > 0),
       (SELECT attidentity = '' AND NOT atthasdef FROM numbered),
       s.name, s.cached
FROM (SELECT) AS one
LEFT JOIN pg_catalog.pg_roles r ON r.rolname = coalesce($2, current_user::text)
LEFT JOIN (SELECT format('%I.%I', n.nspname, c.relname) AS name, s.seqcache AS cached
           FROM sequences JOIN pg_catalog.pg_sequence s ON s.seqrelid = sequences.id
           JOIN pg_catalog.pg_class c ON c.oid = s.seqrelid JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
           LIMIT 1) AS s ON true"#;

impl TableMapping {
    /// Inspects the table. Privileges are checked for `role`, or for the current role if it is
    /// `None`. An instance that locks the rows it reads may need a further one.
    pub(crate) async fn read_queue_facts(
        &self,
        database: &Database,
        role: Option<&str>,
        locks_rows: bool,
    ) -> Result<QueueFacts, SourceError> {
        let table = self.relation().id.0;
        let updated_columns = self.assigned_columns(locks_rows);
        let row = database
            .query_one(
                "inspecting the outbox table",
                FACTS_QUERY,
                &[
                    &table,
                    &role,
                    &self.sql().order_column(),
                    &updated_columns,
                    &self.mark_column().map(|it| escape_identifier(&it.name)),
                    &NOTIFICATIONS,
                ],
            )
            .await?;
        let sequence: Option<String> = row.get(6);
        Ok(QueueFacts {
            role: row.get(0),
            not_updatable: row.get(1),
            may_delete: row.get(2),
            has_pending_index: row.get(3),
            notifies: row.get(4),
            numbers: match (sequence, row.get(5)) {
                (Some(name), _) => NumberSource::Sequence {
                    name,
                    cached: row.get(7),
                },
                (None, Some(true)) => NumberSource::Application,
                (None, _) => NumberSource::Database,
            },
        })
    }

    /// Returns all columns on which the role needs the UPDATE privilege, quoted.
    pub(crate) fn assigned_columns(&self, locks_rows: bool) -> Vec<String> {
        let mut columns = self.written_columns();
        // `FOR UPDATE` requires the privilege on any one column. Existing roles have it on this one.
        if locks_rows && columns.is_empty() {
            let error = self.error.as_ref().map(|column| column.name.as_str());
            columns.push(error.unwrap_or(self.order_column()));
        }
        columns.into_iter().map(escape_identifier).collect()
    }
}
