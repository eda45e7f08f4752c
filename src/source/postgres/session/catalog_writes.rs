//! What the transactions that changed a publication have left in the catalog.

use crate::source::postgres::{Database, SourceError};

/// The catalog rows that one transaction wrote, as far as they still exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CatalogWrites {
    pub(crate) xid: u32,
    /// The number of publications, and of their tables and schemas.
    pub(crate) publication_rows: u32,
    /// Whether it also created or altered other objects.
    pub(crate) is_migration: bool,
}

/// Every new object has a row in `pg_depend`. The other catalogs show the usual alterations.
const QUERY: &str = "
WITH writes (xid, is_publication, is_other) AS (
    SELECT xmin::text, true, false FROM pg_catalog.pg_publication
  UNION ALL
    SELECT xmin::text, refclassid = 'pg_catalog.pg_publication'::regclass, classid NOT IN (
        SELECT oid FROM pg_catalog.pg_class WHERE relname IN ('pg_publication_rel', 'pg_publication_namespace'))
    FROM pg_catalog.pg_depend
  UNION ALL SELECT xmin::text, false, true FROM pg_catalog.pg_class
  UNION ALL SELECT xmin::text, false, true FROM pg_catalog.pg_attribute
  UNION ALL SELECT xmin::text, false, true FROM pg_catalog.pg_namespace
  UNION ALL SELECT xmin::text, false, true FROM pg_catalog.pg_proc
  UNION ALL SELECT xmin::text, false, true FROM pg_catalog.pg_description)
SELECT xid::bigint, count(*) FILTER (WHERE is_publication), bool_or(is_other)
FROM writes WHERE xid = ANY ($1) GROUP BY xid";

impl Database {
    /// Looks up the catalog rows of these transactions. This scans the catalog, but locks no table.
    pub(crate) async fn catalog_writes(
        &self,
        xids: &[u32],
    ) -> Result<Vec<CatalogWrites>, SourceError> {
        let xids: Vec<String> = xids.iter().map(u32::to_string).collect();
        let rows = self
            .query("examining a change of the publication", QUERY, &[&xids])
            .await?;
        let writes = rows.iter().map(|row| CatalogWrites {
            xid: row.get::<_, i64>(0) as u32,
            publication_rows: row.get::<_, i64>(1) as u32,
            is_migration: row.get(2),
        });
        Ok(writes.collect())
    }
}
