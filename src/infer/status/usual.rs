//! Suggests the status of delivered rows where no row or definition shows it.

use super::{Meaning, StatusColumn};
use crate::infer::mark::Mark;
use crate::infer::words::DELIVERED;
use crate::source::table::survey::ColumnKind;

const USUAL_WORDS: [&str; 3] = ["sent", "published", "processed"];

impl StatusColumn<'_> {
    /// Returns assignments of the values that workers often use, spelled like the pending value.
    /// The verb in the name of `mark` comes first.
    pub(in crate::infer) fn usual_deliveries(&self, mark: Option<&Mark<'_>>) -> Vec<String> {
        let pending = self
            .with(Meaning::Pending)
            .find_map(|it| it.text.as_deref());
        let Some(pending) = pending.filter(|_| !self.lists_its_values()) else {
            return Vec::new();
        };
        let values: Vec<String> = match pending.parse::<i32>() {
            Ok(code) => Vec::from([1, 2].map(|step| code.saturating_add(step).to_string())),
            Err(_) if self.field.kind != ColumnKind::Text => Vec::new(),
            Err(_) => {
                let verb = mark.and_then(|mark| mark.field.words.find(DELIVERED));
                let others = USUAL_WORDS.into_iter().filter(|it| Some(*it) != verb);
                let words = verb.into_iter().chain(others);
                words.map(|word| spell_like(word, pending)).collect()
            }
        };
        let is_new = |text: &&String| !self.values.iter().any(|it| it.text.as_ref() == Some(*text));
        let assignment = |text: &String| {
            format!(
                "{} = {}",
                self.field.sql,
                self.table.constant(self.field, text)
            )
        };
        values.iter().filter(is_new).map(assignment).collect()
    }
}

/// Gives a lowercase word the capitals of `model`: all, the first, or none.
fn spell_like(word: &str, model: &str) -> String {
    match (model.contains(char::is_lowercase), word.split_at_checked(1)) {
        (false, _) => word.to_uppercase(),
        (true, Some((first, rest))) if model.starts_with(char::is_uppercase) => {
            first.to_uppercase() + rest
        }
        _ => word.to_owned(),
    }
}
