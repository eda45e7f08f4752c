//! Discards the one polled row that `outboxd skip` names, with or without a running relay.

use std::slice;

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

    let find_owners = async |tables| {
        let owners = find_tables_with_row(session, tables, id).await;
        owners.map_err(to_refusal)
    };

    let owners = find_owners(tables).await?;
    let table = match owners[..] {
        [] => return Err(SkipRefusal::NoRow),
        [table] => table,
        _ => return Err(SkipRefusal::SharedId),
    };

    let rows = session.discard(table, &selection, reason, Some(1)).await;
    if !rows.map_err(to_refusal)?.is_empty() {
        Ok(())
    } else if !find_owners(slice::from_ref(table)).await?.is_empty() {
        Err(SkipRefusal::SharedId)
    } else {
        Err(SkipRefusal::NoRow)
    }
}

/// Returns the tables that have an undelivered row with this ID.
pub(crate) async fn find_tables_with_row<'t>(
    session: &dyn PollSession,
    tables: &'t [TableMapping],
    id: &str,
) -> Result<Vec<&'t TableMapping>, DatabaseError> {
    let selection = DeadSelection::Ids(vec![id.to_owned()]);
    let mut owners = Vec::new();
    for table in tables {
        if !session.dead_rows(table, &selection, 1).await?.is_empty() {
            owners.push(table);
        }
    }
    Ok(owners)
}
