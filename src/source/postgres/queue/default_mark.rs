//! Evidence about a mark that was detected by name, and whose default makes rows look delivered.

use postgres_protocol::escape::escape_identifier;

use crate::model::ErrorClass;
use crate::model::finding::Finding;
use crate::source::poll::findings::{default_mark_in_doubt, default_mark_in_effect};
use crate::source::poll::{ProcessedKind, TableMapping};
use crate::source::postgres::{Database, SourceError};

/// The number of newest rows that are examined.
const SAMPLE_ROWS: u32 = 100;

/// The marks of a table's newest rows.
#[derive(Default)]
pub(in crate::source::postgres) struct NewestMarks {
    /// The highest number of a marked row.
    pub(in crate::source::postgres) last_number: Option<i64>,
    /// Whether there are rows, and none was marked later than it was created.
    is_marked_at_creation: bool,
}

impl TableMapping {
    pub(in crate::source::postgres) async fn newest_marks(
        &self,
        database: &Database,
    ) -> Result<NewestMarks, SourceError> {
        let time = self.processed.as_ref();
        let time = time.filter(|column| column.kind == ProcessedKind::Time);
        let is_early = time.zip(self.created.as_ref());
        let is_early = is_early.map_or("false".to_owned(), |(mark, created)| {
            format!(
                "{} <= {}",
                escape_identifier(&mark.name),
                escape_identifier(&created.name)
            )
        });
        let (order, table) = (self.sql().order_column(), self.table.sql_target());
        let sql = format!(
            "SELECT max(number) FILTER (WHERE NOT is_pending), bool_and(is_early IS TRUE)
             FROM (SELECT {order}, {}, {is_early} FROM {table} ORDER BY {order} DESC LIMIT {SAMPLE_ROWS})
                  AS newest (number, is_pending, is_early)",
            self.sql().pending_condition()
        );
        let operation = "examining the marks of the newest rows";
        let rows = database.query_text_rows(operation, &sql).await?;
        let text = |index: usize| rows.first().and_then(|row| row.get(index));
        Ok(NewestMarks {
            last_number: text(0).and_then(|text| text.parse().ok()),
            is_marked_at_creation: text(1) == Some("t"),
        })
    }

    /// Refuses the mark if the rows show that its default applies, and otherwise warns.
    pub(in crate::source::postgres) async fn check_default_mark(
        &self,
        database: &Database,
    ) -> Result<Option<Finding>, SourceError> {
        if !self.has_default_mark() {
            return Ok(None);
        }
        let marks = match self.newest_marks(database).await {
            // The other checks report why the table cannot be read.
            Err(error) if error.class() == ErrorClass::Fatal => NewestMarks::default(),
            marks => marks?,
        };
        Ok(Some(match marks.is_marked_at_creation {
            true => default_mark_in_effect(self),
            false => default_mark_in_doubt(self),
        }))
    }
}
