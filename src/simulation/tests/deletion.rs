//! Cleanup of streamed tables, and retention of polled ones.

use tokio::time::sleep;

use super::script::{TABLE, oversized};
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::options::{CLEANUP_DELAY, Options, Sink, Source};
use crate::simulation::oracle::EventNumber;
use crate::simulation::scenario::Scenario;

const CLEANUP: Options = Options {
    deletes_rows: true,
    has_uuids: false,
    ..Options::new(Source::Wal, Sink::Kafka)
};

impl Scenario {
    async fn wait_until_cleaned(&self, events: &[EventNumber]) {
        let expected = format!("exactly {events:?} are deleted");
        self.wait_until(&expected, || self.world.oracle().cleaned() == events)
            .await;
    }
}

#[test]
fn cleanup_keeps_the_row_of_a_dead_letter() {
    let options = Options {
        has_dead_letters: true,
        ..CLEANUP
    };
    check(options, &[Fault::OversizedEvent], async |run| {
        run.start(0);
        run.commit_each(&[event("a"), oversized("b"), event("c")])
            .await;
        run.wait_until_cleaned(&[0, 2]).await;
        run.finish().await;
    });
}

#[test]
fn cleanup_waits_for_an_open_gap_and_then_keeps_its_missing_rows() {
    check(CLEANUP, &[Fault::LostPosition], async |run| {
        run.start(0);
        run.commit(&[event("a")]).await;
        run.wait_until_cleaned(&[0]).await;
        run.stop().await;

        run.commit(&[event("b")]).await;
        run.database.inject(Fault::LostPosition);
        run.start(0);
        run.deliver(&[event("c")]).await;
        sleep(5 * CLEANUP_DELAY).await;
        assert_eq!(run.world.oracle().cleaned(), [0]);

        run.close_gaps().await;
        run.wait_until_cleaned(&[0, 2]).await;
        run.finish().await;
    });
}

#[test]
fn retention_deletes_every_page_of_delivered_rows_and_no_other() {
    let options = Options {
        deletes_rows: true,
        ..Options::new(TABLE, Sink::Kafka)
    };
    check(options, &[Fault::Restart], async |run| {
        run.start(0);
        run.deliver(&vec![event("a"); 5]).await;
        run.stop().await;

        run.set_broker_down(true);
        run.commit(&[event("a")]).await;
        run.start(0);
        run.wait_until_cleaned(&[0, 1, 2, 3, 4]).await;

        run.set_broker_down(false);
        run.finish().await;
    });
}
