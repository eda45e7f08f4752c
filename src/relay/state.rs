//! Where a connector keeps its state (rule R7).

pub(super) mod topic;
