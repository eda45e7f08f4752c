//! `outboxd peek --follow`: prints a source's new events, and decides when to end.

use std::future::pending;
use std::io;
use std::num::NonZeroUsize;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::format::EventFormat;
use super::writer::{LineWriter, WRITE_TIMEOUT, wait_for_closed_pipe};
use crate::cli::Exit;
use crate::config::Connector;
use crate::driver::{self, CommandError};
use crate::model::quantity;
use crate::relay::{FollowQueue, FollowUpdate};
use crate::spelling::spell;

/// The time that the start may take even if `--timeout` is shorter.
const MIN_START_TIMEOUT: Duration = Duration::from_secs(10);

/// The conditions under which following ends by itself.
#[derive(Clone, Copy)]
pub(super) struct FollowLimits {
    pub(super) count: Option<NonZeroUsize>,
    /// The time from the start of listening.
    pub(super) timeout: Option<Duration>,
}

/// The reason that following has ended.
enum FollowEnd {
    Requested,
    /// The source has failed, and everything that it found before has been printed.
    SourceEnded,
    Failed(String),
}

/// Prints new events until a limit, a signal or a failure ends that.
pub(super) async fn follow(
    config: &Connector,
    format: EventFormat,
    limits: FollowLimits,
) -> Result<Exit, CommandError> {
    let to_error = |error: io::Error| CommandError::Failed(format!("cannot follow: {error}"));
    let mut terminate = signal(SignalKind::terminate()).map_err(to_error)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(to_error)?;
    let printer = EventPrinter {
        format,
        limits,
        stdout: LineWriter::start(io::stdout()).map_err(to_error)?,
        stderr: LineWriter::start(io::stderr()).map_err(to_error)?,
    };

    let (follower, updates) = FollowQueue::new();
    let mut failure = None;
    let read = async {
        let Err(error) = driver::select(config).follow(&follower).await;
        failure = Some(error);
        drop(follower);
        pending::<FollowEnd>().await
    };

    // This closes the source's connections before anything more is written.
    let ending = tokio::select! {
        biased;
        _ = terminate.recv() => FollowEnd::Requested,
        _ = interrupt.recv() => FollowEnd::Requested,
        () = wait_for_closed_pipe() => FollowEnd::Requested,
        ending = printer.print_updates(updates) => ending,
        ending = read => ending,
    };

    match ending {
        FollowEnd::Requested => Ok(Exit::Clean),
        FollowEnd::SourceEnded => failure.map_or(Ok(Exit::Failed), |error| Err(error.into())),
        FollowEnd::Failed(message) => {
            printer.print_notice(&message).await;
            Ok(Exit::Failed)
        }
    }
}

struct EventPrinter {
    format: EventFormat,
    limits: FollowLimits,
    stdout: LineWriter,
    stderr: LineWriter,
}

impl EventPrinter {
    async fn print_updates(&self, mut updates: mpsc::Receiver<FollowUpdate>) -> FollowEnd {
        let timeout = self.limits.timeout;
        let mut deadline = timeout.map(|timeout| Instant::now() + timeout.max(MIN_START_TIMEOUT));
        let mut is_listening = false;
        let mut count = 0;

        loop {
            let update = tokio::select! {
                biased;
                () = wait_until(deadline) => return self.judge_timeout(is_listening, count),
                update = updates.recv() => update,
            };

            match update {
                None => return FollowEnd::SourceEnded,
                Some(FollowUpdate::Notice(text)) => self.print_notice(&text).await,
                Some(FollowUpdate::Listening(source)) => {
                    self.print_notice(&format!("listening to {source}")).await;
                    deadline = timeout.map(|timeout| Instant::now() + timeout);
                    is_listening = true;
                }
                Some(FollowUpdate::Event { record, position }) => {
                    count += 1;
                    let text = self.format.apply(count, &record, position);
                    if let Err(error) = self.stdout.write(text).await {
                        return judge_write_error(&error);
                    }
                    if self.limits.count.is_some_and(|limit| limit.get() == count) {
                        return FollowEnd::Requested;
                    }
                }
            }
        }
    }

    /// Writes to standard error, which may be the same pipe as a blocked standard output.
    async fn print_notice(&self, text: &str) {
        let line = format!("outboxd: {}", spell(text.to_owned()));
        let _ = self.stderr.write(line).await;
    }

    fn judge_timeout(&self, is_listening: bool, count: usize) -> FollowEnd {
        if !is_listening {
            let message = "the timeout passed before events could be seen; `outboxd check FILE` tests the database";
            return FollowEnd::Failed(message.to_owned());
        }

        match self.limits.count {
            Some(limit) => FollowEnd::Failed(format!(
                "the timeout passed after {count} of {}",
                quantity(limit.get(), "event", "events")
            )),
            None => FollowEnd::Requested,
        }
    }
}

fn judge_write_error(error: &io::Error) -> FollowEnd {
    match error.kind() {
        io::ErrorKind::BrokenPipe => FollowEnd::Requested,
        io::ErrorKind::TimedOut => FollowEnd::Failed(format!(
            "standard output has been blocked for {} s, so following has ended; read the output as \
             it arrives, or redirect it to a file",
            WRITE_TIMEOUT.as_secs()
        )),
        _ => FollowEnd::Failed(format!("cannot write to standard output: {error}")),
    }
}

async fn wait_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}
