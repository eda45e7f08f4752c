//! Finds the simplest expression for one part of the records, and states the evidence for it.

use super::remarks::Remarks;
use super::sample::RecordSample;
use super::target::{ExpressionUse, Target};
use super::{choice, envelope, guess, text};
use crate::infer::setting::{Basis, Setting};
use crate::model::quantity;
use crate::router::Expression;

/// Returns the option that gives the target, a guess that comes close, or a question.
pub(super) fn setting(
    sample: &RecordSample<'_>,
    target: &Target<'_>,
    key: &str,
) -> Option<Setting> {
    let mut remarks = Remarks::default();
    let expression = expression(sample, target, &mut remarks);
    let expression = expression.filter(|found| !text::has_placeholder(found));
    if remarks.is_question {
        let omission = (target.place != ExpressionUse::Value).then(|| "none".to_owned());
        let question = Setting::question(key, expression.into_iter().chain(omission).collect())
            .explain("Where does your worker get what the row does not explain?")
            .explain_all(remarks.sentences)
            .explain("To send what it looks up elsewhere, use an SQL subquery, or add a column.");
        return Some(question);
    }

    let expression = expression?;
    let fit = sample.fit(&expression, target, sample.row_count());
    let records = quantity(sample.row_count(), "record", "records");
    let parsed = Expression::parse(target.place.option(), &expression);
    let evidence = match fit {
        _ if parsed.is_ok_and(|it| it.fresh_values() > 0) => {
            format!("Derived from {records} of your worker.")
        }
        Some(fit) => fit.describe(),
        None => format!(
            "Derived from {records} of your worker. `outboxd adopt FILE` runs this SQL and compares the results."
        ),
    };
    let basis = match remarks.is_guess || fit.is_some_and(|fit| fit.different > 0) {
        true => Basis::Guess,
        false => Basis::Evidence,
    };
    let setting = Setting::new(key, expression).based_on(basis);
    Some(setting.explain(evidence).explain_all(remarks.sentences))
}

fn expression(
    sample: &RecordSample<'_>,
    target: &Target<'_>,
    remarks: &mut Remarks,
) -> Option<String> {
    let place = target.place;
    if let Some((term, _)) = sample.best_term(target, 0, |term| place.spell(term)) {
        if target.is_constant() && place != ExpressionUse::Value {
            remarks.add(format!(
                "{term} is the same in all these rows, so your worker may use a constant instead."
            ));
        }
        return Some(place.spell(term));
    }
    target.present().next()?;
    if place == ExpressionUse::Value && sample.fit("*", target, 0).is_some() {
        return Some("*".to_owned());
    }
    let is_container = |value: &[u8]| matches!(value.trim_ascii_start(), [b'{' | b'[', ..]);
    let template = match target.all_present(is_container) {
        true => envelope::expression(sample, target, remarks),
        // A text template would not escape the payload.
        false
            if place == ExpressionUse::Value && target.all_present(|it| it.starts_with(b"\"")) =>
        {
            None
        }
        false => text::expression(sample, target),
    };
    template
        .or_else(|| envelope::quoted_expression(sample, target, remarks))
        .or_else(|| choice::binary(sample, target))
        .or_else(|| choice::text(sample, target, remarks))
        .or_else(|| Some(place.spell(guess::nearest_term(sample, target)?.0)))
        .or_else(|| Some(place.spell(guess::substitute(sample, target, remarks)?)))
}
