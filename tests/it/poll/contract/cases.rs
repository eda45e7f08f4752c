//! Test cases of the polling interface contract.

use outboxd::internals::poll::{DeadSelection, HeldRows, Purge, Sharing};
use outboxd::internals::poll::{FetchSize, RowSelection, StoredRow};

use super::{Fixture, Instance, MAX_ATTEMPTS, PolledEvent, SqlFixture, column_index, inspect_with};
use crate::support::eventually;
use crate::support::polled::Sequences;

/// Inserts a row for each key, and returns their ids.
async fn insert(fixture: &impl Fixture, keys: &[&str]) -> Vec<String> {
    let mut ids = Vec::new();
    for key in keys {
        ids.push(fixture.insert(key).await);
    }
    ids
}

/// Returns the pending and dead row counts, as seen by a new session.
async fn backlog(fixture: &impl Fixture) -> (u64, u64) {
    let Instance { session, table, .. } = Instance::start(fixture, Sharing::One).await;
    let backlog = session.backlog(&table).await.unwrap();
    (backlog.pending, backlog.dead)
}

fn ids(events: &[PolledEvent]) -> Vec<&str> {
    events.iter().map(|event| event.id.as_str()).collect()
}

fn group_by_key<'e>(events: impl IntoIterator<Item = (&'e str, &'e String)>) -> Sequences {
    let mut sequences = Sequences::new();
    for (key, id) in events {
        sequences
            .entry(key.to_owned())
            .or_default()
            .push(id.clone());
    }
    sequences
}

fn group_events_by_key(events: &[PolledEvent]) -> Sequences {
    group_by_key(events.iter().map(|event| (event.key.as_str(), &event.id)))
}

pub(crate) async fn reads_preserve_key_order_and_skip_in_flight_rows<F: Fixture>() {
    let fixture = F::create().await;
    let keys = ["a", "b", "a", "a", "c", "b", "a", "b"];
    let written = insert(&fixture, &keys).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let read = instance.read(8).await;
    assert_eq!(
        group_events_by_key(&read),
        group_by_key(keys.into_iter().zip(&written))
    );
    let later = fixture.insert("a").await;
    assert_eq!(ids(&instance.read(1).await), [later]);
    assert_eq!(
        backlog(&fixture).await,
        (9, 0),
        "reading should not mark rows"
    );
}

pub(crate) async fn marked_row_is_never_read_or_marked_again<F: Fixture>() {
    let fixture = F::create().await;
    let written = insert(&fixture, &["a", "a", "a"]).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let read = instance.read(3).await;
    assert_eq!(instance.mark(&read[..2]).await, 2);
    assert_eq!(backlog(&fixture).await, (1, 0));
    instance.reset();
    assert_eq!(ids(&instance.read(1).await), written[2..]);
    assert_eq!(instance.mark(&read).await, 1);
}

pub(crate) async fn mark_and_rejection_skip_changed_row<F: Fixture>() {
    let fixture = F::create().await;
    let written = insert(&fixture, &["a", "b"]).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let read = instance.read(2).await;
    fixture.set_payload(&written[0], "42").await;
    let changed = read.iter().find(|event| event.id == written[0]).unwrap();
    assert_eq!(instance.reject(changed).await, None);
    assert_eq!(instance.mark(&read).await, 1);
    instance.reset();
    let reread = instance.read(1).await;
    assert_eq!(ids(&reread), written[..1]);
    assert_eq!(reread[0].payload, "42");
    assert_eq!(instance.mark(&reread).await, 1);
}

pub(crate) async fn blocked_rows_and_keys_are_skipped_until_cursor_restarts<F: Fixture>() {
    let fixture = F::create().await;
    let keys = ["a", "b", "b", "b", "b", "c"];
    let written = insert(&fixture, &keys).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let read = instance.read(6).await;
    let blocked = read.iter().find(|event| event.key == "a").unwrap();
    instance.reset();
    let others = instance
        .read_except(1, &[&blocked.handle], &["b"], &HeldRows::default())
        .await;
    assert_eq!(ids(&others), written[5..]);
    instance.cursor.restart();
    let released = instance.read(5).await;
    assert_eq!(
        group_events_by_key(&released),
        group_by_key(keys.into_iter().zip(&written[..5]))
    );
}

pub(crate) async fn held_rows_and_their_keys_are_skipped<F: Fixture>() {
    let fixture = F::create().await;
    let written = insert(&fixture, &["a", "b", "a", "c"]).await;
    fixture.set_payload(&written[0], "42").await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let read = instance.read(4).await;
    let second = read
        .iter()
        .find(|event| event.id == written[1])
        .unwrap()
        .handle
        .id();
    for (routes, up_to, blocks_keys, expected) in [
        (vec!["42", "it's"], None, true, &[1, 3][..]),
        (vec!["42"], None, false, &[1, 2, 3]),
        (Vec::new(), Some(second), true, &[3]),
        (Vec::new(), Some(second), false, &[2, 3]),
    ] {
        let held = HeldRows {
            routes,
            up_to,
            blocks_keys,
            has_dead_keys: false,
        };
        let mut expected: Vec<&str> = expected.iter().map(|index| &*written[*index]).collect();
        expected.sort_unstable();
        assert_eq!(
            instance.read_unheld(expected.len(), &held).await,
            expected,
            "{held:?}"
        );
    }
}

