//! The parts of a draft that consumers and the old worker notice, each with what it rests on.

use super::draft::ConfigDraft;
use crate::cli::events::records::escape_line;
use crate::infer::setting::{Basis, Setting};
use crate::infer::{KEEP_OPTION, ON_DELIVERED_OPTION};
use crate::router::MessageOptions;

/// The name of each part, and its option. Where two have the same name, a draft has only one.
const PARTS: [(&str, &str); 7] = [
    ("topic", MessageOptions::TOPIC),
    ("exchange", MessageOptions::EXCHANGE),
    ("routing key", MessageOptions::ROUTING_KEY),
    ("key", MessageOptions::KEY),
    ("value", MessageOptions::VALUE),
    ("value", "outboxd.cosmos.payload"),
    ("mark", ON_DELIVERED_OPTION),
];

/// Returns whether an option is one of the parts.
pub(super) fn is_part(key: &str) -> bool {
    PARTS.iter().any(|(_, option)| *option == key)
}

/// Returns the word for what a setting's value rests on.
pub(super) const fn label(setting: &Setting) -> &'static str {
    match (&setting.value, setting.basis) {
        (None, _) => "open",
        (_, Basis::Guess) => "guess",
        (_, Basis::Evidence) => "evidence",
        (_, Basis::Chosen) => "chosen",
    }
}

impl ConfigDraft {
    fn parts(&self) -> impl Iterator<Item = (&'static str, &Setting)> {
        let find = |(name, key)| Some((name, self.0.iter().find(|it| it.key == key)?));
        PARTS.into_iter().filter_map(find)
    }

    /// Returns a line for each part.
    pub(super) fn summarize(&self) -> String {
        let width = self.parts().map(|(name, _)| name.len()).max();
        let width = width.unwrap_or_default() + 2;
        let line = |name: &str, label: &str, value: &str| {
            let line = format!("    {name:<width$}{label:<10}{}", escape_line(value));
            format!("{}\n", line.trim_end())
        };
        let mut text = String::from_iter(self.parts().map(|(name, setting)| {
            line(name, label(setting), setting.value.as_deref().unwrap_or(""))
        }));
        let has_mark = self.0.iter().any(|it| it.key == ON_DELIVERED_OPTION);
        if !has_mark && Setting::find(&self.0, KEEP_OPTION) == Some("0") {
            text += &line("mark", "chosen", "none; the row is deleted");
        }
        text
    }

    /// Returns the names of the parts that are guesses.
    pub(super) fn guesses(&self) -> Vec<&'static str> {
        let parts = self.parts();
        let guesses = parts.filter(|(_, it)| it.value.is_some() && it.basis == Basis::Guess);
        guesses.map(|(name, _)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_is_labelled_with_its_basis() {
        let draft = ConfigDraft(vec![
            Setting::new(KEEP_OPTION, "0"),
            Setting::question(MessageOptions::VALUE, Vec::new()),
            Setting::new(MessageOptions::KEY, "id"),
            Setting::new(MessageOptions::TOPIC, "{type}").based_on(Basis::Evidence),
        ]);
        let summary = draft.summarize();
        assert_eq!(
            Vec::from_iter(summary.lines().map(str::trim_start)),
            [
                "topic  evidence  {type}",
                "key    guess     id",
                "value  open",
                "mark   chosen    none; the row is deleted"
            ]
        );
        assert_eq!(draft.guesses(), ["key"]);
    }
}
