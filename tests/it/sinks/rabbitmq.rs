//! The RabbitMQ sink, against a real node whose queues are read with pika.

mod access;
mod commands;
mod consumers;
mod faults;
mod limits;
mod messages;
mod outbox;
mod unroutable;

/// Declares a module with one test of `super::$case` for each source.
macro_rules! for_both_sources {
    ($case:ident) => {
        mod $case {
            use $crate::sinks::rabbitmq::outbox::Source;

            #[tokio::test(flavor = "multi_thread")]
            async fn from_the_wal() {
                Box::pin(super::$case(Source::Wal)).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn by_polling() {
                Box::pin(super::$case(Source::Polling)).await;
            }
        }
    };
}
use for_both_sources;
