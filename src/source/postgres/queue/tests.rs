//! The snapshot of PostgreSQL's statements.

use crate::model::DatabaseKind;
use crate::source::poll::snapshots::{Arguments, StatementSnapshot, mappings};
use crate::source::poll::{Cursor, DeadSelection, Purge, RowId};
use crate::source::postgres::Database;
use crate::source::sql::backlog::{self, count_rejected};
use crate::source::sql::dead_rows;
use crate::source::sql::validation::sample_statuses;

#[tokio::test]
async fn statements_match_the_snapshot() {
    let (db, mut out) = (&Database::recording().await, StatementSnapshot::default());
    for (name, mut table) in mappings(DatabaseKind::Postgres) {
        let arguments = Arguments::new(&table);
        let (row, by_id, share) = (&arguments.row, &arguments.by_id, &arguments.share);
        let (rows, all) = (std::slice::from_ref(row), &DeadSelection::All);
        out.start_section(name);
        out.add("pending", &table.sql().pending_condition());
        out.add("index", &table.pending_index().unwrap_or_default());
        let indexes = [table.pending_rows_index(), table.dead_rows_index()];
        for index in indexes.into_iter().flatten() {
            out.add("named index", &index.sql);
        }
        out.add("delivered", &table.sql().delivered_condition());
        let sendable = table.sql().sendable_rows();
        out.add("sendable", &format!("{sendable:?}"));
        out.add("assigned", &table.assigned_columns(true).join(", "));
        let (cursor, request) = (&mut Cursor::default(), &arguments.request());
        match table.keys.is_numbered {
            true => {
                out.run("read", table.read_numbered(db, share, cursor, request))
                    .await
            }
            false => {
                out.run("read", table.read_in_order(db, share, cursor, request))
                    .await
            }
        }
        out.run("mark", table.mark_delivered(db, rows)).await;
        for count in [1, 10] {
            out.run("reject", table.reject(db, row, Arguments::rejection(count)))
                .await;
        }
        out.run("backlog", backlog::count(db, &table)).await;
        out.run("rejected", count_rejected(db, &table)).await;
        out.run("dead keys", backlog::dead_keys(db, &table, 5))
            .await;
        out.run("dead list", dead_rows::list(db, &table, "id", by_id, 5))
            .await;
        out.run("retry", dead_rows::retry(db, &table, "id", all))
            .await;
        out.run(
            "discard",
            dead_rows::discard(db, &table, "id", all, "it's old", None),
        )
        .await;
        out.run("purge", table.purge(db, None, Purge::Delete)).await;
        let page = RowId::from_values(["1"; 4]);
        out.run("stranded", table.find_stranded_rows(db, Some(&page), 1))
            .await;
        out.run("validate", table.validate(db)).await;
        out.run("statuses", sample_statuses(db, &mut table)).await;
        table.has_write_hooks = true;
        out.run("mark with triggers", table.mark_delivered(db, rows))
            .await;
        out.run(
            "discard with triggers",
            dead_rows::discard(db, &table, "id", all, "it's old", None),
        )
        .await;
    }
    out.assert_matches("postgres.txt");
}
