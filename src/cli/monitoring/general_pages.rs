//! Gives an incident one page name, by silencing the general pages while a more specific one fires.
//!
//! The template states each general page as a plain condition with a `for` period. Adding `unless`
//! to that would restart the period when the specific page ends, and nothing would page meanwhile.
//! The period therefore becomes a subquery, which has no state. It sees every scrape, unlike `for`,
//! so its window is a quarter longer: a failed scrape must not begin the period again. If the series
//! `ALERTS` is missing or its labels do not match, nothing is silenced.

/// The template's comment that precedes the general pages, which are ordered from most specific.
const HEADING: &str = "# The general pages.";

/// The pages that say why delivery has stopped. Another page, such as that of an open gap, can fire
/// while events are on time, and would hide an outage that follows it.
const SPECIFIC_PAGES: &str = "OutboxdPoisonEvent|OutboxdSlotLost";

const RULE_START: &str = "- alert: ";

/// Rewrites the template's general pages.
pub(super) fn silence_under_specific_pages(template: &str) -> String {
    let (others, general) = template.split_at(template.find(HEADING).unwrap_or(template.len()));

    let mut silencers = SPECIFIC_PAGES.to_owned();
    let mut parts = Vec::new();
    for part in general.split(RULE_START) {
        let Some(rule) = rewrite_rule(part, &silencers) else {
            parts.push(part.to_owned());
            continue;
        };
        parts.push(rule);
        silencers = format!("{silencers}|{}", part.lines().next().unwrap_or_default());
    }
    others.to_owned() + &parts.join(RULE_START)
}

/// Returns the rule with a new expression and no `for`, or `None` if the text is not a rule.
fn rewrite_rule(rule: &str, silencers: &str) -> Option<String> {
    let (head, rest) = rule.split_once("expr: ")?;
    let (condition, rest) = rest.split_once("\n        for: ")?;
    let (period, tail) = rest.split_once('\n')?;
    let window = period.strip_suffix('m')?.parse::<u32>().ok()? * 75;
    let condition = condition.trim_start_matches(">-").trim_start();

    // After a restart of Prometheus, a query still finds the last sample of an alert that has ended
    // meanwhile. The timestamp excludes it.
    Some(format!(
        r#"{head}expr: >-
          ({condition})
          and count_over_time(({condition})[{window}s:5s])
          >= scalar(count_over_time(vector(1)[{period}:5s]))
          unless on (<<connector>>)
          timestamp(ALERTS{{alertstate="firing", alertname=~"{silencers}"}}) > time() - 60
{tail}"#
    ))
}

#[cfg(test)]
mod tests {
    use super::super::alerts::default_rules;
    use super::HEADING;

    #[test]
    fn every_general_page_is_rewritten() {
        let rules = default_rules();
        let (_, general) = rules.split_once(HEADING).unwrap();
        assert_eq!(
            general.matches("- alert: ").count(),
            general.matches("ALERTS{").count()
        );
    }
}
