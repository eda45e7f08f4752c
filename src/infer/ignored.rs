//! Records the rows that the pending condition leaves out on purpose.
//!
//! With that line in the file, a row in any other state is known to be waiting.

use super::clock::Clocks;
use super::setting::Setting;
use super::state::StateColumns;
use crate::model::MappingOptions;

impl StateColumns<'_> {
    pub(super) fn ignored(&self, pending: &Setting, clocks: &Clocks) -> Setting {
        // Of only two states, the user names one as pending and the other as delivered.
        let by_status = self
            .status
            .as_ref()
            .filter(|status| pending.value.is_some() || !status.has_only_two_unknown_values())
            .and_then(|status| status.left_out_sql());
        let excluded = self.exclusions().into_iter();
        let excluded = excluded.map(|condition| format!("NOT ({})", condition.sql));
        let mut conditions = Vec::from_iter(by_status.into_iter().chain(excluded));

        if let Some(template) = self.table.framework.and_then(|framework| framework.ignored) {
            conditions.extend(clocks.render_record(|clock| clock.expand(self.table, template)));
        }

        // This suits either answer, because a pending row is sent even if it is listed here.
        if let Some(doubt) = self.doubt_about_failures()
            && let [all, retried] = doubt.choices.as_slice()
        {
            conditions.push(format!("{all} AND NOT ({retried})"));
        }

        let sql = if conditions.is_empty() {
            "1 = 0".to_owned()
        } else {
            conditions.join(" OR ")
        };
        Setting::new(MappingOptions::IGNORED, sql).explain(
            "The rows that are left out on purpose. Any other row that is neither pending, delivered nor dead makes `outboxd status` fail.",
        )
    }
}
