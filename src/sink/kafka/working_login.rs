//! The credentials of a reader or writer that lives long enough to see them rotated.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::access::KafkaClientSettings;
use super::blocking::run_blocking;
use super::inspect::cancellable_metadata;
use super::{KafkaOptions, admin};
use crate::model::scale_interval;
use crate::sink::BrokerError;
use crate::sink::driver::CHECK_TIMEOUT;

const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps credentials until they fail, or until the brokers accept newer ones. During a rotation, the
/// files may have those first. Clones share their credentials.
#[derive(Clone)]
pub(super) struct WorkingLogin {
    options: KafkaOptions,
    /// The settings in use, and when they were last compared with the files.
    current: Arc<Mutex<Option<(KafkaClientSettings, Instant)>>>,
}

impl WorkingLogin {
    pub(super) fn new(options: &KafkaOptions) -> Self {
        Self {
            options: options.clone(),
            current: Arc::default(),
        }
    }

    /// Returns the settings for the next request, once any token has arrived.
    pub(super) async fn settings(&self) -> Result<KafkaClientSettings, BrokerError> {
        let known = self.current.lock().clone();
        let (settings, compared_at) = match known {
            None => (KafkaClientSettings::load(&self.options), Instant::now()),
            Some((old, time)) if time.elapsed() >= scale_interval(RELOAD_INTERVAL) => {
                (find_successor(&old).await.unwrap_or(old), Instant::now())
            }
            Some(recent) => recent,
        };
        *self.current.lock() = Some((settings.clone(), compared_at));

        admin::wait_for_token(&settings).await?;
        Ok(settings)
    }

    /// Makes the next request use what the files have then, as a restart would.
    pub(super) fn on_failure(&self) {
        *self.current.lock() = None;
    }
}

/// Returns the settings in the files, if they have changed and a broker accepts them.
async fn find_successor(old: &KafkaClientSettings) -> Option<KafkaClientSettings> {
    let new = old.try_reload().ok().filter(|new| new != old)?;
    // Another address may be another cluster, which is no reason to leave one that works.
    if new.config.get("bootstrap.servers") != old.config.get("bootstrap.servers") {
        return None;
    }

    let trial = run_blocking(move |is_cancelled| {
        let listing = cancellable_metadata(&new, CHECK_TIMEOUT, is_cancelled);
        listing.is_ok().then_some(new)
    });
    trial.await.ok()?
}
