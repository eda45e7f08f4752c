//! Reloading of file-based settings.

use std::fmt;
use std::sync::Arc;

/// A callback that reloads file-based settings, which can change while the process runs.
pub struct Renewal<T> {
    read: Arc<ReloadFn<T>>,
    fallback: Option<Arc<FallbackFn<T>>>,
}

/// The function that derives the settings for an alternative server or login.
type FallbackFn<T> = dyn Fn(&T) -> T + Send + Sync;

/// The reload function. Its error names the unreadable file and the fix, and contains no secrets.
type ReloadFn<T> = dyn Fn(&T) -> Result<T, String> + Send + Sync;

impl<T> Renewal<T> {
    /// Creates a callback from `read`, which receives the previous settings.
    pub fn new(read: impl Fn(&T) -> Result<T, String> + Send + Sync + 'static) -> Self {
        Self {
            read: Arc::new(read),
            fallback: None,
        }
    }

    /// Sets or removes the function that derives the settings for an alternative server or login.
    pub(crate) fn with_fallback(
        self,
        derive: Option<impl Fn(&T) -> T + Send + Sync + 'static>,
    ) -> Self {
        let fallback = derive.map(|derive| Arc::new(derive) as Arc<FallbackFn<T>>);
        Self { fallback, ..self }
    }

    /// Returns the alternative to `current`: SQL Server's failover partner, or Kafka's admin login.
    pub(crate) fn fallback(&self, current: &T) -> Option<T> {
        self.fallback.as_ref().map(|derive| derive(current))
    }

    /// Reads the current settings from their files.
    ///
    /// # Errors
    /// Returns a message that names the unreadable file. The failure may be transient: a file can
    /// be missing briefly while it is being replaced.
    pub fn read(&self, previous: &T) -> Result<T, String> {
        (self.read)(previous)
    }
}

impl<T> Clone for Renewal<T> {
    fn clone(&self) -> Self {
        Self {
            read: Arc::clone(&self.read),
            fallback: self.fallback.clone(),
        }
    }
}

impl<T> fmt::Debug for Renewal<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Renewal")
    }
}
