//! Infers what each value of a status column means.

mod claims;
mod evidence;
mod meaning;
mod usual;

pub(crate) use self::meaning::Meaning;
use super::field::SurveyedField;
use super::mark::Mark;
use super::role::InferredRole;
use super::table::CandidateTable;
use super::words::Words;
use crate::source::table::survey::{ColumnKind, SampledRow};

struct Value<'t> {
    /// The value, or `None` for NULL.
    text: Option<String>,
    meaning: Meaning,
    /// The sampled rows that have it.
    rows: Vec<&'t SampledRow>,
}

pub(super) struct StatusColumn<'t> {
    table: &'t CandidateTable<'t>,
    pub(super) field: &'t SurveyedField<'t>,
    values: Vec<Value<'t>>,
    /// Sentences about meanings that do not follow from the values' names.
    evidence: Vec<String>,
}

/// The reason why the pending values are not certain, and the conditions that may be right.
pub(super) struct PendingDoubt {
    /// A question, followed by the reason for it.
    pub(super) reason: String,
    pub(super) choices: Vec<String>,
}

impl<'t> StatusColumn<'t> {
    /// Finds and interprets the status columns, the most likely first. `mark` is the table's best
    /// flag or time.
    pub(super) fn infer(table: &'t CandidateTable<'t>, mark: Option<&Mark<'t>>) -> Vec<Self> {
        let read = |field| Self::read(table, field);
        let own = table.all(InferredRole::Status).map(read);
        // Under any other name, the values themselves must describe delivery.
        let others = table
            .all(InferredRole::ForeignStatus)
            .chain(table.all(InferredRole::Unknown));
        let others = others
            .filter(|field| field.kind == ColumnKind::Text)
            .map(read);
        let others = others
            .filter(|status| status.describes_delivery() || mark.is_none() && status.is_doubtful());
        let candidates = own
            .chain(others)
            .filter(|status| !status.is_independent_of(mark));
        let mut statuses: Vec<_> = candidates.collect();
        statuses.sort_by_key(|status| !status.has(Meaning::Pending));
        if table
            .framework
            .is_none_or(|framework| framework.statuses.is_empty())
        {
            for status in &mut statuses {
                status.apply_mark(mark);
                status.apply_definitions(mark);
                status.apply_retries();
            }
        }
        statuses
    }

    fn read(table: &'t CandidateTable<'t>, field: &'t SurveyedField<'t>) -> Self {
        let known = table
            .framework
            .map_or(&[][..], |framework| framework.statuses);
        let mut texts = field.known_values();
        texts.extend(known.iter().map(|(text, _)| (*text).to_owned()));
        let texts = texts
            .into_iter()
            .map(Some)
            .chain(field.has_nulls().then_some(None));
        let value = |text: Option<String>| {
            let rows = table
                .rows()
                .iter()
                .filter(|row| field.value(row) == text.as_deref());
            let listed = known
                .iter()
                .find(|(known, _)| Some(*known) == text.as_deref());
            let named = || text.as_deref().map_or(Meaning::Unknown, Meaning::of);
            Value {
                rows: rows.collect(),
                meaning: listed.map_or_else(named, |(_, meaning)| *meaning),
                text,
            }
        };
        Self {
            table,
            field,
            values: texts.map(value).collect(),
            evidence: Vec::new(),
        }
    }

    fn describes_delivery(&self) -> bool {
        let is_named = |list| self.values.iter().any(|value| value.has_word(list));
        is_named("pending un")
            && is_named("sent published dispatched processed relayed")
            && !self.has(Meaning::Unknown)
            && !self.field.words.has("type name topic action operation")
    }

    /// Returns whether the column may be the status of either the message or something else.
    pub(super) fn is_doubtful(&self) -> bool {
        self.field.role == InferredRole::ForeignStatus
            && !self.describes_delivery()
            && !self.has(Meaning::Unknown)
            && (self.has(Meaning::Pending) || self.has(Meaning::Delivered))
    }

