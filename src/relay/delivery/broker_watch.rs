use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::broker_health::BrokerHealth;
use crate::sink::Probe;

/// How often it is looked whether the brokers are there.
const INTERVAL: Duration = Duration::from_secs(4);
/// However soon an event has to be acknowledged, the brokers are not asked more often.
const LEAST_INTERVAL: Duration = Duration::from_millis(250);
/// The same after the first look; then twice as long each time.
///
/// The client asks for its producer id when it is told which brokers there are, and again half
/// a second later where it is not connected to one of them yet, as is usual: it knew the address
/// only, and starts again with each broker's name (librdkafka 2.11 and later). It also asks when it
/// is told again, so the first event need not wait for that.
const FIRST_INTERVAL: Duration = Duration::from_millis(30);
/// The same where asking is costly: as seldom as a broker's silence may stay unnoticed.
const COSTLY_INTERVAL: Duration = Duration::from_secs(10);
/// How long they may take to answer.
const PATIENCE: Duration = Duration::from_secs(3);
/// A producer that does not find the brokers is given up when a new client has found them for
/// this long: three times the client's longest pause between two attempts.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// Looks every few seconds whether the brokers answer, since without records to send nobody
/// would notice that they do not, and why they hold an event up (rule R10). Runs until dropped.
///
/// A client can lose them for ever: told by a broker just restarted or shut out for a moment that
/// there are no brokers, it forgets all it knew (librdkafka 2.10 to 2.13, issue 5301).
pub(crate) async fn watch_brokers(probe: Probe, trouble: BrokerHealth) {
    let mut lost_since = None;
    let mut interval = FIRST_INTERVAL;
    // An event that is overdue does not wait long for a look at why.
    let longest_interval = trouble.in_time().clamp(LEAST_INTERVAL, INTERVAL);
    loop {
        let begun = Instant::now();
        let asked = probe.clone();
        // The client's questions block.
        let answer = tokio::task::spawn_blocking(move || {
            let why = asked.reachable(PATIENCE).err()?;
            Some((why, asked.reachable_anew(PATIENCE)))
        })
        .await;
        let (why, is_lost) = match answer {
            Ok(None) => (None, false),
            Ok(Some((why, is_there))) => (Some(why), is_there),
            Err(_) => (Some("asking the brokers failed".to_owned()), false),
        };
        match why {
            Some(why) => trouble.set_reason(why),
            None => ask_why_it_is_held_up(&probe, &trouble).await,
        }
        if !is_lost {
            lost_since = None;
        } else if lost_since.get_or_insert_with(Instant::now).elapsed() >= STUCK_AFTER {
            probe.give_up();
            return;
        }
        let pause = match probe.is_costly() {
            true => COSTLY_INTERVAL,
            false => interval,
        };
        interval = longest_interval.min(interval * 2);
        sleep_until(begun + pause).await;
    }
}

/// The brokers answer; that they also take events is another matter.
async fn ask_why_it_is_held_up(probe: &Probe, trouble: &BrokerHealth) {
    let Some(event) = trouble.overdue() else {
        trouble.reachable();
        return;
    };
    let why = probe.held_up(&event.topic, event.since, PATIENCE).await;
    trouble.holds_up(&event, why);
}
