//! The messages that are in flight together on one channel, and what became of each.
//!
//! RabbitMQ confirms a message even if no queue receives it, but first *returns* it. The client can
//! attach that return to the confirm of another message, so all confirms are interpreted together.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use lapin::message::{BasicReturnMessage, Delivery};
use lapin::options::BasicPublishOptions;
use lapin::types::ShortString;
use lapin::{Channel, Confirmation};

use super::message::Content;
use super::returns::{Returned, find_returned};
use super::{CAPABILITIES, error};
use crate::sink::queued::{ErrorKind, TransportError};

/// The response to one message. A confirm can carry a returned message.
enum Response {
    Ack(Option<Box<Delivery>>),
    Nack(Option<Box<Delivery>>),
    Failed(lapin::Error),
}

/// The messages that have been published since the last round ended.
#[derive(Default)]
pub(super) struct Round {
    contents: Vec<Arc<Content>>,
    responses: Vec<MaybeDone<BoxFuture<'static, Response>>>,
}

/// The end of a round.
#[derive(Default)]
pub(super) struct Results {
    /// Each message, and whether a queue has stored it.
    pub(super) outcomes: Vec<(Arc<Content>, Result<(), TransportError>)>,
    /// The limit, if RabbitMQ has refused a body because of its size.
    pub(super) body_limit: Option<usize>,
}

impl Round {
    /// Passes a message to the client's thread without waiting for it, so that it can write many at
    /// once. Returns the message's index.
    pub(super) fn publish(
        &mut self,
        channel: &Arc<Channel>,
        exchange: &ShortString,
        content: Arc<Content>,
    ) -> usize {
        let channel = Arc::clone(channel);
        let exchange = exchange.clone();
        self.contents.push(Arc::clone(&content));

        let response = async move {
            let options = BasicPublishOptions {
                mandatory: true,
                immediate: false,
            };
            let key = content.routing_key.clone();
            let properties = content.to_properties();
            let written = channel.basic_publish(exchange, key, options, &content.body, properties);
            let confirmation = match written.await {
                Ok(confirm) => confirm.await,
                Err(error) => Err(error),
            };

            let boxed = |returned: BasicReturnMessage| Box::new(returned.delivery);
            match confirmation {
                Ok(Confirmation::Ack(returned)) => Response::Ack(returned.map(boxed)),
                Ok(other) => Response::Nack(other.take_message().map(boxed)),
                Err(error) => Response::Failed(error),
            }
        };

        // A future does nothing until it is polled, so this first poll is what passes the message on.
        let mut response = maybe_done(response.boxed());
        (&mut response).now_or_never();
        self.responses.push(response);
        self.responses.len() - 1
    }

    pub(super) fn is_empty(&self) -> bool {
        self.responses.is_empty()
    }

    /// Waits for all responses. Cancel safe.
    pub(super) async fn wait(&mut self) {
        // The last one usually arrives last, so this order needs the fewest wake-ups.
        for response in self.responses.iter_mut().rev() {
            response.await;
        }
    }

    /// Ends the round with the responses that have arrived. If any is missing, the channel must not
    /// be used again.
    pub(super) fn finish(&mut self, exchange: &str) -> Results {
        let Self {
            contents,
            mut responses,
        } = std::mem::take(self);

        // Repeat until nothing changes, so that no response is seen without all earlier ones.
        let mut arrived = 0;
        loop {
            let ready = responses.iter_mut().filter_map(FutureExt::now_or_never);
            let count = ready.count();
            if count == arrived || count == responses.len() {
                break;
            }
            arrived = count;
        }

        let responses = responses.into_iter().map(|response| match response {
            MaybeDone::Done(response) => Some(response),
            _ => None,
        });
        interpret(exchange, contents, responses.collect())
    }
}

