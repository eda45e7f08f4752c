//! Lists what connectors have left in the catalog, and removes a slot's parts from a comment.

use postgres_protocol::escape::escape_literal;

use super::inspect::slot_mark;
use super::publication::{execute_publication_change, publication_lock_sql, wrap_in_do_block};
use crate::model::{PublicationName, SlotName, TableName};
use crate::source::postgres::{Database, SourceError, SourceOptions};

const OPERATION: &str = "listing the connector's objects";

/// A publication, and the comment in which connectors may have their state.
pub(crate) struct CommentedPublication {
    pub(crate) name: PublicationName,
    pub(crate) comment: String,
    /// Whether the session may change and drop it.
    pub(crate) is_owned: bool,
    /// The owner, unless that is a superuser, whose role no other administrator can obtain.
    pub(crate) grantable_owner: Option<String>,
}

/// A function `outboxd_notify`, with one of the triggers that call it.
pub(crate) struct Notifier {
    pub(crate) schema: String,
    /// The table of the trigger, if there is one.
    pub(crate) table: Option<TableName>,
    pub(crate) owns_function: bool,
    pub(crate) owns_table: bool,
}

impl CommentedPublication {
    fn parts(&self) -> impl Iterator<Item = &str> {
        let parts = self.comment.split([';', '\n']).map(str::trim);
        parts.filter(|part| !part.is_empty())
    }

    /// Returns whether the comment has state of one of these slots.
    pub(crate) fn has_state_of(&self, slots: &[SlotName]) -> bool {
        self.parts().any(|part| is_state_of(part, slots))
    }

    /// Returns the parts of the comment that are not the state of these slots.
    pub(crate) fn other_parts(&self, slots: &[SlotName]) -> Vec<&str> {
        Vec::from_iter(self.parts().filter(|part| !is_state_of(part, slots)))
    }
}

/// Matches the same parts as [`state_removal_sql`].
fn is_state_of(part: &str, slots: &[SlotName]) -> bool {
    let words = Vec::from_iter(part.splitn(5, ' '));
    slots.iter().any(|slot| match words.as_slice() {
        ["outboxd", _, "of", name, _] => name.strip_suffix(':') == Some(slot.as_str()),
        _ => part
            .strip_prefix(&slot_mark(slot))
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(' ')),
    })
}

/// Returns the statement that removes the state of these slots from the publication's comment. Other text
/// is preserved, including concurrent changes. If there is none and it `may_drop`, it drops the publication.
pub(crate) fn state_removal_sql(
    options: &SourceOptions,
    slots: &[SlotName],
    may_drop: bool,
) -> String {
    let names = Vec::from_iter(slots.iter().map(SlotName::as_str)).join("|");
    wrap_in_do_block(&format!(
        "DECLARE removal text;
BEGIN
  PERFORM {lock};
  FOR removal IN
    SELECT CASE WHEN {may_drop} AND kept = '' THEN format('DROP PUBLICATION %I', pubname)
                ELSE format('COMMENT ON PUBLICATION %I IS %L', pubname, kept) END
    FROM pg_catalog.pg_publication, coalesce(pg_catalog.obj_description(oid, 'pg_publication'), '') AS comment,
         pg_catalog.ltrim(pg_catalog.regexp_replace(comment,
             '(^|[;\\n]) *outboxd (slot=({names})( [^;\\n]*)?|[^ ;\\n]+ of ({names}): [^;\\n]*)(?=[;\\n]|$)', '', 'g'), '; ') AS kept
    WHERE pubname = {publication}
  LOOP EXECUTE removal; END LOOP;
END",
        lock = publication_lock_sql(options),
        publication = escape_literal(options.publication.as_str()),
    ))
}

impl Database {
    pub(crate) async fn commented_publications(
        &self,
    ) -> Result<Vec<CommentedPublication>, SourceError> {
        let sql =
            "SELECT pubname::text, coalesce(pg_catalog.obj_description(oid, 'pg_publication'), ''),
                          pg_catalog.pg_has_role(pubowner, 'USAGE'),
                          (SELECT rolname::text FROM pg_catalog.pg_roles r WHERE r.oid = pubowner AND NOT rolsuper)
                   FROM pg_catalog.pg_publication ORDER BY pubname";
        let rows = self.query(OPERATION, sql, &[]).await?;
        let publications = rows.iter().filter_map(|row| {
            Some(CommentedPublication {
                name: PublicationName::new(row.get::<_, &str>(0)).ok()?,
                comment: row.get(1),
                is_owned: row.get(2),
                grantable_owner: row.get(3),
            })
        });
        Ok(publications.collect())
    }

