//! Counts what an audit has read, for a command that shows it.
//!
//! The counters belong to the task, so the audits that `run` starts by itself have none.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

tokio::task_local! {
    static CURRENT: Arc<AuditProgress>;
}

/// The reads of one command's audits. A row or a record counts each time that it is read.
#[derive(Debug, Default)]
pub(crate) struct AuditProgress {
    rows: AtomicU64,
    records: AtomicU64,
    is_reading_topics: AtomicBool,
}

impl AuditProgress {
    /// Runs `work`, and counts the reads of the audits in it.
    pub(crate) fn observe<F: Future>(self: Arc<Self>, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    pub(crate) fn rows(&self) -> u64 {
        self.rows.load(Ordering::Relaxed)
    }

    pub(crate) fn records(&self) -> u64 {
        self.records.load(Ordering::Relaxed)
    }

    pub(crate) fn is_reading_topics(&self) -> bool {
        self.is_reading_topics.load(Ordering::Relaxed)
    }
}

/// Counts a row, if this task is observed.
pub(super) fn count_row() {
    let _ = CURRENT.try_with(|progress| progress.rows.fetch_add(1, Ordering::Relaxed));
}

/// A read of the topics, which lasts until this is dropped. It can move to another thread.
pub(super) struct TopicReadProgress(Option<Arc<AuditProgress>>);

impl TopicReadProgress {
    pub(super) fn begin() -> Self {
        let progress = CURRENT.try_with(Arc::clone).ok();
        if let Some(progress) = &progress {
            progress.is_reading_topics.store(true, Ordering::Relaxed);
        }
        Self(progress)
    }

    pub(super) fn count_record(&self) {
        if let Some(progress) = &self.0 {
            progress.records.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Drop for TopicReadProgress {
    fn drop(&mut self) {
        if let Some(progress) = &self.0 {
            progress.is_reading_topics.store(false, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_observed_reads_are_counted_also_on_another_thread() {
        let progress = Arc::new(AuditProgress::default());
        count_row();

        let audit = async {
            count_row();
            let read = TopicReadProgress::begin();
            assert!(progress.is_reading_topics());
            let reader = std::thread::spawn(move || read.count_record());
            reader.join().unwrap();
        };
        Arc::clone(&progress).observe(audit).await;

        assert_eq!((progress.rows(), progress.records()), (1, 1));
        assert!(!progress.is_reading_topics());
    }
}
