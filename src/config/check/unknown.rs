//! Reports a key that names no option.
//!
//! Debezium ignores such a key, so it causes only a warning, unless it is a likely misspelling of an
//! option that is too important to go without.

use super::suggest::find_nearest;
use crate::config::dialect;
use crate::config::entry::Entry;
use crate::config::options::{self, Effect, OptionRow, REMOVE_OPTION, Section, Status};
use crate::config::origin::Layer;
use crate::config::raw::RawConfig;
use crate::config::raw::effect::effect_of;
use crate::config::report::ConfigReport;
use crate::config::text::{describe_invisible, is_invisible};

const SNAPSHOT_MODE: &str = "snapshot.mode";

/// The options that select what a connector reads. Their defaults can skip or repeat events.
const SELECTING_OPTIONS: [&str; 5] = [
    "slot.name",
    "publication.name",
    SNAPSHOT_MODE,
    "table.include.list",
    "table.exclude.list",
];

/// The words in the names of the options that protect a connection.
const PROTECTING_WORDS: [&str; 6] = ["ssl", "sasl", "tls", "security", "encrypt", "certificate"];

/// A key that has no effect as it is written.
pub(super) struct SuspectKey<'a> {
    pub(super) raw: &'a RawConfig,
    pub(super) key: &'a str,
    pub(super) entry: &'a Entry,
    pub(super) router_alias: Option<&'a str>,
}

impl SuspectKey<'_> {
    pub(super) fn report_unknown(&self, report: &mut ConfigReport) {
        match self.find_similar_option() {
            Some(intended) => self.report_misspelling(&intended, report),
            None => report.warning(
                self.entry.origin(),
                &self.raw.display_key(self.key),
                "this option is unknown and has no effect",
                "check the spelling or remove the option",
            ),
        }
    }

    pub(super) fn report_misspelling(&self, intended: &str, report: &mut ConfigReport) {
        let raw = self.raw;
        let origin = self.entry.origin();
        let key = &raw.display_key(self.key);
        let spelt = raw.dialect().spell_key(intended);
        let invisible = describe_invisible(self.key).map(|(cause, fix)| format!("{cause}; {fix}"));

        let option = self.find_option(intended);
        let option =
            option.filter(|it| it.section == Section::Own || has_effect(raw, it, intended));
        let is_important = option.is_some_and(|option| self.is_important(option));
        let is_fatal = is_important && !option.is_some_and(|option| self.must_start_with(option));
        // A refused file shows no warnings, and this one would explain why it is refused.
        let is_missing = report.find_problem(raw.connector(), &raw.display_key(intended));
        let is_refused = is_fatal || is_missing.is_some();

        let remedy = invisible.unwrap_or_else(|| {
            if is_refused || is_important || option.is_none() {
                format!("did you mean {spelt}?")
            } else if raw.get(intended).is_some() {
                format!("{REMOVE_OPTION}; {spelt} is set already")
            } else {
                format!("did you mean {spelt}? If the connector has run without it, {REMOVE_OPTION} instead")
            }
        });
        if is_refused {
            report.problem(origin, key, "unknown option", remedy);
        } else {
            report.warning(origin, key, "unknown option, which has no effect", remedy);
        }
    }

    fn find_option(&self, key: &str) -> Option<&'static OptionRow> {
        options::find(key, self.entry.origin().layer(), self.router_alias)
    }

    /// Returns the nearest option, preferably of this source: the databases have similar ones for TLS.
    fn find_similar_option(&self) -> Option<String> {
        let key = self.key.trim_matches(is_invisible);
        let candidates = || options::candidates(self.entry.origin().layer(), self.router_alias);
        let is_applicable = |candidate: &String| {
            let option = self.find_option(candidate);
            option.is_some_and(|option| option.applies_to(self.raw.source()))
        };

        let nearest = find_nearest(key, candidates())?;
        if is_applicable(&nearest) {
            return Some(nearest);
        }
        find_nearest(key, candidates().filter(is_applicable)).or(Some(nearest))
    }

    /// Returns whether the connector should not run without the intended option.
    fn is_important(&self, intended: &OptionRow) -> bool {
        let name = intended.key.to_ascii_lowercase();
        let is_protecting = PROTECTING_WORDS.iter().any(|word| name.contains(word));
        let is_selecting = SELECTING_OPTIONS.contains(&intended.key);

        // An argument was written for outboxd, so Debezium has never ignored it.
        self.entry.origin().is_argument()
            || intended.section == Section::Own
            || is_protecting
            || is_selecting && self.raw.get(intended.key).is_none()
    }

    /// Returns whether a connector may be running correctly with this key in Kafka Connect. It must
    /// not stop when outboxd takes over.
    fn must_start_with(&self, intended: &OptionRow) -> bool {
        let is_default_snapshot = intended.key == SNAPSHOT_MODE
            && self.key.starts_with("snapshot.")
            && intended.is_default(self.entry.text());

        self.entry.is_submitted || is_default_snapshot
    }
}

/// Returns the option that a key resembles, although it matches the wildcard of an ignored `row`.
pub(super) fn find_hidden_option(key: &str, row: &OptionRow) -> Option<String> {
    match row.key {
        "snapshot.*" => find_nearest(key, [SNAPSHOT_MODE.to_owned()].into_iter()),
        "debezium.source.*" => {
            let name = key.strip_prefix(dialect::SOURCE)?;
            options::find(name, Layer::Connector, None).map(|_| name.to_owned())
        }
        _ => None,
    }
}

fn has_effect(raw: &RawConfig, option: &OptionRow, key: &str) -> bool {
    !matches!(
        effect_of(raw, option, key),
        Effect::Ignored { .. }
            | Effect::Status(Status::NoEffect(_) | Status::Better(_) | Status::Renamed(_))
    )
}
