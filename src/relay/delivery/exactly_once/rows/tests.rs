//! Tests of which polled rows a position covers.

use super::*;

const TABLE: RelationId = RelationId(1);

fn id(number: u32) -> RowId {
    RowId::from_bytes(&number.to_be_bytes())
}

fn read(journal: &mut RowJournal, number: u32) -> bool {
    read_for(journal, number, "orders")
}

fn read_for(journal: &mut RowJournal, number: u32, topic: &str) -> bool {
    history(journal, number, 700) == RowHistory::Committed && journal.skip_if_sent_to([topic])
}

fn history(journal: &mut RowJournal, number: u32, version: i64) -> RowHistory {
    let mut digest = RowDigest([0; 12]);
    digest.0[..4].copy_from_slice(&number.to_be_bytes());
    journal.on_row(TABLE, &RowHandle::new(id(number), version), digest)
}

fn send(journal: &mut RowJournal, numbers: impl IntoIterator<Item = u32>) {
    for number in numbers {
        assert!(!read(journal, number));
        journal.on_sent("orders");
    }
}

fn restart(journal: &mut RowJournal) -> RowJournal {
    RowJournal::resume(Some(&journal.capture_position().unwrap())).unwrap()
}

fn recognised(journal: &mut RowJournal, numbers: impl Iterator<Item = u32>) -> Vec<u32> {
    let mut next = restart(journal);
    numbers.filter(|number| read(&mut next, *number)).collect()
}

#[test]
fn position_lists_sent_rows_until_they_are_marked() {
    let mut journal = RowJournal::default();
    send(&mut journal, 1..=4);
    journal.on_last_rejected();
    journal.on_marked(TABLE, &id(1), RowMark::Made);
    // This row is waiting for capacity.
    read(&mut journal, 5);
    assert_eq!(recognised(&mut journal, 1..=5), [2, 3]);
}

#[test]
fn inherited_rows_survive_restarts_until_all_pending_rows_were_read() {
    let mut journal = RowJournal::default();
    send(&mut journal, 1..=3);
    let mut journal = restart(&mut journal);
    assert!(read(&mut journal, 2));
    send(&mut journal, [4]);
    assert_eq!(recognised(&mut journal, 1..=5), [1, 2, 3, 4]);
    journal.on_caught_up();
    assert_eq!(recognised(&mut journal, 1..=5), [2, 4]);
}

#[test]
fn row_that_its_mark_has_missed_is_recognised_when_it_is_read_again() {
    let mut journal = RowJournal::default();
    send(&mut journal, 1..=2);
    journal.on_marked(TABLE, &id(1), RowMark::Missed);
    journal.on_marked(TABLE, &id(2), RowMark::Missed);
    assert_eq!(history(&mut journal, 2, 701), RowHistory::Committed);
    journal.on_read_without_skip(TABLE);
    assert_eq!(history(&mut journal, 1, 702), RowHistory::Rewritten);
}

#[test]
fn row_that_may_have_been_marked_and_reset_is_sent_again() {
    let mut journal = RowJournal::default();
    send(&mut journal, [1]);
    journal.on_marked(TABLE, &id(1), RowMark::Uncertain);
    assert_eq!(history(&mut journal, 1, 701), RowHistory::Rewritten);
}

#[test]
fn stored_position_does_not_vouch_for_a_later_version() {
    let mut journal = RowJournal::default();
    send(&mut journal, [1]);
    let mut journal = restart(&mut journal);
    assert_eq!(history(&mut journal, 1, 701), RowHistory::Rewritten);
}

#[test]
fn position_stays_small_and_keeps_the_newest_rows() {
    let mut journal = RowJournal::default();
    for generation in 0..4 {
        journal = restart(&mut journal);
        send(&mut journal, generation * 16_384..(generation + 1) * 16_384);
    }
    assert!(journal.capture_position().unwrap().len() < 880_000);
    assert!(
        recognised(&mut journal, 0..65_536)
            .into_iter()
            .eq(32_768..65_536)
    );
}

#[test]
fn position_is_outdated_once_a_listed_row_is_known_to_be_marked() {
    let mut journal = RowJournal::default();
    send(&mut journal, 1..=2);
    journal.on_caught_up();
    journal.on_marked(TABLE, &id(1), RowMark::Missed);
    assert!(!journal.is_position_outdated());
    journal.on_marked(TABLE, &id(2), RowMark::Made);
    assert!(journal.is_position_outdated());
    assert_eq!(recognised(&mut journal, 1..=2), [1]);
    assert!(!journal.is_position_outdated());
    journal.on_caught_up();
    assert!(journal.is_position_outdated());
}

#[test]
fn row_is_sent_again_to_another_topic() {
    let mut journal = RowJournal::default();
    send(&mut journal, 1..=2);
    let mut journal = restart(&mut journal);
    assert!(!read_for(&mut journal, 1, "orders.v2"));
    assert_eq!(recognised(&mut journal, 1..=2), [2]);
}

#[test]
fn position_without_topics_still_prevents_duplicates() {
    let stored = br#"{"outboxd_format":1,"outboxd_rows":"AAAAAgAAAAAAAAAA"}"#;
    let mut journal = RowJournal::resume(Some(stored)).unwrap();
    assert_eq!(recognised(&mut journal, 1..=3), [2]);
}

#[test]
fn unknown_format_is_refused() {
    let error = RowJournal::resume(Some(br#"{"outboxd_format":2,"outboxd_rows":""}"#));
    assert!(error.unwrap_err().to_string().contains("newer version"));
}