    /// Runs a statement from [`state_removal_sql`].
    pub(crate) async fn remove_state(
        &self,
        options: &SourceOptions,
        sql: &str,
    ) -> Result<(), SourceError> {
        execute_publication_change(self, options, "removing the connector's state", sql).await
    }

    /// Returns whether the role exists, is no superuser, and owns nothing but publications.
    pub(crate) async fn is_role_disposable(&self, role: &str) -> Result<bool, SourceError> {
        let sql = "SELECT FROM pg_catalog.pg_roles r WHERE rolname = $1::text AND NOT rolsuper AND NOT EXISTS (
                       SELECT FROM pg_catalog.pg_shdepend WHERE refobjid = r.oid AND deptype = 'o'
                       AND classid <> 'pg_catalog.pg_publication'::regclass)";
        Ok(!self.query(OPERATION, sql, &[&role]).await?.is_empty())
    }

    /// Returns the functions and triggers that `setup` has created for polled tables.
    pub(crate) async fn notifiers(&self) -> Result<Vec<Notifier>, SourceError> {
        let sql = "SELECT fn.nspname::text, n.nspname::text, c.relname::text,
                          pg_catalog.pg_has_role(f.proowner, 'USAGE'),
                          coalesce(pg_catalog.pg_has_role(c.relowner, 'USAGE'), false)
                   FROM pg_catalog.pg_proc f JOIN pg_catalog.pg_namespace fn ON fn.oid = f.pronamespace
                   LEFT JOIN pg_catalog.pg_trigger t ON t.tgfoid = f.oid AND t.tgname = f.proname
                   LEFT JOIN pg_catalog.pg_class c ON c.oid = t.tgrelid
                   LEFT JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
                   WHERE f.proname = 'outboxd_notify' AND f.pronargs = 0 ORDER BY 1, 2, 3";
        let rows = self.query(OPERATION, sql, &[]).await?;
        let notifiers = rows.iter().map(|row| {
            let names = Option::zip(row.get(1), row.get(2));
            Notifier {
                schema: row.get(0),
                table: names.map(|(schema, name)| TableName { schema, name }),
                owns_function: row.get(3),
                owns_table: row.get(4),
            }
        });
        Ok(notifiers.collect())
    }

    /// Returns the partial indexes of a table that enforce nothing, like those that `setup` creates.
    pub(crate) async fn partial_indexes(
        &self,
        table: &TableName,
    ) -> Result<Vec<TableName>, SourceError> {
        let sql = "SELECT i.relname::text FROM pg_catalog.pg_index x
                   JOIN pg_catalog.pg_class i ON i.oid = x.indexrelid AND i.relkind = 'i'
                   JOIN pg_catalog.pg_class c ON c.oid = x.indrelid
                   JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
                   WHERE n.nspname = $1::text AND c.relname = $2::text
                     AND x.indpred IS NOT NULL AND NOT x.indisunique AND NOT x.indisexclusion ORDER BY 1";
        let rows = self
            .query(OPERATION, sql, &[&table.schema, &table.name])
            .await?;
        let indexes = rows.iter().map(|row| TableName {
            schema: table.schema.clone(),
            name: row.get(0),
        });
        Ok(indexes.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_of_a_slot_with_a_longer_name_is_another_part() {
        let publication = CommentedPublication {
            name: PublicationName::new("shared").unwrap(),
            comment: "Ours;\noutboxd slot=a; outboxd slot=a_2; outboxd gaps of a: {}; \
                      outboxd gaps of a_2: {}; outboxd slot=a left=0/1 xid=7 read=1 system=1"
                .to_owned(),
            is_owned: true,
            grantable_owner: None,
        };

        let slots = [SlotName::new("a").unwrap()];
        assert!(publication.has_state_of(&slots));
        assert_eq!(
            publication.other_parts(&slots),
            ["Ours", "outboxd slot=a_2", "outboxd gaps of a_2: {}"]
        );
    }
}