pub(crate) async fn keys_of_dead_rows_are_skipped_without_being_listed<F: Fixture>() {
    let fixture = F::create().await;
    fixture.insert("a").await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    for _ in 0..MAX_ATTEMPTS {
        let read = instance.read(1).await;
        instance.reject(&read[0]).await;
        instance.reset();
    }
    let written = insert(&fixture, &["a", "b"]).await;
    let held = HeldRows {
        has_dead_keys: true,
        ..HeldRows::default()
    };
    assert_eq!(instance.read_unheld(1, &held).await, written[1..]);
}

pub(crate) async fn row_dead_after_max_attempts_can_be_retried_or_discarded<F: Fixture>() {
    let fixture = F::create().await;
    let written = insert(&fixture, &["a"]).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    for attempt in 1..=MAX_ATTEMPTS {
        let read = instance.read(1).await;
        assert_eq!(instance.reject(&read[0]).await, Some(attempt));
        instance.reset();
    }
    assert!(instance.read(0).await.is_empty());
    assert_eq!(backlog(&fixture).await, (0, 1));

    let (session, table, all) = (&instance.session, &instance.table, DeadSelection::All);
    let [dead] = session
        .dead_rows(table, &all, 10)
        .await
        .unwrap()
        .try_into()
        .unwrap();
    assert_eq!(
        (
            &dead.id,
            dead.key.as_deref(),
            dead.attempts,
            dead.error.as_deref()
        ),
        (
            &written[0],
            Some("a"),
            Some(MAX_ATTEMPTS),
            Some("too large")
        )
    );
    assert_eq!(session.retry(table, &all).await.unwrap().len(), 1);
    instance.reset();
    assert_eq!(ids(&instance.read(1).await), written);

    let by_id = DeadSelection::Ids(written);
    let discarded = instance
        .session
        .discard(&instance.table, &by_id, "obsolete", None);
    assert_eq!(discarded.await.unwrap().len(), 1);
    assert_eq!(backlog(&fixture).await, (0, 0));
}

/// Returns states whose mark does not end the dead state, which the first rejection starts.
fn overlapping_states<F: SqlFixture>() -> Vec<(&'static str, String)> {
    let [processed, attempts, _] = F::STATE_COLUMNS;
    vec![
        ("pending", format!("{processed} IS NULL")),
        ("dead", format!("{attempts} >= 1")),
        ("on.delivered", format!("{processed} = CURRENT_TIMESTAMP")),
    ]
}

pub(crate) async fn discard_and_retry_that_leave_row_dead_are_refused<F: SqlFixture>() {
    let fixture = F::create().await;
    let written = insert(&fixture, &["a"]).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let read = instance.read(1).await;
    instance.reject(&read[0]).await;

    let (mut options, [processed, attempts, _]) = (overlapping_states::<F>(), F::STATE_COLUMNS);
    options.push(("on.retry", format!("{attempts} = 5")));
    let (session, table, _) = inspect_with(&fixture, &options).await;
    for selection in [DeadSelection::All, DeadSelection::Ids(written)] {
        let error = session
            .discard(&table, &selection, "obsolete", None)
            .await
            .unwrap_err();
        assert!(
            error.to_string().contains("outboxd.poll.on.delivered"),
            "{error}"
        );
        let error = session.retry(&table, &selection).await.unwrap_err();
        assert!(
            error.to_string().contains("outboxd.poll.on.retry"),
            "{error}"
        );
    }
    assert_eq!(
        backlog(&fixture).await,
        (1, 0),
        "the row should be unchanged"
    );
    let none = DeadSelection::Ids(Vec::new());
    assert_eq!(
        session
            .discard(&table, &none, "obsolete", None)
            .await
            .unwrap(),
        []
    );

    options.push((
        "on.delivered",
        format!("{processed} = CURRENT_TIMESTAMP, {attempts} = 0"),
    ));
    let (session, table, _) = inspect_with(&fixture, &options).await;
    let discarded = session.discard(&table, &DeadSelection::All, "obsolete", None);
    assert_eq!(discarded.await.unwrap().len(), 1);
    assert_eq!(backlog(&fixture).await, (0, 0));
}

pub(crate) async fn value_that_column_cannot_hold_is_reported<F: SqlFixture>() {
    let fixture = F::create().await;
    let ([.., payload], [.., error]) = (F::COLUMNS, F::STATE_COLUMNS);
    for (assignment, is_valid) in [
        (format!("{payload} = NULL"), false),
        (format!("{error} = '{}'", "x".repeat(501)), false),
        (format!("{error} = NULL"), true),
        (format!("{error} = 'it''s short'"), true),
    ] {
        let mut options = overlapping_states::<F>();
        options.push(("on.retry", assignment.clone()));
        let (.., findings) = inspect_with(&fixture, &options).await;
        let is_reported = findings
            .iter()
            .any(|it| it.what.contains("on.retry is not valid"));
        assert_eq!(is_reported, !is_valid, "{assignment}: {findings:?}");
    }
}

