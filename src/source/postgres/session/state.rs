//! The comments in which a connector can keep its state.

use super::slot_record::slot_reads_sql;
use crate::model::PublicationName;
use crate::source::postgres::{Database, SourceError, SourceOptions};

/// The comments that may hold a connector's state, and the server that has them.
#[derive(Debug, Clone, Default)]
pub(crate) struct StateComments {
    /// See [`SlotReads`](crate::source::postgres::SlotReads) for these two.
    pub(crate) system: String,
    pub(crate) since: i64,
    /// That of the configured publication, if it exists.
    pub(crate) configured: Option<Comment>,
    /// Those of the state publications of all roles, by name.
    pub(crate) own: Vec<Comment>,
}

#[derive(Debug, Clone)]
pub(crate) struct Comment {
    pub(crate) publication: PublicationName,
    pub(crate) text: Option<String>,
    pub(crate) may_write: bool,
}

impl Database {
    /// Reads the comments. Privileges are those of `role`, or else of the current role.
    pub(crate) async fn state_comments(
        &self,
        options: &SourceOptions,
        role: Option<&str>,
    ) -> Result<StateComments, SourceError> {
        // The function `obj_description` would plan its query again for each run.
        let sql = format!(
            "SELECT reads.system::text, reads.since, p.pubname::text,
                    (SELECT description FROM pg_catalog.pg_description WHERE objoid = p.oid AND classoid = p.tableoid),
                    coalesce(pg_catalog.pg_has_role(r.oid, p.pubowner, 'USAGE'), false)
             FROM (SELECT {}) AS reads
             LEFT JOIN pg_catalog.pg_publication p ON p.pubname = $1 OR pg_catalog.starts_with(p.pubname::text, '{}')
             LEFT JOIN pg_catalog.pg_roles r ON r.rolname = coalesce($2::text, current_user::text)
             ORDER BY p.pubname",
            slot_reads_sql("NULL"),
            PublicationName::STATE_PREFIX
        );
        let name = options.publication.as_str();
        let rows = self
            .query_repeated("reading the connector's state", &sql, &[Some(name), role])
            .await?;

        let mut comments = StateComments::default();
        for row in rows {
            comments.system = row.get(0);
            comments.since = row.get(1);
            let Some(Ok(publication)) = row.get::<_, Option<&str>>(2).map(PublicationName::new)
            else {
                continue;
            };

            let comment = Comment {
                publication,
                text: row.get(3),
                may_write: row.get(4),
            };
            if comment.publication == options.publication {
                comments.configured = Some(comment);
            } else {
                comments.own.push(comment);
            }
        }
        Ok(comments)
    }
}
