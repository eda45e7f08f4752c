//! A clean stop causes no duplicates (rule R4).

use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::options::{Options, Sink, Source};

#[test]
fn stop_completes_a_transaction_that_exceeds_the_queue() {
    for source in [Source::Wal, Source::Changes] {
        let options = Options {
            max_events: 1,
            ..Options::new(source, Sink::Kafka)
        };
        check(options, &[Fault::Restart], async |run| {
            run.commit(&vec![event("k"); 30]).await;
            run.start(0);
            let has_started = || !run.stored("claims").is_empty();
            run.wait_until("an event is stored", has_started).await;
            run.stop().await;
            assert_eq!(run.stored("claims"), Vec::from_iter(0..30));
            assert!(run.database.pending().is_empty());
        });
    }
}
