//! The WAL loop across connections.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::script::routed;
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::options::{Options, Sink, Source};
use crate::simulation::oracle::INVALID_ROUTE;

const OPTIONS: Options = Options::new(Source::Wal, Sink::Kafka);

#[test]
fn event_in_flight_is_neither_confirmed_nor_resent_after_a_lost_connection() {
    check(OPTIONS, &[Fault::Disconnect], async |run| {
        run.start(0);
        run.deliver(&[event("k")]).await;

        // The broker stores the event, and withholds its acknowledgement.
        run.broker.lock().throttled_until = Some(Instant::now() + Duration::from_secs(4));
        run.commit(&[event("k")]).await;
        let is_stored = || run.stored("claims") == [0, 1];
        run.wait_until("the event is stored", is_stored).await;
        run.database.network().shut_down(Duration::ZERO);
        run.commit(&[event("k")]).await;
        sleep(Duration::from_secs(3)).await;
        assert_eq!(run.database.pending(), [1, 2]);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1, 2]);
    });
}

#[test]
fn failed_connector_does_not_move_the_slot_back_after_a_skip() {
    check(OPTIONS, &[Fault::UnroutableEvent], async |run| {
        run.commit(&[event("k")]).await;
        run.commit(&[routed(INVALID_ROUTE, "k")]).await;
        run.start(0);

        run.wait_until("the connector fails", || run.has_failed())
            .await;
        run.skip(1).await;
        // The connector reports its position before this transaction is acknowledged.
        run.commit(&vec![event("k"); 30]).await;
        run.finish().await;
        assert_eq!(run.stored("claims").len(), 31);
    });
}