pub(crate) async fn standby_takes_over_released_table<F: Fixture>() {
    let fixture = F::create().await;
    let written = insert(&fixture, &["a"]).await;
    let mut first = Instance::start(&fixture, Sharing::One).await;
    let mut second = Instance::start(&fixture, Sharing::One).await;
    assert!(!first.share.is_empty() && second.share.is_empty());
    first.read(1).await;
    first.session.deregister().await.unwrap();
    drop(first);
    eventually("the second instance claims the table", async || {
        second.session.claim(&mut second.share).await.unwrap();
        (!second.share.is_empty()).then_some(())
    })
    .await;
    assert_eq!(ids(&second.read(1).await), written);
}

/// `end_claim` ends the first instance's claim without its knowledge.
pub(crate) async fn replaced_instance_cannot_mark(
    fixture: &impl Fixture,
    end_claim: impl AsyncFn(),
) {
    fixture.insert("a").await;
    let mut first = Instance::start(fixture, Sharing::One).await;
    let rows = [first.read(1).await.remove(0).handle];
    let _second = eventually("a second instance claims the table", async || {
        end_claim().await;
        Some(Instance::start(fixture, Sharing::One).await).filter(|it| !it.share.is_empty())
    })
    .await;
    eventually("the first instance's claim fails", async || {
        first.session.claim(&mut first.share).await.err()
    })
    .await;
    assert!(
        first
            .session
            .mark_delivered(&first.table, &rows)
            .await
            .is_err()
    );
    assert_eq!(backlog(fixture).await, (1, 0));
}

/// A source that cannot split a table assigns all of it to one instance.
pub(crate) async fn instances_sharing_table_read_each_row_once<F: Fixture>() {
    for sharing in [Sharing::Keys, Sharing::Rows] {
        let fixture = F::create().await;
        let mut written = insert(&fixture, &["a", "b", "c", "d", "e", "f", "x", "y", "z"]).await;
        let mut first = Instance::start(&fixture, sharing).await;
        let mut second = Instance::start(&fixture, sharing).await;
        let surplus = first.session.claim(&mut first.share).await.unwrap();
        first
            .session
            .release(&mut first.share, surplus)
            .await
            .unwrap();
        first.session.claim(&mut first.share).await.unwrap();
        second.session.claim(&mut second.share).await.unwrap();
        let mut read = Vec::new();
        eventually("every row is read", async || {
            for instance in [&mut second, &mut first] {
                if !instance.share.is_empty() {
                    read.extend(instance.read(0).await);
                }
            }
            (read.len() >= written.len()).then_some(())
        })
        .await;
        let mut read = ids(&read);
        read.sort_unstable();
        written.sort_unstable();
        assert_eq!(read, written, "{sharing:?}");
    }
}

pub(crate) async fn reader_distinguishes_delivered_from_pending_rows_and_retention_keeps_both<
    F: Fixture,
>() {
    let fixture = F::create().await;
    let written = insert(&fixture, &["a", "a", "a"]).await;
    let mut instance = Instance::start(&fixture, Sharing::One).await;
    let read = instance.read(3).await;
    instance.mark(&read[..1]).await;
    let Instance {
        session,
        table: mapping,
        ..
    } = instance;
    assert_eq!(
        session
            .purge(&mapping, None, Purge::Delete)
            .await
            .unwrap()
            .rows,
        0
    );

    let all = RowSelection {
        conditions: Vec::new(),
        order_by: vec![mapping.order_column().to_owned()],
    };
    let delivered = RowSelection {
        conditions: vec![session.delivered_condition(&mapping)],
        ..all.clone()
    };
    let (reader, table) = (session.into_reader().await.unwrap(), mapping.table());
    assert_eq!(reader.count(table, &all).await.unwrap(), 3);
    let mut visited = Vec::new();
    let mut visitor = |row: &StoredRow| {
        visited.extend(row.get(0)?.map(str::to_owned));
        Ok(())
    };
    reader
        .visit(table, &F::COLUMNS[..1], &delivered, &mut visitor)
        .await
        .unwrap();
    assert_eq!(visited, written[..1]);

    reader.open(table, &all).await.unwrap();
    let rows = reader.fetch(&mut FetchSize::default()).await.unwrap();
    let id = column_index(table, F::COLUMNS[0]);
    let scanned = rows.iter().map(|row| row.get(id).unwrap().unwrap());
    assert_eq!(Vec::from_iter(scanned), written);
    assert!(
        reader
            .fetch(&mut FetchSize::default())
            .await
            .unwrap()
            .is_empty()
    );
    reader.close().await.unwrap();
}
