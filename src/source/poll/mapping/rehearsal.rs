//! What a mapping would do to a table, for comparison with what an application's worker has done.

use super::TableMapping;
use super::state_columns::{StateKind, is_business_date, split_words, state_kind};
use super::state_values::{CLAIMED_VALUES, is_listed};
use crate::model::Column;
use crate::source::table::RowCondition;
use crate::source::table::survey::ColumnKind;

const CLAIM_WORDS: &str =
    "batch claim claimed lease leased lock locked picked processing started worker";
const BOOKKEEPING_WORDS: &str = "attempt attempts retry retries tries times error last updated \
    updatedat update modified offset partition";

/// The effects of a mapping, which a source has determined without changing a row.
#[derive(Default)]
pub struct Rehearsal {
    /// The rows that would be sent now, or `None` if the source cannot select them.
    pub(crate) ready: Option<RowCondition>,
    /// The rows that are pending, but not due.
    pub(crate) scheduled: Option<RowCondition>,
    /// The rows that the file means to leave out.
    pub(crate) ignored: Option<RowCondition>,
    pub(crate) stranded: Option<RowCondition>,
    /// The rows that the passing of time will not make due.
    pub(crate) never_due: Option<RowCondition>,
    pub(crate) requirements: Vec<Requirement>,
    pub(crate) time_tests: Vec<TimeTest>,
    pub(crate) new_row: NewRow,
    /// One entry for each column, or none if the state of an event is not part of its row.
    pub(crate) columns: Vec<ColumnUse>,
    /// The properties that appear to postpone events which would be sent now. Only a source without
    /// `columns` reports these, because its rows lack the properties that the mapping does not use.
    pub(crate) untested_schedules: Vec<String>,
    /// The indexes of the order columns.
    pub(crate) order: Vec<usize>,
    /// Whether rows that tie in a time or a number are sent in the order of their writing.
    pub(crate) has_write_order: bool,
    /// The options that must accompany a different mark, so that the states stay the same.
    pub(crate) implied_options: Vec<(&'static str, String)>,
}

/// A part of an option that every delivered row should still satisfy.
pub(crate) struct Requirement {
    pub(crate) option: &'static str,
    pub(crate) sql: String,
    pub(crate) violated: RowCondition,
}

/// An option that did not treat invented times in a column as a schedule should.
pub(crate) struct TimeTest {
    pub(crate) option: &'static str,
    pub(crate) column: String,
    pub(crate) fault: TimeFault,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeFault {
    /// A row is left out once its time is long past.
    Expires,
    /// A row does not become due at about its due time.
    Mistimed,
    /// The server could not evaluate the option.
    Unknown,
}

/// What the defaults say about a newly inserted row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum NewRow {
    /// Nothing speaks against its being sent, or it is left out on purpose.
    Accounted,
    NotPending,
    /// Its state depends on values that the application supplies.
    #[default]
    Unknown,
}

/// The part that a column has in a mapping.
pub(crate) struct ColumnUse {
    pub(crate) name: String,
    pub(crate) quoted: String,
    pub(crate) kind: ColumnKind,
    pub(crate) role: ColumnRole,
    /// Whether the column decides if a row is pending or due.
    pub(crate) is_tested: bool,
    /// Whether it is a part of the message, the row's identity or its creation time.
    pub(crate) is_of_event: bool,
    pub(crate) default: Evaluated,
    /// The SQL that the mark assigns, and its value.
    pub(crate) mark: Option<(String, Evaluated)>,
    /// The SQL for the current time in the column's zone.
    pub(crate) now: String,
    /// Whether a flag is written as `true` or `false`, and not as a number.
    pub(crate) has_boolean_literals: bool,
    /// For a time without a zone, the seconds east of UTC of the clock with which it is compared.
    pub(crate) clock_offset: Option<i64>,
}

/// What a column holds, according to the mapping or else to its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnRole {
    Status,
    Delivered,
    Abandoned,
    DueTime,
    /// The holder or the start of a worker's claim.
    Claim,
    /// Something else that a worker writes, such as a count of attempts.
    Bookkeeping,
    /// A part of the message, the row's identity or its creation time.
    Event,
    Other,
}