    /// Returns whether several values occur in both marked and unmarked rows, as those of the
    /// application's own entities do.
    fn is_independent_of(&self, mark: Option<&Mark<'_>>) -> bool {
        let is_mixed = |value: &&Value<'_>| {
            let is_outcome = matches!(value.meaning, Meaning::Failed | Meaning::Exhausted);
            !is_outcome
                && mark.is_some_and(|mark| {
                    (1..value.rows.len()).contains(&mark.count_set(&value.rows))
                })
        };
        self.values.iter().filter(is_mixed).count() > 1 && self.has(Meaning::Unknown)
    }

    fn with(&self, meaning: Meaning) -> impl Iterator<Item = &Value<'t>> + Clone {
        self.values
            .iter()
            .filter(move |value| value.meaning == meaning)
    }

    pub(super) fn has(&self, meaning: Meaning) -> bool {
        self.with(meaning).next().is_some()
    }

    /// Returns the words of each value that means delivered.
    pub(super) fn delivered_words(&self) -> impl Iterator<Item = Words> {
        let values = self.with(Meaning::Delivered);
        values.filter_map(|value| value.text.as_deref().map(Words::of))
    }

    pub(super) fn rows(&self, meaning: Meaning) -> Vec<&'t SampledRow> {
        self.with(meaning)
            .flat_map(|value| value.rows.iter().copied())
            .collect()
    }

    fn constant(&self, value: &Value<'_>) -> String {
        let text = value.text.as_ref();
        text.map_or("NULL".to_owned(), |text| {
            self.table.constant(self.field, text)
        })
    }

    /// Returns the condition for rows with one of these values.
    fn condition<'v>(&'v self, values: impl Iterator<Item = &'v Value<'t>>) -> Option<String> {
        let column = &self.field.sql;
        let (nulls, values): (Vec<_>, Vec<_>) = values.partition(|value| value.text.is_none());
        let constants: Vec<String> = values.iter().map(|value| self.constant(value)).collect();
        let condition = match constants.as_slice() {
            [] => return nulls.first().map(|_| format!("{column} IS NULL")),
            [constant] => format!("{column} = {constant}"),
            _ => format!("{column} IN ({})", constants.join(", ")),
        };
        Some(match nulls.is_empty() {
            true => condition,
            false => format!("({column} IS NULL OR {condition})"),
        })
    }

    fn pending_values(&self) -> impl Iterator<Item = &Value<'t>> + Clone {
        self.with(Meaning::Pending).chain(self.with(Meaning::Retry))
    }

    pub(super) fn pending_sql(&self) -> Option<String> {
        self.condition_with_claims(self.pending_values())
            .filter(|_| self.has(Meaning::Pending))
    }

    pub(super) fn delivered_sql(&self) -> Option<String> {
        self.condition(self.with(Meaning::Delivered))
    }

    pub(super) fn has_only_two_unknown_values(&self) -> bool {
        self.values.len() == 2 && self.with(Meaning::Unknown).count() == 2
    }

    /// Returns the condition for the values that are final, and for the sampled ones without a known
    /// meaning, about which the user is asked or told.
    pub(super) fn left_out_sql(&self) -> Option<String> {
        self.condition(self.values.iter().filter(|value| match value.meaning {
            Meaning::Failed | Meaning::Exhausted | Meaning::Withdrawn => true,
            Meaning::Unknown => value.text.is_some() && !value.rows.is_empty(),
            _ => false,
        }))
    }

    /// Returns the condition for rows whose value does not occur in the sample.
    pub(super) fn unsampled_sql(&self) -> Option<String> {
        let sampled = self.values.iter().filter(|value| !value.rows.is_empty());
        let condition = self.condition(sampled)?;
        Some(match self.field.is_nullable && !self.field.has_nulls() {
            true => format!("{} IS NULL OR NOT ({condition})", self.field.sql),
            false => format!("NOT ({condition})"),
        })
    }

    /// Returns an assignment for each value with this meaning that the application may be using.
    /// Of values that differ only in case, the most frequent is chosen.
    pub(super) fn assignments(&self, meaning: Meaning) -> Vec<String> {
        let mut values: Vec<_> = self.with(meaning).collect();
        values.sort_by_key(|value| std::cmp::Reverse(value.rows.len()));
        if values.first().is_some_and(|value| !value.rows.is_empty()) {
            values.retain(|value| !value.rows.is_empty());
        }
        values.dedup_by_key(|value| value.folded());
        let assignment = |value| format!("{} = {}", self.field.sql, self.constant(value));
        values.into_iter().map(assignment).collect()
    }

    /// Returns the reason to ask which values are pending, if there is one.
    pub(super) fn doubt(&self) -> Option<PendingDoubt> {
        let list = |values: &[&Value<'_>]| {
            values
                .iter()
                .map(|value| self.constant(value))
                .collect::<Vec<_>>()
                .join(", ")
        };
        let each = |values: &[&Value<'t>]| {
            let conditions = values
                .iter()
                .map(|value| self.condition_with_claims([*value].into_iter()));
            conditions.flatten().collect::<Vec<_>>()
        };
        let pending: Vec<_> = self.with(Meaning::Pending).collect();
        let Some(first) = pending.first() else {
            let open: Vec<_> = self
                .with(Meaning::Unknown)
                .chain(self.with(Meaning::InProgress))
                .collect();
            let reason = format!(
                "Which {0} does a new row have? No value of {0} is known to mean pending.",
                self.field.name
            );
            return Some(PendingDoubt {
                reason,
                choices: each(&open),
            });
        };
        if self.is_doubtful() {
            let reason = format!(
                "Does {} tell whether a row has been delivered? It may describe something else.",
                self.field.name
            );
            return Some(PendingDoubt {
                reason,
                choices: Vec::from_iter(self.pending_sql()),
            });
        }
        if pending.iter().any(|value| value.folded() != first.folded()) {
            let reason = format!(
                "Which values of {} does your worker send? Each of {} may mean pending.",
                self.field.name,
                list(&pending)
            );
            let choices = self
                .pending_sql()
                .into_iter()
                .chain(each(&pending))
                .collect();
            return Some(PendingDoubt { reason, choices });
        }
        let is_code =
            |value: &Value<'_>| self.field.kind == ColumnKind::Integer && value.text.is_some();
        let unclear = self.values.iter().filter(|value| match value.meaning {
            Meaning::Failed => self.may_be_retried(value),
            Meaning::Unknown if is_code(value) => {
                self.may_be_retried(value)
                    || self.has(Meaning::Delivered) && self.may_be_claimed(value)
            }
            Meaning::Unknown => !value.rows.is_empty() && self.has(Meaning::Delivered),
            _ => false,
        });
        let unclear: Vec<_> = unclear.collect();
        if unclear.is_empty() {
            return self.doubt_about_claims();
        }
        let wider =
            self.condition_with_claims(self.pending_values().chain(unclear.iter().copied()));
        let verb = match unclear.iter().all(|value| self.may_be_retried(value)) {
            true => "retry",
            false => "also send",
        };
        let constants = Vec::from_iter(unclear.iter().map(|value| self.constant(value)));
        Some(PendingDoubt {
            reason: format!(
                "Does your worker {verb} rows with {} = {}?",
                self.field.name,
                constants.join(" or ")
            ),
            choices: self.pending_sql().into_iter().chain(wider).collect(),
        })
    }

    /// Returns whether anything suggests that the application sends rows with this value again.
    fn may_be_retried(&self, value: &Value<'_>) -> bool {
        let table = self.table;
        let most = table.most_attempts(table.rows());
        let has_attempts_left = |row: &&SampledRow| {
            let limit = table
                .first(InferredRole::MaxAttempts)
                .and_then(|field| field.number(row));
            (1..limit.unwrap_or(most)).contains(&table.attempts(row))
        };
        let is_indexed = value.is_in(&self.indexed_with_pending());
        let is_failed = value.meaning == Meaning::Failed;
        is_indexed
            || is_failed && self.has(Meaning::Exhausted)
            || value
                .rows
                .iter()
                .any(|row| has_attempts_left(row) || table.is_scheduled(row))
    }

    /// Describes the values and the evidence for their meanings.
    pub(super) fn describe(&self) -> Vec<String> {
        let describe = |value: &Value<'_>| {
            let meaning = match value.meaning {
                Meaning::Pending | Meaning::Retry => "pending",
                Meaning::Delivered => "delivered",
                Meaning::InProgress => "claimed, and pending once the claim has expired",
                Meaning::Unknown => "meaning unknown",
                Meaning::Failed | Meaning::Exhausted | Meaning::Withdrawn => "ignored",
            };
            format!(
                "{} ({meaning}; {} sampled)",
                self.constant(value),
                value.rows.len()
            )
        };
        let values: Vec<String> = self.values.iter().map(describe).collect();
        let name = &self.field.name;
        let summary = match values.is_empty() {
            true => format!("{name} is the status, but no row or definition shows its values."),
            false => format!("{name} is the status: {}.", values.join(", ")),
        };
        [summary]
            .into_iter()
            .chain(self.evidence.iter().cloned())
            .chain(self.describe_unseen_claims())
            .collect()
    }
}

impl Value<'_> {
    fn has_word(&self, list: &'static str) -> bool {
        self.text
            .as_ref()
            .is_some_and(|text| Words::of(text).has(list))
    }

    fn is_in(&self, texts: &[String]) -> bool {
        self.text.as_ref().is_some_and(|text| texts.contains(text))
    }

    fn folded(&self) -> Option<String> {
        self.text.as_ref().map(|text| text.to_lowercase())
    }
}
