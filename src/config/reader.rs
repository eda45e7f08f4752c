//! Typed access to raw configuration values.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::entry::Entry;
use super::options;
use super::origin::{Layer, Origin};
use super::raw::RawConfig;
use super::report::{ConfigFinding, ConfigReport};
use super::text::is_quoted;

/// A reader that parses values from a [`RawConfig`], applies the option table's defaults and
/// reports invalid values. `None` always means that a problem was reported, or that the key is
/// absent and has no default.
pub(super) struct ConfigReader<'a> {
    raw: &'a RawConfig,
    report: &'a mut ConfigReport,
}

impl<'a> ConfigReader<'a> {
    pub(super) fn new(raw: &'a RawConfig, report: &'a mut ConfigReport) -> Self {
        Self { raw, report }
    }

    pub(super) fn raw(&self) -> &'a RawConfig {
        self.raw
    }

    /// Reads without reporting anything. Also returns the key of the first problem.
    pub(super) fn trial<T>(
        &self,
        read: impl FnOnce(&mut ConfigReader<'_>) -> T,
    ) -> (T, Option<String>) {
        let mut report = ConfigReport::default();
        let value = read(&mut ConfigReader::new(self.raw, &mut report));
        let key = report.problems().first().map(|problem| problem.key.clone());
        (value, key)
    }

    /// Returns the configured value, trimmed as Kafka's `ConfigDef` trims strings.
    pub(super) fn configured_value(&self, key: &str) -> Option<&'a str> {
        self.usable_entry(key).map(|entry| entry.text().trim())
    }

    /// Returns the configured value, falling back to an environment variable. Ignores blank values.
    pub(super) fn configured_or_env(&self, key: &str, variable: &str) -> Option<&'a str> {
        self.configured_value(key)
            .filter(|text| !text.is_empty())
            .or_else(|| self.variable(variable))
    }

    /// Returns the value of an environment variable, unless it is blank.
    pub(super) fn variable(&self, name: &str) -> Option<&'a str> {
        self.raw
            .variable(name)
            .map(str::trim)
            .filter(|text| !text.is_empty())
    }

    /// Returns the configured value, or the default if the value is absent or blank.
    pub(super) fn text(&self, key: &str) -> Option<&'a str> {
        let default = || {
            let option = options::find(key, Layer::Set, None)?;
            (!option.default.is_empty()).then_some(option.default)
        };
        match self.entry(key) {
            Some(entry) if !entry.is_usable() => None,
            Some(_) => self
                .configured_value(key)
                .filter(|text| !text.is_empty())
                .or_else(default),
            None => default(),
        }
    }

    /// Returns the configured value, and reports a problem if it is absent or blank.
    pub(super) fn required(&mut self, key: &str, remedy: &str) -> Option<&'a str> {
        let value = self.configured_value(key).filter(|text| !text.is_empty());
        if value.is_none() && self.has_no_error(key) {
            self.problem(key, "this option is required", remedy);
        }
        value
    }

    /// Returns the configured value without trimming it, as required for passwords.
    pub(super) fn untrimmed(&self, key: &str) -> Option<&'a str> {
        self.usable_entry(key).map(Entry::text)
    }

    /// Returns whether no problem has been reported for the key yet.
    pub(super) fn has_no_error(&self, key: &str) -> bool {
        self.raw.get(key).is_none_or(Entry::is_usable)
    }

    /// Returns whether the key has a value that is not blank, even if it is invalid.
    pub(super) fn is_set(&self, key: &str) -> bool {
        !self.configured_value(key).is_none_or(str::is_empty) || !self.has_no_error(key)
    }

    /// Returns whether the value is secret or invalid, and so must not be displayed.
    pub(super) fn is_hidden(&self, key: &str) -> bool {
        self.raw.get(key).is_some_and(Entry::is_hidden)
    }

    /// Parses the value with `parse`, and reports a problem if that fails.
    pub(super) fn parse_with<T, E: Display>(
        &mut self,
        key: &str,
        remedy: &str,
        parse: impl FnOnce(&'a str) -> Result<T, E>,
    ) -> Option<T> {
        match parse(self.text(key)?) {
            Ok(value) => Some(value),
            Err(error) => {
                let reason = format!("{} is invalid: {error}", self.display_value(key));
                self.report_invalid(key, &reason, remedy);
                None
            }
        }
    }

    /// Reports an invalid value. The reason may quote the value, so it is omitted for hidden
    /// values.
    pub(super) fn report_invalid(&mut self, key: &str, reason: &dyn Display, remedy: &str) {
        let message = if self.is_hidden(key) {
            format!("{} is invalid", self.display_value(key))
        } else {
            reason.to_string()
        };
        self.problem(key, message, remedy);
    }

    /// Matches the value against a list of choices, ignoring case. A choice mapped to `Err` is
    /// recognised but unsupported; the error is the suggested fix.
    pub(super) fn choice<T: Copy>(
        &mut self,
        key: &str,
        choices: &[(&str, Result<T, &str>)],
    ) -> Option<T> {
        let text = self.text(key)?;
        match choices
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(text))
        {
            Some((_, Ok(value))) => Some(*value),
            Some((_, Err(fix))) => {
                let message = format!(
                    "{} is not supported by this version",
                    self.display_value(key)
                );
                self.problem(key, message, *fix);
                None
            }
            None => {
                let supported_names: Vec<&str> = choices
                    .iter()
                    .filter(|(_, value)| value.is_ok())
                    .map(|(name, _)| *name)
                    .collect();
                let message = format!("{} is not a valid value", self.display_value(key));
                self.problem(
                    key,
                    message,
                    format!("use one of: {}", supported_names.join(", ")),
                );
                None
            }
        }
    }

    pub(super) fn boolean(&mut self, key: &str) -> Option<bool> {
        self.choice(key, &[("true", Ok(true)), ("false", Ok(false))])
    }

    pub(super) fn number(&mut self, key: &str, range: RangeInclusive<u64>) -> Option<u64> {
        let number = self
            .text(key)?
            .parse()
            .ok()
            .filter(|number| range.contains(number));
        if number.is_none() {
            let message = format!(
                "{} is not a valid number for this option",
                self.display_value(key)
            );
            self.problem(
                key,
                message,
                format!(
                    "specify an integer from {} to {}",
                    range.start(),
                    range.end()
                ),
            );
        }
        number
    }

    pub(super) fn milliseconds(&mut self, key: &str, min: u64) -> Option<Duration> {
        /// Java's largest `int`; 24 days.
        const MAX_MILLIS: u64 = 2_147_483_647;
        self.number(key, min..=MAX_MILLIS)
            .map(Duration::from_millis)
    }

    /// Returns the value formatted for a message, or a substitute if it is hidden.
    pub(super) fn display_value(&self, key: &str) -> String {
        self.raw
            .get(key)
            .map_or_else(|| "the default".to_owned(), Entry::display_value)
    }

    /// Returns the key's origin, or the connector's file if the key is absent.
    fn origin(&self, key: &str) -> &'a Origin {
        self.raw
            .get(key)
            .map_or_else(|| self.raw.connector(), Entry::origin)
    }

    /// Reports a problem at the key's origin.
    pub(super) fn problem(
        &mut self,
        key: &str,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let origin = self.origin(key);
        let remedy = match self.configured_value(key).is_some_and(is_quoted) {
            true => "the quotes are part of the value: remove them, here and around other values"
                .to_owned(),
            false => remedy.into(),
        };
        let key = self.raw.display_key(key);
        self.report.problem(origin, &key, message, remedy);
    }

    /// Returns whether the key applies to the connector's source.
    pub(super) fn is_applicable(&self, key: &str) -> bool {
        let row = options::find(key, Layer::Set, None);
        row.is_none_or(|row| row.applies_to(self.raw.source()))
    }

    /// Warns about a value, unless the source ignores the key, in which case `check` reports it.
    pub(super) fn warning(
        &mut self,
        key: &str,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        if !self.is_applicable(key) {
            return;
        }
        let origin = self.origin(key);
        let key = self.raw.display_key(key);
        self.report.warning(origin, &key, message, remedy);
    }

    /// See [`ConfigReport::mark_guess`].
    pub(super) fn mark_guess(&mut self) {
        self.report.mark_guess();
    }

    /// See [`ConfigReport::take_guesses`].
    pub(super) fn take_guesses(&mut self) -> Vec<ConfigFinding> {
        self.report.take_guesses()
    }

    pub(super) fn last_warning(&self) -> Option<&ConfigFinding> {
        self.report.warnings().last()
    }

    fn usable_entry(&self, key: &str) -> Option<&'a Entry> {
        self.entry(key).filter(|entry| entry.is_usable())
    }

    /// Returns the entry for a key. All reads go through this method so that tests can record them.
    fn entry(&self, key: &str) -> Option<&'a Entry> {
        #[cfg(test)]
        super::tests::option_matrix::record_read(key);
        self.raw.get(key)
    }
}