/// Derives each message's outcome from all responses. `None` is a response that has not arrived.
fn interpret(
    exchange: &str,
    contents: Vec<Arc<Content>>,
    mut responses: Vec<Option<Response>>,
) -> Results {
    // Separate the returns from the confirms that carried them, and find why the channel closed.
    let mut returns = Vec::new();
    let mut unconfirmed_sizes = Vec::new();
    let mut closure = None;
    let mut had_return = Vec::with_capacity(responses.len());
    for (content, response) in contents.iter().zip(&mut responses) {
        let returned = match response {
            Some(Response::Ack(returned) | Response::Nack(returned)) => returned.take(),
            other => {
                unconfirmed_sizes.push(content.body.len());
                // The client's own errors only say that the channel was closed, not why.
                if let Some(Response::Failed(error)) = other
                    && (closure.is_none() || error.is_amqp_error())
                {
                    closure = Some(error.clone());
                }
                None
            }
        };
        had_return.push(returned.is_some());
        returns.extend(returned.map(|delivery| *delivery));
    }

    // The messages without a confirm share one error.
    let body_limit = closure.as_ref().and_then(error::body_limit);
    let body_limit = body_limit.filter(|limit| unconfirmed_sizes.iter().any(|size| size > limit));
    let unacknowledged = || TransportError::unacknowledged(CAPABILITIES.name, exchange);
    let failure = || match &closure {
        // The next channel refuses that body without sending it.
        Some(error) if body_limit.is_some() => error::from_connection(error),
        Some(error) => error::from_closure(error, exchange, unconfirmed_sizes.len() == 1),
        None => unacknowledged(),
    };

    let verdicts = find_returned(&Vec::from_iter(contents.iter().map(Arc::as_ref)), &returns);
    let evidence = responses.into_iter().zip(verdicts).zip(had_return);
    let outcomes = contents
        .into_iter()
        .zip(evidence)
        .map(|(content, evidence)| {
            let ((response, returned), had_return) = evidence;
            let key = || content.describe_routing_key();
            let outcome = match (response, returned) {
                (None | Some(Response::Failed(_)), _) => Err(failure()),
                (Some(Response::Nack(_)), _) => Err(error::nack(exchange, &key())),
                (_, Returned::Yes) => Err(error::unroutable(exchange, &key())),
                (_, Returned::Perhaps) => Err(TransportError::new(
                    ErrorKind::Ambiguous,
                    "RabbitMQ returned one of several similar messages",
                )),
                // Its own return may still be waiting in the client for a confirm that never came.
                _ if had_return && !unconfirmed_sizes.is_empty() => Err(unacknowledged()),
                _ => Ok(()),
            };
            (content, outcome)
        });
    Results {
        outcomes: outcomes.collect(),
        body_limit,
    }
}

#[cfg(test)]
mod tests {
    use super::ErrorKind::{Ambiguous, Closed, Configuration, Full, InvalidMessage, Unroutable};
    use super::Response::{Ack, Failed, Nack};
    use super::*;
    use crate::sink::rabbitmq::error::tests::{TOO_LARGE, closure};
    use crate::sink::rabbitmq::message::tests::content;
    use crate::sink::rabbitmq::returns::tests::return_of;

    /// Interprets the responses to messages whose routing key and body are the given text.
    fn run<const N: usize>(round: [(&str, Option<Response>); N]) -> Results {
        let (contents, responses) = round
            .into_iter()
            .map(|it| (content(it.0, it.0), it.1))
            .unzip();
        interpret("orders", contents, responses)
    }

    fn kinds(results: &Results) -> Vec<Option<ErrorKind>> {
        let outcomes = results.outcomes.iter();
        Vec::from_iter(outcomes.map(|it| it.1.as_ref().err().map(|error| error.kind)))
    }

    fn returned(text: &str) -> Option<Box<Delivery>> {
        Some(Box::new(return_of(&content(text, text))))
    }

    #[test]
    fn return_counts_against_its_own_message_whichever_confirm_carries_it() {
        let results = run([("a", Some(Ack(returned("b")))), ("b", Some(Ack(None)))]);
        assert_eq!(kinds(&results), [None, Some(Unroutable)]);
        let results = run([("a", Some(Nack(returned("b")))), ("b", Some(Ack(None)))]);
        assert_eq!(kinds(&results), [Some(Full), Some(Unroutable)]);
    }

    #[test]
    fn confirm_with_a_return_proves_nothing_while_others_are_missing() {
        // The return of b waits for the confirm of a.
        let results = run([
            ("a", None),
            ("b", Some(Ack(returned("a")))),
            ("c", Some(Ack(None))),
        ]);
        assert_eq!(kinds(&results), [Some(Closed), Some(Closed), None]);
    }

    #[test]
    fn reason_for_a_closure_applies_to_all_unconfirmed_messages() {
        let closed = || Some(Failed(lapin::ErrorKind::InvalidChannel(1).into()));
        let refused = |code| Some(Failed(closure(code, "refused")));
        let results = run([("a", closed()), ("b", refused(404)), ("c", closed())]);
        assert_eq!(kinds(&results), [Some(Configuration); 3]);
        let results = run([("a", refused(406)), ("b", closed())]);
        assert_eq!(kinds(&results), [Some(Ambiguous); 2]);
        let results = run([("a", Some(Ack(None))), ("b", refused(406))]);
        assert_eq!(kinds(&results), [None, Some(InvalidMessage)]);
    }

    #[test]
    fn limit_is_learnt_only_if_a_body_exceeds_it() {
        let refused = || Some(Failed(closure(406, TOO_LARGE)));
        let results = run([("a", refused()), ("eleven long", refused())]);
        assert_eq!(results.body_limit, Some(10));
        assert_eq!(kinds(&results), [Some(Closed); 2]);
        let results = run([("a", refused()), ("ten digits", refused())]);
        assert_eq!(results.body_limit, None);
        assert_eq!(kinds(&results), [Some(Ambiguous); 2]);
    }
}
