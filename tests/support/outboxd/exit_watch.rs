//! Fails a test as soon as its relay has failed, instead of at the timeout of some other wait.

use std::cell::RefCell;
use std::process::{Child, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

thread_local! {
    /// The processes that this thread has started. Each test, and each of a test's concurrent
    /// cases, has a thread of its own.
    static CHILDREN: RefCell<Vec<Weak<WatchedChild>>> = const { RefCell::new(Vec::new()) };
}

pub(super) struct WatchedChild {
    child: Mutex<Child>,
    is_exit_expected: AtomicBool,
}

impl WatchedChild {
    pub(super) fn new(child: Child) -> Arc<Self> {
        let child = Arc::new(Self {
            child: Mutex::new(child),
            is_exit_expected: AtomicBool::new(false),
        });
        CHILDREN.with_borrow_mut(|children| {
            children.retain(|child| child.strong_count() > 0);
            children.push(Arc::downgrade(&child));
        });
        child
    }

    pub(super) fn id(&self) -> u32 {
        self.child.lock().id()
    }

    pub(super) fn expect_exit(&self) {
        self.is_exit_expected.store(true, Ordering::Relaxed);
    }

    pub(super) fn exit_status(&self) -> Option<ExitStatus> {
        let status = self.child.lock().try_wait();
        status.expect("check the process status")
    }

    pub(super) fn kill(&self) {
        self.expect_exit();
        let mut child = self.child.lock();
        child.kill().expect("kill the process");
        child.wait().expect("wait for the process");
    }

    /// Returns the exit code if the process has failed. Tests cause the other kinds of exit, with a
    /// signal or a failpoint.
    fn unexpected_exit_code(&self) -> Option<i32> {
        if self.is_exit_expected.load(Ordering::Relaxed) {
            return None;
        }
        self.exit_status()?.code().filter(|code| *code != 0)
    }
}

/// Panics if a process of this test has exited with an error that the test does not expect.
pub(in crate::support) fn assert_no_relay_has_failed(awaited: &str) {
    let children = CHILDREN.with_borrow(|children| children.clone());
    for child in children.iter().filter_map(Weak::upgrade) {
        if let Some(code) = child.unexpected_exit_code() {
            panic!("outboxd exited with code {code} while the test waited until: {awaited}");
        }
    }
}