/// The value of an expression that was evaluated without a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Evaluated {
    Null,
    Text(String),
    Unknown,
}

/// Returns whether a status says that a worker is busy with the row.
pub(crate) fn is_claimed_status(status: &str) -> bool {
    let lists = [CLAIMED_VALUES, "in_process inprocess"];
    lists.iter().any(|list| is_listed(status.trim_end(), list))
}

impl ColumnUse {
    pub(crate) const fn is_time(&self) -> bool {
        matches!(self.kind, ColumnKind::Instant | ColumnKind::LocalTime)
    }

    /// Returns whether the column's value says if a row has been delivered.
    pub(crate) const fn is_state(&self) -> bool {
        matches!(self.role, ColumnRole::Status | ColumnRole::Delivered)
    }

    /// Returns whether the column appears to be written by the application, and not by a worker.
    pub(crate) const fn is_application_data(&self) -> bool {
        matches!(self.role, ColumnRole::Event | ColumnRole::Other)
    }

    /// Returns whether the application appears to delete rows by setting this flag or time.
    pub(crate) fn is_soft_deletion(&self) -> bool {
        let name = split_words(&self.name).concat();
        self.role == ColumnRole::Other
            && self.kind != ColumnKind::Text
            && is_listed(&name, "deleted isdeleted deletedat deletedon")
    }

    /// Returns whether the column is named like a part of a worker's lease, such as `locked_until`.
    pub(crate) fn is_lease(&self) -> bool {
        self.has_word(CLAIM_WORDS) || self.has_word("reserved invisible visibility")
    }

    /// Returns whether the column appears to be a count of attempts, or the last error.
    pub(crate) fn counts_failures(&self) -> bool {
        self.role == ColumnRole::Bookkeeping
            && !self.is_time()
            && self.has_word("attempt attempts retry retries tries times error")
            && !self.has_word("max limit left remaining")
    }

    fn has_word(&self, list: &str) -> bool {
        let words = split_words(&self.name);
        words.iter().any(|word| is_listed(word, list))
    }

    /// Returns whether this value says that a worker is busy with the row.
    pub(crate) fn shows_claim(&self, value: &str) -> bool {
        match self.role {
            ColumnRole::Status => is_claimed_status(value),
            ColumnRole::Claim if self.kind == ColumnKind::Boolean => value == "t",
            ColumnRole::Claim => self.default == Evaluated::Null,
            _ => false,
        }
    }
}

impl TableMapping {
    pub(in crate::source) fn is_of_event(&self, index: usize) -> bool {
        self.events.used.contains(&index)
            || self.keys.identity.contains(&index)
            || self.created() == Some(index)
    }

    pub(in crate::source) fn role_of(&self, index: usize, column: &Column) -> ColumnRole {
        let words = split_words(&column.name);
        let has_word = |list| words.iter().any(|word| is_listed(word, list));
        let is_written = self.written_columns().contains(&column.name.as_str());

        match state_kind(&self.table, column) {
            _ if self.is_of_event(index) && !is_written => ColumnRole::Event,
            Some(StateKind::Delivered) => ColumnRole::Delivered,
            Some(StateKind::Status) => ColumnRole::Status,
            _ if self.status_column() == Some(column.name.as_str()) => ColumnRole::Status,
            Some(StateKind::Abandoned) => ColumnRole::Abandoned,
            Some(StateKind::DueTime) if !is_business_date(&column.name) => ColumnRole::DueTime,
            _ if has_word(BOOKKEEPING_WORDS) => ColumnRole::Bookkeeping,
            _ if has_word(CLAIM_WORDS) => ColumnRole::Claim,
            _ if is_written => ColumnRole::Bookkeeping,
            _ => ColumnRole::Other,
        }
    }
}
