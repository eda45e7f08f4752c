//! A new `slot.name` neither loses nor repeats an event.

use super::script::{deleted, seconds};
use super::stores::WITH_TOPIC;
use super::{check, event};
use crate::simulation::fault::Fault::{Crash, NewSlotName};
use crate::simulation::options::{Options, Sink, Source};

#[test]
fn new_slot_continues_with_the_events_that_waited_in_the_old_one() {
    check(
        Options::new(Source::Wal, Sink::Kafka),
        &[NewSlotName],
        async |run| {
            run.start(0);
            run.deliver(&[event("a")]).await;

            for key in ["b", "c"] {
                run.stop().await;
                run.commit(&[event(key)]).await;
                run.rename_slot();
                run.start(0);
                run.deliver(&[event(key)]).await;
            }
            assert_eq!(run.stored("claims"), [0, 1, 2, 3, 4]);
        },
    );
}

/// The second start cannot read the state, and holds a position that is later than the old slot's.
#[test]
fn rename_that_is_interrupted_before_the_copy_continues_after_an_outage_of_the_topic() {
    check(WITH_TOPIC, &[NewSlotName, Crash], async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.stop().await;
        run.commit(&[deleted("b")]).await;

        run.rename_slot();
        let topic = run.database.offset_record().unwrap();
        let records = topic.searchable().len();
        run.start(0);
        let has_moved = || topic.searchable().len() > records;
        run.catch("the state has moved", has_moved).await;
        run.set_store_down(true);
        run.crash().await;
        seconds(30).await;

        run.set_store_down(false);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1]);
    });
}
