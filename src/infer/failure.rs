//! Writes the options that record rejections and dead rows.

use super::definition::mentions;
use super::role::InferredRole;
use super::setting::Setting;
use super::state::StateColumns;
use super::status::Meaning;

impl StateColumns<'_> {
    /// Returns the options for rows that the broker rejects. `pending` selects the rows.
    pub(super) fn failure(&self, pending: &Setting) -> Vec<Setting> {
        if !self.rivals.is_empty() {
            return vec![Setting::note(
                "Rejections are not recorded, because the columns for them may be another worker's. A rejected row therefore stays pending and is retried, and later rows with its key wait for it.",
            )];
        }
        let table = self.table;
        let errors = table.all(InferredRole::Error);
        let error = errors.min_by_key(|field| !field.words.has("error"));
        let dead_state = self.dead_state();
        let can_give_up = error.is_some() && dead_state.is_some();
        // If counting could end a row's pending state, nothing would show that it holds its key.
        let may_limit = |name: &str| {
            let mut predicates = pending.value.iter().chain(&pending.choices);
            pending.value.is_none() || predicates.any(|sql| mentions(sql, name))
        };
        let attempts = table
            .first(InferredRole::Attempts)
            .filter(|field| can_give_up || !may_limit(&field.name));
        let count = attempts.map(|field| format!("{} = {} + 1", field.sql, field.count_sql()));
        let record = error.map(|field| format!("{} = :error", field.sql));
        let mut settings = Vec::new();
        if count.is_some() || record.is_some() {
            let setting = Setting::new("outboxd.poll.on.failure", join([count, record.clone()]));
            settings.push(setting.explain(
                "The assignments for a row that the broker rejects. Outages do not count.",
            ));
        }
        let (Some(error), Some(state)) = (error, dead_state) else {
            let reason = match error {
                Some(_) => "The pending rows are not known, so outboxd.poll.dead is not set",
                None => {
                    "No error column could tell rows that outboxd gave up from those that the application abandoned"
                }
            };
            settings.push(Setting::note(format!(
                "{reason}. A rejected row therefore stays pending and is retried, and later rows with its key wait for it."
            )));
            return settings;
        };
        let no_error = if error.is_nullable { "NULL" } else { "''" };
        let reset = [
            state.revive,
            attempts.map(|field| format!("{} = 0", field.sql)),
            Some(format!("{} = {no_error}", error.sql)),
        ];
        let gave_up = format!("{} LIKE 'outboxd gave up:%'", error.sql);
        let dead = state.condition.map_or(gave_up.clone(), |condition| {
            format!("{condition} AND {gave_up}")
        });
        settings.extend([
            Setting::new("outboxd.poll.on.dead", join([state.assignment, record])).explain(format!(
                "After outboxd.poll.max.attempts rejections, a row is dead and holds back its key until `outboxd dead` retries or discards it. {} tells it from rows that the application abandoned.",
                error.name
            )),
            Setting::new("outboxd.poll.dead", dead),
            Setting::new("outboxd.poll.on.retry", join(reset)),
        ]);
        settings
    }

    /// Returns the state of a dead row, or `None` if the pending state is not known.
    fn dead_state(&self) -> Option<DeadState> {
        let unchanged = DeadState {
            assignment: None,
            condition: self.unmarked_sql(),
            revive: None,
        };
        let Some(status) = &self.status else {
            return self.suspects.is_empty().then_some(unchanged);
        };
        let revive = status.assignments(Meaning::Pending);
        if revive.len() != 1 {
            return None;
        }
        let failed = [Meaning::Exhausted, Meaning::Failed].into_iter();
        Some(
            match failed
                .flat_map(|meaning| status.assignments(meaning))
                .next()
            {
                Some(failed) => DeadState {
                    assignment: Some(failed.clone()),
                    condition: Some(failed),
                    revive: revive.into_iter().next(),
                },
                None => unchanged,
            },
        )
    }
}

/// The part of a dead row's state that is not in the error column.
struct DeadState {
    assignment: Option<String>,
    condition: Option<String>,
    /// The assignment that makes the row pending again.
    revive: Option<String>,
}

fn join<const N: usize>(assignments: [Option<String>; N]) -> String {
    assignments
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(", ")
}
