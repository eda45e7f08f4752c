//! A new `slot.name` neither loses nor repeats an event.

use super::{check, event};
use crate::simulation::fault::Fault::NewSlotName;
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
