//! A switchover with a slot that Patroni only ignores. It must need no person, and lose only deleted rows.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use fancy_regex::Regex;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::report::Row;
use super::site::Site;

/// The longest time of writes that may be missing.
const MAX_LOSS: Duration = Duration::from_secs(10);
/// How much later than the server the application may learn of a commit.
const RESPONSE_TIME: Duration = Duration::from_millis(100);

pub async fn switch_over_without_copy(site: &mut Site) {
    site.database.remove_slot_copy().await;
    site.database.promote_standby().await;
}

/// Judges the step, whose row has a page by design, because one outbox deletes its rows.
pub fn assert_loss_is_bounded(site: &Site, row: &Row) {
    // A new process knows only what is stored.
    let output = site.workers.replicas[0].run_command(&["gaps", "list"]);
    let list = String::from_utf8_lossy(&output.stdout);
    println!("\n{list}");
    let periods = Vec::from_iter(list.lines().filter_map(parse_period));
    assert!(!periods.is_empty(), "no gap is stored: {output:?}");

    let journal = site.application.journal();
    let missing = site.missing_events();
    for &id in &missing {
        let has_row = site.oracle.events[id - 1].has_row;
        assert!(!has_row, "event {id} is missing, although its row is kept");
        let commit = journal.commit_time(id);
        let is_covered = periods.iter().any(|period| period.contains(&commit));
        assert!(is_covered, "no gap covers event {id}, of {commit:?}");
    }

    if let Some((&first, &last)) = missing.first().zip(missing.last()) {
        let loss = journal.wait_of(first, journal.commit_time(last));
        println!("The missing events span {loss:.1?} of writes, all inside a stored gap.");
        assert!(loss <= MAX_LOSS, "the loss is too long");
    }

    let reports = &row.alerts_and_crashes;
    assert!(reports.contains("GapOpen (page)"), "{reports:?}");
    assert!(!reports.iter().any(|report| report.contains("ended with")));
    assert!(row.interventions.is_empty());
    assert_eq!(row.tally.out_of_order, 0);
    assert_eq!(site.oracle.count_keys_that_end_on_a_copy(), 0);
}

/// Returns the period between a line's first two times.
fn parse_period(line: &str) -> Option<Range<SystemTime>> {
    let pattern = Regex::new(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+").unwrap();
    let mut times = pattern.find_iter(line).map(|time| {
        let time = format!("{}Z", time.unwrap().as_str().replace(' ', "T"));
        SystemTime::from(OffsetDateTime::parse(&time, &Rfc3339).expect("a time in UTC"))
    });

    let start = times.next()?;
    let end = times.next()?;
    Some(start..end + RESPONSE_TIME)
}
