//! Reloads settings that config providers read from files.
//!
//! Passwords and their associated user names can be rotated while outboxd is running.

use std::sync::Arc;

use super::entry::Entry;
use super::raw::RawConfig;
use super::reader::ConfigReader;
use super::report::ConfigReport;

/// A copy of the raw configuration from which selected keys can be reloaded.
#[derive(Clone)]
pub(super) struct ReloadableConfig {
    raw: Arc<RawConfig>,
    /// Selects the keys to reload.
    key_filter: fn(&str) -> bool,
}

/// Maximum number of rereads while the files keep changing.
const MAX_REREADS: usize = 5;

impl ReloadableConfig {
    pub(super) fn new(raw: &RawConfig, key_filter: fn(&str) -> bool) -> Self {
        Self {
            raw: Arc::new(raw.with_entries([])),
            key_filter,
        }
    }

    /// Returns whether the value of any selected key can change at run time.
    pub(super) fn can_change(&self) -> bool {
        self.reloadable_entries().next().is_some()
    }

    /// Reloads the selected keys and passes the updated configuration to `resolve`.
    ///
    /// # Errors
    /// Returns a message that names the invalid key and its fix.
    pub(super) fn read<T>(
        &self,
        resolve: impl FnOnce(&mut ConfigReader<'_>) -> Option<T>,
    ) -> Result<T, String> {
        let values = self.read_until_stable()?;
        let updated_entries = self.reloadable_entries().zip(values);
        let updated_entries = updated_entries
            .map(|((key, entry), text)| (key.clone(), entry.with_reloaded_text(text)));
        let raw = self.raw.with_entries(updated_entries);
        let mut report = ConfigReport::default();
        let settings = resolve(&mut ConfigReader::new(&raw, &mut report));
        match (report.problems().first(), settings) {
            (None, Some(settings)) => Ok(settings),
            (Some(problem), _) => Err(format!(
                "{}: {}; {}",
                problem.key, problem.what, problem.remedy
            )),
            (None, None) => Err("the reloaded settings are invalid".to_owned()),
        }
    }

    fn reloadable_entries(&self) -> impl Iterator<Item = (&String, &Entry)> {
        let is_reloadable = |(key, entry): &(&String, &Entry)| {
            let template = entry.template().filter(|template| !template.is_constant());
            template.is_some() && entry.is_usable() && (self.key_filter)(key)
        };
        self.raw.iter().filter(is_reloadable)
    }

    /// Reads the values until two consecutive reads agree. A user name and a password are stored
    /// separately, so during a rotation a single read can mix an old value with a new one.
    fn read_until_stable(&self) -> Result<Vec<String>, String> {
        let mut previous = self.read_values()?;
        for _ in 0..MAX_REREADS {
            let current = self.read_values()?;
            if current == previous {
                return Ok(current);
            }
            previous = current;
        }
        Err(
            "could not read a consistent set of values: the config provider files keep changing"
                .to_owned(),
        )
    }

    fn read_values(&self) -> Result<Vec<String>, String> {
        let read_value = |(key, entry): (&String, &Entry)| {
            let key = self.raw.display_key(key);
            let text = match entry.template() {
                Some(template) => template
                    .read()
                    .map_err(|reason| format!("{key}: {reason}"))?,
                None => entry.text().to_owned(),
            };
            // A file is briefly empty while it is being rewritten.
            match text.trim().is_empty() && !entry.text().trim().is_empty() {
                true => Err(format!("{key}: the reloaded value is empty; set a value")),
                false => Ok(text),
            }
        };
        self.reloadable_entries().map(read_value).collect()
    }
}
