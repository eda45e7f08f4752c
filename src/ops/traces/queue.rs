//! The bounded queue between the relays and the exporter's thread.
//!
//! OpenTelemetry's batch processor allocates its whole queue at startup. For the 16,384 spans that
//! hold a full ack window, version 0.33 adds 5.8 MiB to `RssAnon` of an idle process (0.7 MiB for
//! its default of 2,048). It also has no count of dropped spans for a metric.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// A queue that is read in batches. It allocates only as much memory as it has needed.
pub(super) struct SpanQueue<T> {
    capacity: usize,
    batch_size: usize,
    state: Mutex<QueueState<T>>,
    batch_ready: Condvar,
}

struct QueueState<T> {
    spans: VecDeque<T>,
    /// The number of spans that did not fit since this was last reported.
    overflow: u64,
    is_closed: bool,
}

impl<T> SpanQueue<T> {
    pub(super) const fn new(capacity: usize, batch_size: usize) -> Self {
        Self {
            capacity,
            batch_size,
            state: Mutex::new(QueueState {
                spans: VecDeque::new(),
                overflow: 0,
                is_closed: false,
            }),
            batch_ready: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, QueueState<T>> {
        self.state.lock()
    }

    /// Appends a span. Returns false if the queue is full.
    pub(super) fn push(&self, span: T) -> bool {
        let mut state = self.lock();
        if state.spans.len() >= self.capacity {
            state.overflow += 1;
            return false;
        }
        state.spans.push_back(span);
        if state.spans.len() == self.batch_size {
            self.batch_ready.notify_one();
        }
        true
    }

    /// Waits up to `delay` for a full batch, and returns the oldest spans, which may be none.
    /// Returns `None` once the queue is closed and empty.
    pub(super) fn next_batch(&self, delay: Duration) -> Option<Vec<T>> {
        let should_wait =
            |state: &mut QueueState<T>| state.spans.len() < self.batch_size && !state.is_closed;
        let mut state = self.lock();
        self.batch_ready
            .wait_while_for(&mut state, should_wait, delay);
        let count = state.spans.len().min(self.batch_size);
        (count > 0 || !state.is_closed).then(|| state.spans.drain(..count).collect())
    }

    /// Returns the number of spans that did not fit since the last call.
    pub(super) fn take_overflow(&self) -> u64 {
        std::mem::take(&mut self.lock().overflow)
    }

    /// Makes the reader take the remaining spans without waiting.
    pub(super) fn close(&self) {
        self.lock().is_closed = true;
        self.batch_ready.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOREVER: Duration = Duration::from_secs(1_000_000);

    #[test]
    fn full_queue_drops_the_newest_spans() {
        let queue = SpanQueue::new(3, 2);
        assert_eq!(
            [1, 2, 3, 4].map(|it| queue.push(it)),
            [true, true, true, false]
        );
        assert_eq!([queue.take_overflow(), queue.take_overflow()], [1, 0]);
        assert_eq!(queue.next_batch(FOREVER), Some(vec![1, 2]));
        assert_eq!(queue.next_batch(Duration::ZERO), Some(vec![3]));
        assert_eq!(queue.next_batch(Duration::ZERO), Some(vec![]));
    }

    #[test]
    fn reader_is_woken_by_a_full_batch_and_by_closing() {
        let queue = SpanQueue::new(10, 2);
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| queue.next_batch(FOREVER));
            assert_eq!([1, 2, 3].map(|it| queue.push(it)), [true; 3]);
            assert_eq!(reader.join().unwrap(), Some(vec![1, 2]));
            let reader = scope.spawn(|| [(); 2].map(|()| queue.next_batch(FOREVER)));
            queue.close();
            assert_eq!(reader.join().unwrap(), [Some(vec![3]), None]);
        });
    }
}
