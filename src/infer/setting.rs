//! A line of the generated configuration: an inferred value or an open question.

/// The value of an open question. The configuration loader rejects it as a placeholder.
pub(crate) const PLACEHOLDER: &str = "<set this line>";

pub(crate) const PENDING_OPTION: &str = "outboxd.poll.pending";
pub(crate) const DUE_OPTION: &str = "outboxd.poll.due";
pub(crate) const DELIVERED_OPTION: &str = "outboxd.poll.delivered";
pub(crate) const ON_DELIVERED_OPTION: &str = "outboxd.poll.on.delivered";
pub(crate) const KEEP_OPTION: &str = "outboxd.poll.keep.days";

/// What the value of a setting rests on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Basis {
    /// Names and conventions. The user must review it.
    Guess,
    /// What the old worker left behind: its marks, its topics or its records.
    Evidence,
    /// The user's flag or answer.
    Chosen,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The option's name. If it is empty, only the comment is written.
    pub(crate) key: String,
    /// The explanation and the evidence.
    pub(crate) comment: String,
    /// The value, or `None` if the user must provide it.
    pub(crate) value: Option<String>,
    /// The values that may answer the question.
    pub(crate) choices: Vec<String>,
    pub(crate) basis: Basis,
}

impl Setting {
    pub(crate) fn new(key: &str, value: impl Into<String>) -> Self {
        Self {
            value: Some(value.into()),
            ..Self::question(key, Vec::new())
        }
    }

    pub(crate) fn question(key: &str, choices: Vec<String>) -> Self {
        Self {
            key: key.to_owned(),
            comment: String::new(),
            value: None,
            choices,
            basis: Basis::Guess,
        }
    }

    /// Returns the only choice as the value, or a question if there are none or several.
    pub(crate) fn from_choices(key: &str, mut choices: Vec<String>) -> Self {
        match choices.len() {
            1 => Self::new(key, choices.remove(0)),
            _ => Self::question(key, choices),
        }
    }

    pub(crate) fn note(text: impl Into<String>) -> Self {
        Self::new("", "").explain(text)
    }

    /// Returns the value of an option, unless it is absent or open.
    pub(crate) fn find<'s>(settings: &'s [Self], key: &str) -> Option<&'s str> {
        settings
            .iter()
            .find(|setting| setting.key == key)?
            .value
            .as_deref()
    }

    /// Replaces the basis, which is a guess by default.
    pub(crate) fn based_on(self, basis: Basis) -> Self {
        Self { basis, ..self }
    }

    /// Appends a question to the comment if the user must provide the value.
    pub(crate) fn ask_if_open(self, question: &str) -> Self {
        match self.value {
            Some(_) => self,
            None => self.explain(question),
        }
    }

    /// Appends a sentence to the comment.
    pub(crate) fn explain(mut self, sentence: impl Into<String>) -> Self {
        if !self.comment.is_empty() {
            self.comment.push(' ');
        }
        self.comment.push_str(&sentence.into());
        self
    }

    pub(crate) fn explain_all(self, sentences: impl IntoIterator<Item = String>) -> Self {
        sentences.into_iter().fold(self, Self::explain)
    }
}
