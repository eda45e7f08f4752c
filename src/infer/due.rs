//! Infers when a pending row is due and not leased.

use super::DUE_OPTION;
use super::clock::{CLOCK_QUESTION, Clocks, TimeReading};
use super::field::SurveyedField;
use super::mark::Mark;
use super::role::InferredRole;
use super::setting::Setting;
use super::state::StateColumns;

/// The assumed duration of a lease of which the table records only the start.
const LEASE_MINUTES: i64 = 5;
const LONGEST_LEASE_MINUTES: i64 = 30;

impl StateColumns<'_> {
    /// Returns the option for due times and leases, if the table has any.
    pub(super) fn due(&self, clocks: &Clocks) -> Option<Setting> {
        self.ask_for_schedules(self.due_by_names(clocks), clocks)
    }

    fn due_by_names(&self, clocks: &Clocks) -> Option<Setting> {
        let table = self.table;
        let summary = "A pending row is sent only when this is true. Until then, later rows with its key overtake it.";
        if let Some(framework) = table.framework
            && let Some(template) = framework.due
        {
            let choices = clocks.render(|clock| clock.expand(table, template));
            let times: Vec<_> = table
                .fields
                .iter()
                .filter(|field| field.is_time())
                .collect();
            let evidence = format!("This is how {} selects them.", framework.name);
            let setting = Setting::from_choices(DUE_OPTION, choices)
                .ask_if_open(CLOCK_QUESTION)
                .explain(summary)
                .explain(evidence);
            return Some(setting.explain_all(clocks.evidence(&times)));
        }
        let is_suspect = |field: &SurveyedField<'_>| {
            self.suspects
                .iter()
                .any(|mark| mark.field.index == field.index)
        };
        let planned = table
            .all(InferredRole::MarkOrDue)
            .filter(|field| !self.is_mark(field.index) && !is_suspect(field));
        let mut times: Vec<_> = table
            .all(InferredRole::Due)
            .chain(planned)
            .chain(table.all(InferredRole::LeaseEnd))
            .collect();
        if table.first(InferredRole::LeaseEnd).is_none() {
            times.extend(table.all(InferredRole::LeaseStart));
        }
        let has_lease_time = table.lease_time().is_some();
        let holders: Vec<_> = table
            .all(InferredRole::LeaseHolder)
            .filter(|_| !has_lease_time)
            .collect();
        let by_status = self
            .status
            .as_ref()
            .and_then(|status| status.unclaimed_sql());
        let is_claimable = !has_lease_time && (by_status.is_some() || !holders.is_empty());
        let claim_time = table.claim_time().filter(|_| is_claimable);
        if let Some(claim_time) = claim_time {
            times.retain(|field| field.index != claim_time.index);
        }
        // A worker that releases a row resets its status, but may leave the rest of the claim behind.
        let unclaimed: Vec<_> = match &by_status {
            Some(sql) if claim_time.is_some() || !holders.is_empty() => vec![sql.clone()],
            _ => holders
                .iter()
                .map(|field| Mark::new(table, field).unset_sql())
                .collect(),
        };
        if times.is_empty() && unclaimed.is_empty() {
            return None;
        }
        let has_passed = |field: &SurveyedField<'_>, is_start: bool, clock: &TimeReading| {
            let limit = match is_start {
                true => clock.ago(table, field, LEASE_MINUTES),
                false => clock.now(table, field),
            };

            let is_lease = matches!(
                field.role,
                InferredRole::LeaseStart | InferredRole::LeaseEnd
            );
            let released = by_status
                .as_ref()
                .filter(|_| is_lease && !self.postpones_unclaimed_rows(field));
            let mut alternatives = Vec::from_iter(released.cloned());
            if field.is_nullable {
                alternatives.push(format!("{} IS NULL", field.sql));
            }

            let has_passed = format!("{} <= {limit}", field.sql);
            if alternatives.is_empty() {
                return has_passed;
            }
            format!("({} OR {has_passed})", alternatives.join(" OR "))
        };
        let render = |unclaimed: &[String]| {
            clocks.render(|clock| {
                let mut conditions: Vec<_> = times
                    .iter()
                    .map(|field| has_passed(field, field.role == InferredRole::LeaseStart, clock))
                    .collect();
                match claim_time {
                    Some(field) => conditions.push(format!(
                        "({} OR {})",
                        unclaimed.join(" AND "),
                        has_passed(field, true, clock)
                    )),
                    None => conditions.extend_from_slice(unclaimed),
                }
                match conditions.is_empty() {
                    true => table.dialect.always().to_owned(),
                    false => conditions.join(" AND "),
                }
            })
        };
        let describe = |field: &&SurveyedField<'_>| match field.role {
            InferredRole::LeaseEnd => format!("{} is the end of a worker's lease.", field.name),
            InferredRole::LeaseStart => format!(
                "{} is the start of a worker's lease, which is assumed to last {LEASE_MINUTES} minutes.",
                field.name
            ),
            InferredRole::LeaseHolder => {
                format!("{} is set while a worker holds the row.", field.name)
            }
            _ => format!("{} is the earliest time to send it.", field.name),
        };
        let mut evidence: Vec<_> = times.iter().chain(&holders).map(describe).collect();
        evidence.extend(claim_time.map(|field| {
            format!(
                "A worker's claim is assumed to expire {LEASE_MINUTES} minutes after {}.",
                field.name
            )
        }));
        let mut choices = render(&unclaimed);
        let mut question = CLOCK_QUESTION;
        if claim_time.is_none() && !holders.is_empty() {
            question = "Will your worker keep running beside outboxd?";
            choices.extend(render(&[]));
            evidence.push(
                "No column shows when its claim expires. Test for the claim only if your worker keeps running, or the rows that it holds when it stops are never sent.".to_owned(),
            );
        }
        let compared: Vec<_> = times.iter().copied().chain(claim_time).collect();
        let setting = match clocks.is_unknown_for(&compared) {
            true => Setting::question(DUE_OPTION, choices),
            false => Setting::from_choices(DUE_OPTION, choices),
        };
        Some(
            setting
                .ask_if_open(question)
                .explain(summary)
                .explain_all(evidence)
                .explain_all(clocks.evidence(&compared)),
        )
    }

    /// Returns whether an unclaimed row has a time that is too far ahead to be left over from a lease.
    /// The application then also uses the lease to schedule rows.
    fn postpones_unclaimed_rows(&self, lease: &SurveyedField<'_>) -> bool {
        let horizon = self.table.survey.clock.now + LONGEST_LEASE_MINUTES * 60;
        let mut times = self.unmarked_rows().into_iter();
        times.any(|row| lease.seconds(row).is_some_and(|time| time > horizon))
    }
}
