//! Discards the one polled row that `outboxd skip` names, with or without a running relay.

use crate::ops::SkipRefusal;
use crate::source::DatabaseError;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{DeadSelection, TableMapping};

/// Discards the undelivered row with this ID, unless the tables have several.
pub(crate) async fn discard_row(
    session: &dyn PollSession,
    tables: &[TableMapping],
    id: &str,
    reason: &str,
) -> Result<(), SkipRefusal> {
    let selection = DeadSelection::Ids(vec![id.to_owned()]);
    let to_refusal = |error: DatabaseError| SkipRefusal::Database(error.to_string());

    let has_row = async |table: &TableMapping| {
        let rows = session.dead_rows(table, &selection, 1).await;
        rows.map(|rows| !rows.is_empty()).map_err(to_refusal)
    };

    let mut owners = Vec::new();
    for table in tables {
        if has_row(table).await? {
            owners.push(table);
        }
    }
    let table = match owners[..] {
        [] => return Err(SkipRefusal::NoRow),
        [table] => table,
        _ => return Err(SkipRefusal::SharedId),
    };

    let rows = session.discard(table, &selection, reason, Some(1)).await;
    if !rows.map_err(to_refusal)?.is_empty() {
        Ok(())
    } else if has_row(table).await? {
        Err(SkipRefusal::SharedId)
    } else {
        Err(SkipRefusal::NoRow)
    }
}
