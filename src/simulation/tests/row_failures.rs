//! A row that the database cannot mark or evaluate delays only its key, or else its table.
//!
//! Unit tests have a limit of 100 rows that wait for their marks.

use std::time::Duration;

use super::script::{AT_LEAST_ONCE, TABLE, in_second_table, seconds, with_keys};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::database::RowFault;
use crate::simulation::fault::Fault::*;
use crate::simulation::options::{Options, Sink};

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn refused_mark_holds_back_its_key_and_is_not_sent_again() {
    for sink in [Sink::Kafka, Sink::Queued, Sink::ExactlyOnce] {
        for fault in [RowFault::Locked, RowFault::Refused] {
            check(Options::new(TABLE, sink), &[RefusedWrite], async |run| {
                run.commit(&["a", "a", "b", "a"].map(event)).await;
                run.database.break_row(1, fault, MINUTE);
                run.start(0);
                run.wait_for_cause(Cause::RowFailed).await;

                run.commit(&["a", "b"].map(event)).await;
                run.wait_for_pending([1, 3, 4]).await;
                assert!(!run.stored("claims").contains(&4));

                run.wait_for_pending([]).await;
                run.wait_until_ready().await;
                assert_eq!((run.stored("claims").len(), run.reconnects()), (6, 0));
            });
        }
    }
}

#[test]
fn restart_repeats_a_refused_row_together_with_its_successors() {
    check(
        Options::new(TABLE, Sink::Kafka),
        &[RefusedWrite, Crash],
        async |run| {
            run.commit(&["a", "a", "a"].map(event)).await;
            run.database.break_row(1, RowFault::Refused, MINUTE);
            run.start(0);
            run.wait_for_cause(Cause::RowFailed).await;

            run.crash().await;
            run.wait_for_pending([]).await;
            assert_eq!(run.stored("claims"), [0, 1, 2, 1, 2]);
        },
    );
}

#[test]
fn table_is_not_read_while_too_many_rows_wait_for_their_marks() {
    let options = Options {
        max_events: 8,
        tables: 2,
        ..Options::new(TABLE, Sink::Kafka)
    };
    check(options, &[RefusedWrite], async |run| {
        run.commit(&with_keys(400, event)).await;
        for row in 0..400 {
            run.database.break_row(row, RowFault::Refused, MINUTE);
        }
        run.start(0);
        seconds(30).await;
        let sent = run.stored("claims").len();
        // The limit is exceeded by the batches that were read before their marks were tried.
        assert!((100..300).contains(&sent), "{sent}");

        run.commit(&[in_second_table("other")]).await;
        run.wait_for_pending(0..400).await;
        run.wait_for_pending([]).await;
        assert_eq!(run.stored("claims").len(), 401);
    });
}

#[test]
fn failing_header_holds_back_its_key() {
    for sink in AT_LEAST_ONCE {
        let options = Options {
            max_attempts: 100,
            ..Options::new(TABLE, *sink)
        };
        check(options, &[FailingExpression], async |run| {
            run.commit(&["a", "a", "b", "a"].map(event)).await;
            run.database.break_row(1, RowFault::Header, MINUTE);
            run.start(0);
            run.wait_for_pending([1, 3]).await;
            assert_eq!(run.stored("claims"), [0, 2]);
            run.wait_for_pending([]).await;
        });
    }
}

#[test]
fn failing_key_holds_back_the_rest_of_its_table() {
    let options = Options {
        tables: 2,
        ..Options::new(TABLE, Sink::Kafka)
    };
    check(options, &[FailingExpression], async |run| {
        run.commit(&["a", "a", "b"].map(event)).await;
        run.database.break_row(1, RowFault::Key, MINUTE);
        run.start(0);
        run.wait_for_cause(Cause::RowFailed).await;

        run.commit(&[in_second_table("other")]).await;
        seconds(20).await;
        assert_eq!(run.database.pending(), [1, 2]);
        run.wait_for_pending([]).await;
        run.wait_until_ready().await;
    });
}
