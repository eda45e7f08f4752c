//! Formats an event for `outboxd peek`, as text or as a line of JSON.

use serde_json::{Map, Value};

use crate::cli::events::records::RecordFormatter;
use crate::relay::OwnedRecord;
use crate::spelling::spell;

pub(super) struct EventFormat {
    pub(super) records: RecordFormatter,
    pub(super) is_json: bool,
}

impl EventFormat {
    /// Formats a record, or the reason that its event cannot be sent. `lsn` is `None` for polled
    /// rows, which have no log position.
    pub(super) fn apply(
        &self,
        number: usize,
        record: &Result<OwnedRecord, String>,
        lsn: Option<String>,
    ) -> String {
        if self.is_json {
            return self.to_json(record, lsn).to_string();
        }

        match record {
            Ok(record) => {
                let suffix = lsn.map_or(String::new(), |lsn| format!(", committed at {lsn}"));
                self.records.format_record(number, record, &suffix)
            }
            Err(reason) => spell(format!("{number}. cannot be sent: {reason}\n")),
        }
    }

    fn to_json(&self, record: &Result<OwnedRecord, String>, lsn: Option<String>) -> Value {
        let mut fields = match record {
            Ok(record) => self.records.record_to_json(record),
            Err(reason) => Map::from_iter([("problem".to_owned(), spell(reason.clone()).into())]),
        };
        fields.extend(lsn.map(|lsn| ("lsn".to_owned(), lsn.into())));
        fields.into()
    }
}
