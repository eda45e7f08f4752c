//! Follows a relay through a backlog.

use std::time::{Duration, Instant};

use crate::backlog::BacklogShape;
use crate::comparison::ComparedDrain;
use crate::contender::RelayProcess;
use crate::machine;
use crate::support::WAIT_TIMEOUT;

const COUNT_INTERVAL: Duration = Duration::from_millis(20);

/// The state of a drain at one moment.
#[derive(Clone, Copy)]
struct Progress {
    at: Instant,
    messages: u64,
    /// The relay's CPU time since its start.
    cpu: f64,
}

/// A completed drain.
pub struct Drain {
    /// The last moment at which the relay is known not to have been reading.
    start: Instant,
    half: Option<Progress>,
    end: Progress,
    peak_megabytes: Option<f64>,
}

impl Drain {
    /// Waits until `count` returns `events`. Fails if the relay exits or stalls.
    pub async fn watch(
        process: &mut RelayProcess,
        events: u64,
        is_reading: impl AsyncFn() -> bool,
        count: impl AsyncFn() -> u64,
    ) -> Result<Self, String> {
        let (mut start, mut half) = (process.started, None);
        let mut last = Progress {
            at: process.started,
            messages: 0,
            cpu: 0.0,
        };
        while last.messages < events {
            if process.has_exited() || last.at.elapsed() > 5 * WAIT_TIMEOUT {
                return Err(format!("{} of {events} events", last.messages));
            }
            let asked = Instant::now();
            if last.messages == 0 && !is_reading().await {
                start = asked;
            }
            tokio::time::sleep(COUNT_INTERVAL).await;
            let messages = count().await;
            if messages > last.messages {
                let cpu = machine::cpu_seconds(process.pid()).expect("the relay is running");
                let at = Instant::now();
                last = Progress { at, messages, cpu };
            }
            if (events / 2..events).contains(&messages) {
                half.get_or_insert(last);
            }
        }
        Ok(Self {
            start,
            half,
            end: last,
            peak_megabytes: machine::peak_megabytes(process.pid()),
        })
    }

    pub fn result(&self, shape: BacklogShape, contender: &'static str) -> ComparedDrain {
        let (Self { half, end, .. }, events) = (self, shape.events);
        let seconds_since = |from: Instant| (end.at - from).as_secs_f64();
        let remaining = |half: Progress| (events - half.messages) as f64;
        ComparedDrain {
            backlog: shape.name,
            contender,
            events,
            per_second: events as f64 / seconds_since(self.start),
            second_half_per_second: half.map(|half| remaining(half) / seconds_since(half.at)),
            cpu: end.cpu * 1e6 / events as f64,
            second_half_cpu: half.map(|half| (end.cpu - half.cpu) * 1e6 / remaining(half)),
            broker_cpu: None,
            server_cpu: None,
            peak_megabytes: self.peak_megabytes,
            read_ratio: None,
        }
    }
}
