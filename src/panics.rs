//! Attributes a panic to the connector whose thread it happens on, and keeps its message private.
//!
//! Tokio catches the panic of a task, and most tasks are never joined. Only the panic hook sees
//! every panic, so each of a connector's threads carries a [`PanicWatch`] that the hook triggers.

use std::any::Any;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, Location};
use std::sync::{Arc, OnceLock};

use tokio::sync::SetOnce;
use tokio::task::JoinError;

/// The watch for the threads that have none of their own.
static PROCESS_WATCH: OnceLock<PanicWatch> = OnceLock::new();

thread_local! {
    static THREAD_WATCH: RefCell<Option<PanicWatch>> = const { RefCell::new(None) };
}

/// The description of a panic, which is safe to log and to serve.
#[derive(Debug, Clone, thiserror::Error)]
#[error("outboxd panicked{place} ({message}), which is a bug that should be reported")]
pub(crate) struct Panic {
    place: String,
    message: &'static str,
}

impl Panic {
    /// Keeps only a message that is a literal. A formatted one can quote an event or a secret.
    fn new(payload: &(dyn Any + Send), location: Option<&Location<'_>>) -> Self {
        let literal = payload.downcast_ref::<&'static str>().copied();
        Self {
            place: location.map_or_else(String::new, |location| format!(" at {location}")),
            message: literal.unwrap_or("the message is withheld, because it may contain data"),
        }
    }
}

/// The first panic on a set of threads.
#[derive(Clone, Default)]
pub(crate) struct PanicWatch(Arc<SetOnce<Panic>>);

impl PanicWatch {
    /// Watches the calling thread until it ends.
    pub(crate) fn watch_thread(&self) {
        THREAD_WATCH.set(Some(self.clone()));
    }

    /// Watches all threads that have no other watch. Only the first call has an effect.
    pub(crate) fn watch_process(&self) {
        let _ = PROCESS_WATCH.set(self.clone());
    }

    /// Waits for a panic. It is known before the stack unwinds. Cancel-safe.
    pub(crate) async fn wait(&self) -> Panic {
        self.0.wait().await.clone()
    }

    /// Calls `work`, which must share no state that a panic could leave inconsistent.
    ///
    /// # Errors
    /// Fails if `work` or a watched thread has panicked.
    pub(crate) fn catch<T>(&self, work: impl FnOnce() -> T) -> Result<T, Panic> {
        let result = std::panic::catch_unwind(AssertUnwindSafe(work));
        match self.0.get() {
            Some(panic) => Err(panic.clone()),
            // A program that uses the library has no hook.
            None => result.map_err(|payload| Panic::new(&*payload, None)),
        }
    }

    fn of_thread() -> Option<Self> {
        let watch = THREAD_WATCH.try_with(|watch| watch.borrow().clone());
        watch.ok().flatten()
    }
}

/// Wraps the body of a new thread, so that its panic counts as one of the calling thread.
pub(crate) fn inherit_watch<T>(body: impl FnOnce() -> T + Send) -> impl FnOnce() -> T + Send {
    let watch = PanicWatch::of_thread();
    move || {
        THREAD_WATCH.set(watch);
        body()
    }
}

/// Describes a task that has no result. The error's own text would quote a panic's message.
pub(crate) fn describe_task_error(error: JoinError) -> String {
    match error.try_into_panic() {
        Ok(payload) => Panic::new(&*payload, None).to_string(),
        Err(cancellation) => cancellation.to_string(),
    }
}

/// Replaces the standard hook, which prints every message.
pub(crate) fn install_hook() {
    std::panic::set_hook(Box::new(|info| {
        let panic = Panic::new(info.payload(), info.location());

        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            tracing::error!(%backtrace, "{panic}.");
        } else {
            tracing::error!("{panic}.");
        }

        if let Some(watch) = PanicWatch::of_thread().or_else(|| PROCESS_WATCH.get().cloned()) {
            // Later panics are likely to be consequences of the first.
            let _ = watch.0.set(panic);
        }
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_literal_message_is_shown() {
        let watch = PanicWatch::default();
        let describe = |work: fn()| watch.catch(work).unwrap_err().to_string();

        assert!(describe(|| panic!("a literal")).contains("a literal"));
        let text = describe(|| panic!("{}", String::from("a payload")));
        assert!(!text.contains("a payload"), "{text}");
    }

    #[test]
    fn thread_inherits_the_watch_only_on_request() {
        let is_watched = || PanicWatch::of_thread().is_some();
        PanicWatch::default().watch_thread();

        let heir = std::thread::spawn(inherit_watch(is_watched));
        assert!(heir.join().unwrap());
        assert!(!std::thread::spawn(is_watched).join().unwrap());
    }
}
