//! Completes an insert without a payload from its table, if the publication had no updates at its time.
//!
//! Publishing them can make the application's statements fail (rule R16), so this is the only evidence
//! of such an update. A row that has been deleted since shows nothing.

use super::relations::Catalog;
use crate::model::{PublicationName, Relation, Row, RowDefect, Value, Xid};
use crate::relay::error::Failure;
use crate::source::postgres::{RowCompletion, RowSearch};
use crate::source::table::StoredRow;
use crate::translate::EventTranslator;

const UNCERTAIN: &str = "it was inserted as NULL and has a value now, but the publication has no \
    updates of that time to show who wrote it; skip the event, and send its row with `outboxd \
    replay`; to prevent this, add update to the publication's publish parameter, if \
    each of its tables has a replica identity";

/// Describes the search for an inserted row, unless that cannot be identified.
fn plan_search(
    relation: &Relation,
    row: &Row<'_>,
    transaction: Xid,
    publication: Option<&PublicationName>,
    translator: &EventTranslator,
) -> Option<RowSearch> {
    let plan = translator.plan(relation.id)?;
    let payload = plan.payload_column();
    let name = |index: usize| Some(relation.columns.get(index)?.name.clone());

    // Under `REPLICA IDENTITY FULL`, every column counts as a key.
    let id = [plan.id_column()];
    let identity = translator.row_identity(relation.id)?;
    let identity = if identity.contains(&payload) {
        &id
    } else {
        identity
    };
    let to_condition = |index: &usize| match row.get(*index)? {
        Value::Text(text) => Some((name(*index)?, str::from_utf8(text).ok()?.to_owned())),
        Value::Null | Value::Unchanged => None,
    };

    let used_name = |index| name(index).filter(|_| plan.uses_column(index));
    Some(RowSearch {
        table: relation.table.clone(),
        columns: (0..relation.columns.len()).map(used_name).collect(),
        payload_column: name(payload)?,
        identity: identity.iter().map(to_condition).collect::<Option<_>>()?,
        transaction,
        publication: publication.cloned(),
    })
}

/// Returns the row to send in place of the inserted one, if any. It is a poison event if its payload
/// cannot be attributed to the transaction.
///
/// # Errors
/// Fails if the table cannot be read. That concerns all of its tombstones, so it is no poison event.
pub(super) async fn complete_row(
    relation: &Relation,
    inserted: &Row<'_>,
    transaction: Xid,
    publication: Option<&PublicationName>,
    translator: &EventTranslator,
    catalog: &impl Catalog,
) -> Result<Option<StoredRow>, Failure> {
    let search = plan_search(relation, inserted, transaction, publication, translator);
    let Some((search, plan)) = search.zip(translator.plan(relation.id)) else {
        return Ok(None);
    };

    let column = search.payload_column.clone();
    Ok(match catalog.find_completion(search).await? {
        RowCompletion::None => None,
        RowCompletion::Committed(row) => Some(row),
        RowCompletion::Unreadable(code) => {
            return Err(Failure::Uncommitted(format!(
                "an event from {} has no payload, and its row cannot be read to see whether its \
                 transaction added one (SQLSTATE {code}); grant the connector's role SELECT on that \
                 table, without row-level security, and restart outboxd; to send every insert as it \
                 was written, and this one as a tombstone, set skipped.operations=u",
                relation.table
            )));
        }
        RowCompletion::Uncertain => {
            let defects = [RowDefect::Inconvertible {
                index: plan.payload_column(),
                column,
                reason: UNCERTAIN,
            }];
            Some(StoredRow::merge(
                inserted,
                &inserted.reborrow().with_defects(&defects),
            )?)
        }
    })
}
