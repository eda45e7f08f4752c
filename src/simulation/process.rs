//! One operating system process, which can crash or freeze at any step.
//!
//! A step is a poll of its connector, or a message to or from a peer. Background tasks are not
//! suspended, but none of their messages passes while the process is not running.

use std::fmt;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::fault::Fault;
use super::oracle::Violation;
use super::world::{MAX_LATENCY, World};

/// The longest time for which an idle process is not polled.
const MAX_IDLE_DELAY: Duration = Duration::from_millis(250);
/// The number of polls without a passage of time that shows a busy loop.
const MAX_POLLS_PER_INSTANT: u32 = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Life {
    Running,
    Frozen,
    Crashed,
    Exited,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Peer {
    Broker,
    Database,
}

struct State {
    life: Life,
    unreachable: &'static [Peer],
    /// The next life, and the number of steps before it.
    fuse: Option<(Life, u32)>,
    last_message: Instant,
    /// The connector's task, while it is held back.
    waker: Option<Waker>,
}

pub(super) struct Process {
    name: String,
    pub(super) world: Arc<World>,
    state: Mutex<State>,
    changed: Notify,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl Process {
    pub(super) fn new(name: &str, world: &Arc<World>) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            world: Arc::clone(world),
            state: Mutex::new(State {
                life: Life::Running,
                unreachable: &[],
                fuse: None,
                last_message: Instant::now(),
                waker: None,
            }),
            changed: Notify::new(),
        })
    }

    pub(super) fn life(&self) -> Life {
        self.state.lock().life
    }

    /// Makes exactly these peers unreachable for this process. Open database connections remain.
    pub(super) fn cut_off_from(&self, peers: &'static [Peer]) {
        self.state.lock().unreachable = peers;
    }

    pub(super) fn can_reach(&self, peer: Peer) -> bool {
        !self.state.lock().unreachable.contains(&peer)
    }

    /// Changes the life after this many steps, or at once for 0. A process that has ended stays so.
    pub(super) fn set_life(&self, life: Life, steps: u32) {
        let mut state = self.state.lock();
        state.fuse = (steps > 0).then_some((life, steps));
        if steps == 0 {
            self.changed.notify_waiters();
        }
        if steps > 0 || state.life == life || matches!(state.life, Life::Crashed | Life::Exited) {
            return;
        }
        state.life = life;
        state.waker.take().into_iter().for_each(Waker::wake);
        drop(state);
        match life {
            Life::Running => self.world.record(self, "wakes up"),
            Life::Frozen => self.world.on_effect(self, Fault::Freeze),
            Life::Crashed => self.world.on_effect(self, Fault::Crash),
            Life::Exited => {}
        }
    }

    async fn wait_for(&self, condition: impl Fn(Life) -> bool) {
        while !condition(self.life()) {
            self.changed.notified().await;
        }
    }

    /// Waits until a change of life that was set for a later step has happened.
    pub(super) async fn wait_for_fuse(&self) {
        self.wait_for(|life| life != Life::Running || self.state.lock().fuse.is_none())
            .await;
    }

    fn step(&self) {
        let fuse = self.state.lock().fuse;
        if let Some((life, steps)) = fuse {
            self.set_life(life, steps - 1);
        }
    }

    /// Records that a message is sent or has arrived.
    pub(super) fn on_message(&self) {
        self.step();
        let mut state = self.state.lock();
        state.last_message = Instant::now();
        state.waker.take().into_iter().for_each(Waker::wake);
    }

    /// Waits until the process can send or receive a message, which a process that has ended never can.
    pub(super) async fn pass_message(&self) {
        self.on_message();
        self.wait_for(|life| life != Life::Frozen).await;
        if self.life() != Life::Running {
            pending().await
        }
    }

    /// Runs the process's main task. Returns `None` if the process crashes.
    ///
    /// The longer it has had no message, the less often it is polled, as on a busy machine. Its
    /// loop would otherwise run hundreds of times for each second of an outage.
    pub(super) async fn run<T>(&self, main: impl Future<Output = T>) -> Option<T> {
        let (mut main, mut delay) = (Box::pin(main), pin!(sleep(Duration::ZERO)));
        let (mut last_poll, mut polls) = (Instant::now(), 0);
        let output = poll_fn(|context| {
            self.step();
            let (mut state, now) = (self.state.lock(), Instant::now());
            state.waker = Some(context.waker().clone());
            match state.life {
                Life::Running => {}
                Life::Frozen => return Poll::Pending,
                Life::Crashed | Life::Exited => return Poll::Ready(None),
            }
            let idle_time = last_poll.saturating_duration_since(state.last_message + MAX_LATENCY);
            let next_poll = last_poll + idle_time.min(MAX_IDLE_DELAY);
            if now < next_poll && now > last_poll {
                delay.as_mut().reset(next_poll);
                ready!(delay.as_mut().poll(context));
            }
            state.waker = None;
            drop(state);
            polls = if now == last_poll { polls + 1 } else { 0 };
            if polls == MAX_POLLS_PER_INSTANT {
                let expected = format!("{self} leaves its busy loop");
                self.world.fail(Violation::Stalled(expected));
            }
            last_poll = now;
            let output = main.as_mut().poll(context).map(Some);
            // A step can have ended the process, with nothing left to wake this task.
            match self.life() {
                Life::Crashed => Poll::Ready(None),
                _ => output,
            }
        });
        let output = tokio::select! {
            biased;
            () = self.wait_for(|life| life == Life::Crashed) => None,
            output = output => output,
        };
        self.set_life(Life::Exited, 0);
        output
    }
}
