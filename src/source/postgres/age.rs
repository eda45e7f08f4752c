//! The one SQL expression for the age of a transaction.

use crate::model::Xid;

/// Returns the `bigint` number of transactions since the `xid` expression. Larger values are older.
///
/// A frozen row keeps its `xmin`, for which the server's own function turns negative after 2^31
/// transactions. Such a result therefore means old. The special IDs of `initdb` are the oldest.
///
/// The server counts from an ID that it fixes once per transaction, so an ID that is assigned a
/// moment later is negative too. Up to [`Xid::FUTURE_MARGIN`], it stays negative, and means new.
///
/// Ages repeat after 2^32 transactions. A row of that age can look recent, and is then selected and
/// perhaps sent again. An ID beyond the margin, as after a restore, looks very old, so that all rows
/// count as written since. Neither leaves out a recent event.
pub(super) fn age_sql(xid: &str) -> String {
    let margin = Xid::FUTURE_MARGIN;
    format!(
        "(CASE pg_catalog.age({xid}) WHEN 2147483647 THEN 4294967296 \
         ELSE ((pg_catalog.age({xid})::int8 + {margin}) & 4294967295) - {margin} END)"
    )
}

impl Xid {
    /// Returns the [`age_sql`] of this transaction.
    pub(super) fn age_sql(self) -> String {
        age_sql(&format!("'{}'::pg_catalog.xid", self.0))
    }
}
