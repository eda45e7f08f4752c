//! Checks that the rows which were delivered just before a gap still exist.

use std::collections::HashMap;

use crate::model::RelationId;
use crate::relay::audit::id_column;
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::{Gap, RowTrace};
use crate::relay::replay::Replay;
use crate::source::table::{RowCondition, RowSelection, StoredRow};

/// Returns a reason if one of these tables has lost a witness. `tails` limits the search in
/// large tables.
pub(super) async fn find_missing_witness(
    gap: &Gap,
    tables: &[RelationId],
    rows: &mut Replay,
    mut tails: HashMap<RelationId, RowCondition>,
) -> Result<Option<String>, Failure> {
    for table in &rows.tables {
        let id = table.table.relation.id;
        let name = table.table.name();
        if !tables.contains(&id) {
            continue;
        }

        let witnesses = gap.since.witnesses.of(name);
        let mut unseen = Vec::from_iter(witnesses.iter().filter(|row| !row.is_cleaned()));

        // The order of commits is not that of transaction IDs.
        let xids = unseen.iter().map(|row| row.xid);
        let Some(oldest) =
            xids.reduce(|oldest, xid| if xid.follows(oldest) { oldest } else { xid })
        else {
            continue;
        };
        let mut selection = RowSelection::default();
        selection
            .conditions
            .push(RowCondition::SinceTransaction(oldest));
        selection.conditions.extend(tails.remove(&id));

        let columns = [&*id_column(&mut rows.translator, table)?];
        let mut on_row = |row: &StoredRow| {
            let trace = RowTrace::new(name, row.get(0)?.unwrap_or_default().as_bytes());
            unseen.retain(|witness| witness.trace != trace);
            Ok(())
        };
        let visit = rows
            .reader
            .visit(&table.table, &columns, &selection, &mut on_row);
        visit.await?;

        if !unseen.is_empty() {
            return Ok(Some(format!(
                "rows that were delivered just before it have been deleted from {name}, so its own may have been too"
            )));
        }
    }
    Ok(None)
}
