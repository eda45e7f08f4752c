//! Handles the kinds of delivered rows that have no record. The worker may send them elsewhere.

use super::draft::ConfigDraft;
use crate::cli::events::records::escape_line;
use crate::driver::RowKind;
use crate::infer::dialect::SqlFlavour;
use crate::infer::setting::{Basis, Setting};
use crate::infer::{DELIVERED_OPTION, PENDING_OPTION};
use crate::model::{MappingOptions, list_names};
use crate::router::MessageOptions;

pub(super) struct UnmatchedRows {
    /// The rows, as the end of a sentence.
    description: String,
    /// The SQL condition for them, if a column tells them apart.
    condition: Option<String>,
}

impl UnmatchedRows {
    pub(super) fn new(kinds: &[RowKind], dialect: SqlFlavour) -> Option<Self> {
        let column = kinds.first()?.column.as_ref();
        let kinds = kinds.iter().filter(|it| it.column.as_ref() == column);
        let values = Vec::from_iter(kinds.clone().map(|it| dialect.literal(&it.value)));
        let names = list_names(kinds.map(|it| escape_line(&it.to_string())));
        Some(Self {
            description: format!("the rows with {names}"),
            condition: column
                .map(|it| format!("{} IN ({})", dialect.identifier(it), values.join(", "))),
        })
    }

    /// Returns the question whose answer can leave the rows alone.
    pub(super) fn question(&self) -> Option<String> {
        self.condition.as_ref()?;
        Some(format!(
            "No record was found for {}. Does your worker send them to another broker, so that outboxd must leave them alone?",
            self.description
        ))
    }

    /// Excludes the rows from the draft, or else marks its message as unproven. Returns a note.
    pub(super) fn apply(&self, draft: &mut ConfigDraft, is_excluded: bool) -> String {
        let rows = &self.description;
        let Some(condition) = self.condition.as_ref().filter(|_| is_excluded) else {
            for key in [
                MessageOptions::TOPIC,
                MessageOptions::KEY,
                MessageOptions::VALUE,
            ] {
                if let Some(setting) = draft.find_mut(key).filter(|it| it.basis == Basis::Evidence)
                {
                    setting.basis = Basis::Guess;
                    setting.comment += &format!(" It is not proven for {rows}.");
                }
            }
            return format!(
                "warning: No record was found for {rows}, so their topic, key and value are guesses. If your worker sends them to another broker, exclude them in {PENDING_OPTION}."
            );
        };
        for key in [PENDING_OPTION, DELIVERED_OPTION] {
            if let Some(sql) = draft.find_mut(key).and_then(|it| it.value.as_mut()) {
                *sql = format!("({sql}) AND CASE WHEN {condition} THEN 1 ELSE 0 END = 0");
            }
        }
        match draft
            .find_mut(MappingOptions::IGNORED)
            .and_then(|it| it.value.as_mut())
        {
            Some(sql) => *sql = format!("({sql}) OR {condition}"),
            None => draft.0.push(
                Setting::new(MappingOptions::IGNORED, condition)
                    .explain("The rows that another worker sends."),
            ),
        }
        format!("outboxd leaves {rows} alone, so keep a worker for them.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unmatched_rows_are_excluded_or_make_the_message_a_guess() {
        let kind = RowKind {
            column: Some("Type".to_owned()),
            value: "it's".to_owned(),
        };
        let rows = UnmatchedRows::new(&[kind], SqlFlavour::Postgres).unwrap();
        let new_draft = || {
            let topic = Setting::new(MessageOptions::TOPIC, "a").based_on(Basis::Evidence);
            ConfigDraft(vec![topic, Setting::new(PENDING_OPTION, "x OR y")])
        };
        let [mut kept, mut excluded] = [new_draft(), new_draft()];
        rows.apply(&mut kept, false);
        assert_eq!(
            (kept.guesses(), kept.overrides()),
            (vec!["topic"], new_draft().overrides())
        );
        rows.apply(&mut excluded, true);
        assert_eq!(
            excluded.overrides()[1..],
            [
                r#"outboxd.poll.pending=(x OR y) AND CASE WHEN "Type" IN ('it''s') THEN 1 ELSE 0 END = 0"#,
                r#"outboxd.poll.ignored="Type" IN ('it''s')"#
            ]
        );
    }
}
