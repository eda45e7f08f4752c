//! Inspection of the role's privileges on built-in functions, which some servers revoke from PUBLIC.

use crate::source::postgres::{Database, SourceError};

/// A built-in function that the session's role may not execute.
#[derive(Debug)]
pub(crate) struct DeniedFunction {
    pub(crate) name: String,
    pub(crate) argument_count: i16,
    /// The name and the arguments' types, as GRANT needs them.
    pub(crate) signature: String,
}

impl Database {
    /// Returns each form of the named functions that the current role may not execute.
    pub(crate) async fn denied_functions(
        &self,
        names: &[&str],
    ) -> Result<Vec<DeniedFunction>, SourceError> {
        let sql = "SELECT proname::text, pronargs, oid::regprocedure::text FROM pg_catalog.pg_proc
                   WHERE pronamespace = 'pg_catalog'::regnamespace AND proname = ANY ($1::text[]::name[])
                     AND NOT pg_catalog.has_function_privilege(oid, 'EXECUTE')
                   ORDER BY proname, pronargs";
        let rows = self
            .query("reading the role's privileges on functions", sql, &[&names])
            .await?;
        let functions = rows.iter().map(|row| DeniedFunction {
            name: row.get(0),
            argument_count: row.get(1),
            signature: row.get(2),
        });
        Ok(functions.collect())
    }
}
