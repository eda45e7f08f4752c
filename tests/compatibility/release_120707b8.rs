//! Every public item that release 120707b8 added to 7ae5036b. Never edit this file.

use outboxd::source::DatabaseError;
use outboxd::source::table::{RowSelection, RowVisitor, Table, TableReader};

async_fn!(TableReader::visit_errors(this: &dyn TableReader, table: &Table, columns: (&str, Option<&str>), selection: &RowSelection, visitor: &mut RowVisitor<'_>) -> Result<(), DatabaseError>);
