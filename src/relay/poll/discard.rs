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

    let mut owners = Vec::new();
    for table in tables {
        let rows = session.dead_rows(table, &selection, 2).await;
        owners.extend(rows.map_err(to_refusal)?.iter().map(|_| table));
    }
    let table = match owners[..] {
        [] => return Err(SkipRefusal::NoRow),
        [table] => table,
        _ => return Err(SkipRefusal::SharedId),
    };

    let rows = session.discard(table, &selection, reason).await;
    match rows.map_err(to_refusal)?.len() {
        0 => Err(SkipRefusal::NoRow),
        1 => Ok(()),
        count => Err(SkipRefusal::ReusedId(count)),
    }
}
