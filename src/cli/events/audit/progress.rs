//! Shows the progress of a long audit or search on standard error, if that is a terminal.

use std::sync::Arc;
use std::time::Duration;

use indicatif::{HumanCount, ProgressBar, ProgressFinish, ProgressStyle};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::relay::AuditProgress;

/// The time for which a command shows nothing, so that a quick one does not flicker.
const QUIET_TIME: Duration = Duration::from_secs(1);
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// Awaits `work`, which must not print, and removes the line afterwards.
pub(in crate::cli::events) async fn with_progress<T>(work: impl Future<Output = T>) -> T {
    let progress = Arc::new(AuditProgress::default());
    let mut work = Box::pin(Arc::clone(&progress).observe(work));

    // The totals are unknown, because counting the rows would scan the tables once more.
    let spinner = ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear);
    if let Ok(style) = ProgressStyle::with_template("{spinner} {elapsed} {wide_msg}") {
        spinner.set_style(style);
    }

    let mut ticks = interval_at(Instant::now() + QUIET_TIME, REFRESH_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            // A busy audit would leave no budget for the timer.
            biased;
            _ = ticks.tick() => {
                spinner.set_message(describe(&progress));
                spinner.tick();
            }
            result = &mut work => return result,
        }
    }
}

fn describe(progress: &AuditProgress) -> String {
    let place = if progress.is_reading_topics() {
        "topics"
    } else {
        "database"
    };
    format!(
        "Reading the {place} (rows: {}, records: {})",
        HumanCount(progress.rows()),
        HumanCount(progress.records())
    )
}
