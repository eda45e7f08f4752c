//! Reloading of file-based settings.

use std::fmt;
use std::sync::Arc;

/// A callback that reloads file-based settings, which can change while the process runs.
pub struct Renewal<T>(Arc<ReloadFn<T>>);

/// The reload function. Its error names the unreadable file and the fix, and contains no secrets.
type ReloadFn<T> = dyn Fn(&T) -> Result<T, String> + Send + Sync;

impl<T> Renewal<T> {
    /// Creates a callback from `read`, which receives the previous settings.
    pub fn new(read: impl Fn(&T) -> Result<T, String> + Send + Sync + 'static) -> Self {
        Self(Arc::new(read))
    }

    /// Reads the current settings from their files.
    ///
    /// # Errors
    /// Returns a message that names the unreadable file. The failure may be transient: a file can
    /// be missing briefly while it is being replaced.
    pub fn read(&self, previous: &T) -> Result<T, String> {
        (self.0)(previous)
    }
}

impl<T> Clone for Renewal<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> fmt::Debug for Renewal<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Renewal")
    }
}
