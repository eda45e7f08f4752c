//! Rows that a read must exclude although they are too many to list.

use super::RowId;

/// A description of rows to exclude. The source finds them with a query.
#[derive(Debug, Clone, Default)]
pub struct HeldRows<'r> {
    /// The values of the route column whose rows are excluded.
    pub routes: Vec<&'r str>,
    /// A row that is excluded together with all earlier rows. It has no effect if it is deleted.
    pub up_to: Option<&'r RowId>,
    /// Whether the keys of the pending rows among those are excluded too.
    ///
    /// With no `routes`, this also tells whether rows keep their order within a key at all, even if
    /// nothing is held. With `routes` it does not, because it is then also unset if only the rows of
    /// those routes may be overtaken.
    pub blocks_keys: bool,
    /// Whether the keys of all dead rows are excluded.
    pub has_dead_keys: bool,
}

impl HeldRows<'_> {
    pub(crate) const fn is_empty(&self) -> bool {
        self.routes.is_empty() && self.up_to.is_none() && !self.has_dead_keys
    }
}
