//! Tells the marks of several workers apart.
//!
//! Once two workers have caught up, their marks are set in the same rows, so the sample cannot show
//! that they are independent. Names and indexes can. Setting another worker's mark would hide rows
//! from it, and testing that mark would hide rows from outboxd, so the user must choose.

use super::clock::Clocks;
use super::definition::mentions;
use super::field::SurveyedField;
use super::mark::Mark;
use super::role::InferredRole;
use super::setting::Setting;
use super::state::StateColumns;
use super::words::{
    DELIVERED, DELIVERY, FILLER, IN_PROGRESS, NEGATION, PENDING, STATUS, TIME, WordList, Words,
};
use super::{ON_DELIVERED_OPTION, PENDING_OPTION};

/// Further words that say nothing about who sets a column.
const NEUTRAL: WordList =
    "to been successfully name code cd id value type enum current job task record row";
/// Words of the other lists that do name a destination, or a job of its own.
const DISTINCTIVE: WordList = "kafka exported synced notified";
/// Words for delivery that go with any other.
const OUTCOME: WordList = "success successful succeeded done";
/// The number of letters that the forms of a verb share, as in `send` and `sent`.
const STEM_LENGTH: usize = 3;

/// Returns the part of a name that says whose mark it is, such as `kafka` in `kafka_sent_at`.
fn owner(words: &Words) -> String {
    let lists = [
        FILLER,
        DELIVERED,
        DELIVERY,
        IN_PROGRESS,
        PENDING,
        NEGATION,
        STATUS,
        TIME,
        NEUTRAL,
    ];
    let rest = lists
        .iter()
        .fold(words.clone(), |rest, list| rest.without(list));
    rest.joined() + words.find(DISTINCTIVE).unwrap_or_default()
}

fn verb_stem(words: &Words) -> Option<String> {
    let words = words.without(OUTCOME);
    let verb = words.find(DELIVERED).or(words.find(DELIVERY))?;
    Some(verb.chars().take(STEM_LENGTH).collect())
}

/// Returns whether each column has a partial index for its own pending rows, as two queries need.
fn are_indexed_separately(one: &SurveyedField<'_>, other: &SurveyedField<'_>) -> bool {
    let has_own_index = |field: &SurveyedField<'_>, other: &SurveyedField<'_>| {
        // An index on the rows that have a time serves the deletion of old rows.
        let mut predicates = field.index_predicates();
        predicates
            .any(|sql| !mentions(sql, &other.name) && (!field.is_time() || sql.contains("IS NULL")))
    };
    has_own_index(one, other) && has_own_index(other, one)
}

impl<'t> StateColumns<'t> {
    /// Returns whether the worker that sets this state's columns can be assumed to set the mark too.
    /// One worker has at most a status, a flag and a time, and names them alike.
    pub(super) fn is_same_worker(&self, mark: &Mark<'_>) -> bool {
        let words = &mark.field.words;
        let name = owner(words);
        // The time at which the work started is no worker's mark.
        if mark.field.role != InferredRole::Mark && words.has(IN_PROGRESS) && name.is_empty() {
            return true;
        }
        let fits_status = self.status.as_ref().is_none_or(|status| {
            let mut values = status.delivered_words();
            let is_named_alike = owner(&status.field.words) == name
                || !name.is_empty() && values.any(|value| owner(&value) == name);
            is_named_alike && !are_indexed_separately(status.field, mark.field)
        });
        let fits = |other: &Mark<'_>| {
            let verbs = verb_stem(words).zip(verb_stem(&other.field.words));
            other.is_flag() != mark.is_flag()
                && owner(&other.field.words) == name
                && verbs.is_none_or(|(one, other)| one == other)
                && !are_indexed_separately(other.field, mark.field)
        };
        fits_status && self.marks.iter().all(fits)
    }

    /// Gives a mark to the first other worker that it fits, or to a new one.
    pub(super) fn add_to_rival(&mut self, mark: Mark<'t>) {
        match self.rivals.iter_mut().find(|it| it.is_same_worker(&mark)) {
            Some(rival) => rival.marks.push(mark),
            None => self.rivals.push(Self {
                marks: vec![mark],
                ..Self::new(self.table, None)
            }),
        }
    }

    fn workers(&self) -> impl Iterator<Item = &Self> {
        [self].into_iter().chain(&self.rivals)
    }

    /// Asks which rows are pending, if the table may have several workers.
    pub(super) fn ask_for_pending(&self, clocks: &Clocks) -> Option<Setting> {
        self.rivals.first()?;
        let choices = self
            .workers()
            .flat_map(|it| candidates(it.own_pending(clocks)));
        let columns = self.workers().map(|worker| {
            let status = worker.status.iter().map(|status| status.field);
            let fields = status.chain(worker.marks.iter().map(|mark| mark.field));
            fields
                .map(|field| field.name.as_str())
                .collect::<Vec<_>>()
                .join(" with ")
        });
        Some(Setting::question(PENDING_OPTION, choices.collect()).explain(format!(
            "Which mark belongs to the worker that outboxd replaces? {} may be the marks of different workers. Test only its mark, or rows that another worker marks first are never sent.",
            columns.collect::<Vec<_>>().join(" and ")
        )))
    }

    /// Asks how rows are marked, if the table may have several workers.
    pub(super) fn ask_for_mark(&self, clocks: &Clocks) -> Option<Setting> {
        self.rivals.first()?;
        let choices = self
            .workers()
            .flat_map(|it| candidates(it.on_delivered(clocks, false)));
        Some(Setting::question(ON_DELIVERED_OPTION, choices.collect()).explain(
            "How does the worker that outboxd replaces mark a delivered row? Set only its mark, or another worker misses the row. If one worker sets several of these, join them with commas.",
        ))
    }
}

/// Returns the value of an option, or its possible values.
fn candidates(setting: Setting) -> Vec<String> {
    setting.value.map_or(setting.choices, |value| vec![value])
}
