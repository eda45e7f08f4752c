//! The macro that makes a test of each scenario and log.

/// Declares a module for each scenario. A row must name every source, with either the expression
/// that creates it or the reason why it cannot have the case. A scenario in the same file as its
/// table is named `super::scenario`.
macro_rules! cells {
    ($($group:ident::$scenario:ident {
        wal: $wal:ident $wal_detail:expr,
        binlog: $binlog:ident $binlog_detail:expr,
        change_tables: $change_tables:ident $change_tables_detail:expr,
    })*) => {$(
        mod $scenario {
            use super::*;

            cells!(@cell wal, $group::$scenario, $wal $wal_detail);
            cells!(@cell binlog, $group::$scenario, $binlog $binlog_detail);
            cells!(@cell change_tables, $group::$scenario, $change_tables $change_tables_detail);
        }
    )*};
    (@cell $name:ident, $scenario:path, runs $source:expr) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            $scenario(Box::new($source.await)).await;
        }
    };
    (@cell $name:ident, $scenario:path, cannot $reason:expr) => {};
}
