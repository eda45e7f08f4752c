//! Logical decoding messages, which no snapshot or audit can recover once the slot has passed them.

use std::rc::Rc;
use std::time::Duration;

use super::script::{SINKS, connectors, deleted, seconds};
use super::{check, event};
use crate::model::NameFilter;
use crate::simulation::fault::Fault;
use crate::simulation::options::{DEAD_LETTER_TOPIC, Options, Sink, Source};
use crate::simulation::oracle::EventForm::{self, Message, NonTransactionalMessage};
use crate::simulation::oracle::INVALID_ROUTE;
use crate::simulation::scenario::{NewEvent, Scenario};

const RUNNING: Options = Options::new(Source::Wal, Sink::Kafka);
const NO_TABLE: Options = Options {
    has_slot: false,
    tables: 0,
    publishes_all_tables: true,
    ..RUNNING
};

fn message(form: EventForm) -> NewEvent {
    NewEvent {
        form,
        ..deleted("k")
    }
}

async fn start(run: &Rc<Scenario>) {
    run.config.borrow_mut().source.messages = Some(NameFilter::All);
    run.start(0);
    run.wait_until_ready().await;
}

#[test]
fn slot_keeps_messages_while_a_table_is_awaited() {
    check(NO_TABLE, &[], async |run| {
        start(&run).await;
        run.commit(&[message(Message)]).await;
        seconds(60).await;

        run.commit(&[event("k")]).await;
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1]);
    });
}

#[test]
fn slot_that_is_lost_while_a_table_is_awaited_leaves_a_gap_for_messages() {
    check(NO_TABLE, &[Fault::Failover], async |run| {
        start(&run).await;
        // The standby lacks at most three transactions.
        run.commit_each(&vec![message(Message); 4]).await;
        run.database.inject(Fault::Failover);
        seconds(60).await;

        run.commit(&[event("other")]).await;
        run.finish().await;
        assert_eq!(run.stored("claims"), [4]);
    });
}

#[test]
fn messages_keep_their_place_among_rows_through_an_outage_and_a_crash() {
    let faults = [Fault::BrokerOutage, Fault::Disconnect, Fault::Crash];
    for options in connectors(&[Source::Wal], SINKS) {
        check(options, &faults, async |run| {
            start(&run).await;
            run.deliver(&[message(NonTransactionalMessage)]).await;

            run.set_broker_down(true);
            run.commit_each(&vec![message(NonTransactionalMessage); 2])
                .await;
            run.commit(&[message(Message), event("k"), message(Message)])
                .await;
            seconds(2).await;
            run.database.network().shut_down(Duration::ZERO);
            seconds(2).await;
            run.crash().await;

            run.set_broker_down(false);
            run.finish().await;
            assert_eq!(run.first_copies("claims"), [0, 1, 2, 3, 4, 5]);
        });
    }
}

#[test]
fn invalid_message_blocks_the_stream_or_becomes_a_dead_letter() {
    for form in [Message, NonTransactionalMessage] {
        let events = [
            NewEvent {
                route: INVALID_ROUTE,
                ..message(form)
            },
            message(form),
        ];
        check(RUNNING, &[Fault::UnroutableEvent], async |run| {
            start(&run).await;
            run.commit_each(&events).await;
            run.wait_until("it fails", || run.has_failed()).await;
            assert_eq!(run.database.pending(), [0, 1]);
        });

        let options = Options {
            has_dead_letters: true,
            ..RUNNING
        };
        check(options, &[Fault::UnroutableEvent], async |run| {
            start(&run).await;
            run.commit_each(&events).await;
            run.finish().await;
            assert_eq!(run.stored(DEAD_LETTER_TOPIC), [0]);
        });
    }
}
