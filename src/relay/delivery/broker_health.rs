use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// What stands between the producer and the brokers, as last seen.
///
/// Where an event is on its way only an acknowledgement ends it: brokers answer questions also
/// while they refuse to take anything.
#[derive(Debug, Clone)]
pub(crate) struct BrokerHealth(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    in_time: Duration,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug)]
struct State {
    now: Option<String>,
    oldest: Option<OnItsWay>,
    /// Until then an answer says nothing against what the producer before this one failed by.
    doubted_until: Option<Instant>,
}

/// The oldest event that is not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OnItsWay {
    pub(crate) topic: Arc<str>,
    /// When it was handed over.
    pub(crate) since: Instant,
}

impl BrokerHealth {
    /// With nothing to deliver nothing can be shown.
    const DOUBT_LASTS: Duration = Duration::from_secs(10);

    /// An event is to be acknowledged `in_time`. The producer before this one may have failed;
    /// this one has to show that it is better.
    pub(crate) fn new(in_time: Duration, predecessor_failed: Option<String>) -> Self {
        let doubted_until = predecessor_failed
            .is_some()
            .then(|| Instant::now() + Self::DOUBT_LASTS);
        Self(Arc::new(Shared {
            in_time,
            state: Mutex::new(State {
                now: predecessor_failed,
                oldest: None,
                doubted_until,
            }),
            changed: Notify::new(),
        }))
    }

    /// Why nothing is delivered, as far as it is known.
    pub(crate) fn now(&self) -> Option<String> {
        self.state().now.clone()
    }

    /// Waits until there is something new. Cancel-safe.
    pub(crate) async fn changed(&self) {
        self.0.changed.notified().await;
    }

    /// What an event is to be acknowledged within.
    pub(crate) fn in_time(&self) -> Duration {
        self.0.in_time
    }

    /// The oldest event on its way is this one, and whether another was acknowledged before it.
    pub(crate) fn on_its_way(&self, oldest: Option<(&Arc<str>, Instant)>, acknowledged: bool) {
        let mut state = self.state();
        let known = state.oldest.as_ref();
        if known.map(|known| (&known.topic, known.since)) != oldest {
            state.oldest = oldest.map(|(topic, since)| OnItsWay {
                topic: Arc::clone(topic),
                since,
            });
        }
        // What waits for longer is what the trouble is about.
        let is_young = |event: &OnItsWay| event.since.elapsed() < self.0.in_time;
        if acknowledged && state.oldest.as_ref().is_none_or(is_young) {
            state.now = None;
            state.doubted_until = None;
        }
    }

    /// The event that is not acknowledged in time, if there is one.
    pub(crate) fn overdue(&self) -> Option<OnItsWay> {
        let oldest = self.state().oldest.clone();
        oldest.filter(|event| event.since.elapsed() >= self.0.in_time)
    }

    /// Nothing is delivered for this reason, such as brokers that do not answer.
    pub(crate) fn set_reason(&self, why: String) {
        self.set(&mut self.state(), Some(why));
    }

    /// The brokers answer.
    pub(crate) fn reachable(&self) {
        let mut state = self.state();
        let is_doubted = |until: Instant| until > Instant::now();
        if state.oldest.is_none() && !state.doubted_until.is_some_and(is_doubted) {
            self.set(&mut state, None);
        }
    }

    /// The brokers answer, and do not take this event. Where it is not known why, what was known
    /// before stands.
    pub(crate) fn holds_up(&self, event: &OnItsWay, why: Option<String>) {
        let mut state = self.state();
        if state.oldest.as_ref() != Some(event) {
            return;
        }
        let why = why.or_else(|| state.now.clone()).unwrap_or_else(|| {
            format!(
                "an event for topic {} is not acknowledged within {} ms (outboxd.ready.max.unacknowledged.ms), and the brokers do not say why",
                event.topic,
                self.0.in_time.as_millis()
            )
        });
        self.set(&mut state, Some(why));
    }

    fn set(&self, state: &mut State, trouble: Option<String>) {
        if state.now != trouble {
            state.now = trouble;
            self.0.changed.notify_one();
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IN_TIME: Duration = Duration::from_secs(10);

    fn trouble(predecessor_failed: Option<&str>) -> BrokerHealth {
        BrokerHealth::new(IN_TIME, predecessor_failed.map(str::to_owned))
    }

    /// Handed over so long ago.
    fn ago(time: Duration) -> Instant {
        Instant::now().checked_sub(time).unwrap()
    }

    #[test]
    fn with_an_event_on_its_way_only_an_acknowledgement_ends_it() {
        let topic: Arc<str> = "t".into();
        let trouble = trouble(None);
        trouble.set_reason("away".to_owned());
        let old = ago(2 * IN_TIME);
        trouble.on_its_way(Some((&topic, old)), false);
        trouble.reachable();
        assert_eq!(trouble.now().as_deref(), Some("away"));
        let event = trouble.overdue().unwrap();
        trouble.holds_up(&event, Some("no leader".to_owned()));
        trouble.holds_up(&event, None);
        trouble.reachable();
        assert_eq!(trouble.now().as_deref(), Some("no leader"));

        // One of another topic, while this one goes on waiting.
        trouble.on_its_way(Some((&topic, old)), true);
        assert_eq!(trouble.now().as_deref(), Some("no leader"));
        trouble.on_its_way(Some((&topic, Instant::now())), true);
        assert_eq!(trouble.now(), None);
        trouble.holds_up(&event, None);
        assert_eq!(trouble.now(), None, "it is acknowledged meanwhile");
    }

    #[test]
    fn with_nothing_on_its_way_an_answer_ends_it() {
        let trouble = trouble(None);
        trouble.set_reason("away".to_owned());
        trouble.reachable();
        assert_eq!(trouble.now(), None);
        assert_eq!(trouble.overdue(), None);
    }

    #[test]
    fn an_answer_does_not_make_up_for_a_producer_that_failed() {
        let topic: Arc<str> = "t".into();
        let trouble = trouble(Some("refused"));
        trouble.reachable();
        assert_eq!(trouble.now().as_deref(), Some("refused"));
        trouble.on_its_way(Some((&topic, Instant::now())), false);
        trouble.reachable();
        assert_eq!(trouble.now().as_deref(), Some("refused"));
        trouble.on_its_way(None, true);
        assert_eq!(trouble.now(), None);
    }
}
